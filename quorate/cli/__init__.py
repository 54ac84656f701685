"""The `quorate` command. It is the only package that knows the terminal, and that imports typer or rich.

A command parses its options, calls the packages below and prints the result. Those return values, raise the
exceptions in `quorate.metadata.command_errors`, and report warnings and progress through `quorate.metadata.reporting`.

To keep startup fast, `entry` imports almost nothing, and `terminal.lazy` imports a command only when it is called.

commands/   each group's options, output and own logic, such as the findings of `cluster health`
terminal/   what commands share: common options, printing, exit codes, completion and `quorate docs`
demos/      the demos
container/  the image's entry point, which reads the KAFKA_* and ZOO_* variables
"""
