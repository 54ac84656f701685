"""Checks a run, from the disks of its stopped nodes and from its clients' responses.

- Every node has the batches of the one log (`archive`), and the image that a replay of it from offset 0 gives.
- So has the broker that fetched in Kafka's form.
- For each topic, one order of all operations explains every response and every change in the log
  (`quorate/sim/history.py`). No response of an active controller may be stale.
"""

from collections.abc import Iterator, Sequence

import attrs

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.cluster_files import ClusterFiles, NodeFiles
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.writer import digest
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.sim.history import KINDS_WITH_VALUE, Ending
from quorate.sim.images import ClientChanges
from tests.disks.directories import image_at
from tests.e2e.faults.clients import LONG_KEYS, Record, long_value


@attrs.frozen
class Image:
    """The digest of a node's image, and the last offset in it."""

    whose: str
    offset: int
    digest: bytes


def judge_disk(node: NodeFiles, log: Sequence[RecordBatch], end: int) -> tuple[list[str], list[Image]]:
    """What is wrong with a node's log below `end`, and its image there or at its newest snapshot, if that is later."""
    files, batches = LogFiles.at(node.data), {batch.base_offset: batch.data for batch in log}
    problems = [
        f"the log of {node.name} has another batch at offset {batch.base_offset}"
        for batch in files.batches()
        if batch.end_offset <= end and batches.get(batch.base_offset) != batch.data
    ]
    try:
        image = image_at(files.path, max([end, *(one.offset for one in files.snapshots)]) - 1)
    except Refused as refusal:
        return [*problems, f"{node.name}: {refusal.text()}"], []
    return problems, [Image(node.name, image.offset, digest(image))]


def judge_images(log: Sequence[RecordBatch], images: Sequence[Image]) -> list[str]:
    """Each image against a replay of the log up to its offset."""
    builder, wanted, expected = ImageBuilder(), {one.offset for one in images}, {}
    for batch in log:
        builder.add(batch)
        if batch.end_offset - 1 in wanted:
            expected[batch.end_offset - 1] = digest(builder.image())
    return [
        f"the image of {one.whose} at offset {one.offset} is not that of the log"
        for one in images
        if one.digest != expected.get(one.offset)
    ]


def data_records(log: Sequence[RecordBatch]) -> Iterator[tuple[int, object]]:
    for batch in log:
        yield from enumerate(() if batch.is_control else batch.records(), batch.base_offset)


def judge_long_values(record: Record, changes: ClientChanges, log: Sequence[RecordBatch]) -> list[str]:
    """A write is in the log with its long value, or not at all."""
    whole = set()
    for _, one in data_records(log):
        if isinstance(one, ConfigRecord) and one.name in LONG_KEYS and one.value is not None:
            value = one.value.partition(":")[0]
            whole |= {value} if one.value == long_value(value) else set()
    written = {value for value in record.long_writes if changes.written[value]}
    return [f"only a part of the write of {value} is in the log" for value in sorted(written ^ whole)]


def judge_history(record: Record, changes: ClientChanges) -> list[str]:
    """Checks the clients' responses against the log."""
    problems = []
    for one in record.history.operations:
        written = changes.written[one.value]
        if one.changes and one.ending is Ending.DONE and one.kind in KINDS_WITH_VALUE and not written:
            problems.append(f"acknowledged, and not in the log: {one}")
        if one.ending in (Ending.NOTHING_DONE, Ending.REJECTED) and written:
            problems.append(f"the client was told that nothing was done, and it is in the log: {one}")
    found = record.history.problem(changes.effects)
    return problems if found is None else [*problems, f"the history is not linearizable: {found}"]


def traces(files: ClusterFiles) -> list[str]:
    """Stack traces and reported bugs in the nodes' logs."""
    return [
        f"{node.log} has {word!r}"
        for node in files.nodes
        for word in ("Traceback", '"bug"', '"unexpected error"')
        if node.log.exists() and word in node.log.read_text(errors="replace")
    ]
