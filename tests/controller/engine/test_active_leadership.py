"""ActiveController: becoming active, losing leadership, and the outcome of waiting requests."""

import pytest

from quorate.controller.engine.events import BootstrapRead, LeaderChanged, SnapshotLoaded
from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records import (
    AbortTransactionRecord,
    BeginTransactionRecord,
    FeatureLevelRecord,
    MigrationState,
    TopicRecord,
    ZkMigrationStateRecord,
)
from quorate.metadata.records.features import format_records
from quorate.raft.core.messages import LeaderAndEpoch
from tests.controller.cluster_state import config, directory
from tests.controller.stepped_controller import (
    NODE,
    OTHER,
    SteppedController,
    codes,
    control_batch,
    controller_with_broker,
    create,
    data_batch,
)


@pytest.fixture
def node() -> SteppedController:
    """An active controller with one running broker."""
    return controller_with_broker()


# --- becoming active


def test_standby_rejects_requests_and_names_the_leader() -> None:
    node = SteppedController()
    token = node.submit(create("t"))
    assert codes(node.responses[token]) == [ErrorCode.not_controller]
    assert "No leader is known" in node.responses[token].topics[0].error_message

    node.step(LeaderChanged(LeaderAndEpoch(Epoch(4), OTHER)))
    token = node.submit(create("t"))
    assert "node 3001" in node.responses[token].topics[0].error_message


def test_elected_leader_is_not_yet_active() -> None:
    node = SteppedController()
    node.elect(1)

    token = node.submit(create("t"))
    node.turn()

    assert codes(node.responses[token]) == [ErrorCode.not_controller]
    assert node.controller.active_epoch is None
    assert node.turn().append == ()


def test_activation_writes_bootstrap_records_to_an_empty_log() -> None:
    node = SteppedController().lead()

    assert [type(r) for r in node.log[1].records()] == [FeatureLevelRecord, ZkMigrationStateRecord]
    assert node.controller.committed_image.features.metadata_version == 21


def test_activation_uses_the_bootstrap_records_of_storage_format() -> None:
    node = SteppedController()
    node.step(BootstrapRead(format_records(25)))

    node.lead()

    assert node.controller.committed_image.features.metadata_version == 25


def test_metadata_version_in_the_log_overrides_the_formatted_one() -> None:
    node = SteppedController()
    node.step(BootstrapRead(format_records(25)))
    node.log += [data_batch(0, 1, format_records(22))]
    node.commit()

    node.lead(2)

    assert node.controller.committed_image.features.metadata_version == 22
    assert len(node.log) == 2


def test_activation_first_aborts_the_open_transaction_of_a_former_leader() -> None:
    node = SteppedController(config=config(unclean_leader_election_interval_ms=1))
    node.log += [
        data_batch(0, 1, format_records()),
        data_batch(1, 1, [BeginTransactionRecord(), TopicRecord(name="half", topic_id=directory(1))]),
    ]
    node.commit()
    assert node.controller.transaction_open
    assert node.controller.committed_image.offset == 0

    node.elect(2)
    node.commit()
    node.activate()
    token = node.submit(create("t"))
    node.turn()

    assert [type(r) for r in node.log[-1].records()] == [AbortTransactionRecord]
    node.commit()
    assert token in node.responses
    assert not node.controller.transaction_open
    assert node.controller.committed_image.topics.topic_count == 0


def test_leader_resigns_at_an_unsupported_metadata_version() -> None:
    node = SteppedController()
    node.log += [data_batch(0, 1, format_records(20))]
    node.elect(2)
    node.commit()

    effects = node.activate()

    assert effects.resign is not None
    assert "20 (3.8-IV0)" in effects.resign
    assert node.controller.active_epoch is None


def test_becoming_active_twice_violates_an_invariant(node: SteppedController) -> None:
    with pytest.raises(InvariantViolated):
        node.activate()


# --- leadership lost


def test_lost_leadership_drops_uncommitted_state_and_rejects_the_queue(node: SteppedController) -> None:
    node.submit(create("appended"))
    node.turn()
    waiting = node.submit(create("waiting"))

    node.lose_leadership(2)

    assert codes(node.responses[waiting]) == [ErrorCode.not_controller]
    assert "node 3001" in node.responses[waiting].topics[0].error_message
    assert node.controller.newest_image is node.controller.committed_image
    assert node.controller.newest_image.topics.by_name("appended") is None
    assert node.controller.active_epoch is None


