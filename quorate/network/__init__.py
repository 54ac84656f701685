"""Listeners, connections and clients for the Kafka protocol."""

import quorate._aliases  # noqa: F401
