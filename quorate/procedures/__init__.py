"""The logic of operations with several steps: backups, recoveries, replica moves, mixed quorums, offline migrations.

access/             decides whether a principal may perform an operation, and why
backups/            takes, verifies and rotates backups
health/             decides whether a cluster is healthy, nodes may stop, or a broker is back
recovery/           creates a new quorum or ensemble from a log or a backup, and compares it with the brokers' disks
replicas/           reassignments, drains, demotions and their throttles
undo/               restores earlier ACLs, topic configs and quotas with admin requests
mixed_quorum/       checks a controller before it joins or leaves Kafka's quorum, and converts Kafka's configuration
offline_migration/  moves a stopped Kafka cluster off ZooKeeper
"""
