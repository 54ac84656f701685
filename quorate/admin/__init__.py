"""The `quorate` command: one file per group of commands, and the launchers of local clusters.

Node code never imports this package; `quorate.testing` uses its launchers. A command parses its options, calls the
other packages and prints the result. The layers below `cli` need no terminal: they return values, raise the
exceptions in `errors`, and report warnings and progress through `quorate.metadata.reporting`.

To keep startup fast, `entry` imports almost nothing, and `cli.lazy` imports a command only when it is called.
"""
