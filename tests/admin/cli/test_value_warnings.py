"""Valid values that match nothing: what is warned of, with what was probably meant; and what is not."""

import pytest

from quorate.admin.cli import value_warnings
from quorate.metadata.acls.permissions import Operation, Pattern, Resource

LITERAL, PREFIXED = Pattern.LITERAL, Pattern.PREFIXED


@pytest.mark.parametrize(
    ("text", "suggestion"),
    [
        ("User:x,User:y", "--p User:x --p User:y"),
        ("User:x, user:y", "--p User:x --p user:y"),
        ("user:alice", "--p 'User:alice'"),
        ("Group:ops", "type User"),
        ("User: alice", "--p 'User:alice'"),
        ("User:app-*", "User:* for all users"),
        ("User:CN=a, OU=b c", "--p 'User:CN=a,OU=b c'"),
        ("User:alice", None),
        ("User:*", None),
        ("User:CN=a,OU=b c,O=d\\, e", None),
        ("User:bob@example.org", None),
    ],
)
def test_principals(text, suggestion):
    _check(value_warnings.for_principal("--p", text), suggestion)


@pytest.mark.parametrize(
    ("text", "suggestion"),
    [
        ("client.example.org", "--h ADDRESS"),
        ("10.0.0.0/99", "--h 10.0.0.0/8"),
        ("10.0.*", "--h 10.0.0.0/8"),
        ("10.0.0.1,10.0.0.2", "--h 10.0.0.1 --h 10.0.0.2"),
        ("*", None),
        ("10.0.0.1", None),
        ("10.0.0.0/8", None),
        ("2001:db8::/32", None),
        ("::1", None),
        ("0:0:0:0:0:0:0:1", None),
    ],
)
def test_hosts(text, suggestion):
    _check(value_warnings.for_host("--h", text), suggestion)


@pytest.mark.parametrize(
    ("resource", "name", "pattern", "suggestion"),
    [
        (Resource.TOPIC, "pa*", LITERAL, "--topic 'pa' --resource-pattern-type prefixed"),
        (Resource.GROUP, "pa*", LITERAL, "--group 'pa' --resource-pattern-type prefixed"),
        (Resource.TOPIC, "*", PREFIXED, "--topic '*', without --resource-pattern-type"),
        (Resource.TOPIC, "pa*", PREFIXED, "--topic 'pa' --resource-pattern-type prefixed"),
        (Resource.TOPIC, "a,b", LITERAL, "--topic a --topic b"),
        (Resource.TOPIC, "*-log", LITERAL, "not a valid topic name"),
        (Resource.TOPIC, "a|b", LITERAL, "not a valid topic name"),
        (Resource.TOPIC, "*", LITERAL, None),
        (Resource.TOPIC, "pa", PREFIXED, None),
        (Resource.TOPIC, "a.b_c-1", LITERAL, None),
        (Resource.GROUP, "a, b", LITERAL, None),
        (Resource.TRANSACTIONAL_ID, "a/b", LITERAL, None),
    ],
)
def test_resources(resource, name, pattern, suggestion):
    _check(value_warnings.for_resource(resource, name, pattern), suggestion)


def test_operations():
    _check(value_warnings.for_operation(Resource.CLUSTER, Operation.READ), "operations are Create, Alter")
    _check(
        value_warnings.for_operation(Resource.TOPIC, Operation.IDEMPOTENT_WRITE), "operations are Read, Write"
    )
    _check(value_warnings.for_operation(Resource.CLUSTER, Operation.ALL), None)
    _check(value_warnings.for_operation(Resource.TOPIC, Operation.READ), None)


@pytest.mark.parametrize(
    ("name", "suggestion"),
    [
        ("User:bob", "--user 'bob'"),
        ("*", "--user-defaults"),
        ("<default>", "--user-defaults"),
        ("alice,bob", "--user alice --user bob"),
        ("app-*", "patterns are not supported"),
        ("alice", None),
        ("CN=app, OU=x/y @z%40", None),
    ],
)
def test_users(name, suggestion):
    _check(value_warnings.for_user("--user", name, defaults=True), suggestion)


def test_client_ids_may_have_commas():
    _check(value_warnings.for_user("--client", "a,b", defaults=True), None)
    _check(value_warnings.for_user("--client", "*", defaults=True), "--client-defaults")


def test_quotation_marks_that_the_shell_left():
    _check(value_warnings.for_value("password", '"secret"'), "part of the value of password")
    _check(value_warnings.for_value("password", 'se"cret"'), None)
    assert "secret" not in "".join(value_warnings.for_value("password", '"secret"'))


def _check(found, suggestion):
    texts = list(found)
    if suggestion is None:
        assert texts == []
    else:
        (text,) = texts
        assert suggestion in text
