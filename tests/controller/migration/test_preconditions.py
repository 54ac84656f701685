"""The preconditions of each step."""

from typing import Any

import attrs
import pytest

from quorate.controller.migration.preconditions import AlreadyDone, Decision, Reject, WriteOrder, decide
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.migration import ROLL_BACK, RUN, WITHDRAW
from quorate.metadata.records import MigrationOrder, MigrationOrderRecord, MigrationState
from tests.controller.migration.rig import FIRST, SECOND

WAIT, GO, BACK, HAND_BACK, GONE = MigrationOrder
NONE, MIGRATION, PRE, POST = (
    MigrationState.NONE,
    MigrationState.MIGRATION,
    MigrationState.PRE_MIGRATION,
    MigrationState.POST_MIGRATION,
)


def image(state: MigrationState, order: MigrationOrder | None, *, forced: bool = False) -> MetadataImage:
    given = None
    if order is not None:
        given = MigrationOrderRecord(
            order=order.value, attempt=FIRST, forced=forced, time_ms=1, operator="User:a"
        )
    return attrs.evolve(MetadataImage.EMPTY, migration=state, migration_order=given)


def decided(step: str, now: MetadataImage, **how: Any) -> Decision:
    how = {"forced": False, "attempt": ZERO_UUID, **how}
    return decide(now, step, new_attempt=lambda: SECOND, **how)


def outcome(decision: Decision) -> object:
    """The order; None if it exists already, False if the step is rejected."""
    match decision:
        case WriteOrder():
            return decision.order
        case AlreadyDone():
            return None
        case Reject():
            return False


@pytest.mark.parametrize(
    ("state", "order", "run", "rollback", "withdraw"),
    [
        (NONE, None, False, False, False),
        (PRE, None, GO, BACK, None),
        (PRE, WAIT, GO, BACK, None),
        (PRE, GO, None, BACK, WAIT),
        (PRE, BACK, False, None, WAIT),
        (PRE, HAND_BACK, False, None, False),
        (PRE, GONE, False, None, False),
        (MIGRATION, GO, None, BACK, False),
        (MIGRATION, BACK, False, None, GO),
        (MIGRATION, HAND_BACK, False, None, False),
        (MIGRATION, GONE, False, None, False),
        (POST, GO, None, False, False),
    ],
)
def test_decision_matches_the_table_for_every_step_and_state(
    state: MigrationState, order: MigrationOrder | None, run: object, rollback: object, withdraw: object
) -> None:
    now = image(state, order)
    assert outcome(decided(RUN, now)) == run
    assert outcome(decided(ROLL_BACK, now)) == rollback
    assert outcome(decided(WITHDRAW, now)) == withdraw


def test_run_starts_a_new_attempt_and_rollback_keeps_the_current_one() -> None:
    """/migration of an earlier attempt must never be taken for this one's."""
    assert decided(RUN, image(PRE, WAIT)) == WriteOrder(GO, SECOND, False, WAIT)
    assert decided(ROLL_BACK, image(MIGRATION, GO)) == WriteOrder(BACK, FIRST, False, GO)


def test_force_is_added_to_a_pending_order() -> None:
    assert decided(RUN, image(PRE, GO), forced=True) == WriteOrder(GO, FIRST, True, GO)
    assert isinstance(decided(RUN, image(PRE, GO, forced=True), forced=True), AlreadyDone)
    assert decided(ROLL_BACK, image(MIGRATION, BACK), forced=True) == WriteOrder(BACK, FIRST, True, BACK)


def test_step_for_another_attempt_is_rejected() -> None:
    assert isinstance(decided(ROLL_BACK, image(MIGRATION, GO), attempt=SECOND), Reject)
    assert isinstance(decided(ROLL_BACK, image(MIGRATION, GO), attempt=FIRST), WriteOrder)


def test_unknown_step_is_rejected() -> None:
    assert isinstance(decided("dance", image(PRE, WAIT)), Reject)
