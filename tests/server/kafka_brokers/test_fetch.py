"""The log as a broker of Kafka's fetches it: the same offsets and epochs, and nothing in an answer that ends a broker.

Each answer that is kept away from brokers here was tried on real ones; the package's docstring says what they did.
"""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import (
    METADATA_TOPIC,
    METADATA_TOPIC_ID,
    Endpoint,
    Epoch,
    NodeId,
    Offset,
    OffsetAndEpoch,
)
from quorate.metadata.protocol import raft as wire
from quorate.metadata.protocol.raft import is_in_kafka_format
from quorate.metadata.records import (
    AbortTransactionRecord,
    FeatureLevelRecord,
    LeaderChangeRecord,
    LeaderChangeVoter,
    NoOpRecord,
    QuorumRecoveryRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.kafka_format import decode_batches
from quorate.raft.core import messages as raft
from quorate.server.kafka_brokers.fetch import (
    KafkaBatches,
    fetch_from_kafka,
    fetch_snapshot_from_kafka,
    fetched_to_kafka,
    in_kafka_format,
    snapshot_to_kafka,
)
from tests.paper.rig import KEYS
from tests.raft.log.building import batch, control, point
from tests.server.kafka_brokers.fetch_rig import BROKER, LEADER, asking, asking_for_snapshot


def told(
    response: raft.FetchResponse, offset: int = 10
) -> tuple[wire.FetchResponse, wire.FetchPartitionData]:
    answer = fetched_to_kafka(response, fetch_from_kafka(asking(offset)), KafkaBatches())
    (topic,) = answer.responses
    assert topic.topic_id == METADATA_TOPIC_ID
    (partition,) = topic.partitions
    return answer, partition


# --- what is asked


def test_a_kafka_brokers_fetch_converts_to_an_observer_fetch() -> None:
    assert is_in_kafka_format(asking())
    assert fetch_from_kafka(asking()) == raft.FetchRequest(
        replica=BROKER,
        epoch=Epoch(4),
        offset=Offset(10),
        last_fetched_epoch=Epoch(3),
        max_wait_ms=500,
        max_bytes=1024 * 1024,  # that of the partition is 0, and is not looked at
        high_watermark=Offset(-1),
    )


def test_fetch_version_17_converts_without_a_high_watermark() -> None:
    """Fetch 17, as 3.9 sends it."""
    partition = attrs.evolve(asking().topics[0].partitions[0], high_watermark=wire.NOT_TRACKED)
    topic = wire.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(partition,))
    assert fetch_from_kafka(attrs.evolve(asking(), topics=(topic,))).high_watermark is None


def test_fetch_snapshot_selects_kafkas_form_by_topic_name() -> None:
    assert is_in_kafka_format(asking_for_snapshot())
    assert not is_in_kafka_format(asking_for_snapshot("__quorate_metadata"))
    assert fetch_snapshot_from_kafka(asking_for_snapshot()) == raft.FetchSnapshotRequest(
        replica=BROKER, epoch=Epoch(4), snapshot_id=point(8, 3), position=100, max_bytes=7
    )


def test_a_fetch_of_another_topic_does_not_select_kafkas_form() -> None:
    topic = attrs.evolve(asking().topics[0], topic_id=KEYS[1].directory_id)
    assert not is_in_kafka_format(attrs.evolve(asking(), topics=(topic,)))
    assert not is_in_kafka_format(attrs.evolve(asking(), topics=()))


def test_a_malformed_fetch_is_rejected_with_an_error_that_brokers_survive() -> None:
    twice = attrs.evolve(asking(), topics=asking().topics * 2)
    with pytest.raises(RequestRejected) as refusal:
        fetch_from_kafka(twice)
    assert refusal.value.code is ErrorCode.unknown_server_error


# --- what is answered


def test_records_keep_their_offsets_epochs_and_batches() -> None:
    change = LeaderChangeRecord(leader_id=NodeId(2), voters=(), granting_voters=())
    batches = (
        batch(10, 3, count=3, time_ms=77),
        control(13, 4, change),
        batch(14, 4),
    )
    answer, partition = told(raft.FetchResponse(leader=LEADER, high_watermark=Offset(16), batches=batches))

    found = [*decode_batches(partition.records or b"")]
    assert [(b.base_offset, b.epoch, len(b.records), b.is_control) for b in found] == [
        (10, 3, 3, False),
        (13, 4, 1, True),
        (14, 4, 2, False),
    ]
    assert found[0].append_time_ms == 77
    assert found[0].records == batches[0].records()
    assert (partition.high_watermark, partition.error_code) == (16, ErrorCode.none)
    assert (partition.current_leader.leader_id, partition.current_leader.leader_epoch) == (2, 4)
    assert [(n.node_id, n.host, n.port) for n in answer.node_endpoints] == [(2, "host-2", 9002)]


