"""The immutable metadata image, the delta that replays records on it, and its conversion to records (pure)."""
