"""Checks voter changes and log imports between Kafka and Quorate controllers, and derives a Quorate controller's
configuration from a Kafka controller's. A mixed quorum has voters of both kinds.
"""
