"""The driver's status: transitions, progress, lag and errors."""

import json

import attrs
import pytest

from quorate.controller.migration.states import TRANSITIONS, DriverState, check_move
from quorate.controller.migration.status import WHAT_TO_DO, MigrationStatus
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import MigrationOrder, MigrationOrderRecord, MigrationState
from tests.controller.migration.rig import FIRST

S = DriverState


@pytest.mark.parametrize("now", S)
@pytest.mark.parametrize("following", S)
def test_transition_outside_the_table_raises_and_changes_nothing(now: S, following: S) -> None:
    status = MigrationStatus(state=now, since_wall_ms=7, why="before")
    status.begin("topics", 3, 0)
    if following in (now, S.INACTIVE) or following in TRANSITIONS[now]:
        assert status.move(following, "after", 9, ["broker 2"]) is (following is not now)
        assert (status.state, status.why, status.waiting_for) == (following, "after", ("broker 2",))
        assert status.since_wall_ms == (7 if following is now else 9)
        assert bool(status.progress) is (following is now), "progress is that of one state"
    else:
        with pytest.raises(InvariantViolated, match=f"cannot go from {now} to {following}"):
            status.move(following, "after", 9)
        assert (status.state, status.why, status.since_wall_ms) == (now, "before", 7)


def test_final_states_have_no_transitions() -> None:
    """A finalized migration is not rolled back, and a rolled back one writes nothing."""
    for last in (S.FINISHED, S.ROLLED_BACK):
        assert TRANSITIONS[last] == frozenset()
        with pytest.raises(InvariantViolated):
            check_move(last, S.DUAL_WRITE)


def test_nothing_is_written_to_zookeeper_before_a_claim() -> None:
    """Each way to a state that writes leads through BECOME_CONTROLLER, in this leadership."""
    writing = {S.ZK_MIGRATION, S.SYNC_KRAFT_TO_ZK, S.DUAL_WRITE, S.ROLLBACK_WAIT_FOR_BROKERS}
    came_from = {state: {now for now, following in TRANSITIONS.items() if state in following} for state in S}
    for state in writing:
        before_it = came_from[state] - writing - {S.ROLLBACK_HAND_BACK}
        assert before_it <= {S.BECOME_CONTROLLER, S.INACTIVE}, state
        # INACTIVE -> ROLLBACK_WAIT_FOR_BROKERS is in the table; nothing else may come without a claim
        assert S.INACTIVE not in came_from[state] or state is S.ROLLBACK_WAIT_FOR_BROKERS


def test_every_state_is_reachable_and_has_advice() -> None:
    reached, new = {S.INACTIVE}, {S.INACTIVE}
    while new:
        new = {following for state in new for following in TRANSITIONS[state]} - reached
        reached |= new
    assert reached == set(S)
    assert WHAT_TO_DO.keys() == TRANSITIONS.keys() == set(S)


def test_progress_reports_rate_and_remaining_time() -> None:
    status = MigrationStatus()
    progress = status.begin("topics", 100, 5_000)
    assert progress.document() == {"done": 0, "total": 100, "per_second": None, "seconds_left": None}

    progress.done, progress.last_ms = 40, 7_000
    assert progress.document() == {"done": 40, "total": 100, "per_second": 20.0, "seconds_left": 3.0}

    progress.done, progress.last_ms = 100, 10_000
    assert progress.document() == {"done": 100, "total": 100, "per_second": 20.0, "seconds_left": 0.0}
    assert status.begin("topics", 20, 11_000) is progress, "more of the same is counted with it"
    assert progress.total == 120


def test_the_lag_counts_from_the_first_record_that_zookeeper_lacks() -> None:
    image = _at(50)
    status = MigrationStatus(written_offset=40)
    assert status.document(image, 9_000, (1,))["zookeeper"]["lag_records"] == 0, (
        "nothing is known to be lacking"
    )

    status.behind_since_wall_ms = 8_500
    reported = status.document(image, 9_000, (1,))["zookeeper"]
    assert (reported["lag_records"], reported["lag_ms"], reported["written_offset"]) == (10, 500, 40)


def test_last_error_keeps_the_state_in_which_it_happened() -> None:
    status = MigrationStatus(state=S.DUAL_WRITE)
    status.failed("the session has ended", "/controller_epoch", 10)
    status.failed("no connection", "", 20)
    status.move(S.INACTIVE, "another controller is active", 30)

    assert status.document(_at(1), 40, ())["last_error"] == {
        "state": "DUAL_WRITE", "text": "no connection", "path": "", "ms": 20, "errors": 2,
    }  # fmt: skip


def test_newly_active_controller_reports_that_it_is_connecting() -> None:
    reported = [
        MigrationStatus(is_active=active).document(_at(1), 0, ())["what_to_do"] for active in (False, True)
    ]

    assert reported[0] == "Ask the active controller."
    assert reported[1].startswith("Nothing: the controller is connecting to ZooKeeper")


def test_status_lists_controllers_brokers_and_the_order() -> None:
    reported = MigrationStatus().document(_at(3), 0, (3000, 3001))

    assert reported["controllers"] == [
        {"id": 3000, "registered": False, "ready": False},
        {"id": 3001, "registered": False, "ready": False},
    ]
    assert reported["brokers"] == []
    assert reported["log"]["migration_state"] == "PRE_MIGRATION"
    assert reported["log"]["order"] == "RUN"
    assert reported["log"]["ordered_by"] == "User:a"
    assert json.loads(json.dumps(reported)) == reported


def _at(offset: int) -> MetadataImage:
    order = MigrationOrderRecord(
        order=MigrationOrder.RUN.value, attempt=FIRST, forced=False, time_ms=1, operator="User:a"
    )
    where = attrs.evolve(MetadataImage.EMPTY.provenance, offset=offset)
    return attrs.evolve(
        MetadataImage.EMPTY,
        provenance=where,
        migration=MigrationState.PRE_MIGRATION,
        migration_order=order,
    )
