"""The KRaft controller: its process, the engine and handlers that turn requests into records, and its support for
quorum bootstrap, quorums with Kafka voters, recovery and migration from ZooKeeper.

handlers/   turn requests into records, with a file for each subject
engine/     the queue, the turns and the uncommitted state
bootstrap/  queries the peers and serves clients until the controller has a log
audit/      the audit log: who changed what
jmx/        Kafka's metric names, from the rule file of a JMX exporter
mixed/      running beside Kafka controllers: the standby, and mixed and static quorums
fitness/    configuration drift and lockouts: which voters should lead instead of this one
migration/  the live migration from ZooKeeper, and its rollback; it is optional, behind `migration_interface.py`
"""
