"""Reads, verifies and converts the metadata directories of Quorate and Kafka nodes, and defines the format of backups.

`log_source` gives a directory and a running cluster one interface, for the commands that accept either.
"""