def test_a_leader_change_is_written_as_kafka_reads_it() -> None:
    """Whatever version it says, Kafka reads version 0: the directory ids of version 1 end the process."""
    voter = LeaderChangeVoter(voter_id=NodeId(2), voter_directory_id=KEYS[2].directory_id)  # type: ignore[arg-type]
    record = LeaderChangeRecord(version=1, leader_id=NodeId(2), voters=(voter,), granting_voters=(voter,))

    (found,) = decode_batches(in_kafka_format(control(0, 1, record)))

    plain = LeaderChangeVoter(voter_id=NodeId(2))
    assert found.records == (
        LeaderChangeRecord(version=0, leader_id=NodeId(2), voters=(plain,), granting_voters=(plain,)),
    )


def test_a_quorate_only_record_converts_to_a_no_op_at_its_offset() -> None:
    ours = QuorumRecoveryRecord(
        recovery_id=KEYS[1].directory_id,  # type: ignore[arg-type]
        previous_recovery_id=KEYS[2].directory_id,  # type: ignore[arg-type]
        kind="recover",
        time_ms=0,
        operator="",
        source="",
        source_directory_id=KEYS[3].directory_id,  # type: ignore[arg-type]
        source_end_offset=1,
        source_epoch=1,
        epoch=2,
        digest=b"",
        shown=(),
    )
    level = FeatureLevelRecord(name="metadata.version", feature_level=21)
    sealed = RecordBatch.seal(
        [AbortTransactionRecord(reason="why"), ours, level],
        base_offset=Offset(5),
        epoch=Epoch(2),
        append_time_ms=0,
    )
    (found,) = decode_batches(in_kafka_format(sealed))
    assert found.base_offset == 5
    assert found.records == (AbortTransactionRecord(reason="why"), NoOpRecord(), level)


def test_a_batch_that_does_not_start_at_the_fetch_offset_is_not_sent() -> None:
    _, partition = told(raft.FetchResponse(leader=LEADER, batches=(batch(10, 3, count=4),)), offset=12)
    assert (partition.records, partition.error_code) == (b"", ErrorCode.offset_out_of_range)


def test_an_error_response_has_empty_records_instead_of_null() -> None:
    for error in (ErrorCode.none, ErrorCode.not_leader_or_follower, ErrorCode.fenced_leader_epoch):
        _, partition = told(raft.FetchResponse(leader=LEADER, error=error))
        assert partition.records == b""
        assert partition.error_code is error


def test_invalid_request_is_sent_as_unknown_server_error() -> None:
    _, partition = told(raft.FetchResponse(leader=LEADER, error=ErrorCode.invalid_request))
    assert partition.error_code is ErrorCode.unknown_server_error


@pytest.mark.parametrize(
    "leader",
    [
        raft.LeaderAndEpoch(Epoch(4), NodeId(2)),
        raft.LeaderAndEpoch(Epoch(4), BROKER.id, Endpoint("CONTROLLER", "host-5", 9005)),
    ],
    ids=["no address", "the asker itself"],
)
def test_a_leader_that_would_crash_the_broker_is_reported_as_unknown(leader: raft.LeaderAndEpoch) -> None:
    answer, partition = told(raft.FetchResponse(leader=leader, error=ErrorCode.not_leader_or_follower))
    assert (partition.current_leader.leader_id, partition.current_leader.leader_epoch) == (-1, 4)
    assert answer.node_endpoints == ()


def test_an_unknown_high_watermark_is_sent_as_minus_one() -> None:
    _, partition = told(raft.FetchResponse(leader=LEADER, high_watermark=None))
    assert partition.high_watermark == -1


def test_a_fetch_response_carries_the_snapshot_id_instead_of_records() -> None:
    _, partition = told(raft.FetchResponse(leader=LEADER, snapshot_id=point(8, 3)), offset=0)
    assert (partition.snapshot_id.end_offset, partition.snapshot_id.epoch) == (8, 3)


def test_a_snapshot_response_carries_position_size_and_bytes() -> None:
    response = raft.FetchSnapshotResponse(
        leader=LEADER, snapshot_id=OffsetAndEpoch(Offset(8), Epoch(3)), position=100, size=300, data=b"part"
    )
    answer = snapshot_to_kafka(response, BROKER.id)
    (topic,) = answer.topics
    (part,) = topic.partitions
    assert (topic.name, part.position, part.size, part.unaligned_records) == (
        METADATA_TOPIC,
        100,
        300,
        b"part",
    )
    assert [n.node_id for n in answer.node_endpoints] == [2]


# --- once for all readers


def test_a_batch_is_translated_once() -> None:
    kept = KafkaBatches()
    first = kept.bytes_of(batch(10, 3))
    assert kept.bytes_of(batch(10, 3)) is first
    assert kept.translated == 1
    # The same offset in another epoch is another batch.
    assert kept.bytes_of(batch(10, 4)) != first
    assert kept.translated == 2


def test_the_translation_cache_evicts_the_oldest_batches_and_keeps_the_last() -> None:
    one, two, three = batch(10, 3), batch(12, 3), batch(14, 3)
    kept = KafkaBatches(limit=2 * len(in_kafka_format(one)) + 1)
    for each in (one, two, one, three):  # the second was looked at last
        kept.bytes_of(each)
    kept.bytes_of(one)
    assert kept.translated == 3
    kept.bytes_of(two)
    assert kept.translated == 4

    nothing = KafkaBatches(limit=0)
    nothing.bytes_of(one)
    nothing.bytes_of(one)
    assert nothing.translated == 1
