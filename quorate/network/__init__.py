"""Listeners, connections and clients for the Kafka protocol."""
