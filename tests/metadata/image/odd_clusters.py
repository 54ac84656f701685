"""Draws clusters with every oddity that the table can hold, and with enough rows of each kind to get stencils."""

import random
import uuid

from quorate.metadata.ids import LOST_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.records import (
    BrokerEndpoint,
    ConfigRecord,
    FeatureLevelRecord,
    PartitionRecord,
    RegisterBrokerRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from quorate.metadata.records.features import record_version
from tests.metadata.records.building import image_of

LISTENER = "PLAINTEXT"
_HEALTHY = (0, 1, 2, 256, 65_536, 2**24, 2**31 - 1)
_FENCED, _ELSEWHERE, _UNREGISTERED, _STRANGER = 3, 255, 77_777, 88
_DISKS = (uuid.UUID(int=1_000), uuid.UUID(bytes=bytes(range(240, 256))))
_ODD_DISKS = (LOST_DIRECTORY, UNASSIGNED_DIRECTORY, uuid.UUID(int=2_000))
_NAMES = (
    "",
    "a",
    "r",
    "é€",
    "__consumer_offsets",
    "_" * 18,
    "n" * 126,
    "n" * 127,
    "n" * 249,
    *"bcdefghijklm",
)


def odd_cluster(seed, metadata_version=25):
    """An image of about 600 partitions. Later topics fill the gaps of deleted ones, and some rows stay free."""
    rng = random.Random(seed)
    version = record_version(PartitionRecord, metadata_version)
    records = [FeatureLevelRecord(name="metadata.version", feature_level=metadata_version)]
    records += [_broker(one, version) for one in (*_HEALTHY, _FENCED, _ELSEWHERE, _STRANGER)]
    shapes = [_shape(rng, version) for _ in range(rng.choice((1, 4, 12)))]
    sizes = [0, 126, 127, 129, *rng.choices(range(1, 20), k=len(_NAMES) - 4)]
    doomed = []
    for name, size in zip(rng.sample(_NAMES, len(_NAMES)), rng.sample(sizes, len(sizes)), strict=True):
        records += _topic(rng, name, size, shapes)
        if name:
            value = "x" * rng.choice((1, 70, 30_000))
            records.append(ConfigRecord(resource_type=2, resource_name=name, name="k", value=value))
        filler = _topic(rng, f"doomed-{len(records)}", 3, shapes)
        doomed.append(RemoveTopicRecord(topic_id=filler[0].topic_id))
        records += filler
        if len(doomed) == 7:
            records += doomed
            doomed = []
    return image_of(records + doomed)


def _broker(broker_id, version):
    listener = "OTHER" if broker_id == _ELSEWHERE else LISTENER
    return RegisterBrokerRecord(
        version=3,
        broker_id=broker_id,
        incarnation_id=uuid.UUID(int=500),
        broker_epoch=1,
        end_points=(BrokerEndpoint(name=listener, host="h", port=1, security_protocol=0),),
        features=(),
        fenced=broker_id == _FENCED,
        log_dirs=_DISKS if version else (),
    )


def _shape(rng, version):
    """The state of a partition as positions among its replicas, a stranger and -1."""
    size = rng.choice((0, 1, 2, 3, 3, 3, 3, 5, 9, 10))
    pool = range(size + (rng.random() < 0.1))
    rare = ["removing_replicas", "adding_replicas"] + ["eligible_leader_replicas", "last_known_elr"] * (
        version > 1
    )
    lists = {name: rng.sample(pool, rng.randint(0, len(pool))) * (rng.random() < 0.3) for name in rare}
    lists["isr"] = rng.sample(pool, rng.randint(0, len(pool)))
    return version, size, lists, rng.choice([*pool, size, -1]), int(rng.random() < 0.2)


def _topic(rng, name, size, shapes):
    topic_id = uuid.UUID(int=rng.getrandbits(128))
    indexes = sorted(rng.sample(range(size + rng.choice((0, 0, 300))), size))
    partitions = [_partition(rng, topic_id, index, rng.choice(shapes)) for index in indexes]
    return [TopicRecord(name=name, topic_id=topic_id), *partitions]


def _partition(rng, topic_id, index, shape):
    version, size, lists, leader, recovery = shape
    brokers = [*_HEALTHY, _FENCED, _ELSEWHERE, _UNREGISTERED]
    replicas = rng.sample(brokers, size) if rng.random() < 0.9 else rng.choices([*brokers, -1], k=size)
    members = [*replicas, _STRANGER, -1]
    return PartitionRecord(
        version=version,
        partition_id=index,
        topic_id=topic_id,
        replicas=tuple(replicas),
        leader=members[leader],
        leader_recovery_state=recovery,
        leader_epoch=rng.choice((-1, 0, rng.getrandbits(31))),
        partition_epoch=rng.choice((-1, 0, rng.getrandbits(31))),
        directories=tuple(rng.choices(_DISKS * 10 + _ODD_DISKS, k=size if version else 0)),
        **{name: tuple(members[at] for at in positions) for name, positions in lists.items()},
    )
