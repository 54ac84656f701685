"""The verdicts of `acls check`. tests/e2e/kafka/test_acl_check.py compares them with Kafka's."""

import random

import attrs
import pytest

from quorate.metadata.acls.permissions import CLUSTER_NAME, Acl, Operation, Pattern, Permission, Resource
from quorate.metadata.protocol.cluster import ApiVersion, ApiVersionsResponse, SupportedFeatureKey
from quorate.procedures.access.reading import host_matching_of, settings_of
from quorate.procedures.access.verdicts import AccessCheck, Cause, Nodes, Right, Settings, Verdict
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.procedures.access.questions import ADDRESSES, draw_question

_CLOSED = Settings(authorizer=STANDARD_AUTHORIZER, super_users=frozenset(), allow_if_no_acl=False)
_OPEN = attrs.evolve(_CLOSED, allow_if_no_acl=True)
_SUPER = attrs.evolve(_CLOSED, super_users=frozenset({"User:alice"}))
_HIDES_USERS = attrs.evolve(_CLOSED, super_users=None)
_HIDES_BOTH = Settings(authorizer=STANDARD_AUTHORIZER)
_ALLOW = Acl(
    resource_type=Resource.TOPIC,
    resource_name="orders",
    pattern_type=Pattern.LITERAL,
    principal="User:alice",
    host="*",
    operation=Operation.WRITE,
    permission_type=Permission.ALLOW,
)
_DENY = attrs.evolve(_ALLOW, principal="User:*", resource_name="*", permission_type=Permission.DENY)
_PREFIX = attrs.evolve(_ALLOW, resource_name="ord", pattern_type=Pattern.PREFIXED, operation=Operation.ALL)
_OF_BOB = attrs.evolve(_ALLOW, principal="User:bob")


def _node(release):
    produce, metadata = 0, 3
    keys, level = {
        "Kafka 4.3": ((produce, metadata), 30),
        "Kafka 4.3 controller": ((), 30),
        "Kafka 4.4": ((produce, metadata), 33),
        "lightweight": ((metadata,), 33),
        "unknown": ((produce, metadata), None),
    }[release]
    feature = SupportedFeatureKey(name="metadata.version", min_version=7, max_version=level)
    versions = ApiVersionsResponse(
        api_keys=tuple(ApiVersion(api_key=key, min_version=0, max_version=0) for key in keys),
        supported_features=(feature,) if level else (),
    )
    return attrs.evolve(_CLOSED, host_matching=host_matching_of(versions))


def _answer(acls, *brokers, controller=_CLOSED, operation=Operation.WRITE, host=None):
    nodes = Nodes(dict(enumerate(brokers or [_CLOSED], 101)), {1: controller})
    return AccessCheck("User:alice", host, acls, nodes).answer(Right(operation, Resource.TOPIC, "orders"))


@pytest.mark.parametrize(
    ("acls", "settings", "verdict", "cause", "deciding"),
    [
        ([_OF_BOB, _ALLOW], _CLOSED, Verdict.ALLOWED, Cause.ACL, (_ALLOW,)),
        ([_PREFIX], _HIDES_BOTH, Verdict.ALLOWED, Cause.ACL, (_PREFIX,)),
        ([_ALLOW, _DENY], _OPEN, Verdict.DENIED, Cause.ACL, (_DENY,)),
        ([_DENY], _SUPER, Verdict.ALLOWED, Cause.SUPER_USER, ()),
        ([_OF_BOB], _OPEN, Verdict.DENIED, Cause.NO_ALLOW, ()),
        ([], _OPEN, Verdict.ALLOWED, Cause.DEFAULT, ()),
        ([], _CLOSED, Verdict.DENIED, Cause.DEFAULT, ()),
        ([], _HIDES_USERS, Verdict.DENIED_UNLESS_SUPER_USER, Cause.DEFAULT, ()),
        ([], _HIDES_BOTH, Verdict.UNKNOWN, Cause.HIDDEN_DEFAULT, ()),
        ([_OF_BOB], _HIDES_BOTH, Verdict.DENIED_UNLESS_SUPER_USER, Cause.NO_ALLOW, ()),
        ([_DENY], Settings(authorizer=""), Verdict.ALLOWED, Cause.NO_AUTHORIZER, ()),
        ([_ALLOW], Settings(authorizer="com.example.Rules"), Verdict.UNKNOWN, Cause.OTHER_AUTHORIZER, ()),
        ([_ALLOW], Settings(), Verdict.UNKNOWN, Cause.UNREAD_SETTINGS, ()),
    ],
)
def test_an_answer_names_what_decides_it(acls, settings, verdict, cause, deciding):
    answer = _answer(acls, settings)

    (ruling,) = answer.rulings
    assert (answer.verdict, ruling.reason.cause, ruling.reason.acls) == (verdict, cause, deciding)


def test_write_implies_describe_but_its_deny_does_not_deny_it():
    assert _answer([_ALLOW, _DENY], operation=Operation.DESCRIBE).by_acls.acls == (_ALLOW,)


