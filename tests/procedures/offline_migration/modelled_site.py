"""Two brokers on generated directories, an embedded ZooKeeper, and an operator's steps. No JVM.

The brokers follow Kafka where messages are at stake: a replica in sync leads, followers copy the leader's log, and a
broker in KRaft mode sets aside replicas without the right topic id. Each start is followed by a stop.
"""

import json
import os
import pathlib
import random
import shutil
import uuid

import attrs
import trio

from quorate.disks.kafka_disks import segments
from quorate.disks.kafka_disks.checked_files import content_digest
from quorate.disks.kafka_disks.inventory import Inventory
from quorate.metadata.command_errors import Refused
from quorate.metadata.findings import Severity
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, uuid_to_text
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.records import PartitionChangeRecord
from quorate.procedures.backups.backup import Backup, read_backup
from quorate.procedures.offline_migration.claims import claim_in
from quorate.procedures.offline_migration.convert import converted, publish
from quorate.procedures.offline_migration.formats import BACKUP_FILE, Manifest
from quorate.procedures.offline_migration.inspection import inspect_broker
from quorate.procedures.offline_migration.revert_checks import Disks
from quorate.procedures.offline_migration.zookeeper_revert import (
    RollbackRequest,
    execute_rollback,
    plan_zookeeper_revert,
    require_claim,
    withdraw_report,
)
from quorate.procedures.recovery.new_quorum import with_recovery
from quorate.procedures.recovery.plan import plan_initial_metadata
from quorate.procedures.recovery.recover import choice_of_backup
from quorate.procedures.recovery.restore import restore
from quorate.zookeeper.kafka_znodes.topics import decode_state, decode_topic
from quorate.zookeeper.live_tree import read_tree
from quorate.zookeeper.znodes import Create, Delete
from tests.procedures.offline_migration.hosts import FIRST, HEX, Host, batch, silent
from tests.procedures.offline_migration.stopped import CLUSTER, STOPPED_MS, TOPIC, order, state, topic, tree
from tests.zookeeper.faulty import FaultyServer

BROKERS = (1, 2)
REPLICAS = {0: (1, 2), 1: (2,)}
"""By partition of the topic `orders`."""
_ASSIGNMENT = {"partitions": {str(index): ids for index, ids in REPLICAS.items()}}
_EPOCHS = "leader-epoch-checkpoint"


class _Server(FaultyServer):
    @property
    def wall_ms(self) -> int:
        return STOPPED_MS + self.now_ms


@attrs.frozen
class Attempt:
    manifest: Manifest
    backup: Backup


