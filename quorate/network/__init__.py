"""Listeners, connections and clients for the Kafka protocol.

security/  TLS and SASL
"""
