"""Delegation tokens at the controller."""

from typing import Any

import attrs
import pytest

from quorate.controller.handlers.context import Context
from quorate.controller.handlers.table import HANDLERS
from quorate.controller.handlers.tokens import MAX_REMOVED_AT_ONCE, remove_expired_tokens
from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.acls.spellings import RespelledPrincipal
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.security import DelegationToken, token_hmac
from quorate.metadata.protocol.tokens import (
    CreateDelegationTokenRequest,
    ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest,
    TokenPrincipal,
)
from quorate.metadata.records import DelegationTokenRecord, RemoveDelegationTokenRecord
from tests.controller.cluster_state import ClusterState, config, permit_only
from tests.network.security.rights import acl_records, on_topic

ALICE, BOB, CAROL = "User:alice", "User:bob", "User:carol"
SECRET = "shared by all nodes"
DAY_MS = 24 * 3_600_000
NOW_MS = 1_700_000_000_000


@pytest.fixture
def cluster() -> ClusterState:
    return ClusterState(config=config(delegation_token_secret_key=SECRET))


def context(cluster: ClusterState, principal: str = ALICE, **changes: Any) -> Context:
    return cluster.context(**{"principal": principal, "wall_ms": NOW_MS, **changes})


def ask(cluster: ClusterState, request: Any, principal: str = ALICE, **changes: Any) -> Any:
    result = HANDLERS[type(request)](context(cluster, principal, **changes), request)
    cluster.replay(result.records)
    return result.response


def rejection(cluster: ClusterState, request: Any, principal: str = ALICE, **changes: Any) -> ErrorCode:
    with pytest.raises(RequestRejected) as rejected:
        HANDLERS[type(request)](context(cluster, principal, **changes), request)
    return rejected.value.code


def made(cluster: ClusterState, **fields: Any) -> Any:
    return ask(cluster, CreateDelegationTokenRequest(**fields))


def renewer(name: str, kind: str = "User") -> TokenPrincipal:
    return TokenPrincipal(principal_type=kind, principal_name=name)


def token(cluster: ClusterState) -> DelegationToken:
    (found,) = cluster.image.tokens.by_id.values()
    return found


def requests(hmac: bytes = b"x") -> list[Any]:
    return [
        CreateDelegationTokenRequest(),
        RenewDelegationTokenRequest(hmac=hmac),
        ExpireDelegationTokenRequest(hmac=hmac, expiry_time_period_ms=0),
    ]


# --- create


def test_created_token_belongs_to_the_requester_and_its_hmac_is_not_logged(cluster: ClusterState) -> None:
    response = made(cluster, renewers=(renewer("bob"),))

    assert (response.principal_type, response.principal_name) == ("User", "alice")
    assert response.hmac == token_hmac(response.token_id, SECRET)
    assert token(cluster) == DelegationToken(
        owner=ALICE,
        requester=ALICE,
        renewers=(BOB,),
        issue_timestamp=NOW_MS,
        max_timestamp=NOW_MS + 7 * DAY_MS,
        expiration_timestamp=NOW_MS + DAY_MS,
    )
    assert (response.issue_timestamp_ms, response.expiry_timestamp_ms, response.max_timestamp_ms) == (
        NOW_MS,
        NOW_MS + DAY_MS,
        NOW_MS + 7 * DAY_MS,
    )
    assert response.hmac not in repr(cluster.records[-1]).encode()


@pytest.mark.parametrize(
    ("asked_ms", "lives_ms", "expires_ms"),
    [
        (-1, 7 * DAY_MS, DAY_MS),
        (0, 7 * DAY_MS, DAY_MS),
        (8 * DAY_MS, 7 * DAY_MS, DAY_MS),
        (2 * DAY_MS, 2 * DAY_MS, DAY_MS),
        (1_000, 1_000, 1_000),
        (2**63 - 1, 7 * DAY_MS, DAY_MS),
    ],
)
def test_token_lifetime_is_capped_by_the_configuration(
    cluster: ClusterState, asked_ms: int, lives_ms: int, expires_ms: int
) -> None:
    response = made(cluster, max_lifetime_ms=asked_ms)

    assert response.max_timestamp_ms == NOW_MS + lives_ms
    assert response.expiry_timestamp_ms == NOW_MS + expires_ms


def test_token_timestamps_are_capped_at_int64() -> None:
    longest = 2**63 - 1
    for_ever = ClusterState(
        config=config(
            delegation_token_secret_key=SECRET,
            delegation_token_max_lifetime_ms=longest,
            delegation_token_expiry_time_ms=longest,
        )
    )
    response = made(for_ever)

    assert (response.max_timestamp_ms, response.expiry_timestamp_ms) == (longest, longest)
    assert ask(for_ever, ExpireDelegationTokenRequest(hmac=response.hmac, expiry_time_period_ms=longest)) == (
        ExpireDelegationTokenResponse(expiry_timestamp_ms=longest)
    )


