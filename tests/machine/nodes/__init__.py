"""Power cuts under running nodes, on ext4 and xfs.

A sole controller or member writes, takes snapshots and is backed up. A follower votes, truncates its log, and installs
its leader's snapshot. After each cut, the node must start on the host without help, and keep all that it has promised.
Two tests remove a flush, and require that this is noticed.
"""
