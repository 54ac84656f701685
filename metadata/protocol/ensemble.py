"""Defines two Quorate-only APIs between the servers (members) of a ZooKeeper ensemble.

Forward passes client operations to the leader, and DescribeMember reports a server's identity and configuration.
Their schemas are in `own_schemas`.
"""

from typing import ClassVar

import attrs

from quorate.metadata.errors import ErrorCode


@attrs.frozen(kw_only=True)
class ForwardRequest:
    """Forwards the writes, handshakes or session heartbeats of a member's clients to the leader."""

    api_key: ClassVar[int] = 20_001

    cluster_id: str = ""
    epoch: int = -1
    data: bytes = attrs.field(default=b"", repr=False)
    """The payload, whose format is defined in `ensemble.forward`."""


@attrs.frozen(kw_only=True)
class ForwardResponse:
    api_key: ClassVar[int] = 20_001

    error_code: ErrorCode = ErrorCode.none
    """An error means that the leader has accepted nothing from the request."""
    error_message: str | None = None
    data: bytes = attrs.field(default=b"", repr=False)


@attrs.frozen(kw_only=True)
class DescribeMemberRequest:
    """Queries the identity and configuration of an ensemble member, which responds even before it has a log."""

    api_key: ClassVar[int] = 20_002

    member_id: int = -1
    """The sender's member id."""

    def response_type(self) -> type[DescribeMemberResponse]:
        return DescribeMemberResponse


@attrs.frozen(kw_only=True)
class DescribeMemberResponse:
    api_key: ClassVar[int] = 20_002

    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    member_id: int = -1
    cluster_id: str = ""
    """The member's cluster id, which is empty if it has no log yet."""
    servers: str = ""
    """The `server.N` settings in the member's configuration."""
    oldest_format: int = 1
    newest_format: int = 1
    """The newest record format that the member reads (`ensemble.records`)."""
    successor_id: str = ""
    """The cluster id of a successor that this member has met itself."""
    stands_down: bool = False
    """Whether the member serves no clients, because it knows of a successor ensemble or still looks for one."""
    awaits_sender: bool = False
    """Whether the member's ensemble was recovered or restored, and the sender is not a voter in it."""
