"""DescribeDelegationToken: which tokens are shown to whom."""

import pytest

from quorate.metadata.acls.permissions import Operation, Permits, Resource
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.security import token_hmac
from quorate.metadata.protocol.tokens import DescribeDelegationTokenRequest, TokenPrincipal
from quorate.metadata.records import DelegationTokenRecord
from quorate.server.queries.tokens import describe_tokens_response
from tests.controller.cluster_state import permit_only

SECRET = "secret"
TOKENS = {"1": ("User:alice", ()), "2": ("User:bob", ("User:alice",)), "3": ("User:carol", ("User:bob",))}
NOTHING = permit_only()


@pytest.fixture(scope="module")
def image() -> MetadataImage:
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all([
        DelegationTokenRecord(
            owner=owner,
            requester="User:admin",
            renewers=renewers,
            issue_timestamp=1,
            max_timestamp=3,
            expiration_timestamp=2,
            token_id=token_id,
        )
        for token_id, (owner, renewers) in TOKENS.items()
    ])  # fmt: skip
    return delta.apply(Provenance(offset=2, epoch=1, append_time_ms=0))


def seen(
    image: MetadataImage,
    *owners: str,
    principal: str = "User:alice",
    permits: Permits = NOTHING,
    by_token: bool = False,
    secret: str | None = SECRET,
    everybody: bool = False,
) -> list[str]:
    named = tuple(TokenPrincipal(principal_type="User", principal_name=one) for one in owners)
    response = describe_tokens_response(
        image,
        DescribeDelegationTokenRequest(owners=None if everybody else named),
        principal=principal,
        by_token=by_token,
        permits=permits,
        secret=secret,
    )
    return [token.token_id for token in response.tokens]


def test_a_client_sees_the_tokens_that_it_owns_or_may_renew(image: MetadataImage) -> None:
    assert seen(image, everybody=True) == ["1", "2"]
    assert seen(image, everybody=True, principal="User:bob") == ["2", "3"]
    assert seen(image, everybody=True, principal="User:dave") == []


def test_the_owners_filter_matches_owners_and_renewers(image: MetadataImage) -> None:
    assert seen(image, "bob") == ["2"]
    assert seen(image, "alice") == ["1", "2"]
    assert seen(image, "carol") == []
    assert seen(image) == []


def test_acls_let_a_client_see_the_tokens_of_others(image: MetadataImage) -> None:
    on_token = permit_only((Operation.DESCRIBE, Resource.DELEGATION_TOKEN, "3"))
    on_owner = permit_only((Operation.DESCRIBE_TOKENS, Resource.USER, "User:bob"))

    assert seen(image, everybody=True, principal="User:dave", permits=on_token) == ["3"]
    assert seen(image, everybody=True, principal="User:dave", permits=on_owner) == ["2"]


def test_a_described_token_has_all_its_fields(image: MetadataImage) -> None:
    response = describe_tokens_response(
        image,
        DescribeDelegationTokenRequest(),
        principal="User:bob",
        by_token=False,
        permits=NOTHING,
        secret=SECRET,
    )
    two = response.tokens[0]

    assert two.hmac == token_hmac("2", SECRET)
    assert (two.principal_type, two.principal_name) == ("User", "bob")
    assert (two.token_requester_principal_type, two.token_requester_principal_name) == ("User", "admin")
    assert (two.issue_timestamp, two.expiry_timestamp, two.max_timestamp) == (1, 2, 3)
    assert [(one.principal_type, one.principal_name) for one in two.renewers] == [("User", "alice")]
    assert repr(two.hmac) not in repr(two)


@pytest.mark.parametrize(
    ("asks", "code"),
    [
        ({"by_token": True}, ErrorCode.delegation_token_request_not_allowed),
        ({"principal": "User:ANONYMOUS"}, ErrorCode.delegation_token_request_not_allowed),
        ({"secret": None}, ErrorCode.delegation_token_auth_disabled),
    ],
)
def test_describe_tokens_rejects_anonymous_and_token_logins_and_a_missing_secret(
    image: MetadataImage, asks: dict[str, str], code: ErrorCode
) -> None:
    with pytest.raises(RequestRejected) as raised:
        seen(image, everybody=True, **asks)  # type: ignore[arg-type]

    assert raised.value.code is code
