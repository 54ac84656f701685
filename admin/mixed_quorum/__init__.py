"""Checks a controller before it joins one of the other kind: Quorate's beside Apache Kafka's, or the reverse."""
