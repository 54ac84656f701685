"""The code that the processes of nodes share: configuration, startup, logging, authorization, reads and metrics.

config/             a node's settings
access/             authorization
queries/            the reads: Metadata, Describe* and List*
metrics/            metrics and health probes
kafka_brokers/      serves the log in Kafka's record format
kafka_controllers/  follows a Kafka leader
"""