def test_leader_change_to_the_same_leadership_changes_nothing(node: SteppedController) -> None:
    node.submit(create("t"))
    node.step(LeaderChanged(LeaderAndEpoch(Epoch(1), NODE)))

    assert node.controller.active_epoch == 1
    assert node.controller.queue_length == 1


def test_write_committed_by_the_next_leader_succeeds(node: SteppedController) -> None:
    token = node.submit(create("t"))
    node.turn()
    node.lose_leadership(2)
    assert token not in node.responses

    node.log.append(control_batch(node.log_end, 2, OTHER))
    node.commit()

    assert codes(node.responses[token]) == [ErrorCode.none]
    assert node.controller.committed_image.topics.by_name("t") is not None


def test_write_replaced_by_the_next_leader_gets_not_controller(node: SteppedController) -> None:
    token = node.submit(create("t"))
    node.turn()
    base = node.log[node.committed].base_offset
    node.lose_leadership(2)

    node.replace_uncommitted(control_batch(base, 2, OTHER))
    assert token not in node.responses
    node.commit()

    assert codes(node.responses[token]) == [ErrorCode.not_controller]
    assert node.controller.committed_image.topics.by_name("t") is None


def test_write_undecided_at_its_deadline_times_out(node: SteppedController) -> None:
    token = node.submit(create("t"), timeout_ms=5_000)
    node.turn()
    node.lose_leadership(2, leader=None)
    assert node.controller.next_deadline() == node.now_ms + 5_000

    node.now_ms += 4_999
    node.turn()
    assert token not in node.responses
    node.now_ms += 1
    node.turn()

    assert codes(node.responses[token]) == [ErrorCode.request_timed_out]
    assert "not known" in node.responses[token].topics[0].error_message
    assert node.controller.next_deadline() is None


def test_write_covered_by_a_later_snapshot_times_out(node: SteppedController) -> None:
    token = node.submit(create("t"))
    node.turn()
    node.lose_leadership(2)

    image = node.controller.committed_image
    node.step(SnapshotLoaded(OffsetAndEpoch(Offset(1_000), Epoch(7)), image))

    assert codes(node.responses[token]) == [ErrorCode.request_timed_out]


@pytest.mark.parametrize(("epoch", "code"), [(1, ErrorCode.none), (2, ErrorCode.not_controller)])
def test_snapshot_that_ends_at_a_write_decides_its_outcome(
    node: SteppedController, epoch: int, code: ErrorCode
) -> None:
    token = node.submit(create("t"))
    node.turn()
    end = node.log_end
    node.lose_leadership(2)

    image = node.controller.committed_image
    node.step(SnapshotLoaded(OffsetAndEpoch(end, Epoch(epoch)), image))

    assert codes(node.responses[token]) == [code]


def test_write_of_a_lost_leadership_succeeds_when_the_node_leads_again(node: SteppedController) -> None:
    token = node.submit(create("t"))
    node.turn()
    node.lose_leadership(2, leader=None)

    node.elect(3)
    node.commit()

    assert codes(node.responses[token]) == [ErrorCode.none]


def test_records_of_a_new_leader_end_the_leadership_before_leader_changed(node: SteppedController) -> None:
    appended = node.submit(create("t"))
    node.turn()
    waiting = node.submit(create("u"))
    base = node.log[node.committed].base_offset
    records = [TopicRecord(name="x", topic_id=directory(1))]
    node.replace_uncommitted(control_batch(base, 2, OTHER), data_batch(base + 1, 2, records))

    node.commit()

    assert codes(node.responses[appended]) == [ErrorCode.not_controller]
    assert codes(node.responses[waiting]) == [ErrorCode.not_controller]
    assert node.controller.active_epoch is None
    assert node.controller.committed_image.topics.names() == ["x"]


@pytest.mark.parametrize("state", [MigrationState.PRE_MIGRATION, MigrationState.MIGRATION])
def test_leader_without_the_migration_flag_resigns_during_a_migration(
    state: MigrationState,
) -> None:
    """It would silently skip the writes to ZooKeeper; Kafka's takes that for the end of the migration."""
    node = SteppedController()
    moving = ZkMigrationStateRecord(zk_migration_state=state.value)
    node.log += [data_batch(0, 1, [*format_records(), moving])]
    node.elect(2)
    node.commit()

    effects = node.activate()

    assert effects.resign is not None
    assert "zookeeper.metadata.migration.enable" in effects.resign
    assert node.controller.active_epoch is None
