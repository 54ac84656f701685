"""The whole log of a run, although retention deletes it on every node.

A directory holds copies of the segments that nodes deleted (`faulty_fsync.c`) and of the disks that were lost. Some of
them have batches that were never committed. So the log is put together backwards, from the most recent last batch.
"""

import contextlib
import pathlib
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from quorate.local.cluster_files import NodeFiles
from quorate.metadata.files import RealFiles
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.log.layout import segment_base
from quorate.raft.log.scan import Stop, scan


class Gap(Exception):
    """No node has ever had a part of the log."""


class Archive:
    """Its files are named `<node>.<time>.<segment>`."""

    def __init__(self, directory: pathlib.Path) -> None:
        self._directory = directory

    def keep(self, node: NodeFiles) -> None:
        """Copies the segments that a node has now."""
        for path in node.data.glob("*.log"):
            with contextlib.suppress(FileNotFoundError):
                data = path.read_bytes()
                used = data[: len(data.rstrip(b"\0")) + 1024]
                (self._directory / f"{node.name}.{time.monotonic_ns()}.{path.name}").write_bytes(used)

    def copies(self, nodes: Sequence[NodeFiles]) -> Iterator[tuple[str, RecordBatch]]:
        """Every batch that these stopped nodes have or had, with the name of the node."""
        files = [(path.name.partition(".")[0], path) for path in self._directory.iterdir()]
        files += [(node.name, path) for node in nodes for path in node.data.glob("*.log")]
        for name, path in files:
            base = segment_base(".".join(path.name.split(".")[-2:]))
            with contextlib.closing(RealFiles().open(path, "read")) as file:
                yield from (
                    (name, one.batch) for one in scan(file, base, 0, file.size()) if not isinstance(one, Stop)
                )


def whole_log(copies: Iterable[tuple[str, RecordBatch]]) -> list[RecordBatch]:
    """The log of the last leader from offset 0. Every committed batch is in it.

    Where two batches end at one offset, the next one follows that which was on more of its own disks.

    Raises:
        Gap: a batch is missing, or two different ones have one offset and epoch.
    """
    ending_at: dict[int, dict[int, RecordBatch]] = defaultdict(dict)
    holders: dict[tuple[int, int], set[str]] = defaultdict(set)
    for name, batch in copies:
        if ending_at[batch.end_offset].setdefault(batch.epoch, batch).data != batch.data:
            raise Gap(f"{name} has another batch of epoch {batch.epoch} at offset {batch.base_offset}")
        holders[batch.epoch, batch.end_offset].add(name)
    epoch, end = max(holders)
    log = [ending_at[end][epoch]]
    while (after := log[-1]).base_offset > 0:
        end, own = after.base_offset, holders[after.epoch, after.end_offset]
        epochs = [epoch for epoch in ending_at[end] if epoch <= after.epoch]
        if not epochs:
            raise Gap(f"no node has or had the batch that ends at offset {end}")
        _, _, epoch = max((one == after.epoch, len(own & holders[one, end]), one) for one in epochs)
        log.append(ending_at[end][epoch])
    return log[::-1]
