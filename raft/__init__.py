"""The Raft implementation: elections, replication, voter changes, snapshots, and the storage of the log."""
