"""Runs `convert` and `revert --zookeeper` on the embedded tree, and makes the backups that they read."""

import os
import pathlib
import uuid

import attrs
import trio

from quorate.disks.kafka_disks.inventory import Inventory, Replica
from quorate.metadata.ids import uuid_from_text
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.records import (
    FeatureRange,
    PartitionChangeRecord,
    ProducerIdsRecord,
    RegisterBrokerRecord,
)
from quorate.procedures.backups.backup import Backup, read_backup
from quorate.procedures.offline_migration.convert import converted, publish
from quorate.procedures.offline_migration.formats import BACKUP_FILE, Manifest
from quorate.procedures.offline_migration.revert_checks import Disks
from quorate.procedures.offline_migration.zookeeper_revert import (
    RevertPlan,
    RollbackRequest,
    execute_rollback,
    plan_zookeeper_revert,
)
from quorate.zookeeper.live_tree import read_tree
from tests.procedures.offline_migration.stopped import ORDERS_ID, broker, order
from tests.zookeeper.faulty import FaultyServer

NOW_MS = 2**42


def converting(server: FaultyServer, out: pathlib.Path, meanwhile=None, *inventories, **changes) -> Manifest:
    async def run() -> Manifest:
        session = server.connect()
        znodes = await read_tree(session)
        done = converted(znodes, order(*inventories, **changes), out)
        if meanwhile is not None:
            await meanwhile(server.connect())
        await publish(session, znodes, done.manifest, done.backup, out)
        return done.manifest

    return trio.run(run)


def now(id: int, *replicas: Replica, **changes) -> Inventory:
    return broker(id, *replicas, **{"taken_at_ms": NOW_MS} | changes)


def returning(
    server: FaultyServer,
    manifest: Manifest,
    backup: Backup | None = None,
    inventories=None,
    lost=(),
    local=None,
    **changes,
) -> RevertPlan:
    taken = (now(1), now(2)) if inventories is None else inventories
    local = [one.broker_id for one in taken] if local is None else local
    disks = Disks(inventories=taken, local=local, lost=lost, now_ms=NOW_MS)

    async def run() -> RevertPlan:
        session = server.connect()
        znodes = await read_tree(session)
        way = plan_zookeeper_revert(
            znodes,
            RollbackRequest(manifest=manifest, disks=disks, backup=backup, entropy=os.urandom, **changes),
        )
        if not way.is_blocked:
            await execute_rollback(session, znodes, manifest, way, lambda done: None)
        return way

    return trio.run(run)


def registration(id: int, *, fenced: bool = True, newest: int = 21) -> RegisterBrokerRecord:
    offered = FeatureRange(name="metadata.version", min_supported_version=7, max_supported_version=newest)
    return RegisterBrokerRecord(
        broker_id=id,
        incarnation_id=uuid.UUID(int=id),
        broker_epoch=5,
        end_points=(),
        features=(offered,),
        rack=None,
        fenced=fenced,
    )


def saved(out: pathlib.Path, *records) -> Backup:
    """A backup after a start: broker 1 was the last one in sync, and producer ids were given."""
    first = read_backup(out / BACKUP_FILE)
    delta = MetadataDelta(first.image)
    delta.replay_all(
        [
            PartitionChangeRecord(partition_id=0, topic_id=uuid_from_text(ORDERS_ID), isr=(1,), leader=1),
            ProducerIdsRecord(broker_id=1, broker_epoch=5, next_producer_id=9000),
            registration(1),
            *records,
        ]
    )
    return attrs.evolve(first, image=delta.apply(first.image.provenance), sha256="later")
