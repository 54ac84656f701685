"""The metrics of partitions without a leader, and without their preferred leader."""

from collections.abc import Iterator
from typing import Final

from quorate.metadata.image.patterns import Trait
from quorate.metadata.image.table import Table
from quorate.metadata.server.metrics.families import Sample, gauge

OFFLINE: Final = gauge(
    "controller_offline_partitions", "Partitions without a leader.", kafka="OfflinePartitionsCount"
)
NOT_PREFERRED: Final = gauge(
    "controller_not_preferred_leaders",
    "Partitions whose leader is not their first replica; this includes partitions without a leader.",
    kafka="PreferredReplicaImbalanceCount",
)
AGE: Final = gauge(
    "controller_partition_count_age_seconds",
    "Always 0: the two partition counts are those of the newest committed record.",
    unit="seconds",
)


def health_samples(table: Table) -> Iterator[Sample]:
    yield OFFLINE.of(table.count(Trait.LEADERLESS))
    yield NOT_PREFERRED.of(table.count(Trait.LEADERLESS) + table.count(Trait.NOT_PREFERRED))
    yield AGE.of(0)
