"""Super users, ACLs and quotas that name a client in either spelling of its principal, and their warnings."""

import pytest
from structlog.testing import capture_logs

from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.acls.spellings import FORMER_SPELLING_KEY, RespelledPrincipal
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.protocol.tokens import DescribeDelegationTokenRequest
from quorate.metadata.records import ClientQuotaRecord, DelegationTokenRecord, QuotaEntity
from quorate.server.access.authorizer import Authorizer
from quorate.server.access.request_authorizer import RequestAuthorizer
from tests.network.security.rights import acl_records, on_topic
from tests.server.access.recorded_call import RecordedCall

NEW, FORMER, EVERYONE = r"User:CN=team\=red", "User:CN=team=red", "User:*"
ALLOW, DENY = Permission.ALLOW, Permission.DENY


def acl(principal, permission, topic="t", host="*"):
    rights = [on_topic(Operation.READ, topic)]
    return next(acl_records(rights, principal=principal, permission=permission, host=host))


def quota(principal):
    entity = (QuotaEntity(entity_type="user", entity_name=principal.removeprefix("User:")),)
    return ClientQuotaRecord(entity=entity, key="controller_mutation_rate", value=1.0, remove=False)


def authorizer(records, super_users=(), former_grants=True):
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(records)
    image = delta.apply(Provenance(offset=0, epoch=1, append_time_ms=0))
    return RequestAuthorizer(
        Authorizer(super_users=frozenset(super_users)),
        lambda: image,
        at_controller=True,
        former_grants=former_grants,
    )


def call(principal):
    return RecordedCall(ApiVersionsRequest(), 0, principal).call


def may_read(guard, principal):
    asked = call(principal)
    return guard.authorize(asked, pytest.fail) and guard.permits(asked)(Operation.READ, Resource.TOPIC, "t")


@pytest.mark.parametrize(
    ("records", "super_users", "allowed", "warning"),
    [
        ([], [], False, None),
        ([], [NEW], True, None),
        ([], [FORMER], True, "super.users"),
        ([acl(NEW, DENY)], [FORMER], True, "super.users"),
        ([acl(NEW, ALLOW), quota(NEW)], [], True, None),
        ([acl(FORMER, ALLOW)], [], True, "an ACL"),
        ([acl(FORMER, ALLOW, "*", "10.0.0.0/8")], [], True, "an ACL"),
        ([acl(FORMER, ALLOW, "other")], [], False, None),
        ([acl(EVERYONE, ALLOW)], [], True, None),
        ([acl(EVERYONE, ALLOW), acl(FORMER, DENY)], [], False, "an ACL"),
        ([acl(NEW, ALLOW), acl(FORMER, DENY)], [], False, "an ACL"),
        ([acl(NEW, DENY), acl(FORMER, ALLOW)], [], False, "an ACL"),
        ([quota(FORMER)], [], False, "a quota"),
    ],
)
def test_former_spelling_matches_with_the_key_and_one_warning(records, super_users, allowed, warning):
    guard = authorizer(records, super_users)

    with capture_logs() as logs:
        assert [may_read(guard, RespelledPrincipal(NEW, FORMER)) for _ in range(2)] == [allowed] * 2

    warnings = [
        (one["event"].partition(" has ")[0], one["new"]) for one in logs if one["log_level"] == "warning"
    ]
    assert warnings == ([] if warning is None else [(warning, NEW)])


@pytest.mark.parametrize(
    ("records", "super_users", "allowed", "names_key"),
    [
        ([], [], False, False),
        ([], [NEW], True, False),
        ([], [FORMER], False, True),
        ([acl(NEW, ALLOW)], [], True, False),
        ([acl(EVERYONE, ALLOW)], [], True, False),
        ([acl(FORMER, ALLOW)], [], False, True),
        ([acl(FORMER, ALLOW, "*", "10.0.0.0/8")], [], False, True),
        ([acl(EVERYONE, ALLOW), acl(FORMER, DENY)], [], False, False),
        ([acl(NEW, ALLOW), acl(FORMER, DENY)], [], False, False),
        ([acl(NEW, DENY), acl(FORMER, ALLOW)], [], False, False),
    ],
)
def test_former_spelling_only_denies_without_the_key(records, super_users, allowed, names_key):
    guard = authorizer(records, super_users, former_grants=False)

    with capture_logs() as logs:
        assert may_read(guard, RespelledPrincipal(NEW, FORMER, former_grants=True)) is allowed

    denials = [FORMER_SPELLING_KEY in one["because"] for one in logs if one["event"] == "denied"]
    assert denials == ([] if allowed else [names_key])


def test_request_about_a_token_of_the_former_spelling_names_the_key():
    token = DelegationTokenRecord(
        owner=FORMER,
        requester=FORMER,
        renewers=(),
        issue_timestamp=0,
        max_timestamp=1,
        expiration_timestamp=1,
        token_id="id",
    )
    asked = RecordedCall(DescribeDelegationTokenRequest(), 3, RespelledPrincipal(NEW, FORMER)).call

    with capture_logs() as logs:
        authorizer([token], former_grants=False).authorize(asked, pytest.fail)

    assert [FORMER_SPELLING_KEY in one["event"] for one in logs] == [True]


def test_client_with_only_the_new_spelling_shares_neither_acls_nor_cached_responses():
    guard, respelled = authorizer([acl(FORMER, ALLOW)]), RespelledPrincipal(NEW, FORMER)

    assert [may_read(guard, one) for one in (respelled, NEW, respelled)] == [True, False, True]
    assert guard.cache_key(call(respelled)) != guard.cache_key(call(NEW))
