"""The `quorate` command: one file per group of commands, and the launchers of local clusters.

No node's code imports this package; `quorate.testing` uses its launchers. A command parses its options, calls the
other packages and prints the result. The folders below `cli` need no terminal: they return values, raise `errors`, and
tell of warnings and progress through `reporting`.

To keep the start fast, `entry` imports almost nothing, and `cli.lazy` imports a command only when it is called.
"""
