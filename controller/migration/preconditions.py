"""Decides whether a step of the migration is allowed now (pure).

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
    given, now = image.migration_order, order_of(image)
    current = None if given is None else given.attempt
    if step != REPLACE and attempt.int and attempt != current:
        return Reject("This is not the current attempt at the migration; check the status.")
    if step not in (RUN, REPLACE) and image.migration is MigrationState.POST_MIGRATION:
        return Reject(f"{_FINALIZED} A rollback to ZooKeeper is impossible now.")
    match step:
        case _ if now is MigrationOrder.ROLLED_BACK:
            return AlreadyDone() if step == ROLL_BACK else Reject(_ROLLED_BACK)
        case _ if now is MigrationOrder.HAND_BACK:
            return (
                AlreadyDone()
                if step == ROLL_BACK
                else Reject("The cluster is being rolled back to ZooKeeper now.")
            )
        case "run":
            return _run(image, now, current or new_attempt(), new_attempt, forced)
        case "replace":
            return _replace(image, now, attempt, new_attempt, forced)
        case "rollback":
            if now is MigrationOrder.ROLL_BACK and (not forced or (given is not None and given.forced)):
                return AlreadyDone()
            return WriteOrder(MigrationOrder.ROLL_BACK, current or new_attempt(), forced, now)
        case "withdraw":
            return _withdraw(image, now, current)
        case _:
            return Reject(
                f"The step {step!r} is unknown. The steps are {RUN}, {REPLACE}, {ROLL_BACK} and {WITHDRAW}."
            )


def _run(
    image: MetadataImage,
    now: MigrationOrder,
    current: uuid.UUID,
    new_attempt: Callable[[], uuid.UUID],
    forced: bool,
) -> Decision:
    if now is MigrationOrder.ROLL_BACK:
        return Reject(_WITHDRAW_FIRST)
    given = image.migration_order
    stronger = (
        forced and given is not None and not given.forced and image.migration is MigrationState.PRE_MIGRATION
    )
    if now is MigrationOrder.RUN and not stronger:
        return AlreadyDone()
    return WriteOrder(
        MigrationOrder.RUN, current if now is MigrationOrder.RUN else new_attempt(), forced, now
    )


def _replace(
    image: MetadataImage,
    now: MigrationOrder,
    found: uuid.UUID,
    new_attempt: Callable[[], uuid.UUID],
    forced: bool,
) -> Decision:
    """Always starts a new attempt: the claim of the previous one may be lost."""
    if image.migration is MigrationState.POST_MIGRATION:
        return Reject(_FINALIZED)
    if now is MigrationOrder.ROLL_BACK:
        return Reject(_WITHDRAW_FIRST)
    if not found.int:
        return Reject("The claim to replace is missing; the status shows its name.")
    if found in image.migration_claims and now is MigrationOrder.RUN:
        return AlreadyDone()
    return WriteOrder(MigrationOrder.RUN, new_attempt(), forced, now, found)


def _withdraw(image: MetadataImage, now: MigrationOrder, current: uuid.UUID | None) -> Decision:
    if now is MigrationOrder.WAIT or current is None:
        return AlreadyDone()
    copied = image.migration is MigrationState.MIGRATION
    if now is MigrationOrder.RUN and copied:
        return Reject("The metadata was already copied. To undo that, run `quorate migrate rollback`.")
    return WriteOrder(MigrationOrder.RUN if copied else MigrationOrder.WAIT, current, False, now)
