"""Reads the log directories and the replica sizes that commands and the console show, and builds their JSON."""

import itertools
from collections.abc import Collection, Sequence
from typing import Any, Final

import attrs

from quorate.admin.client.broker_kinds import read_lightweight
from quorate.admin.client.cluster_values import Selection, Topic
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.results import error_document
from quorate.admin.client.session import Session
from quorate.network.addresses import Address
from quorate.procedures.replicas.disks import Disks, read_disks, read_volumes
from quorate.procedures.replicas.largest import SizeTotals, Unit
from quorate.procedures.replicas.volumes import LogDir

_BROKERS_AT_ONCE: Final = 4
"""How many brokers' lists of replicas are in memory together."""
_FENCED: Final = Disks(why_incomplete="it is fenced")


@attrs.frozen
class DataBrokers:
    """Brokers that may store data, which lightweight ones do not."""

    running: dict[int, Address]
    fenced: list[int]


async def data_brokers(session: Session, reader: ClusterReader, ids: Collection[int]) -> DataBrokers:
    """Returns those of these brokers that are registered and not lightweight."""
    listed = await reader.brokers()
    running = {id: address for id, address in (await reader.unfenced_addresses()).items() if id in ids}
    with_data = (listed.by_id.keys() & ids) - await read_lightweight(session, listed, running)
    return DataBrokers(
        {id: running[id] for id in running if id in with_data}, sorted(with_data - running.keys())
    )


async def read_holders(reader: ClusterReader) -> set[int]:
    """Returns the brokers that have replicas. A broker's list of brokers omits those without the client's listener."""
    holders = set[int]()

    async def visit(page: Sequence[Topic]) -> None:
        holders.update(*(partition.replicas for topic in page for partition in topic.partitions))

    await reader.scan(visit, Selection.ALL)
    return holders


async def read_log_dirs(session: Session, brokers: DataBrokers) -> dict[int, Disks]:
    """Returns the log directories of each broker, without replicas."""
    return dict.fromkeys(brokers.fenced, _FENCED) | await read_volumes(session, brokers.running)


@attrs.define
class Sizes:
    totals: SizeTotals
    answered: list[int] = attrs.Factory(list)
    not_read: dict[int, str] = attrs.Factory(dict)
    """The brokers whose replicas are missing from the totals, wholly or partly, with the reasons."""

    def add(self, broker: int, disks: Disks) -> None:
        self.totals.add(disks.sizes.items())
        if disks.contents:
            self.answered.append(broker)
        if disks.why_incomplete:
            self.not_read[broker] = disks.why_incomplete


async def read_sizes(session: Session, brokers: DataBrokers, unit: Unit) -> Sizes:
    sizes = Sizes(SizeTotals(unit))
    for id in brokers.fenced:
        sizes.add(id, _FENCED)
    for group in itertools.batched(brokers.running.items(), _BROKERS_AT_ONCE, strict=False):
        for id, disks in (await read_disks(session, dict(group), with_replicas=True)).items():
            sizes.add(id, disks)
    return sizes


def log_dir_document(log_dir: LogDir) -> dict[str, Any]:
    space = log_dir.space
    return {
        "path": log_dir.path,
        "total_bytes": space and space.total,
        "used_bytes": space and space.used,
        "free_bytes": space and space.usable,
        "offline": log_dir.is_offline,
        "cordoned": log_dir.is_cordoned,
        "error": error_document(log_dir.error, None),
    }
