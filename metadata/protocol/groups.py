"""The ListGroups messages, which a broker must serve even if it hosts no groups (KIP-518, KIP-848)."""

from typing import ClassVar

import attrs

from quorate.metadata.errors import ErrorCode


@attrs.frozen(kw_only=True)
class ListGroupsRequest:
    api_key: ClassVar[int] = 16

    states_filter: tuple[str, ...] = ()
    """The group states to list, or empty for all."""
    types_filter: tuple[str, ...] = ()
    """The group types to list, or empty for all."""


@attrs.frozen(kw_only=True)
class ListedGroup:
    group_id: str
    protocol_type: str
    group_state: str = ""
    group_type: str = ""


@attrs.frozen(kw_only=True)
class ListGroupsResponse:
    api_key: ClassVar[int] = 16

    throttle_time_ms: int = 0
    error_code: ErrorCode = ErrorCode.none
    groups: tuple[ListedGroup, ...] = ()
