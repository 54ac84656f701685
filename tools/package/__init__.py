"""Quorate: a Kafka-KRaft-style metadata controller quorum. What it is made of stands in its sub-packages."""

__version__ = "0.2.0"
