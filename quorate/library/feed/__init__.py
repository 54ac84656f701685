"""The feed of metadata changes from Quorate or Kafka controllers. `feed.py` is the entry point."""
