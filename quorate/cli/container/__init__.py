"""The entry point of the container image, which configures a node from environment variables.

Outside the image, KAFKA_* and ZOO_* variables configure nothing.
"""