class Site:
    """Each step returns the codes of its blockers: none if the command would exit with 0."""

    def __init__(self, root: pathlib.Path, *, with_ids: bool) -> None:
        self.root = root
        self.server = _Server(
            tree(
                {
                    TOPIC: topic(**_ASSIGNMENT, **({} if with_ids else {"topic_id": None})),
                    **{_state(index): state(ids[0], ids) for index, ids in REPLICAS.items()},
                }
            )
        )
        self.hosts = {id: _host(root / str(id), id) for id in BROKERS}
        self.acknowledged: dict[int, list[bytes]] = {index: [] for index in REPLICAS}
        """The batches of each partition, as producers know them."""
        self.inventories: dict[int, list[Inventory]] = {id: [] for id in BROKERS}
        self.attempts: list[Attempt] = []
        self.saved: list[Backup] = []
        self.quorum: Backup | None = None
        """The controllers' metadata."""
        self.start_old(BROKERS)

    @property
    def claimed(self) -> Attempt | None:
        claim = claim_in(self.server.znodes())
        return claim and next(
            one for one in self.attempts[::-1] if content_digest(one.manifest) == claim.conversion
        )

    # --- the operator

    def inspect(self, id: int) -> list[str]:
        return self._step(lambda: self.inventories[id].append(self._inventory(id)))

    def convert(self, age: int = 0) -> list[str]:
        """`age`: how many inventories of each broker are newer than the given one."""
        taken = [each[-1 - age % len(each)] for each in self.inventories.values() if each]
        out = self.root / f"move-{len(self.attempts)}"

        async def run() -> list[str]:
            session = self.server.connect()
            znodes = await read_tree(session)
            done = converted(znodes, attrs.evolve(order(), inventories=taken), out)
            if done.manifest is not None:
                await publish(session, znodes, done.manifest, done.backup, out)
                self.attempts.append(Attempt(done.manifest, read_backup(out / BACKUP_FILE)))
            return [one.code for one in done.issues if one.severity is Severity.BLOCKER]

        return self._step(lambda: trio.run(run))

    def restore(self) -> None:
        """`storage restore` refuses a directory that is in use."""
        if self.quorum is None and (attempt := self.claimed) is not None:
            shutil.rmtree(self.root / "controller", ignore_errors=True)
            done = restore(
                attempt.backup,
                plan_initial_metadata(choice_of_backup(self.root, attempt.backup), None, now_ms=0),
                directory=self.root / "controller",
                node_id=NodeId(100),
                endpoint=Endpoint("CONTROLLER", "c.example", 9093),
                initial=(),
                cluster_id=None,
                rng=random.Random(1),
            )
            image = with_recovery(attempt.backup.image, done.record)
            self.quorum = attrs.evolve(attempt.backup, image=image, sha256="of the quorum")

    def prepare(self, id: int, attempt: Attempt) -> list[str]:
        def run() -> None:
            require_claim(self.server.znodes(), attempt.manifest)
            self.hosts[id].prepare(attempt.manifest)
            self._ask(lambda session: withdraw_report(session, content_digest(attempt.manifest), id))

        return self._step(run)

    def save(self) -> None:
        self.saved += filter(None, [self.quorum])

    def revert_disks(self, id: int, reaches_zookeeper: bool = True) -> list[str]:
        ask = self._ask if reaches_zookeeper else lambda work: None
        return self._step(lambda: self.hosts[id].revert((3, 9, 2), ask=ask) and None)

    def revert_zookeeper(
        self, attempt: Attempt, backup: Backup | None, local: tuple[int, ...], age: int | None = None
    ) -> list[str]:
        """`local`: the brokers on its host. `age`: as in `convert`, for the others; None: they have no inventory."""

        async def run(session) -> list[str]:
            znodes = await read_tree(session)
            taken = [self._inventory(id) for id in local] + [
                each[-1 - age % len(each)]
                for id, each in self.inventories.items()
                if id not in local and age is not None
            ]
            disks = Disks(inventories=taken, local=local, now_ms=self.server.wall_ms)
            way = plan_zookeeper_revert(
                znodes,
                RollbackRequest(manifest=attempt.manifest, disks=disks, backup=backup, entropy=os.urandom),
            )
            if not way.is_blocked:
                await execute_rollback(session, znodes, attempt.manifest, way, lambda done: None)
            return [one.code for one in way.issues if one.severity is Severity.BLOCKER]

        return self._step(lambda: self._ask(run))

    # --- Kafka

    def start_old(self, ids: tuple[int, ...]) -> bool:
        """Whether a producer could write to every partition."""
        self.server.advance(1)
        up = [id for id in ids if "version=0" in (self.hosts[id].dirs[0] / "meta.properties").read_text()]
        for epochs in (path for id in up for path in self.hosts[id].dirs[0].glob(f"*/{_EPOCHS}")):
            epochs.write_bytes(epochs.read_bytes())
        znodes, served = self.server.znodes(), 0
        if claim_in(znodes) or not up:
            return False
        for index, replicas in REPLICAS.items():
            before, there = decode_state(znodes[_state(index)].data), [id for id in up if id in replicas]
            if (leader := next((id for id in there if id in before.isr), None)) is not None:
                self._serve(
                    index, leader, there, before.leader_epoch + 1, decode_topic(znodes[TOPIC].data).topic_id
                )
                self._set(_state(index), state(leader, there, before.leader_epoch + 1)[0])
                served += 1
        self._set("/controller_epoch", str(int(znodes["/controller_epoch"].data) + 1))
        self._ask(lambda session: session.multi([Create("/brokers/ids/1"), Delete("/brokers/ids/1")]))
        return served == len(REPLICAS)

    def start_new(self, ids: tuple[int, ...]) -> bool:
        """Whether a producer could write to every partition."""
        self.server.advance(1)
        up = [id for id in ids if self.hosts[id].new_config.exists()]
        for id in up:
            self.hosts[id].replica("__cluster_metadata-0", {})
        if self.quorum is None or not up:
            return False
        end = self.quorum.snapshot_id.offset
        self.quorum = attrs.evolve(self.quorum, snapshot_id=OffsetAndEpoch(Offset(end + 1), Epoch(1)))
        for id in up:
            self.hosts[id].replica("__cluster_metadata-0", {FIRST: batch(end)})
        served = [
            self._lead(index, [id for id in up if id in replicas]) for index, replicas in REPLICAS.items()
        ]
        return all(served)

    def lose_topic_id(self) -> None:
        """What an old kafka-topics --alter does (KAFKA-14190)."""
        if self.claimed is None:
            self._set(TOPIC, json.dumps({"version": 1, **_ASSIGNMENT}))

    def _lead(self, index: int, up: list[int]) -> bool:
        image = self.quorum.image
        orders = image.topics.by_name("orders")
        for id in up:
            if segments.read_topic_id(str(path := self._replica(id, index))) != orders.id:
                path.rename(f"{path}.{HEX}-stray")
                self.hosts[id].replica(path.name, {FIRST: b""})
        if (leader := next((id for id in up if id in orders.partition(index).isr), None)) is None:
            return False
        delta = MetadataDelta(image)
        delta.replay(
            PartitionChangeRecord(partition_id=index, topic_id=orders.id, isr=tuple(up), leader=leader)
        )
        self.quorum = attrs.evolve(self.quorum, image=delta.apply(image.provenance))
        epoch = self.quorum.image.topics.by_name("orders").partition(index).leader_epoch
        self._serve(index, leader, up, epoch, orders.id)
        return True

    def _serve(self, index: int, leader: int, up: list[int], epoch: int, topic_id: uuid.UUID | None) -> None:
        log = self.acknowledged[index]
        assert (self._replica(leader, index) / FIRST).read_bytes() == b"".join(log), (
            "acknowledged messages are lost"
        )
        log.append(batch(len(log), epoch=epoch))
        for id in up:
            files = {FIRST: b"".join(log), _EPOCHS: f"0\n1\n{epoch} {len(log) - 1}\n".encode()}
            self.hosts[id].replica(f"orders-{index}", files, topic_id=topic_id and uuid_to_text(topic_id))

    def _replica(self, id: int, index: int) -> pathlib.Path:
        return self.hosts[id].dirs[0] / f"orders-{index}"

    def _ask(self, work):
        return trio.run(work, self.server.connect())

    def _set(self, path: str, data: str) -> None:
        self._ask(lambda session: session.set(path, data.encode()))

    def _inventory(self, id: int) -> Inventory:
        return inspect_broker(
            self.hosts[id].config, host="h", now_ms=self.server.wall_ms, progress=silent
        ).inventory

    def _step(self, run) -> list[str]:
        self.server.advance(1)
        try:
            return run() or []
        except Refused as error:
            return [one.code for one in getattr(error, "blockers", ())] or [error.what]
        finally:
            if claim_in(self.server.znodes()) is None:
                self.quorum = None  # the controllers' directories are moved away, as `revert` says


def _state(index: int) -> str:
    return f"{TOPIC}/partitions/{index}/state"


def _host(root: pathlib.Path, id: int) -> Host:
    host = Host.make(root, cluster_id=CLUSTER)
    for path in (host.config, *(one / "meta.properties" for one in host.dirs)):
        path.write_text(path.read_text().replace("broker.id=1", f"broker.id={id}"))
    for index in (index for index, ids in REPLICAS.items() if id in ids):
        host.replica(f"orders-{index}", {FIRST: b""})
    return host
