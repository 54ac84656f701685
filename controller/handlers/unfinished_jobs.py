"""Finds the incremental broker jobs (`isr`) that a log leaves unfinished, from its image alone (pure).

A Quorate leader resumes them. A Kafka leader would not, so `storage hand-back --offline` refuses such a log.
"""

import functools
import struct
import uuid

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.patterns import WHOLE_PARTITION, Trait


def brokers_with_unfinished_jobs(image: MetadataImage) -> list[int]:
    """Returns the brokers that could lead a leaderless partition, or are in a leader's ISR but cannot serve."""

    @functools.cache
    def can_serve(broker_id: int, directory: bytes) -> bool:
        broker = image.cluster.broker(broker_id)
        return (
            broker is not None
            and broker.is_active
            and broker.has_online_directory(uuid.UUID(bytes=directory))
        )

    unfinished: set[int] = set()
    for page in image.topics.table.pages:
        brokers = struct.unpack(f">{len(page.directories)}i", page.brokers)
        serving = [*map(can_serve, brokers, page.directories, strict=False)]
        for start, pattern in zip(page.starts, page.patterns, strict=False):
            has_leader = (Trait.LEADERLESS, WHOLE_PARTITION) not in pattern.traits
            for position in pattern.isr or pattern.positions.eligible:
                if position < pattern.size and serving[start + position] != has_leader:
                    unfinished.add(brokers[start + position])
    return sorted(unfinished)
