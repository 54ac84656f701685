"""ZooKeeper's multi-read request, which sends many reads at once and which kazoo lacks.

Apache's server builds a response of any size in its heap, and runs out of memory if it is asked for too much. So the
client bounds both its requests and their responses.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from kazoo.protocol.serialization import (
    GetChildren,
    GetData,
    MultiHeader,
    int_struct,
    read_buffer,
    stat_struct,
    write_string,
)

from quorate.zookeeper.interface import READS_PER_REQUEST
from quorate.zookeeper.znodes import Stat, path_bytes

_PATH_BYTES_PER_REQUEST: Final = 500_000
RESPONSE_BYTES: Final = 2 * 1024 * 1024
"""Reads are split so that their responses stay below this size. A larger znode is read alone."""
_CHILD_BYTES: Final = 256
"""The assumed size of a child's name: a stat has only the number of children."""
_FEW_READS: Final = 4
"""Up to this many reads need no size check: the server's znode size limit bounds their response."""
_KAFKA_PARTITION: Final = re.compile(r"/brokers/topics/[^/]+/partitions/\d+(/state)?$")
"""These znodes are tiny, and make up most of Kafka's tree. Measuring them would prolong a controller's failover."""


class MultiRead(NamedTuple):
    """Reads of one kind, in one request (ZOOKEEPER-1416), with the interface of kazoo's requests."""

    kind: int
    paths: list[str]

    @property
    def type(self) -> int:
        return 22

    def serialize(self) -> bytes:
        head = MultiHeader(self.kind, False, -1).serialize()
        parts = [head + write_string(path) + b"\0" for path in self.paths]
        return b"".join(parts) + bytes(MultiHeader(-1, True, -1).serialize())

    def deserialize(self, data: bytes, offset: int) -> list[Any]:
        """Decodes the response into a result in kazoo's format, or an error code, for each path."""
        results: list[Any] = []
        header, offset = MultiHeader.deserialize(data, offset)
        while not header.done:
            if header.type == GetData.type:
                content, offset = read_buffer(data, offset)
                results.append((content, stat_struct.unpack_from(data, offset)))
                offset += stat_struct.size
            elif header.type == GetChildren.type:
                results.append(GetChildren.deserialize(data, offset))
                offset += 4 + sum(4 + len(name.encode()) for name in results[-1])
            else:
                results.append(int_struct.unpack_from(data, offset)[0])
                offset += int_struct.size
            header, offset = MultiHeader.deserialize(data, offset)
        return results


def batches(paths: Sequence[str]) -> Iterator[list[str]]:
    """Splits paths into batches that stay within a server's request limit."""
    batch: list[str] = []
    size = 0
    for path in paths:
        if batch and (len(batch) == READS_PER_REQUEST or size + path_bytes(path) > _PATH_BYTES_PER_REQUEST):
            yield batch
            batch, size = [], 0
        batch.append(path)
        size += path_bytes(path)
    if batch:
        yield batch


def paths_to_measure(batch: Sequence[str]) -> list[str]:
    """The znodes whose size must be known before the batch is read."""
    unknown = [path for path in batch if not _KAFKA_PARTITION.search(path)]
    return unknown if len(unknown) > _FEW_READS else []


def split_by_response_size(kind: int, batch: Sequence[str], stats: Mapping[str, Stat]) -> Iterator[list[str]]:
    """Splits a batch of reads so that each estimated response fits in `RESPONSE_BYTES`, or has a single znode."""
    part: list[str] = []
    part_bytes = 0
    for path in batch:
        size = _response_bytes(kind, stats[path]) if path in stats else 0
        if part and part_bytes + size > RESPONSE_BYTES:
            yield part
            part, part_bytes = [], 0
        part.append(path)
        part_bytes += size
    if part:
        yield part


def _response_bytes(kind: int, stat: Stat) -> int:
    return stat.data_length if kind == GetData.type else stat.num_children * _CHILD_BYTES
