"""The Raft implementation: elections, replication, voter changes, snapshots, and the storage of the log.

`replica.py` is the turn, one iteration of a replica's loop, and `node.py` runs it on trio.

core/       the algorithm
log/        segments and snapshots on disk
bootstrap/  whether an empty node creates a quorum, joins one or waits
disk/       flushes, their latency, and the free space
status/     what a replica reports
"""
