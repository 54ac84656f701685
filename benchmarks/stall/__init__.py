"""Measures how long producers stall when a Kafka broker fails, with Quorate and with Kafka controllers."""
