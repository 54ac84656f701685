"""Reads the sizes and the free space with which `fit` judges a plan or a batch."""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence

from quorate.admin.client.broker_kinds import read_lightweight
from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.network.addresses import Address
from quorate.procedures.replicas.disks import Disks, read_replica_sizes, read_volumes
from quorate.procedures.replicas.fit import Capacity
from quorate.procedures.replicas.reading import Reading, source_sizes
from quorate.procedures.replicas.view import Move
from quorate.procedures.replicas.volumes import Storage


async def read_capacity(session: Session, moves: Sequence[Move], *, of_all_brokers: bool = False) -> Capacity:
    """Reads the brokers that these moves involve, or all. It sends nothing if the moves only reorder replicas."""
    changing = [move for move in moves if {*move.before} != {*move.after}]
    if not changing:
        return Capacity(sizes={}, brokers={})
    listed = await read_brokers(session)
    ids = {id for move in changing for id in (*move.before, *move.after)}
    if of_all_brokers:
        ids.update(listed.running)
    disks = await read_volumes(session, _addresses(listed, ids), with_replicas=True)
    return Capacity(sizes=source_sizes(changing, disks), brokers=await _storages(session, listed, ids, disks))


async def read_batch_capacity(session: Session, batch: Sequence[Move]) -> Capacity:
    """Reads only the receivers' volumes and the sizes of these partitions, none of which may be moving yet."""
    copied = [move for move in batch if move.receivers]
    if not copied:
        return Capacity(sizes={}, brokers={})
    listed = await read_brokers(session)
    held: defaultdict[int, list[TopicPartition]] = defaultdict(list)
    for move in copied:
        for id in move.before:
            held[id].append(move.topic_partition)
    sources = await read_replica_sizes(session, _addresses(listed, held), held)
    receivers = {id for move in copied for id in move.receivers}
    disks = await read_volumes(session, _addresses(listed, receivers))
    return Capacity(
        sizes=source_sizes(copied, sources), brokers=await _storages(session, listed, receivers, disks)
    )


async def read_storage(session: Session, reading: Reading, *, with_replicas: bool) -> dict[int, Storage]:
    """Reads the disks of all brokers that store messages, for a rebalance by size."""
    listed = reading.brokers
    disks = await read_volumes(session, listed.running_with_data, with_replicas=with_replicas)
    return await _storages(session, listed, {*reading.view.brokers}, disks)


def _addresses(listed: BrokerList, ids: Collection[int]) -> dict[int, Address]:
    return {id: address for id, address in listed.running_with_data.items() if id in ids}


async def _storages(
    session: Session, listed: BrokerList, ids: set[int], disks: Mapping[int, Disks]
) -> dict[int, Storage]:
    lightweight = await read_lightweight(session, listed, _addresses(listed, ids))
    absent = Disks(why_incomplete="it is not running, or not listed")
    return {id: _storage(disks.get(id, absent)) for id in ids - lightweight}


def _storage(disks: Disks) -> Storage:
    cordoned = [log_dir.path for log_dir in disks.directories if log_dir.is_cordoned]
    return Storage(
        directories=disks.directories,
        sizes=disks.sizes,
        cordoned_replicas={partition for path in cordoned for partition in disks.contents.get(path, ())},
        empty_directories={
            path for path, held in disks.contents.items() if not any(map(disks.sizes.get, held))
        },
        why_unknown=disks.why_incomplete,
    )
