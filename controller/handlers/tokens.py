"""Delegation tokens: creation, renewal, expiry and removal (KIP-48, KIP-373).

The log has the owner and expiry of a token, never its HMAC: every node computes that from the token's id and the secret
that all nodes share. The HMAC in a request identifies and authenticates the token.
"""

from typing import Final

import attrs

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult, reject
from quorate.metadata.acls.filters import AclFilter
from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.acls.spellings import RespelledPrincipal
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.image.security import DelegationToken, token_hmac
from quorate.metadata.protocol.tokens import (
    CreateDelegationTokenRequest,
    CreateDelegationTokenResponse,
    ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
)
from quorate.metadata.records import DelegationTokenRecord, RemoveDelegationTokenRecord
from quorate.server.access.tokens import check_token_request_allowed, owns_or_renews, split_principal

MAX_PRINCIPAL_BYTES: Final = 32_767
"""The longest string in Kafka's record format. It applies to the principal's type and name together."""
MAX_RENEWERS: Final = 1_000
MAX_REMOVED_AT_ONCE: Final = 1_000
_LAST_MS: Final = 2**63 - 1
"""The latest time that fits into a record."""
_USER: Final = "User"


def create_delegation_token(
    context: Context, request: CreateDelegationTokenRequest
) -> ControllerResult[CreateDelegationTokenResponse]:
    """Creates a token for the caller, or for another principal if the caller has CREATE_TOKENS on it.

    Raises:
        RequestRejected: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, DELEGATION_TOKEN_AUTHORIZATION_FAILED,
            DELEGATION_TOKEN_AUTH_DISABLED, INVALID_PRINCIPAL_TYPE, INVALID_REQUEST.
    """
    check_token_request_allowed(context.principal, by_token=context.by_token)
    owner = _owner(context, request)
    if owner == context.principal:
        _check_no_former_deny(context)
    elif not context.permits(Operation.CREATE_TOKENS, Resource.USER, owner):
        reject(
            ErrorCode.delegation_token_authorization_failed,
            f"{context.principal} may not create delegation tokens for {owner}: it needs CREATE_TOKENS on that user.",
        )
    secret = _secret(context)
    token_id = uuid_to_text(random_uuid(context.rng))
    token = DelegationToken(
        owner=owner,
        requester=_checked_length(str(context.principal)),
        renewers=_renewers(request),
        issue_timestamp=context.wall_ms,
        max_timestamp=min(
            context.wall_ms
            + _capped_period_ms(context.config.delegation_token_max_lifetime_ms, request.max_lifetime_ms),
            _LAST_MS,
        ),
        expiration_timestamp=0,
    )
    token = _with_expiry(token, context.wall_ms + context.config.delegation_token_expiry_time_ms)
    owner_type, owner_name = split_principal(owner)
    requester_type, requester_name = split_principal(token.requester)
    return ControllerResult(
        [_record(token_id, token)],
        CreateDelegationTokenResponse(
            principal_type=owner_type,
            principal_name=owner_name,
            token_requester_principal_type=requester_type,
            token_requester_principal_name=requester_name,
            issue_timestamp_ms=token.issue_timestamp,
            expiry_timestamp_ms=token.expiration_timestamp,
            max_timestamp_ms=token.max_timestamp,
            token_id=token_id,
            hmac=token_hmac(token_id, secret),
        ),
    )


def renew_delegation_token(
    context: Context, request: RenewDelegationTokenRequest
) -> ControllerResult[RenewDelegationTokenResponse]:
    """Renews a token for its owner or one of its renewers, at most up to its maximum lifetime.

    Raises:
        RequestRejected: DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, DELEGATION_TOKEN_AUTH_DISABLED,
            DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_EXPIRED, DELEGATION_TOKEN_OWNER_MISMATCH.
    """
    token_id, token = _find_token(context, request.hmac)
    _check_not_expired(context, token)
    _check_may_change(context, token)
    period_ms = _capped_period_ms(context.config.delegation_token_expiry_time_ms, request.renew_period_ms)
    renewed = _with_expiry(token, context.wall_ms + period_ms)
    return ControllerResult(
        [_record(token_id, renewed)],
        RenewDelegationTokenResponse(expiry_timestamp_ms=renewed.expiration_timestamp),
    )


def expire_delegation_token(
    context: Context, request: ExpireDelegationTokenRequest
) -> ControllerResult[ExpireDelegationTokenResponse]:
    """Sets a token's expiry, or with a negative period removes the token, even if it has expired.

    Raises:
        RequestRejected: as for `renew_delegation_token`.
    """
    token_id, token = _find_token(context, request.hmac)
    _check_may_change(context, token)
    if request.expiry_time_period_ms < 0:
        return ControllerResult(
            [RemoveDelegationTokenRecord(token_id=token_id)],
            ExpireDelegationTokenResponse(expiry_timestamp_ms=context.wall_ms),
        )
    _check_not_expired(context, token)
    expiring = _with_expiry(token, context.wall_ms + request.expiry_time_period_ms)
    return ControllerResult(
        [_record(token_id, expiring)],
        ExpireDelegationTokenResponse(expiry_timestamp_ms=expiring.expiration_timestamp),
    )