@pytest.mark.parametrize(
    ("other", "verdict"),
    [
        (_OPEN, Verdict.DIFFERS),
        (_HIDES_USERS, Verdict.DENIED_UNLESS_SUPER_USER),
        (Settings(), Verdict.UNKNOWN),
    ],
)
def test_every_broker_counts(other, verdict):
    answer = _answer([], _CLOSED, other, _CLOSED)

    assert answer.verdict is verdict
    assert [ruling.node_names for ruling in answer.rulings] == ["brokers 101, 103", "broker 102"]


def test_the_controller_counts_only_for_forwarded_operations():
    assert _answer([], _SUPER).verdict is Verdict.ALLOWED
    assert _answer([], _SUPER, operation=Operation.ALTER).verdict is Verdict.DIFFERS


def test_create_on_the_cluster_covers_a_topic_but_alter_does_not():
    acl = attrs.evolve(
        _ALLOW, resource_type=Resource.CLUSTER, resource_name=CLUSTER_NAME, operation=Operation.ALL
    )

    assert _answer([acl], operation=Operation.CREATE).by_acls.acls == (acl,)
    assert _answer([acl], operation=Operation.ALTER).verdict is Verdict.DENIED


def test_the_host_is_needed_only_if_it_changes_the_verdict():
    wide, narrow = attrs.evolve(_ALLOW, host="10.0.0.0/8"), attrs.evolve(_DENY, host="10.0.0.0/24")
    node = _node("Kafka 4.4")

    assert _answer([wide, narrow], node).by_acls.cause is Cause.HOST
    assert _answer([wide, narrow], node, host="10.0.0.7").by_acls.acls == (narrow,)
    assert _answer([wide, narrow], node, host="10.0.1.7").verdict is Verdict.ALLOWED
    assert _answer([wide, _ALLOW], node).by_acls.acls == (_ALLOW,)
    assert _answer([narrow], node).verdict is Verdict.DENIED


@pytest.mark.parametrize(
    ("host", "release", "matches"),
    [
        ("2001:db8:0:0:0:0:0:1", "unknown", True),
        ("2001:db8::1", "Kafka 4.3", False),
        ("2001:db8::1", "Kafka 4.4", None),
        ("2001:db8::1", "lightweight", True),
        ("2001:db8::/32", "Kafka 4.3", False),
        ("2001:db8::/32", "Kafka 4.3 controller", False),
        ("2001:db8::/32", "Kafka 4.4", True),
        ("2001:db8::/32", "unknown", None),
    ],
)
def test_an_acl_counts_only_where_the_release_knows_its_host(host, release, matches):
    node = attrs.evolve(_node(release), allow_if_no_acl=True)
    allowed = _answer([attrs.evolve(_ALLOW, host=host)], node, host="2001:db8::1")
    denied = _answer([_ALLOW, attrs.evolve(_DENY, host=host)], node, host="2001:db8::1")

    verdicts = {True: ("allowed", "denied"), False: ("denied", "allowed"), None: ("unknown", "unknown")}
    assert (allowed.verdict, denied.verdict) == verdicts[matches]
    assert (allowed.rulings[0].reason.cause is Cause.RELEASE) == (matches is None)


@pytest.mark.parametrize(
    ("acls", "settings", "verdict"),
    [
        ([_ALLOW], _CLOSED, Verdict.ALLOWED),
        ([_PREFIX, attrs.evolve(_DENY, resource_name="ord")], _CLOSED, Verdict.ALLOWED),
        (
            [_PREFIX, attrs.evolve(_PREFIX, resource_name="o", permission_type=Permission.DENY)],
            _CLOSED,
            Verdict.DENIED,
        ),
        ([attrs.evolve(_ALLOW, operation=Operation.READ), _OF_BOB], _CLOSED, Verdict.DENIED),
        ([_ALLOW, _DENY], _OPEN, Verdict.DENIED),
        ([], _OPEN, Verdict.ALLOWED),
    ],
)
def test_write_on_any_topic_allows_an_idempotent_producer(acls, settings, verdict):
    right = Right(Operation.IDEMPOTENT_WRITE, Resource.CLUSTER, CLUSTER_NAME)
    of_cluster = attrs.evolve(_OF_BOB, resource_type=Resource.CLUSTER, resource_name=CLUSTER_NAME)
    filters = right.acl_filters("User:alice")
    fetched = [acl for acl in (of_cluster, *acls) if any(each.matches(acl) for each in filters)]

    assert (
        AccessCheck("User:alice", None, fetched, Nodes({101: settings}, {})).answer(right).verdict is verdict
    )


def test_an_answer_without_a_host_holds_for_every_host():
    rng = random.Random(1)
    for question in (draw_question(rng) for _ in range(150)):
        verdicts = {question._replace(host=host).answer().verdict for host in ADDRESSES}
        expected = verdicts.pop() if len(verdicts) == 1 else Verdict.UNKNOWN
        assert question._replace(host=None).answer().verdict is expected, question


def test_a_key_that_kafka_omits_has_its_default_and_a_hidden_one_is_unknown():
    configs = {"authorizer.class.name": STANDARD_AUTHORIZER}

    assert settings_of(configs) == _CLOSED
    assert settings_of(configs | {"super.users": None, "allow.everyone.if.no.acl.found": None}) == _HIDES_BOTH
    assert settings_of(None) == Settings()
