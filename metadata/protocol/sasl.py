"""Requests and responses for SASL authentication (KIP-43, KIP-152, KIP-368)."""

from typing import ClassVar

import attrs

from quorate.metadata.errors import ErrorCode


@attrs.frozen(kw_only=True)
class SaslHandshakeRequest:
    api_key: ClassVar[int] = 17

    mechanism: str


@attrs.frozen(kw_only=True)
class SaslHandshakeResponse:
    api_key: ClassVar[int] = 17

    error_code: ErrorCode = ErrorCode.none
    mechanisms: tuple[str, ...] = ()
    """The enabled mechanisms."""


@attrs.frozen(kw_only=True)
class SaslAuthenticateRequest:
    api_key: ClassVar[int] = 36

    auth_bytes: bytes = attrs.field(repr=False)


@attrs.frozen(kw_only=True)
class SaslAuthenticateResponse:
    api_key: ClassVar[int] = 36

    error_code: ErrorCode = ErrorCode.none
    error_message: str | None = None
    auth_bytes: bytes = attrs.field(default=b"", repr=False)
    session_lifetime_ms: int = 0
    """The client must reauthenticate within this time; 0: never."""
