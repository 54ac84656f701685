"""The `quorate` command. It is the only package that knows the terminal, and that imports typer or rich.

A command parses its options, calls the packages below and prints the result. Those return values, raise the
exceptions in `quorate.metadata.command_errors`, and report warnings and progress through `quorate.metadata.reporting`.

To keep startup fast, `entry` imports almost nothing, and `terminal.lazy` imports a command only when it is called.
"""
