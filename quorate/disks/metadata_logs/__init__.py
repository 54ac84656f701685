"""Reads, compares and converts Quorate and Kafka metadata logs, from disk or from a leader."""
