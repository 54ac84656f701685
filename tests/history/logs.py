"""Metadata logs with chosen times: a day in a cluster of five brokers, on which `orders` breaks."""

import pathlib
import random
import time
import uuid
from collections.abc import Callable, Mapping
from typing import Any

import pytest

from quorate.history.replay import History
from quorate.metadata import records as r
from quorate.metadata.acls.permissions import Operation, Pattern, Permission, Resource
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory, open_directory
from tests.disks.directories import CLUSTER
from tests.metadata.records.building import partitions_on

MIDNIGHT_MS = 1_772_409_600_000  # 2026-03-02, UTC
BROKERS = (101, 102, 103, 104, 105)
MIN_ISR = "min.insync.replicas"


def config(name: str, key: str, value: str | None, kind: int = TOPIC) -> r.ConfigRecord:
    return r.ConfigRecord(resource_type=kind, resource_name=name, name=key, value=value)


class Log:
    def __init__(self, time_ms: int = MIDNIGHT_MS) -> None:
        self.batches: list[RecordBatch] = []
        self.time_ms, self.epoch, self.end = time_ms, 0, 0
        self.rng = random.Random(1)
        self._builder = ImageBuilder()
        self.elect(1, 2)
        self.write(r.FeatureLevelRecord(name="metadata.version", feature_level=21))
        for id in (1, 2, 3):
            self.start_controller(id)
        for id in BROKERS:
            self.start_broker(id)

    def new_id(self) -> uuid.UUID:
        return uuid.UUID(int=self.rng.getrandbits(128))

    def write(self, *records: r.AnyRecord) -> int:
        """Appends a batch and returns its last offset."""
        self.time_ms += 40
        place = {"base_offset": self.end, "epoch": self.epoch, "append_time_ms": self.time_ms}
        self.batches.append(RecordBatch.seal(records, is_control=records[0].type_number < 0, **place))
        self._builder.add(self.batches[-1])
        self.end += len(records)
        return self.end - 1

    def elect(self, leader: int, other: int) -> None:
        self.epoch += 1
        voters = tuple(r.LeaderChangeVoter(voter_id=id) for id in (1, 2, 3))
        votes = voters[leader - 1], voters[other - 1]
        self.write(r.LeaderChangeRecord(version=1, leader_id=leader, voters=voters, granting_voters=votes))

    def process(self, host: str) -> dict[str, Any]:
        listener = r.BrokerEndpoint(name="INTERNAL", host=f"{host}.example", port=9092, security_protocol=0)
        return {"incarnation_id": self.new_id(), "end_points": (listener,), "features": ()}

    def start_controller(self, id: int) -> None:
        self.write(
            r.RegisterControllerRecord(controller_id=id, zk_migration_ready=False, **self.process(f"c{id}"))
        )

    def start_broker(self, id: int, rack: str = "") -> None:
        broker = {"version": 1, "broker_id": id, "broker_epoch": self.end}
        self.write(r.RegisterBrokerRecord(rack=rack or f"zone-{id % 3}", **broker, **self.process(f"b{id}")))
        self.write(r.BrokerRegistrationChangeRecord(fenced=False, **broker))
        caught_up = [
            self.change(
                topic.name,
                index,
                isr=tuple({*one.isr, id}),
                leader=id if id == one.replicas[0] else one.leader,
            )
            for topic, index, one in partitions_on(self._builder.image().topics, id)
        ]
        for first in range(0, len(caught_up), 25):
            self.write(*caught_up[first : first + 25])

    def fence(self, id: int) -> int:
        image, records = self._builder.image(), []
        for topic, index, one in partitions_on(image.topics, id):
            isr = tuple(other for other in one.isr if other != id)
            leader = r.UNCHANGED if one.leader != id else isr[0] if isr else -1
            records.append(self.change(topic.name, index, isr=isr or one.isr, leader=leader))
        epoch = image.cluster.broker(id).epoch
        return self.write(
            *records,
            r.BrokerRegistrationChangeRecord(version=1, broker_id=id, broker_epoch=epoch, fenced=True),
        )

    def topic_id(self, name: str) -> uuid.UUID:
        return uuid.uuid5(uuid.NAMESPACE_DNS, name)

    def create(self, name: str, partitions: int = 1, brokers: tuple[int, ...] = BROKERS) -> int:
        common = {"version": 0, "topic_id": self.topic_id(name), "leader_epoch": 0, "partition_epoch": 0}
        placed = [(brokers * 2)[index % len(brokers) :][:3] for index in range(partitions)]
        return self.write(
            r.TopicRecord(name=name, topic_id=self.topic_id(name)),
            *(
                r.PartitionRecord(partition_id=index, replicas=ids, isr=ids, leader=ids[0], **common)
                for index, ids in enumerate(placed)
            ),
        )

    def delete(self, name: str) -> int:
        return self.write(r.RemoveTopicRecord(topic_id=self.topic_id(name)))

    def change(self, name: str, index: int, **fields: Any) -> r.PartitionChangeRecord:
        return r.PartitionChangeRecord(version=0, topic_id=self.topic_id(name), partition_id=index, **fields)

    def acl(self, prefix: str, principal: str, permission: int = Permission.ALLOW) -> int:
        resource = {
            "resource_type": int(Resource.TOPIC),
            "resource_name": prefix,
            "pattern_type": int(Pattern.PREFIXED),
        }
        right = {"operation": int(Operation.WRITE), "permission_type": int(permission)}
        return self.write(
            r.AccessControlEntryRecord(id=self.new_id(), principal=principal, host="*", **resource, **right)
        )

    def user(self, name: str, key: bytes, mechanism: int = 2) -> None:
        self.write(
            r.UserScramCredentialRecord(
                name=name, mechanism=mechanism, salt=key, stored_key=key, server_key=key, iterations=8192
            )
        )

    def quota(self, user: str, rate: float) -> None:
        entity = (r.QuotaEntity(entity_type="user", entity_name=user),)
        self.write(r.ClientQuotaRecord(entity=entity, key="producer_byte_rate", value=rate, remove=False))

    def image(self) -> MetadataImage:
        return self._builder.image()

    def history(self, budget_bytes: int = 1 << 30) -> History:
        history = History(budget_bytes)
        for batch in self.batches:
            history.add(batch)
        return history

    def save(self, path: pathlib.Path) -> str:
        """As the directory of controller 1."""
        node = {"node_id": 1, "is_controller": True}
        plan = FormatPlan(
            directory=path, cluster_id=CLUSTER, listener="CONTROLLER", quorum=Quorum.NONE, **node
        )
        format_directory(plan, self.rng)
        opened = open_directory(path, **node)
        opened.elections.write(ElectionState(self.epoch))
        opened.log.append(self.batches, flushed_to=0)
        opened.log.flush()
        opened.close()
        return str(path)


