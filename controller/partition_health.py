"""The numbers of partitions without a leader, and without their preferred leader (shell, except for `recount`).

There may be millions of partitions, so they are counted in the background, in slices, and neither during a request for
metrics nor during a write. The numbers are therefore old (for a million partitions some ten seconds); a metric has
their age. A topic whose image object is unchanged since the last count is not counted again.
"""

import uuid
from collections.abc import Callable, Generator, Iterator
from typing import Final

import attrs
import trio

from quorate.metadata.image.rows import row_leaders, unusual_rows
from quorate.metadata.image.topics import TopicImage, TopicsImage
from quorate.metadata.server.metrics.families import Sample, gauge
from quorate.metadata.slices import in_slices

_INTERVAL_S: Final = 1.0
_REST: Final = 19
"""The ratio of pause to work while counting: it uses a twentieth of the event loop at most."""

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
    "Age of the two partition counts, which are made in the background; all three are absent at first.",
    unit="seconds",
)


@attrs.define
class PartitionCounts:
    """The result of one count."""

    topics: TopicsImage = TopicsImage.EMPTY
    offline: int = 0
    not_preferred: int = 0
    by_topic: dict[uuid.UUID, tuple[int, int]] = attrs.Factory(dict)
    """Both numbers, for topics where they are not both 0."""


def recount(before: PartitionCounts, after: PartitionCounts) -> Iterator[None]:
    """Counts `after.topics` into the empty `after`, reusing the counts of unchanged topics; yields often."""
    for topic in after.topics.unordered():
        counts = before.by_topic.get(topic.id, (0, 0))
        if before.topics.by_id(topic.id) is not topic:
            counts = yield from _count(topic)
        if counts != (0, 0):
            after.by_topic[topic.id] = counts
            after.offline += counts[0]
            after.not_preferred += counts[1]
        yield


def _count(topic: TopicImage) -> Generator[None, None, tuple[int, int]]:
    offline = not_preferred = 0
    for chunk in topic.chunks:
        for row in unusual_rows(chunk):
            leader, preferred = row_leaders(row)
            offline += leader < 0
            not_preferred += leader < 0 or leader != preferred
        yield
    return offline, not_preferred


class PartitionHealth:
    """The last count, and the task that repeats it."""

    def __init__(self, topics: Callable[[], TopicsImage]) -> None:
        self._topics = topics
        self._last = PartitionCounts()
        self._current_at: float | None = None
        """When the last counted image was the latest one."""

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            began, topics = trio.current_time(), self._topics()
            if topics is not self._last.topics:
                counts_now = PartitionCounts(topics)
                await in_slices(recount(self._last, counts_now), _REST)
                self._last = counts_now
            self._current_at = began
            await trio.sleep(_INTERVAL_S)

    def samples(self) -> Iterator[Sample]:
        if self._current_at is not None:
            yield OFFLINE.of(self._last.offline)
            yield NOT_PREFERRED.of(self._last.not_preferred)
            yield AGE.of(trio.current_time() - self._current_at)
