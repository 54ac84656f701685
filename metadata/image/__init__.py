"""The immutable metadata image, the delta that interprets records, and the writer of its records (pure)."""
