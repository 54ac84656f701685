"""Quorate: a Kafka-KRaft-style metadata controller quorum."""

__version__ = "0.2.0"
