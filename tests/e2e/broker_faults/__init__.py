"""The randomized fault suite for Kafka brokers: `python -m tests.e2e.broker_faults --help`.

`drawing.py` lists the faults, `faults.py` injects them, and `journal.py` has the verdict. A change of the drawing
changes the seeds of `planted.py` and `test_runs.py`. `--controllers kafka` runs the same schedule under Kafka's
controllers, and `--controllers mixed --extra-moves 2` moves the leader of a mixed quorum. Runs with `--results DIR` add
up: `--report DIR` counts their faults and messages, and compares the sides.

A preloaded library makes writes to a broker's log directories hang or fail, and marks its connections for the firewall.
The metadata log is on a healthy disk. A power loss truncates the broker's segments to their sizes three seconds before
the round, even if it had the last copy. The last broker is behind a sidecar proxy, which restarts. A round fails if a
broker that kept running was fenced early.

So some schedules lose messages under any controller, and the suite repeats a failing seed three times on each side. A
failure is a bug, unless Kafka shows it in the same partitions, or docs/differences.md lists its cause. Only the last is
left to you: compare the kept `clients.journal` with `quorate log dump quorate-101/data --changes`.

Under any controller, a Kafka 3.9 coordinator can repeat a commit marker, and so commit the producer's next transaction
(KIP-890). An aborted message is then visible, between two commit markers in `kafka-dump-log`.
"""
