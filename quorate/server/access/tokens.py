"""Decides which clients may send delegation token requests, and which tokens they may describe (pure; KIP-48)."""

from typing import Final

from quorate.metadata.acls.permissions import Operation, Permits, Resource
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.security import DelegationToken

_ANONYMOUS: Final = "User:ANONYMOUS"


def check_token_request_allowed(principal: str, *, by_token: bool) -> None:
    """Rejects anonymous clients, and those authenticated by a token, which could extend their access forever.

    Raises:
        RequestRejected: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED.
    """
    if by_token or principal == _ANONYMOUS:
        raise RequestRejected(
            ErrorCode.delegation_token_request_not_allowed,
            "Delegation Token requests are not allowed on PLAINTEXT/1-way SSL channels and on delegation token "
            "authenticated channels: authenticate with a SASL password or a client certificate.",
        )


def owns_or_renews(principal: str, token: DelegationToken) -> bool:
    return principal == token.owner or principal in token.renewers


def may_describe_token(token_id: str, token: DelegationToken, principal: str, permits: Permits) -> bool:
    """Whether the principal owns or renews the token, or has a permission on the token or its owner (KIP-373)."""
    if owns_or_renews(principal, token):
        return True
    return permits(Operation.DESCRIBE, Resource.DELEGATION_TOKEN, token_id) or permits(
        Operation.DESCRIBE_TOKENS, Resource.USER, token.owner
    )


def split_principal(principal: str) -> tuple[str, str]:
    """Splits a principal such as `User:alice` into its type and name. The name may contain colons."""
    kind, _, name = principal.partition(":")
    return kind, name
