"""Drawn disasters: controllers lose their disks under Apache Kafka's brokers, and no message may be lost."""
