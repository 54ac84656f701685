"""Defines the request and response of SteerMigration, a Quorate-only API (`own_schemas`) that starts, finalizes or
rolls back the migration from ZooKeeper, or reports its status.

Kafka's migration is controlled by restarts and by manual changes in ZooKeeper.
"""

import uuid
from typing import ClassVar, Final

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID

STATUS: Final = "status"
RUN: Final = "run"
FINALIZE: Final = "finalize"
ROLL_BACK: Final = "rollback"
WITHDRAW: Final = "withdraw"
"""Cancels a rollback that has not been carried out, or a run that has not begun."""
REPLACE: Final = "replace"
"""Runs, and replaces another quorum's claim in ZooKeeper; `attempt` is that claim's name in the status."""
STEPS: Final = (STATUS, RUN, FINALIZE, ROLL_BACK, WITHDRAW, REPLACE)


@attrs.frozen(kw_only=True)
class SteerMigrationRequest:
    api_key: ClassVar[int] = 20_000

    step: str = STATUS
    """One of STEPS."""
    attempt: uuid.UUID = ZERO_UUID
    """The attempt that the step applies to; zero: the current one."""
    forced: bool = False
    """Roll back although brokers still need the quorum."""
    validate_only: bool = False
    """Reports the blockers and changes nothing."""
    accepted: str = ""
    """For a run: the keys, separated by commas, in which the controllers differ from the brokers on purpose."""

    def response_type(self) -> type[SteerMigrationResponse]:
        return SteerMigrationResponse


@attrs.frozen(kw_only=True)
class SteerMigrationResponse:
    api_key: ClassVar[int] = 20_000

    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    offset: int = -1
    """The last committed offset that the status depends on."""
    status: str = ""
    """A JSON document (`controller.migration.status`)."""
