"""The metrics of partitions that are offline, under-replicated, below their minimum ISR, not led by their preferred
replica, or being reassigned (shell).

All come from the committed image, so a standby has them too. The table counts partitions without a leader and
reassignments itself. Whether an ISR is too small also depends on configs, so `IsrCounter` counts that beside the
scrapes. The definitions are those of kafka-topics, for which a partition without a leader is below its minimum ISR.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final, NamedTuple

import trio

from quorate.controller.config import ControllerConfig
from quorate.controller.handlers.context import MIN_ISR, node_configs
from quorate.controller.handlers.elections import marked_holders, not_preferred_slots
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.effective import effective_topic_value
from quorate.metadata.image.configs import ConfigsImage
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.patterns import FREE, WHOLE_PARTITION, Pattern, Trait
from quorate.metadata.image.table import Page, Table
from quorate.metadata.isr_conditions import is_under_min_isr, is_under_replicated, parse_min_isr
from quorate.metadata.slices import in_slices
from quorate.metadata.steps import Steps
from quorate.server.metrics.families import Sample, gauge

OFFLINE: Final = gauge("controller_offline_partitions", "Partitions without a leader.")
NOT_PREFERRED: Final = gauge(
    "controller_not_preferred_leaders",
    "Partitions whose leader is not their first replica; this includes partitions without a leader. Brokers that "
    "are marked leads.last count as the last replicas, and the value is then as old as the ISR counts.",
)
REASSIGNING: Final = gauge(
    "controller_reassigning_partitions",
    "Partitions that are being reassigned.",
    kafka="ReassigningPartitions, summed over the brokers",
)
UNDER_REPLICATED: Final = gauge(
    "controller_under_replicated_partitions",
    "Partitions whose ISR is smaller than their replication factor. Replicas that a reassignment is "
    "adding do not count as missing.",
    kafka="UnderReplicatedPartitions, summed over the brokers",
)
UNDER_MIN_ISR: Final = gauge(
    "controller_under_min_isr_partitions",
    "Partitions that reject writes with acks=all: they have no leader, or an ISR below "
    "min.insync.replicas. The minimum comes from the topic, the cluster default or this controller's "
    "configuration, in that order, and is capped at the replica count.",
    kafka="UnderMinIsrPartitionCount, summed over the brokers",
)
ISR_AGE: Final = gauge(
    "controller_isr_count_age_seconds",
    "The age of the metadata in which under-replicated partitions, and those below their minimum ISR, were counted.",
    unit="seconds",
)

_INTERVAL_S: Final = 1.0
_PAUSE_RATIO: Final = 9.0
"""Counting takes at most a tenth of the event loop's time."""


def health_samples(table: Table, not_preferred: int | None = None) -> Iterator[Sample]:
    """Yields the counts that the table keeps. `IsrCounter.not_preferred` overrides one of them."""
    if not_preferred is None:
        not_preferred = table.count(Trait.NOT_PREFERRED)
    yield OFFLINE.of(table.count(Trait.LEADERLESS))
    yield NOT_PREFERRED.of(table.count(Trait.LEADERLESS) + not_preferred)
    yield REASSIGNING.of(table.count(Trait.REASSIGNING))


class IsrCounts(NamedTuple):
    """How many partitions lack in-sync replicas."""

    under_replicated: int = 0
    under_min_isr: int = 0


class IsrCounter:
    """Counts the partitions with small ISRs in slices, so that no scrape waits for a million partitions.

    A healthy table is not searched at all. Otherwise it reads the pages that have changed since the last count, or all
    pages after a config change or a healthy count.
    """

    def __init__(self, config: ControllerConfig, image: Callable[[], MetadataImage]) -> None:
        self._config = config
        self._image = image
        self.counts = IsrCounts()
        self._counted_at_s = trio.current_time()
        self._by_page: Mapping[Page, IsrCounts] = {}
        self._configs: ConfigsImage | None = None
        """`_by_page` is valid for these configs only."""
        self.not_preferred: int | None = None
        """How many leaders are not the preferred ones, while marks make the table's own count wrong."""
        self._not_preferred_by_page: Mapping[Page, int] = {}
        self._marked: frozenset[int] = frozenset()

    def samples(self) -> Iterator[Sample]:
        yield UNDER_REPLICATED.of(self.counts.under_replicated)
        yield UNDER_MIN_ISR.of(self.counts.under_min_isr)
        yield ISR_AGE.of(trio.current_time() - self._counted_at_s)

    async def run(self) -> None:
        """Keeps the counts up to date until it is cancelled."""
        while True:
            began_s = trio.current_time()
            await in_slices(self.count(self._image()), _PAUSE_RATIO)
            self._counted_at_s = began_s
            await trio.sleep(_INTERVAL_S)

    def count(self, image: MetadataImage) -> Steps[None]:
        """Sets `counts` to those of the image, with one step for each page that it has to read."""
        table = image.topics.table
        cached = self._by_page if image.configs is self._configs else {}
        default = parse_min_isr(effective_topic_value(MIN_ISR, {}, node_configs(image, self._config)))
        by_page: dict[Page, IsrCounts] = {}
        if not _is_healthy(table):
            for page in table.pages:
                if page in cached:
                    by_page[page] = cached[page]
                else:
                    by_page[page] = _count_page(page, image, default)
                    yield
        self._by_page = by_page
        self._configs = image.configs
        self.counts = IsrCounts(
            under_replicated=sum(counts.under_replicated for counts in by_page.values()),
            under_min_isr=sum(counts.under_min_isr for counts in by_page.values()),
        )
        yield from self._count_not_preferred(image)

    def _count_not_preferred(self, image: MetadataImage) -> Steps[None]:
        marked = marked_holders(image)
        cached = self._not_preferred_by_page if marked == self._marked else {}
        by_page: dict[Page, int] = {}
        for page in image.topics.table.pages if marked else ():
            if page in cached:
                by_page[page] = cached[page]
            else:
                by_page[page] = len(not_preferred_slots(page, marked))
                yield
        self._not_preferred_by_page, self._marked = by_page, marked
        self.not_preferred = sum(by_page.values()) if marked else None


def _is_healthy(table: Table) -> bool:
    """Tells whether all partitions have a leader and a full ISR, which satisfies any minimum."""
    return not any(trait in (Trait.OUT_OF_SYNC, Trait.LEADERLESS) for trait, _ in table.counts)


def _count_page(page: Page, image: MetadataImage, default_min_isr: int) -> IsrCounts:
    under_replicated = 0
    under_min_isr = 0
    for (topic_key, pattern), rows in Counter(zip(page.topic_ids, page.patterns, strict=True)).items():
        if pattern is FREE:
            continue
        in_sync = len(pattern.isr)
        if is_under_replicated(in_sync=in_sync, replicas=pattern.size, adding=len(pattern.positions.adding)):
            under_replicated += rows
        if _is_leaderless(pattern) or (
            in_sync < pattern.size
            and is_under_min_isr(
                in_sync=in_sync, replicas=pattern.size, min_isr=_min_isr(image, topic_key, default_min_isr)
            )
        ):
            under_min_isr += rows
    return IsrCounts(under_replicated, under_min_isr)


def _is_leaderless(pattern: Pattern) -> bool:
    return (Trait.LEADERLESS, WHOLE_PARTITION) in pattern.traits


def _min_isr(image: MetadataImage, topic_key: bytes, default: int) -> int:
    name = image.topics.by_key[topic_key].name
    override = image.configs.of(ResourceType.TOPIC, name).get(MIN_ISR)
    return default if override is None else parse_min_isr(override)
