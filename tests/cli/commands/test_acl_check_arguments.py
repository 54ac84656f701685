"""How `acls check` reads the names that it is given, and spells a host in the `acls add` that it prints."""

import shlex

import pytest

from quorate.cli.commands.acls import check as command
from quorate.cli.terminal.acl_options import ResourceOptions
from quorate.metadata.acls.permissions import Acl, Operation, Pattern, Permission, Resource
from quorate.metadata.command_errors import WrongUsage
from quorate.procedures.access.verdicts import AccessCheck, HostMatching, Nodes, Right, Settings
from quorate.server.access.authorizer import STANDARD_AUTHORIZER


def _rights(**resources):
    return command._rights(ResourceOptions(**resources), command._Operations(operation=["Describe"]))


@pytest.mark.parametrize("name", ["shop.*", "shop orders", "'orders'"])
def test_a_name_that_no_topic_can_have_gets_no_verdict(name):
    with pytest.raises(WrongUsage, match="no topic can have the name"):
        _rights(topic=[name])


def test_ordinary_names_get_no_warning():
    rights = _rights(topic=["shop.a,shop.b"], group=["billing"], cluster=True)

    assert len(rights) == 4
    assert list(command._mistakes(rights)) == []


@pytest.mark.parametrize(
    ("resources", "text"),
    [
        ({"group": ["billing*"]}, "not as a pattern"),
        ({"group": ["a,b"]}, "is read as one name"),
        ({"user_principal": ["bob"]}, "the type is missing"),
    ],
)
def test_a_name_that_seems_mistaken_gets_a_warning(resources, text):
    assert text in " ".join(command._mistakes(_rights(**resources)))


@pytest.mark.parametrize(
    ("host", "printed"),
    [("10.0.0.1", "10.0.0.1"), ("2001:db8::a", "2001:db8:0:0:0:0:0:a"), ("::ffff:10.0.0.1", "10.0.0.1")],
)
def test_the_missing_acl_has_the_host_as_kafkas_brokers_spell_it(host, printed):
    check = AccessCheck("User:bob", host, [], Nodes({}, {}))

    (addition,) = command._add_commands(check, [check.answer(Right(Operation.READ, Resource.TOPIC, "a"))])

    words = shlex.split(addition)
    assert words[words.index("--allow-host") + 1] == printed


@pytest.mark.parametrize(
    ("host", "matching", "count"),
    [
        ("::1", HostMatching.NETWORKS, 1),
        ("::1", HostMatching.ANY_SPELLING, 0),
        ("0:0:0:0:0:0:0:1", HostMatching.TEXT, 0),
        ("2001:db8::/32", HostMatching.TEXT, 1),
        ("2001:db8::/32", HostMatching.NETWORKS, 0),
        ("*", HostMatching.TEXT, 0),
    ],
)
def test_an_acl_whose_host_a_node_ignores_gets_a_warning(host, matching, count):
    acl = Acl(
        resource_type=Resource.TOPIC,
        resource_name="a",
        pattern_type=Pattern.LITERAL,
        principal="User:*",
        host=host,
        operation=Operation.READ,
        permission_type=Permission.DENY,
    )
    nodes = Nodes({1: Settings(host_matching=frozenset({matching}))}, {})

    assert len(list(command._host_warnings(AccessCheck("User:bob", None, [acl], nodes)))) == count


@pytest.mark.parametrize(
    ("resource", "name", "lines"),
    [
        (
            Resource.CLUSTER,
            "kafka-cluster",
            ["Delete on topic a, for DeleteTopics: allowed", "Delete on topic a, for DeleteRecords: denied"],
        ),
        (Resource.TOPIC, "a", ["Delete on topic a: allowed"]),
    ],
)
def test_delete_on_the_cluster_does_not_allow_the_deletion_of_records(resource, name, lines):
    acl = Acl(
        resource_type=resource,
        resource_name=name,
        pattern_type=Pattern.LITERAL,
        principal="User:bob",
        host="*",
        operation=Operation.DELETE,
        permission_type=Permission.ALLOW,
    )
    settings = Settings(authorizer=STANDARD_AUTHORIZER, super_users=frozenset(), allow_if_no_acl=False)
    check = AccessCheck("User:bob", None, [acl], Nodes({1: settings}, {}))

    answers = check.answers(Right(Operation.DELETE, Resource.TOPIC, "a"))

    assert [next(command._lines(answer)) for answer in answers] == lines
