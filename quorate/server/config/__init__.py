"""Reads and validates a node's configuration."""
