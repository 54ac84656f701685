"""Defines the MoveLeader request and response, with which an operator moves the quorum's leadership to a voter.

Kafka has no such API; its schema is in `own_schemas`.
"""

from typing import ClassVar, Final

import attrs

from quorate.metadata.errors import ErrorCode

MAX_VALID_MS: Final = 5_000
"""The longest time for which a controller tries to begin a move."""


@attrs.frozen(kw_only=True)
class MoveLeaderRequest:
    """A request to a Quorate leader, or to the target if the leader is a Kafka controller."""

    api_key: ClassVar[int] = 20_004

    cluster_id: str | None = None
    leader_epoch: int = -1
    """The current leader's epoch. The request is rejected in any other epoch."""
    target_id: int = -1
    validate_only: bool = False
    expires_ms: int = 0
    """When the request expires, by the receiver's wall clock. The client learns that clock from a validation.

    The epoch alone would let a controller that was paused begin an election long after the operator has given up.
    """

    def response_type(self) -> type[MoveLeaderResponse]:
        return MoveLeaderResponse


@attrs.frozen(kw_only=True)
class MoveLeaderResponse:
    """Says that the attempt has begun, or why not. DescribeQuorum shows its outcome."""

    api_key: ClassVar[int] = 20_004

    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    time_ms: int = -1
    """The receiver's wall clock."""
