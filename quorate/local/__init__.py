"""Configures and launches local Quorate, Kafka and ZooKeeper clusters, for development, demos, tests and migration
rehearsals.
"""
