"""Decides whether an operator's request is allowed in the current state of a migration from ZooKeeper: to run it,
replace an earlier attempt, roll back, or withdraw a request (pure).

Each step is idempotent: a second `run` during the migration only returns the status. The rejection of a step says what
to do instead.
"""

import uuid
from collections.abc import Callable

import attrs

from quorate.controller.migration.operations import order_of
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.migration import REPLACE, ROLL_BACK, RUN, WITHDRAW
from quorate.metadata.records import MigrationOrder, MigrationState


@attrs.frozen
class WriteOrder:
    """An order to write to the log."""

    order: MigrationOrder
    attempt: uuid.UUID
    forced: bool
    expected: MigrationOrder
    replaces: uuid.UUID | None = None
    """The claim that it allows to replace."""


@attrs.frozen
class Reject:
    """The step is rejected, and why."""

    why: str


@attrs.frozen
class AlreadyDone:
    """The step was already requested or completed."""


Decision = WriteOrder | Reject | AlreadyDone

_FINALIZED = "The migration is finalized."
_NO_MIGRATION_FLAG = (
    "This cluster was first started without zookeeper.metadata.migration.enable, so it cannot migrate. Format new "
    "directories for the controllers and start them with the flag."
)
_WITHDRAW_FIRST = "A rollback was requested. Withdraw it first (`quorate migrate rollback --withdraw`)."
_ROLLED_BACK = (
    "The cluster was rolled back to ZooKeeper, and this quorum's log cannot migrate it a second time. Stop the "
    "controllers, format new directories for them and start them again."
)


def decide(
    image: MetadataImage, step: str, *, forced: bool, attempt: uuid.UUID, new_attempt: Callable[[], uuid.UUID]
) -> Decision:
    """Decides about RUN, REPLACE, ROLL_BACK or WITHDRAW. `attempt`: zero, or the attempt that the step is for; with
    REPLACE the claim to replace."""
    if image.migration is MigrationState.NONE:
        return Reject(_NO_MIGRATION_FLAG)
    record, order = image.migration_order, order_of(image)
    current = None if record is None else record.attempt
    if step != REPLACE and attempt.int and attempt != current:
        return Reject("This is not the current attempt at the migration; check the status.")
    if step not in (RUN, REPLACE) and image.migration is MigrationState.POST_MIGRATION:
        return Reject(f"{_FINALIZED} A rollback to ZooKeeper is impossible now.")
    match step:
        case _ if order is MigrationOrder.ROLLED_BACK:
            return AlreadyDone() if step == ROLL_BACK else Reject(_ROLLED_BACK)
        case _ if order is MigrationOrder.HAND_BACK:
            return (
                AlreadyDone()
                if step == ROLL_BACK
                else Reject("The cluster is being rolled back to ZooKeeper now.")
            )
        case "run":
            return _run(image, order, current or new_attempt(), new_attempt, forced)
        case "replace":
            return _replace(image, order, attempt, new_attempt, forced)
        case "rollback":
            if order is MigrationOrder.ROLL_BACK and (not forced or (record is not None and record.forced)):
                return AlreadyDone()
            return WriteOrder(MigrationOrder.ROLL_BACK, current or new_attempt(), forced, order)
        case "withdraw":
            return _withdraw(image, order, current)
        case _:
            return Reject(
                f"The step {step!r} is unknown. The steps are {RUN}, {REPLACE}, {ROLL_BACK} and {WITHDRAW}."
            )


def _run(
    image: MetadataImage,
    order: MigrationOrder,
    current: uuid.UUID,
    new_attempt: Callable[[], uuid.UUID],
    forced: bool,
) -> Decision:
    if order is MigrationOrder.ROLL_BACK:
        return Reject(_WITHDRAW_FIRST)
    record = image.migration_order
    adds_force = (
        forced
        and record is not None
        and not record.forced
        and image.migration is MigrationState.PRE_MIGRATION
    )
    if order is MigrationOrder.RUN and not adds_force:
        return AlreadyDone()
    return WriteOrder(
        MigrationOrder.RUN, current if order is MigrationOrder.RUN else new_attempt(), forced, order
    )


def _replace(
    image: MetadataImage,
    order: MigrationOrder,
    claim_name: uuid.UUID,
    new_attempt: Callable[[], uuid.UUID],
    forced: bool,
) -> Decision:
    """Decides about REPLACE. It starts a new attempt, because the claim of the previous one may be lost."""
    if image.migration is MigrationState.POST_MIGRATION:
        return Reject(_FINALIZED)
    if order is MigrationOrder.ROLL_BACK:
        return Reject(_WITHDRAW_FIRST)
    if not claim_name.int:
        return Reject("The claim to replace is missing; the status shows its name.")
    if claim_name in image.migration_claims and order is MigrationOrder.RUN:
        return AlreadyDone()
    return WriteOrder(MigrationOrder.RUN, new_attempt(), forced, order, claim_name)


def _withdraw(image: MetadataImage, order: MigrationOrder, current: uuid.UUID | None) -> Decision:
    if order is MigrationOrder.WAIT or current is None:
        return AlreadyDone()
    copied = image.migration is MigrationState.MIGRATION
    if order is MigrationOrder.RUN and copied:
        return Reject("The metadata was already copied. To undo that, run `quorate migrate rollback`.")
    return WriteOrder(MigrationOrder.RUN if copied else MigrationOrder.WAIT, current, False, order)
