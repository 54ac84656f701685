"""Metadata logs of Quorate and of Kafka, on disk or from a leader: read, compared, backed up, converted."""
