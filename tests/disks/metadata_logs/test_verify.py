"""`log verify` on real directories of an upgraded and a migrated Kafka cluster: healthy, and with a wrong snapshot."""

import shutil
import uuid

import attrs
import pytest

from quorate.disks.metadata_logs.kraft_log import PARTITION
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.metadata import records as r
from quorate.metadata.command_errors import Refused
from quorate.metadata.explained import ExplainedError
from quorate.metadata.records.kafka_format import decode_batches, encode_batch
from tests.disks.directories import BATCHES, Disk, topic
from tests.metadata.records.kafka_logs import ARTEFACTS

UPGRADED, MIGRATED = ARTEFACTS / "upgraded-4.4.0", ARTEFACTS / "migrated-4.4.0"
FIRST_OF_KAFKA_4 = f"{PARTITION}/00000000000000000056-0000000002.checkpoint"


@pytest.mark.parametrize(
    ("directory", "snapshots"), [(UPGRADED, 2), (MIGRATED, 3)], ids=["upgraded", "migrated"]
)
def test_verify_accepts_a_healthy_kafka_cluster(directory, snapshots):
    assert [one.agrees for one in verify_directory(directory).snapshots] == [True] * snapshots


def config(kind, resource, name, value="1"):
    return r.ConfigRecord(resource_type=kind, resource_name=resource, name=name, value=value)


def without(kind, **fields):
    def is_dropped(one):
        return isinstance(one, kind) and all(getattr(one, name) == value for name, value in fields.items())

    return lambda records: [one for one in records if not is_dropped(one)]


def changed(kind, **fields):
    return lambda records: [attrs.evolve(one, **fields) if isinstance(one, kind) else one for one in records]


def added(*more):
    return lambda records: [*records, *more]


def without_a_listener(records):
    broker = next(one for one in records if isinstance(one, r.RegisterBrokerRecord))
    return changed(r.RegisterBrokerRecord, end_points=broker.end_points[1:])(records)


def differences_after(edit, tmp_path):
    """What verify names after the records of a snapshot were edited."""
    directory = shutil.copytree(UPGRADED, tmp_path / "data")
    *head, data, footer = decode_batches((directory / FIRST_OF_KAFKA_4).read_bytes())
    data = attrs.evolve(data, records=tuple(edit(data.records)))
    footer = attrs.evolve(footer, base_offset=data.base_offset + len(data.records))
    (directory / FIRST_OF_KAFKA_4).write_bytes(b"".join(map(encode_batch, [*head, data, footer])))
    with pytest.raises(Refused, match="Snapshot 56@2 differs from the log") as refused:
        verify_directory(directory)
    return refused.value.why.splitlines()[1:]


ACL = r.AccessControlEntryRecord(
    id=uuid.UUID(int=2**100),
    resource_type=2,
    resource_name="a1",
    pattern_type=3,
    principal="User:a",
    host="*",
    operation=3,
    permission_type=3,
)
WRONG = [
    (without(r.ConfigRecord, resource_name="a1"), "config 'retention.ms' of topic 'a1' is only in the log"),
    (
        without(r.ConfigRecord, name="log.message.downconversion.enable"),
        "config 'log.message.downconversion.enable' of broker '' is only in the log",
    ),
    (
        added(config(2, "a1", "retention.ms")),
        "config 'retention.ms' of topic 'a1' is '100000' in the log and '1' in the snapshot",
    ),
    (
        added(config(2, "a1", "message.downconversion.enable", "true")),
        "config 'message.downconversion.enable' of topic 'a1' is 'false' in the log and 'true' in the snapshot",
    ),
    (added(config(2, "b1", "flush.ms")), "config 'flush.ms' of topic 'b1' is only in the snapshot"),
    (
        added(config(2, "never\n", "flush.ms")),
        "config 'flush.ms' of topic 'never\\n' is only in the snapshot",
    ),
    (added(r.TopicRecord(name="x", topic_id=uuid.UUID(int=2**100))), "topic 'x' is only in the snapshot"),
    (without(r.PartitionRecord, partition_id=1), "partition 1 of topic 'a1' is only in the log"),
    (
        changed(r.RegisterBrokerRecord, rack="r"),
        "rack of broker 1 is None in the log and 'r' in the snapshot",
    ),
    (without_a_listener, "listeners of broker 1 is "),
    (without(r.RegisterControllerRecord), "controller 1 is only in the log"),
    (
        added(r.FeatureLevelRecord(name="group.version", feature_level=1)),
        "feature 'group.version' is only in the snapshot",
    ),
    (
        changed(r.ClientQuotaRecord, value=5.0),
        "quota 'producer_byte_rate' of {'client-id': 'c', 'user': 'u1'} is 1000.0 in the log and 5.0 in the snapshot",
    ),
    (changed(r.UserScramCredentialRecord, salt=b"secret"), "salt of SCRAM credential 1 of user 'u1' differs"),
    (added(ACL), "ACL AAAAEAAAAAAAAAAAAAAAAA is only in the snapshot"),
    (
        added(r.ProducerIdsRecord(broker_id=1, broker_epoch=1, next_producer_id=1000)),
        "the next producer id is -1 in the log and 1000 in the snapshot",
    ),
    (
        added(r.ZkMigrationStateRecord(zk_migration_state=3)),
        "the migration state is 'NONE' in the log and 'POST_MIGRATION' in the snapshot",
    ),
]


@pytest.mark.parametrize(("edit", "named"), WRONG, ids=[named[:50] for _, named in WRONG])
def test_verify_names_the_difference_of_a_wrong_snapshot(edit, named, tmp_path):
    (line,) = differences_after(edit, tmp_path)

    assert line.startswith(named)
    assert "secret" not in line


def test_verify_names_ten_differences_and_counts_the_others(tmp_path):
    lines = differences_after(added(*(config(2, f"t{number}", "flush.ms") for number in range(25))), tmp_path)

    assert (len(lines), lines[-1]) == (11, "and 15 more")


def test_verify_rejects_a_snapshot_of_quorate_that_lacks_a_removed_key(tmp_path):
    disk = Disk(
        tmp_path / "data", batches=[BATCHES[0], [topic("a"), config(2, "a", "message.format.version")]]
    )
    with disk.opened() as log:
        disk.snapshot(log, 4, [*BATCHES[0], topic("a")])

    with pytest.raises(Refused, match=r"config 'message\.format\.version' of topic 'a' is only in the log"):
        verify_directory(disk.path)


@pytest.mark.parametrize("loads", [True, False])
def test_verify_says_that_old_damage_costs_nothing_only_if_the_newest_snapshot_loads(tmp_path, loads):
    disk = Disk(tmp_path / "node")
    unknown_topic = r.RemoveTopicRecord(topic_id=uuid.UUID(int=2**100))
    with disk.opened() as log:
        disk.snapshot(log, 2, BATCHES[0])
        disk.snapshot(log, 4, [*BATCHES[0], *BATCHES[1], *([] if loads else [unknown_topic])])
    next(disk.path.glob("*02-*.checkpoint")).write_bytes(b"")

    with pytest.raises(ExplainedError) as refused:
        verify_directory(disk.path)

    assert ("nothing is lost" in str(refused.value)) == loads
