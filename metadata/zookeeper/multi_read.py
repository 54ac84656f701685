"""Many reads in one request, which kazoo lacks."""

from collections.abc import Iterator, Sequence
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

from quorate.metadata.zookeeper.interface import READS_PER_REQUEST
from quorate.metadata.zookeeper.znodes import path_bytes

_PATH_BYTES_PER_REQUEST: Final = 500_000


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
        """kazoo's result for each, or an error code."""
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
    """The paths for each request: few and short enough for a server's limit."""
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
