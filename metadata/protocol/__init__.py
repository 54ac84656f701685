"""Kafka's requests and responses as value classes, with their encoding and decoding (pure)."""
