"""The verdicts on a mixed cluster: every node has every acknowledged write, the same log, and no fault."""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final

import attrs
import trio

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import Offset
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from quorate.server.kafka_brokers.fetch import in_kafka_format
from tests.e2e.mixed.cluster import MixedCluster
from tests.e2e.mixed.writes import Writes
from tests.rigs.nodes import Kind, Node

_FAULTS: Final = (
    "Encountered fatal fault",
    "Encountered metadata",
    "Encountered quorum",
    "OutOfMemoryError",
    "Traceback (most recent call last)",
    "unexpected error",
)
_COUNTER: Final = "counter "
"""Monitored.java begins its lines with it."""
_COUNTER_OF: Final = {Kind.KAFKA: "MetadataErrorCount", Kind.BROKER: "metadata-apply-error-count"}


@attrs.frozen(kw_only=True)
class _Seen:
    digest: bytes
    node: str


class CommittedLog:
    """Remembers each committed batch in Kafka's form, so that a log is also compared with those of replaced nodes."""

    def __init__(self) -> None:
        self._batches: dict[int, _Seen] = {}
        self.comparisons = 0

    def add(self, node: str, batches: Iterable[RecordBatch], end: int) -> None:
        """Compares a node's batches below the offset `end` with all that were added before."""
        position = None
        for batch in batches:
            if batch.end_offset > end:
                break
            assert position in (None, batch.base_offset), f"the log of {node} has a gap at offset {position}"
            position = batch.end_offset
            seen = _Seen(digest=hashlib.sha256(in_kafka_format(batch)).digest(), node=node)
            first = self._batches.setdefault(batch.base_offset, seen)
            assert first.digest == seen.digest, (
                f"{node} and {first.node} differ at offset {batch.base_offset}"
            )
            self.comparisons += first.node != node
        assert position == end, f"the log of {node} ends at offset {position}, and not at {end}"


class Judge:
    def __init__(self, cluster: MixedCluster, writes: Writes) -> None:
        self._cluster = cluster
        self._writes = writes
        self._compared_until: dict[Node, int] = {}
        self.log = CommittedLog()

    async def check(self) -> None:
        """Judges the nodes that run, and the output of all nodes so far."""
        nodes = [node for node in self._cluster.nodes.values() if node.running]
        # A node that began with a snapshot has a batch to compare after this.
        await self._writes.settle(*nodes)
        await self._writes.write()
        end = (await self._cluster.report()).high_watermark
        acknowledged = set(self._writes.acknowledged)
        await self._writes.settle(*nodes)
        for node in nodes:
            lost = sorted(acknowledged - await self._writes.names_at(node))
            assert not lost, f"{node} lacks {len(lost)} acknowledged writes: {lost[:5]}"
            await trio.to_thread.run_sync(self._compare_log, node, end)
        for node in nodes:
            if node.kind in _COUNTER_OF:
                counter = _COUNTER + _COUNTER_OF[node.kind]
                await self._cluster.until(
                    lambda node=node, counter=counter: node.has_logged(counter), counter
                )
        for node in self._cluster.all_nodes:
            assert not node.exited_unexpectedly, f"{node} has exited:\n{self._cluster.trouble()}"
            faults = faults_in(node.lines())
            assert not faults, f"{node.files.log}: {faults[:3]}"

    def _compare_log(self, node: Node, end: int) -> None:
        start = Offset(self._compared_until.get(node, 0))
        self.log.add(node.files.home.name, LogFiles.at(node.files.data).batches(start), end)
        self._compared_until[node] = end


def faults_in(lines: Sequence[str]) -> list[str]:
    """Returns the lines of a node's output that report a fault, or an error counter above 0."""
    counted = [line for line in lines if line.startswith(_COUNTER) and not line.endswith(" 0")]
    return counted + [line for line in lines if any(fault in line for fault in _FAULTS)]


async def image_of(node: Node) -> MetadataImage:
    """Returns the image at the end of the node's log on disk."""
    return await trio.to_thread.run_sync(LogFiles.at(node.files.data).image)
