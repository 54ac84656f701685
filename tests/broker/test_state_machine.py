"""The broker's state machine: it publishes the node's log and snapshots, and provides its own snapshots."""

import uuid

import pytest

from quorate.broker.loader import Cause, Publication
from quorate.broker.state_machine import BrokerMachine
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import BeginTransactionRecord, TopicRecord
from quorate.metadata.records.features import format_records
from quorate.raft.core.messages import LeaderAndEpoch
from tests.broker.logs import leader_change, sealed
from tests.broker.wire import leader

FIRST = [*format_records()]


def topic(name: str) -> TopicRecord:
    return TopicRecord(name=name, topic_id=uuid.UUID(int=1000 + ord(name)))


class RecordingMachine:
    def __init__(self) -> None:
        self.publications: list[Publication] = []
        self.leaders: list[LeaderAndEpoch] = []
        self.machine = BrokerMachine(publish=self.publications.append, leader_changed=self.leaders.append)


def test_committed_batches_are_published() -> None:
    recorded = RecordingMachine()
    assert recorded.machine.image is MetadataImage.EMPTY
    batches = sealed([FIRST, [topic("a")]])
    recorded.machine.on_committed(batches[:1], Offset(2))
    assert (recorded.publications, recorded.machine.image) == ([], MetadataImage.EMPTY)
    recorded.machine.on_committed(batches[1:], Offset(2))
    assert [one.cause for one in recorded.publications] == [Cause.FIRST]
    assert recorded.machine.image.topics.names() == ["a"]


def test_the_brokers_own_snapshot_loads_into_the_same_image() -> None:
    writer = RecordingMachine()
    writer.machine.on_committed(sealed([FIRST, [topic("a")], [leader_change()]]), Offset(3))
    source = writer.machine.snapshot_source()
    assert source is not None
    assert (source.snapshot_id, source.append_time_ms) == (OffsetAndEpoch(Offset(3), Epoch(1)), 1_002)

    reader = RecordingMachine()
    slices = reader.machine.load_snapshot(source.snapshot_id, sealed([[*source.records]]))
    assert len(list(slices)) == 1
    reader.machine.on_committed(sealed([[topic("b")]], start=3), Offset(4))
    (publication,) = reader.publications
    assert publication.image.topics.names() == ["a", "b"]


def test_a_fetched_snapshot_is_published() -> None:
    recorded = RecordingMachine()
    recorded.machine.on_committed(sealed([FIRST, [topic("a")]]), Offset(2))
    list(recorded.machine.load_snapshot(OffsetAndEpoch(Offset(9), Epoch(1)), sealed([[*FIRST, topic("b")]])))
    last = recorded.publications[-1]
    assert last.cause is Cause.SNAPSHOT
    assert list(last.changes.created_topics.values()) == ["b"]
    assert [gone.name for gone in last.changes.deleted_topics.values()] == ["a"]


def test_a_first_snapshot_that_reaches_the_high_watermark_is_published_without_a_later_record() -> None:
    """It may hold the broker's own registration, and a log without no-op records then stays idle."""
    recorded = RecordingMachine()
    list(recorded.machine.load_snapshot(OffsetAndEpoch(Offset(9), Epoch(1)), sealed([[*FIRST, topic("b")]])))
    assert recorded.publications == []

    recorded.machine.on_snapshot_current()
    recorded.machine.on_snapshot_current()

    (publication,) = recorded.publications
    assert (publication.cause, publication.image.offset) == (Cause.FIRST, 8)


def test_no_snapshot_is_taken_before_the_first_image_or_within_a_transaction() -> None:
    recorded = RecordingMachine()
    assert recorded.machine.snapshot_source() is None
    recorded.machine.on_committed(sealed([FIRST, [BeginTransactionRecord(name="t"), topic("a")]]), Offset(3))
    assert recorded.machine.snapshot_source() is None


def test_a_broker_reports_leader_changes_and_never_leads() -> None:
    recorded = RecordingMachine()
    recorded.machine.on_leader_change(leader(3001))
    assert recorded.leaders == [leader(3001)]
    assert recorded.machine.take_turn(Offset(5), 0) == ()
    assert recorded.machine.next_deadline() is None
    with pytest.raises(InvariantViolated, match="a broker was made the leader"):
        recorded.machine.on_active(Epoch(1), Offset(1))
