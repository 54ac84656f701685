"""ActiveController: what a bug costs, and what is published."""

from typing import Any

import pytest

from quorate.controller.engine.events import Committed, SnapshotLoaded
from quorate.controller.handlers import table
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult
from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.configs import IncrementalAlterConfigsRequest
from quorate.metadata.protocol.topics import CreateTopicsRequest
from quorate.metadata.records import (
    BeginTransactionRecord,
    ConfigRecord,
    EndTransactionRecord,
    NoOpRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from quorate.metadata.records.features import METADATA_VERSION, format_records
from tests.controller.cluster_state import directory
from tests.controller.stepped_controller import (
    OTHER,
    SteppedController,
    codes,
    control_batch,
    controller_with_broker,
    create,
    data_batch,
    registration,
    set_config,
)


@pytest.fixture
def node() -> SteppedController:
    """An active controller with one running broker."""
    return controller_with_broker()


# --- bugs


def raising_handler(context: Context, request: CreateTopicsRequest) -> ControllerResult[Any]:
    raise ZeroDivisionError("a bug")


def test_handler_that_raises_fails_its_request_and_keeps_the_leadership(
    node: SteppedController, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(table.HANDLERS, CreateTopicsRequest, raising_handler)
    token = node.submit(create("t"))

    effects = node.turn()

    assert effects.resign is None
    assert node.controller.active_epoch == 1
    assert codes(node.responses[token]) == [ErrorCode.unknown_server_error]
    assert node.controller.counters.faults == 1
    assert isinstance(effects.faults[0].error, ZeroDivisionError)
    assert "CreateTopicsRequest" in effects.faults[0].what


@pytest.mark.parametrize(
    "records",
    [
        [RemoveTopicRecord(topic_id=directory(1))],
        [ConfigRecord(resource_type=2, resource_name="t", name="x", value="y" * 40_000)],
        [ConfigRecord(resource_type=1_000, resource_name="t", name="x", value="y")],
    ],
    ids=["impossible", "too long", "not encodable"],
)
def test_records_that_cannot_be_replayed_change_nothing(
    node: SteppedController, monkeypatch: pytest.MonkeyPatch, records: list[Any]
) -> None:
    good = TopicRecord(name="half", topic_id=directory(2))

    def half_good(context: Context, request: Any) -> ControllerResult[Any]:
        return ControllerResult([good, *records], None)

    monkeypatch.setitem(table.HANDLERS, IncrementalAlterConfigsRequest, half_good)
    before = node.submit(create("before"))
    bad = node.submit(set_config("t", "x", "y"))
    after = node.submit(create("after"))
    node.turn()
    node.commit()

    assert codes(node.responses[bad]) == [ErrorCode.unknown_server_error]
    assert codes(node.responses[before]) == codes(node.responses[after]) == [ErrorCode.none]
    assert node.controller.committed_image.topics.names() == ["after", "before"]
    assert node.controller.active_epoch == 1


def test_failed_task_is_retried_after_a_backoff(
    node: SteppedController, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*_: Any) -> Any:
        raise ZeroDivisionError("a bug")

    monkeypatch.setattr("quorate.controller.handlers.isr.fence", broken)
    node.pass_time(8_999)
    node.now_ms += 1

    effects = node.turn()

    assert [fault.what for fault in effects.faults] == ["fence broker 1"]
    assert node.controller.active_epoch == 1
    monkeypatch.undo()
    node.pass_time(999)
    assert not node.is_fenced(1), "not before a pause"
    node.pass_time(1)
    assert node.is_fenced(1)


def test_error_after_records_were_added_makes_the_leader_resign(
    node: SteppedController, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*_: Any, **__: Any) -> Any:
        raise ZeroDivisionError("a bug")

    waiting = node.submit(create("t"))
    monkeypatch.setattr("quorate.controller.engine.sessions.BrokerSessions.follow", broken)
    node.submit(registration(5))

    effects = node.turn()

    assert effects.append == ()
    assert effects.resign is not None
    assert node.controller.active_epoch is None
    assert node.controller.counters.faults == 1
    node.log.append(control_batch(node.log_end, 2, OTHER))
    node.commit()
    assert codes(node.responses[waiting]) == [ErrorCode.not_controller]


def test_committed_record_that_cannot_be_replayed_is_fatal() -> None:
    node = SteppedController()
    node.log += [data_batch(0, 1, [RemoveTopicRecord(topic_id=directory(1))])]

    with pytest.raises(InvariantViolated, match="cannot be replayed"):
        node.commit()


def test_gap_between_committed_batches_is_fatal() -> None:
    node = SteppedController()

    with pytest.raises(InvariantViolated):
        node.step(Committed((data_batch(5, 1, [NoOpRecord()]),)))


# --- publications


def test_active_and_standby_controllers_publish_equal_images(node: SteppedController) -> None:
    node.call(create("a", "b", partitions=2))
    node.call(set_config("a", "flush.ms", "5"))
    for name in "cd":
        node.submit(create(name))
    node.turn()
    node.commit()

    standby = SteppedController()
    standby.log = node.log
    standby.commit()

    assert standby.controller.committed_image == node.controller.committed_image


def test_published_deltas_lead_from_one_image_to_the_next(node: SteppedController) -> None:
    image = node.controller.committed_image
    node.effects.clear()
    node.call(create("a"))
    node.submit(create("b"))
    node.submit(set_config("a", "flush.ms", "5"))
    node.turn()
    node.commit()

    publications = [p for effects in node.effects for p in effects.publications]
    assert len(publications) == 2
    for publication in publications:
        assert publication.deltas[0].image is image
        for before, after in zip(publication.deltas, publication.deltas[1:], strict=False):
            assert after.image.provenance.offset > before.image.provenance.offset
        image = publication.image
    assert image is node.controller.committed_image
    assert {name for d in publications[1].deltas for name in d.created_topics.values()} == {"b"}


def test_standby_publishes_once_for_many_batches() -> None:
    node = SteppedController()
    node.log += [
        data_batch(0, 1, format_records()),
        data_batch(1, 1, [TopicRecord(name="a", topic_id=directory(1))]),
        control_batch(2, 2),
        data_batch(3, 2, [TopicRecord(name="b", topic_id=directory(2))]),
    ]

    effects = node.commit()

    assert len(effects.publications) == 1
    published = effects.publications[0]
    assert set(published.deltas[0].created_topics.values()) == {"a", "b"}
    assert published.image.provenance == Provenance(offset=3, epoch=2, append_time_ms=0)


def test_standby_does_not_publish_an_open_transaction() -> None:
    node = SteppedController()
    node.log += [
        data_batch(0, 1, [*format_records(), BeginTransactionRecord()]),
        data_batch(2, 1, [TopicRecord(name="a", topic_id=directory(1))]),
        data_batch(3, 1, [EndTransactionRecord()]),
    ]

    node.commit(1)
    assert node.controller.committed_image.features.level(METADATA_VERSION) == 21
    effects = node.commit(1)
    assert effects.publications == ()
    assert node.controller.committed_image.topics.topic_count == 0
    node.commit(1)
    assert node.controller.committed_image.topics.names() == ["a"]
    assert node.controller.committed_image.offset == 3


def test_loaded_snapshot_replaces_the_image() -> None:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(format_records())
    image = delta.apply(Provenance(offset=99, epoch=4, append_time_ms=1))
    node = SteppedController()

    node.step(SnapshotLoaded(OffsetAndEpoch(Offset(100), Epoch(4)), image))

    assert node.controller.committed_image is image
    node.step(Committed((data_batch(100, 4, [NoOpRecord()]),)))
    assert node.controller.committed_image.offset == 100
