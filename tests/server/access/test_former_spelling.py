"""The former spelling of a principal matches DENY ACLs, and grants nothing."""

import pytest

from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.acls.spellings import RespelledPrincipal
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.server.access.authorizer import Authorizer
from quorate.server.access.request_authorizer import RequestAuthorizer
from tests.network.security.rights import acl_records, on_topic
from tests.server.access.recorded_call import RecordedCall

NEW, FORMER, EVERYONE = r"User:CN=team\=red", "User:CN=team=red", "User:*"
ALLOW, DENY = Permission.ALLOW, Permission.DENY


def acl(principal, permission, topic="t", host="*"):
    rights = [on_topic(Operation.READ, topic)]
    return next(acl_records(rights, principal=principal, permission=permission, host=host))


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
    return guard.authorize(asked, pytest.fail) and guard.permits(asked)(Operation.READ, Resource.TOPIC, "t")


@pytest.mark.parametrize(
    ("records", "super_users", "allowed"),
    [
        ([], [], False),
        ([], [NEW], True),
        ([], [FORMER], False),
        ([acl(NEW, ALLOW)], [], True),
        ([acl(EVERYONE, ALLOW)], [], True),
        ([acl(FORMER, ALLOW)], [], False),
        ([acl(FORMER, ALLOW, "*", "10.0.0.0/8")], [], False),
        ([acl(EVERYONE, ALLOW), acl(FORMER, DENY)], [], False),
        ([acl(NEW, ALLOW), acl(FORMER, DENY)], [], False),
        ([acl(NEW, ALLOW), acl(FORMER, DENY, "*", "10.0.0.0/8")], [], False),
        ([acl(NEW, ALLOW), acl(FORMER, DENY, "other")], [], True),
        ([acl(NEW, DENY), acl(FORMER, ALLOW)], [], False),
    ],
)
def test_former_spelling_only_denies(records, super_users, allowed):
    assert may_read(authorizer(records, super_users), RespelledPrincipal(NEW, FORMER)) is allowed


def test_client_with_only_the_new_spelling_shares_neither_acls_nor_cached_responses():
    guard, respelled = authorizer([acl(NEW, ALLOW), acl(FORMER, DENY)]), RespelledPrincipal(NEW, FORMER)

    assert [may_read(guard, one) for one in (respelled, NEW, respelled)] == [False, True, False]
    assert guard.cache_key(call(respelled)) != guard.cache_key(call(NEW))
