"""Super users, ACLs and quotas that name a client in either spelling of its principal, and their warnings."""

import pytest
from structlog.testing import capture_logs

from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.acls.spellings import RespelledPrincipal
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.records import ClientQuotaRecord, QuotaEntity
from quorate.metadata.server.access.authorizer import Authorizer
from quorate.metadata.server.access.request_authorizer import RequestAuthorizer
from tests.metadata.network.security.rights import acl_records, on_topic
from tests.metadata.server.access.test_request_authorizer import RecordedCall

NEW, FORMER, EVERYONE = r"User:CN=team\=red", "User:CN=team=red", "User:*"
ALLOW, DENY = Permission.ALLOW, Permission.DENY


def acl(principal, permission, topic="t", host="*"):
    rights = [on_topic(Operation.READ, topic)]
    return next(acl_records(rights, principal=principal, permission=permission, host=host))


def quota(principal):
    entity = (QuotaEntity(entity_type="user", entity_name=principal.removeprefix("User:")),)
    return ClientQuotaRecord(entity=entity, key="controller_mutation_rate", value=1.0, remove=False)


def authorizer(records, super_users=()):
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(records)
    image = delta.apply(Provenance(offset=0, epoch=1, append_time_ms=0))
    return RequestAuthorizer(
        Authorizer(super_users=frozenset(super_users)), lambda: image, at_controller=True
    )


def call(principal):
    return RecordedCall(ApiVersionsRequest(), 0, principal).call


def may_read(guard, principal):
    asked = call(principal)
    return guard.authorize(asked) and guard.permits(asked)(Operation.READ, Resource.TOPIC, "t")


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
def test_former_spelling_matches_with_one_warning_that_names_the_new(records, super_users, allowed, warning):
    guard = authorizer(records, super_users)

    with capture_logs() as logs:
        assert [may_read(guard, RespelledPrincipal(NEW, FORMER)) for _ in range(2)] == [allowed] * 2

    warnings = [
        (one["event"].partition(" has ")[0], one["new"]) for one in logs if one["log_level"] == "warning"
    ]
    assert warnings == ([] if warning is None else [(warning, NEW)])


def test_client_with_only_the_new_spelling_shares_neither_acls_nor_cached_responses():
    guard, respelled = authorizer([acl(FORMER, ALLOW)]), RespelledPrincipal(NEW, FORMER)

    assert [may_read(guard, one) for one in (respelled, NEW, respelled)] == [True, False, True]
    assert guard.cache_key(call(respelled)) != guard.cache_key(call(NEW))
