"""ZooKeeper: its protocol, its tree with sessions and watches, a client, lock queues, and Kafka's znodes.

`quorate.ensemble` serves this tree from a Raft log, and `embedded` within one process. The results, stats and errors
are those of Apache ZooKeeper 3.9: the same tests run on all three. docs/ensemble-migration.md lists the differences.

client/        a client for trio, on kazoo
kafka_znodes/  Kafka's metadata as ZooKeeper stores it
"""
