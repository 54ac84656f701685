"""Five processes compete for a lock of `Coordinator`, under faults and shutdowns.

A failing run keeps `journal.jsonl`, with every acquisition and check. A run also fails unless a session expired under
its holder, a graceful shutdown arrived during work in each runtime, and a step outlasted `close_timeout`.

With `--server apache`, election connections are exempt from one-way partitions and forgotten connections. A partition
can still leave an Apache server with a higher `acceptedEpoch` than its leader's, and the run then fails with `does not
serve`. Check that file, and use another seed.
"""
