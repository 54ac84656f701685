"""Kafka's rule for the names of topics (pure)."""

import re
from typing import Final

MAX_NAME_LENGTH: Final = 249
"""The longest topic name. Kafka brokers use the name as part of a directory name."""
ILLEGAL_CHARACTER: Final = re.compile(r"[^a-zA-Z0-9._-]")


def is_topic_name(name: str) -> bool:
    return name not in ("", ".", "..") and len(name) <= MAX_NAME_LENGTH and not ILLEGAL_CHARACTER.search(name)
