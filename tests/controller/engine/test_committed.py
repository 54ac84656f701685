"""Metadata transactions: active and follower controllers have equal images, and no partial transaction is visible."""

import uuid
from collections.abc import Sequence

import pytest

from quorate.controller.engine.requests import OwnOperation
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult
from quorate.metadata.ids import Epoch
from quorate.metadata.records import (
    AnyDataRecord,
    BeginTransactionRecord,
    ConfigRecord,
    EndTransactionRecord,
    TopicRecord,
)
from tests.controller.stepped_controller import SteppedController, controller_with_broker, create

BEGIN, END = BeginTransactionRecord(name="copy"), EndTransactionRecord()


def topic(number: int) -> TopicRecord:
    return TopicRecord(name=f"copied-{number}", topic_id=uuid.UUID(int=(number + 1) << 70))


def setting(name: str) -> ConfigRecord:
    return ConfigRecord(resource_type=4, resource_name="", name=name, value="1")


def write(node: SteppedController, *records: AnyDataRecord) -> None:
    def run(_context: Context) -> ControllerResult[None]:
        return ControllerResult(records, None)

    epoch = node.controller.active_epoch
    assert epoch is not None
    assert node.call(OwnOperation(name="test", epoch=epoch, run=run)) is None


def names(node: SteppedController) -> set[str]:
    return {one.name for one in node.controller.committed_image.topics}


def standby_of(node: SteppedController) -> SteppedController:
    behind = SteppedController(log=[*node.log])
    behind.commit()
    return behind


WRITES: list[Sequence[AnyDataRecord]] = [
    (BEGIN,),
    (topic(0), topic(1)),
    (setting("log.cleaner.threads"),),
    (topic(2), END),
]


@pytest.mark.parametrize(
    "writes",
    [
        WRITES,
        [(setting("before"), BEGIN, topic(0)), (topic(1),), (END, setting("after"))],
        [(BEGIN, topic(0), END)],
        [(BEGIN, END)],
        [(BEGIN,), (END, BEGIN), (topic(3),), (END,)],
    ],
)
def test_standby_and_leader_have_equal_images_around_transactions(
    writes: list[Sequence[AnyDataRecord]],
) -> None:
    """The leader takes most images from its chain, a standby replays; a batch may hold more than its transaction."""
    node = controller_with_broker()
    standby = standby_of(node)
    for records in writes:
        write(node, *records)
        standby.log = [*node.log]
        standby.commit()
        assert standby.controller.transaction_open is node.controller.transaction_open
        assert standby.controller.committed_image == node.controller.committed_image


def test_transaction_is_invisible_until_its_end() -> None:
    node = controller_with_broker()
    for records in WRITES[:-1]:
        write(node, *records)
    assert names(node) == set()
    assert {one.name for one in node.controller.newest_image.topics} == {"copied-0", "copied-1"}

    write(node, *WRITES[-1])

    assert names(node) == {"copied-0", "copied-1", "copied-2"}


def test_writes_during_a_transaction_become_visible_at_its_end() -> None:
    node = controller_with_broker()
    write(node, BEGIN)
    node.call(create("asked"))
    assert names(node) == set()
    write(node, END)
    assert names(node) == {"asked"}


def test_transaction_of_a_failed_leader_leaves_nothing() -> None:
    node = controller_with_broker()
    for records in WRITES[:-1]:
        write(node, *records)
    node.lose_leadership()
    node.lead(epoch=3)

    assert names(node) == set()
    assert not node.controller.transaction_open
    write(node, topic(7))
    assert names(node) == {"copied-7"}
    assert standby_of(node).controller.committed_image == node.controller.committed_image


def test_own_operation_of_another_epoch_is_rejected() -> None:
    """Its transaction was aborted: outside of it the records would become visible at once."""
    node = controller_with_broker()
    refused = node.call(
        OwnOperation(name="late", epoch=Epoch(0), run=lambda _context: ControllerResult([topic(0)], None))
    )
    assert "late belongs to epoch 0" in refused.message
    assert names(node) == set()
