"""The clusters of the benchmark: their racks and their topics (pure).

- `uniform`: topics of 50 partitions, and nothing else. Neighbouring partitions are alike, which is the easy case.
- `mixed`: as in production. Three racks, small topics with a few large ones, configs on some, min.insync.replicas=2,
  eligible leader replicas, and partitions with different epochs.
"""

import random
from typing import Final, NamedTuple

import attrs

from benchmarks.controllers.partitions import topic_name

UNIFORM: Final = "uniform"
MIXED: Final = "mixed"
PARTITIONS_PER_TOPIC: Final = 50
"""In a uniform cluster."""
MIN_ISR: Final = 2
"""In a mixed cluster."""
_RACKS: Final = 3
_SMALL_SIZES: Final = range(1, 13)
_LARGE_SIZES: Final = (100, 300, 1_000)
_LARGE_EVERY: Final = 500
_CONFIGS: Final = (
    (("retention.ms", "86400000"),),
    (("cleanup.policy", "compact"), ("segment.bytes", "104857600")),
    (("min.insync.replicas", str(MIN_ISR)), ("retention.ms", "259200000"), ("compression.type", "zstd")),
)
_CONFIGS_EVERY: Final = 5


class Topic(NamedTuple):
    name: str
    partitions: int
    configs: tuple[tuple[str, str], ...] = ()


@attrs.frozen
class Cluster:
    kind: str
    brokers: int

    @property
    def is_mixed(self) -> bool:
        return self.kind == MIXED

    def rack(self, broker_id: int) -> str | None:
        return f"rack-{broker_id % _RACKS}" if self.is_mixed else None

    def topics(self, label: str, partitions: int) -> list[Topic]:
        """Topics with so many partitions in all. The seed is fixed, so that all sides get the same ones."""
        rng = random.Random(0)
        topics: list[Topic] = []
        while partitions:
            number, size, configs = len(topics), PARTITIONS_PER_TOPIC, ()
            if self.is_mixed:
                size = rng.choice(_SMALL_SIZES if (number + 1) % _LARGE_EVERY else _LARGE_SIZES)
                configs = () if number % _CONFIGS_EVERY else rng.choice(_CONFIGS)
            topics.append(Topic(topic_name(f"{label}-{number}"), min(size, partitions), configs))
            partitions -= topics[-1].partitions
        return topics
