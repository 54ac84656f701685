"""The Envelope messages, in which a broker forwards a client's request and principal to a controller (KIP-590).

The inner request and response are whole frames (header and body) in the client's own version.
"""

from typing import ClassVar

import attrs

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.own_tags import own_tag


@attrs.frozen(kw_only=True)
class EnvelopeRequest:
    api_key: ClassVar[int] = 58

    request_data: bytes = attrs.field(repr=False)
    request_principal: bytes | None = None
    client_host_address: bytes
    broker_id: int = own_tag(10_000, "int32", default=-1)
    """The id of a forwarding broker without an image (ZooKeeper mode), which also forwards reads; otherwise -1. The
    controller responds in its place: with the brokers of the client's listener, and that broker as controller."""
    listener_name: str = own_tag(10_001, "string", default="")
    """The listener on which that broker received the request."""
    broker_configs: bytes = own_tag(10_002, "bytes", default=b"")
    """That broker's static configs as a JSON object, if the request describes them."""
    new_spelling: bytes = own_tag(10_003, "bytes", default=b"")
    """Kafka's spelling of a principal that has two, in UTF-8. `request_principal` then has the former
    spelling, which only DENY ACLs match (`acls/spellings.py`)."""


@attrs.frozen(kw_only=True)
class EnvelopeResponse:
    api_key: ClassVar[int] = 58

    response_data: bytes | None = attrs.field(default=None, repr=False)
    error_code: ErrorCode = ErrorCode.none
    required_offset: int = own_tag(10_000, "int64", default=-1)
    """The last offset that the response may depend on; -1: unknown. A broker whose image is older delays the response,
    so that its client can read its own write there."""


@attrs.frozen(kw_only=True)
class DefaultPrincipalData:
    """The client's principal, as Kafka's default principal builder writes it."""

    type: str
    name: str
    token_authenticated: bool = False