def remove_expired_tokens(context: Context) -> ControllerResult[None]:
    """Removes up to `MAX_REMOVED_AT_ONCE` expired tokens. Runs as a periodic task."""
    expired = [
        token_id for token_id, token in context.image.tokens.sorted() if has_expired(token, context.wall_ms)
    ]
    records = [RemoveDelegationTokenRecord(token_id=token_id) for token_id in expired[:MAX_REMOVED_AT_ONCE]]
    return ControllerResult(records, None, atomic=False)


def has_expired(token: DelegationToken, wall_ms: int) -> bool:
    return token.max_timestamp < wall_ms or token.expiration_timestamp < wall_ms


def _secret(context: Context) -> str:
    secret = context.config.delegation_token_secret_key
    if secret is None:
        reject(
            ErrorCode.delegation_token_auth_disabled,
            "Delegation tokens are not enabled: delegation.token.secret.key is not set on the controllers.",
        )
    return secret


def _check_no_former_deny(context: Context) -> None:
    """Rejects a caller whose token would escape a DENY ACL: a token has only Kafka's spelling of its owner."""
    principal = context.principal
    if isinstance(principal, RespelledPrincipal) and (
        context.image.acls.matching(AclFilter(principal=principal.former, permission_type=Permission.DENY))
    ):
        reject(
            ErrorCode.delegation_token_authorization_failed,
            f"A DENY ACL names {principal.former}, the former spelling of {principal}, and would not apply to a "
            "token. Write it in the new spelling.",
        )


def _owner(context: Context, request: CreateDelegationTokenRequest) -> str:
    if not request.owner_principal_name:
        return str(context.principal)
    if not request.owner_principal_type:
        reject(ErrorCode.invalid_principal_type, "The owner's principal type is missing. Use the type User.")
    return _join_principal(request.owner_principal_type, request.owner_principal_name)


def _renewers(request: CreateDelegationTokenRequest) -> tuple[str, ...]:
    for renewer in request.renewers:
        if renewer.principal_type != _USER:
            reject(
                ErrorCode.invalid_principal_type,
                f"A renewer must have the principal type {_USER}, not {renewer.principal_type!r}.",
            )
    if len(request.renewers) > MAX_RENEWERS:
        reject(
            ErrorCode.invalid_request,
            f"A token can have at most {MAX_RENEWERS} renewers, not {len(request.renewers)}.",
        )
    return tuple(
        _join_principal(renewer.principal_type, renewer.principal_name) for renewer in request.renewers
    )


def _join_principal(kind: str, name: str) -> str:
    return _checked_length(f"{kind}:{name}")


def _checked_length(principal: str) -> str:
    if len(principal.encode()) > MAX_PRINCIPAL_BYTES:
        reject(ErrorCode.invalid_request, f"A principal must not exceed {MAX_PRINCIPAL_BYTES} bytes.")
    return principal


def _find_token(context: Context, given_hmac: bytes) -> tuple[str, DelegationToken]:
    """The token with this HMAC."""
    check_token_request_allowed(context.principal, by_token=context.by_token)
    token_id = context.image.tokens.id_of(given_hmac, _secret(context))
    if token_id is None:
        reject(ErrorCode.delegation_token_not_found, "No delegation token has this HMAC.")
    return token_id, context.image.tokens.by_id[token_id]


def _check_not_expired(context: Context, token: DelegationToken) -> None:
    if has_expired(token, context.wall_ms):
        reject(ErrorCode.delegation_token_expired, "The delegation token has expired.")


def _check_may_change(context: Context, token: DelegationToken) -> None:
    if not owns_or_renews(context.principal, token):
        reject(
            ErrorCode.delegation_token_owner_mismatch,
            "Only the owner or a renewer may change the delegation token.",
        )


def _capped_period_ms(allowed_ms: int, requested_ms: int) -> int:
    return min(allowed_ms, requested_ms) if requested_ms > 0 else allowed_ms


def _with_expiry(token: DelegationToken, until_ms: int) -> DelegationToken:
    return attrs.evolve(token, expiration_timestamp=min(token.max_timestamp, until_ms))


def _record(token_id: str, token: DelegationToken) -> DelegationTokenRecord:
    return DelegationTokenRecord(token_id=token_id, **attrs.asdict(token, recurse=False))
