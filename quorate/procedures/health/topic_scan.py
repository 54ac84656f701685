"""Reads the health of all topics, for `quorate topics list` and `quorate cluster health`.

Configs and reassignments are read only if a partition is degraded.
"""

from collections.abc import Callable, Sequence

from quorate.admin.client.cluster_values import Selection, Topic
from quorate.admin.client.reader import ClusterReader
from quorate.procedures.health.topic_health import TopicHealth


async def scan_health(
    reader: ClusterReader,
    report: Callable[[TopicHealth], None],
    is_wanted: Callable[[str], bool] = lambda name: True,
    selection: Selection = Selection.DEGRADED,
) -> None:
    """Reports each wanted topic, in the order of the names."""

    async def visit(page: Sequence[Topic]) -> None:
        led = {part.topic for topic in page for part in topic.partitions if part.has_leader}
        min_isr = (await reader.min_isr(led)).under if led else lambda topic, leader: None
        for topic in page:
            report(TopicHealth.of(topic, min_isr))

    await reader.scan(visit, selection, is_wanted)
