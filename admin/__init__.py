"""The `quorate` command: one file per group of commands, and the launchers of local clusters.

No node's code imports this package; `quorate.testing` uses its launchers. A command parses its options, calls the
other packages and prints the result. To keep the start fast, `entry` imports almost nothing, and `cli.lazy` imports a
command only when it is called.
"""
