"""Formats and parses text: tables, records, settings, and the syntax of Kafka's tools."""
