"""Reads and converts the data of stopped nodes: metadata logs, and the log directories of Kafka brokers."""
