"""Quorums whose voters are partly Apache Kafka's controllers and partly Quorate's, as real processes on loopback."""
