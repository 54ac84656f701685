"""Quorate where it meets Kafka's nodes and formats. `catching_up`, `reading` and `commits` have the methods."""
