"""Quorate's controllers in a quorum of Kafka's. `catching_up` and `commits` have the methods."""
