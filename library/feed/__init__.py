"""The feed of a cluster's metadata, from Quorate's controllers or Kafka's. `feed.py` is the entrance."""