def test_token_for_another_user_requires_create_tokens(cluster: ClusterState) -> None:
    request = CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name="bob")
    on_bob = permit_only((Operation.CREATE_TOKENS, Resource.USER, BOB))
    on_carol = permit_only((Operation.CREATE_TOKENS, Resource.USER, CAROL))

    assert rejection(cluster, request, permits=on_carol) is ErrorCode.delegation_token_authorization_failed
    response = ask(cluster, request, permits=on_bob)
    assert (response.principal_name, response.token_requester_principal_name) == ("bob", "alice")
    assert (token(cluster).owner, token(cluster).requester) == (BOB, ALICE)


def test_token_for_the_requesters_own_name_requires_no_permission(cluster: ClusterState) -> None:
    request = CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name="alice")

    assert ask(cluster, request, permits=permit_only()).error_code is ErrorCode.none


@pytest.mark.parametrize(
    "fields",
    [
        {"renewers": (renewer("team", "Group"),)},
        {"renewers": (renewer("bob"), renewer("bob", ""))},
        {"owner_principal_name": "bob"},
    ],
)
def test_create_token_rejects_invalid_principal_types(cluster: ClusterState, fields: dict[str, Any]) -> None:
    assert rejection(cluster, CreateDelegationTokenRequest(**fields)) is ErrorCode.invalid_principal_type


@pytest.mark.parametrize(
    "fields",
    [
        {"renewers": (renewer("é" * 16_384),)},
        {"renewers": tuple(renewer(f"u{number}") for number in range(1_001))},
        {"owner_principal_type": "T" * 16_384, "owner_principal_name": "n" * 16_384},
    ],
)
def test_create_token_rejects_long_principals_and_too_many_renewers(
    cluster: ClusterState, fields: dict[str, Any]
) -> None:
    assert rejection(cluster, CreateDelegationTokenRequest(**fields)) is ErrorCode.invalid_request


# --- permitted clients


@pytest.mark.parametrize("number", range(3))
def test_token_requests_are_rejected_for_anonymous_and_token_authenticated_clients(
    cluster: ClusterState, number: int
) -> None:
    request = requests(made(cluster).hmac)[number]

    not_allowed = ErrorCode.delegation_token_request_not_allowed
    assert rejection(cluster, request, by_token=True) is not_allowed
    assert rejection(cluster, request, "User:ANONYMOUS") is not_allowed


@pytest.mark.parametrize("number", range(3))
def test_token_requests_are_rejected_without_a_secret_key(number: int) -> None:
    assert rejection(ClusterState(), requests()[number]) is ErrorCode.delegation_token_auth_disabled


# --- renew and expire


@pytest.mark.parametrize("number", [1, 2])
def test_renew_and_expire_reject_unknown_foreign_and_expired_tokens(
    cluster: ClusterState, number: int
) -> None:
    hmac = made(cluster, renewers=(renewer("bob"),)).hmac

    assert rejection(cluster, requests(hmac[:-1])[number]) is ErrorCode.delegation_token_not_found
    assert rejection(cluster, requests(b"")[number]) is ErrorCode.delegation_token_not_found
    assert rejection(cluster, requests(hmac)[number], CAROL) is ErrorCode.delegation_token_owner_mismatch
    late = {"wall_ms": NOW_MS + DAY_MS + 1}
    assert rejection(cluster, requests(hmac)[number], BOB, **late) is ErrorCode.delegation_token_expired
    assert ask(cluster, requests(hmac)[number], BOB, wall_ms=NOW_MS + DAY_MS).error_code is ErrorCode.none


def test_an_unauthorized_change_of_an_expired_token_gets_errors_in_kafkas_order(
    cluster: ClusterState,
) -> None:
    _, renew, expire = requests(made(cluster).hmac)
    late = {"wall_ms": NOW_MS + DAY_MS + 1}

    assert rejection(cluster, renew, CAROL, **late) is ErrorCode.delegation_token_expired
    assert rejection(cluster, expire, CAROL, **late) is ErrorCode.delegation_token_owner_mismatch


def test_an_expired_token_can_be_removed(cluster: ClusterState) -> None:
    request = ExpireDelegationTokenRequest(hmac=made(cluster).hmac, expiry_time_period_ms=-1)
    late = {"wall_ms": NOW_MS + DAY_MS + 1}

    assert rejection(cluster, request, CAROL, **late) is ErrorCode.delegation_token_owner_mismatch
    assert ask(cluster, request, **late).error_code is ErrorCode.none
    assert dict(cluster.image.tokens.by_id) == {}


@pytest.mark.parametrize(
    ("asked_ms", "expires_ms"),
    [(-1, DAY_MS), (0, DAY_MS), (5, 5), (3 * DAY_MS, DAY_MS), (2**63 - 1, DAY_MS)],
)
def test_renewal_extends_the_expiry_by_at_most_the_configured_period(
    cluster: ClusterState, asked_ms: int, expires_ms: int
) -> None:
    hmac = made(cluster, max_lifetime_ms=2 * DAY_MS).hmac
    later_ms = NOW_MS + DAY_MS // 2
    before = token(cluster)

    response = ask(
        cluster, RenewDelegationTokenRequest(hmac=hmac, renew_period_ms=asked_ms), wall_ms=later_ms
    )

    assert response.expiry_timestamp_ms == later_ms + expires_ms
    assert token(cluster) == attrs.evolve(before, expiration_timestamp=later_ms + expires_ms)


