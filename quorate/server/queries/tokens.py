"""The response to DescribeDelegationToken (pure; KIP-48, KIP-373).

It includes the HMACs, so a client that may describe a token can also authenticate with it.
"""

from quorate.metadata.acls.permissions import Permits
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.security import DelegationToken, token_hmac
from quorate.metadata.protocol.tokens import (
    DescribedDelegationToken,
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
    TokenPrincipal,
)
from quorate.server.access.tokens import (
    check_token_request_allowed,
    may_describe_token,
    split_principal,
)


def describe_tokens_response(
    image: MetadataImage,
    request: DescribeDelegationTokenRequest,
    *,
    principal: str,
    by_token: bool,
    permits: Permits,
    secret: str | None,
) -> DescribeDelegationTokenResponse:
    """The tokens that a requested owner owns or may renew, and that the caller may describe.

    Expired tokens are listed until they are removed.

    Raises:
        RequestRejected: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, DELEGATION_TOKEN_AUTH_DISABLED.
    """
    check_token_request_allowed(principal, by_token=by_token)
    if secret is None:
        raise RequestRejected(
            ErrorCode.delegation_token_auth_disabled,
            "Delegation tokens are not enabled: delegation.token.secret.key is not set on this node.",
        )
    owners = None
    if request.owners is not None:
        owners = {f"{owner.principal_type}:{owner.principal_name}" for owner in request.owners}
    return DescribeDelegationTokenResponse(
        tokens=tuple(
            _described(token_id, token, secret)
            for token_id, token in image.tokens.sorted()
            if _matches_owners(token, owners) and may_describe_token(token_id, token, principal, permits)
        )
    )


def _matches_owners(token: DelegationToken, owners: set[str] | None) -> bool:
    return owners is None or token.owner in owners or not owners.isdisjoint(token.renewers)


def _described(token_id: str, token: DelegationToken, secret: str) -> DescribedDelegationToken:
    owner_type, owner_name = split_principal(token.owner)
    requester_type, requester_name = split_principal(token.requester)
    renewers = map(split_principal, token.renewers)
    return DescribedDelegationToken(
        principal_type=owner_type,
        principal_name=owner_name,
        token_requester_principal_type=requester_type,
        token_requester_principal_name=requester_name,
        issue_timestamp=token.issue_timestamp,
        expiry_timestamp=token.expiration_timestamp,
        max_timestamp=token.max_timestamp,
        token_id=token_id,
        hmac=token_hmac(token_id, secret),
        renewers=tuple(TokenPrincipal(principal_type=kind, principal_name=name) for kind, name in renewers),
    )
