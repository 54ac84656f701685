"""Reads and converts the data of stopped nodes: metadata logs, and the log directories of Kafka brokers.

metadata_logs/  reads, verifies and converts metadata logs: the take-over, the import and the format of backups
kafka_disks/    reads and formats the log directories of Kafka brokers
"""