def test_renewal_does_not_exceed_the_maximum_lifetime(cluster: ClusterState) -> None:
    hmac = made(cluster, max_lifetime_ms=DAY_MS + 5).hmac

    response = ask(cluster, RenewDelegationTokenRequest(hmac=hmac), wall_ms=NOW_MS + 10)

    assert response.expiry_timestamp_ms == NOW_MS + DAY_MS + 5


def test_negative_expiry_period_removes_the_token(cluster: ClusterState) -> None:
    hmac = made(cluster).hmac

    response = ask(cluster, ExpireDelegationTokenRequest(hmac=hmac, expiry_time_period_ms=-1))

    assert response.expiry_timestamp_ms == NOW_MS
    assert dict(cluster.image.tokens.by_id) == {}


@pytest.mark.parametrize(
    ("period_ms", "expires_ms"), [(0, 0), (7, 7), (3 * DAY_MS, 3 * DAY_MS), (2**63 - 1, 7 * DAY_MS)]
)
def test_expiry_period_sets_the_expiry_up_to_the_maximum_lifetime(
    cluster: ClusterState, period_ms: int, expires_ms: int
) -> None:
    hmac = made(cluster).hmac

    response = ask(cluster, ExpireDelegationTokenRequest(hmac=hmac, expiry_time_period_ms=period_ms))

    assert response.expiry_timestamp_ms == token(cluster).expiration_timestamp == NOW_MS + expires_ms


# --- the sweep


def _record(number: int, expires_ms: int, ends_ms: int = NOW_MS + DAY_MS) -> DelegationTokenRecord:
    return DelegationTokenRecord(
        owner=ALICE,
        requester=ALICE,
        renewers=(),
        issue_timestamp=0,
        max_timestamp=ends_ms,
        expiration_timestamp=expires_ms,
        token_id=f"t{number:05}",
    )


def test_sweep_removes_only_expired_tokens(cluster: ClusterState) -> None:
    cluster.replay(
        [_record(1, NOW_MS - 1), _record(2, NOW_MS), _record(3, NOW_MS + 1), _record(4, NOW_MS, NOW_MS - 1)]
    )

    result = remove_expired_tokens(context(cluster))

    assert result.records == [RemoveDelegationTokenRecord(token_id=f"t0000{number}") for number in (1, 4)]


def test_sweep_removes_a_limited_number_of_tokens_at_a_time(cluster: ClusterState) -> None:
    cluster.replay([_record(number, 0) for number in range(MAX_REMOVED_AT_ONCE + 1)])

    cluster.replay(remove_expired_tokens(context(cluster)).records)
    assert len(cluster.image.tokens.by_id) == 1
    cluster.replay(remove_expired_tokens(context(cluster)).records)
    assert len(cluster.image.tokens.by_id) == 0


# --- principals with two spellings

NEW, FORMER = "User:CN=a\\=b", "User:CN=a=b"
RESPELLED = RespelledPrincipal(NEW, FORMER)


def add_acls(cluster: ClusterState, acls: dict[str, Permission]) -> None:
    for principal, permission in acls.items():
        rights = [on_topic(Operation.READ, "t")]
        cluster.replay(list(acl_records(rights, principal=principal, permission=permission)))


def test_former_spelling_owns_no_token() -> None:
    cluster = ClusterState(config=config(delegation_token_secret_key=SECRET, super_users=frozenset({FORMER})))
    add_acls(cluster, {FORMER: Permission.ALLOW})
    for_former = CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name=FORMER[5:])

    with pytest.raises(RequestRejected, match="CREATE_TOKENS"):
        ask(cluster, for_former, RESPELLED, permits=permit_only())
    ask(cluster, CreateDelegationTokenRequest(), RESPELLED)

    assert token(cluster).owner == NEW


@pytest.mark.parametrize("named", [None, NEW[5:]])
def test_token_does_not_escape_a_deny_of_the_former_spelling(cluster: ClusterState, named) -> None:
    add_acls(cluster, {FORMER: Permission.DENY})
    request = CreateDelegationTokenRequest(owner_principal_type="User", owner_principal_name=named)

    with pytest.raises(RequestRejected, match="would not apply to a token"):
        ask(cluster, request, RESPELLED)


def test_token_of_the_former_spelling_is_not_expired(cluster: ClusterState) -> None:
    hmac = ask(cluster, CreateDelegationTokenRequest(), FORMER).hmac

    code = rejection(cluster, ExpireDelegationTokenRequest(hmac=hmac, expiry_time_period_ms=-1), RESPELLED)

    assert code is ErrorCode.delegation_token_owner_mismatch