Events = Mapping[str, Callable[[Log], object]]
"""By the time of day."""

MAINTENANCE: Events = {
    "21:10": lambda log: log.fence(101),
    "21:25": lambda log: log.start_broker(101),
    "22:05": lambda log: log.fence(102),
    "22:20": lambda log: log.start_broker(102),
    "23:30": lambda log: log.elect(2, 3),
    "23:32": lambda log: log.start_controller(1),
    "04:15": lambda log: log.elect(3, 2),
    "09:20": lambda log: log.write(config("orders", "retention.ms", "259200000")),
}
INCIDENT: Events = {
    "06:12": lambda log: log.fence(104),
    "08:47": lambda log: log.write(config("orders", MIN_ISR, "3")),
}


def busy_day(incident: Events = INCIDENT, midnight_ms: int = MIDNIGHT_MS) -> Log:
    """From 18:00 to 10:30."""
    log = Log(midnight_ms - 361 * 60_000)
    log.write(config("", MIN_ISR, "2", BROKER))
    teams = ("orders", "payments", "shipping", "search", "billing", "inventory")
    topics = [team + suffix for suffix in ("", "-retry", "-audit", "-events") for team in teams]
    for name in topics:
        log.create(name, 6 if name in teams else 1)
    for team in teams:
        log.user(team, log.rng.randbytes(16))
        log.acl(team, f"User:{team}")
    log.write(config("orders", MIN_ISR, "2"))
    for minute in range(-360, 630):
        log.time_ms = midnight_ms + minute * 60_000 + log.rng.randrange(30_000)
        log.write(r.NoOpRecord())
        if event := {**MAINTENANCE, **incident}.get(f"{minute // 60 % 24:02}:{minute % 60:02}"):
            event(log)
        match log.rng.randrange(20 if -120 < minute < 400 else 4):
            case 0:
                log.write(
                    config(
                        log.rng.choice(topics[1:]), "retention.ms", str(log.rng.randint(1, 14) * 86_400_000)
                    )
                )
            case 1:
                log.quota(log.rng.choice(teams[1:]), log.rng.randint(5, 50) * 1e6)
            case 2 if minute > 0:
                log.create(f"smoke-test-{minute}", 2, BROKERS[:3])
                log.delete(f"smoke-test-{minute}")
    return log


@pytest.fixture(autouse=True)
def central_european_time():
    """Makes the local time UTC+1, and UTC+2 in summer, in each module that imports it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
        time.tzset()
        yield
    time.tzset()
