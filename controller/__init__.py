"""The KRaft controller: its process, the engine and handlers that turn requests into records, and its support for
quorum bootstrap, quorums with Kafka voters, recovery and migration from ZooKeeper.
"""
