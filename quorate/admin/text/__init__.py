"""Parses option values and input files in the syntax of Kafka's tools, and formats tables, records and settings."""
