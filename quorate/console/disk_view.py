"""Reads a broker's log directories and its largest topics and partitions for its page. The log has none of these."""

from typing import Final

import attrs
import trio

from quorate.admin.client.session import Session
from quorate.admin.text.wording import byte_size
from quorate.console.query import Document
from quorate.metadata.clock import wall_ms
from quorate.metadata.explained import ExplainedError
from quorate.network.addresses import Address
from quorate.procedures.replicas.disks import Disks, read_volumes
from quorate.procedures.replicas.largest import SizeTotals, Unit
from quorate.procedures.replicas.volumes import LogDir

_KEEP_S: Final = 10.0
"""A page is drawn again at each change of the metadata, and each request makes the broker walk all its logs."""
_TIMEOUT_MS: Final = 4_000
_LARGEST: Final = 10


@attrs.define
class DiskView:
    """Asks one broker at a time, and keeps each answer for a while."""

    session: Session
    _kept: dict[int, tuple[float, Document]] = attrs.field(factory=dict, init=False)
    _lock: trio.Lock = attrs.field(factory=trio.Lock, init=False)

    async def read(self, broker: int, address: Address) -> Document:
        async with self._lock:
            self._kept = {id: kept for id, kept in self._kept.items() if trio.current_time() < kept[0]}
            if broker not in self._kept:
                session = attrs.evolve(self.session, timeout_ms=min(self.session.timeout_ms, _TIMEOUT_MS))
                try:
                    disks = (await read_volumes(session, {broker: address}, with_replicas=True))[broker]
                except ExplainedError as error:
                    disks = Disks(why_incomplete=error.what)
                self._kept[broker] = trio.current_time() + _KEEP_S, document(disks)
            return self._kept[broker][1]


def document(disks: Disks) -> Document:
    return {
        "time": wall_ms(),
        "directories": [_directory(log_dir) for log_dir in disks.directories],
        "why_incomplete": disks.why_incomplete,
        "topics": _largest(disks, Unit.TOPIC),
        "partitions": _largest(disks, Unit.PARTITION),
    }


def _directory(log_dir: LogDir) -> Document:
    space = log_dir.space
    return {
        "path": log_dir.path,
        "offline": log_dir.is_offline,
        "cordoned": log_dir.is_cordoned,
        "space": space
        and {
            "fill": space.fill,
            "is_high": space.is_high,
            "used": byte_size(space.used),
            "free": byte_size(space.usable),
        },
    }


def _largest(disks: Disks, unit: Unit) -> list[Document]:
    largest = SizeTotals(unit).add(disks.sizes.items()).largest(_LARGEST)
    return [{**size._asdict(), "size": byte_size(size.bytes)} for size in largest]
