"""Requests and responses for delegation tokens (KIP-48, KIP-373). Times are wall clock ms."""

from typing import ClassVar, Final

import attrs

from quorate.metadata.errors import ErrorCode

NO_TIME: Final = -1
"""The value in an error response."""


@attrs.frozen(kw_only=True)
class TokenPrincipal:
    principal_type: str
    principal_name: str


@attrs.frozen(kw_only=True)
class CreateDelegationTokenRequest:
    api_key: ClassVar[int] = 38

    owner_principal_type: str | None = None
    owner_principal_name: str | None = None
    """The name of the token's owner. If it is None or empty, the client owns the token."""
    renewers: tuple[TokenPrincipal, ...] = ()
    max_lifetime_ms: int = -1
    """The token's maximum lifetime. Zero or less means as long as the controller allows."""

    def response_type(self) -> type[CreateDelegationTokenResponse]:
        return CreateDelegationTokenResponse


@attrs.frozen(kw_only=True)
class CreateDelegationTokenResponse:
    api_key: ClassVar[int] = 38

    error_code: ErrorCode = ErrorCode.none
    principal_type: str = ""
    principal_name: str = ""
    token_requester_principal_type: str = ""
    token_requester_principal_name: str = ""
    issue_timestamp_ms: int = NO_TIME
    expiry_timestamp_ms: int = NO_TIME
    max_timestamp_ms: int = NO_TIME
    token_id: str = attrs.field(default="", repr=False)
    hmac: bytes = attrs.field(default=b"", repr=False)
    throttle_time_ms: int = 0


@attrs.frozen(kw_only=True)
class RenewDelegationTokenRequest:
    api_key: ClassVar[int] = 39

    hmac: bytes = attrs.field(repr=False)
    renew_period_ms: int = -1
    """The renewal period. Zero or less means as long as the controller allows."""

    def response_type(self) -> type[RenewDelegationTokenResponse]:
        return RenewDelegationTokenResponse


@attrs.frozen(kw_only=True)
class RenewDelegationTokenResponse:
    api_key: ClassVar[int] = 39

    error_code: ErrorCode = ErrorCode.none
    expiry_timestamp_ms: int = NO_TIME
    throttle_time_ms: int = 0


@attrs.frozen(kw_only=True)
class ExpireDelegationTokenRequest:
    api_key: ClassVar[int] = 40

    hmac: bytes = attrs.field(repr=False)
    expiry_time_period_ms: int = -1
    """The time until the token expires. A negative value removes it immediately."""

    def response_type(self) -> type[ExpireDelegationTokenResponse]:
        return ExpireDelegationTokenResponse


@attrs.frozen(kw_only=True)
class ExpireDelegationTokenResponse:
    api_key: ClassVar[int] = 40

    error_code: ErrorCode = ErrorCode.none
    expiry_timestamp_ms: int = NO_TIME
    throttle_time_ms: int = 0


@attrs.frozen(kw_only=True)
class DescribeDelegationTokenRequest:
    api_key: ClassVar[int] = 41

    owners: tuple[TokenPrincipal, ...] | None = None
    """The owners whose tokens to describe, or None for all owners."""

    def response_type(self) -> type[DescribeDelegationTokenResponse]:
        return DescribeDelegationTokenResponse


@attrs.frozen(kw_only=True)
class DescribedDelegationToken:
    principal_type: str
    principal_name: str
    token_requester_principal_type: str = ""
    token_requester_principal_name: str = ""
    issue_timestamp: int
    expiry_timestamp: int
    max_timestamp: int
    token_id: str = attrs.field(repr=False)
    hmac: bytes = attrs.field(repr=False)
    renewers: tuple[TokenPrincipal, ...] = ()


@attrs.frozen(kw_only=True)
class DescribeDelegationTokenResponse:
    api_key: ClassVar[int] = 41

    error_code: ErrorCode = ErrorCode.none
    tokens: tuple[DescribedDelegationToken, ...] = ()
    throttle_time_ms: int = 0
