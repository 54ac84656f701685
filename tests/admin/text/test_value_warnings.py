"""Warnings about valid values that match nothing. `suggestion` None: there is no warning."""

import pytest

from quorate.admin.text import value_warnings
from quorate.metadata.acls.permissions import Operation, Pattern, Resource
from quorate.metadata.configs.codes import ResourceType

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
        ("User:a;User:b", "--p User:a --p User:b"),
        ("User:a User:b c", "--p User:a --p 'User:b c'"),
        ("User:a,b", "--p User:a --p User:b"),
        ("User:a;", "--p 'User:a'"),
        ("User:User:a", "--p 'User:a'"),
        ('User:"a"', "--p 'User:a'"),
        ("User:\ufeffa\xa0", "--p 'User:a'"),
        ("User:*@example.org", "User:* for all users"),
        ("User:CN=*,OU=b", "User:* for all users"),
        ("User:C = DE, CN = a", "RFC 2253"),
        ("User:/C=DE/CN=a", "RFC 2253"),
        ("User:subject=CN=a", "RFC 2253"),
        ("User:cn=a,ou=b", "RFC 2253"),
        ("User:CN=a;OU=b", "RFC 2253"),
        ("User:emailAddress=a@b,CN=a", "RFC 2253"),
        ("User:CN=*.example.org,O=a\\;b", None),
        ("User:1.2.840.113549.1.9.1=#1603614062,CN=Jürgen O'Neil+UID=j", None),
        ("User:anonymous", "--p User:ANONYMOUS"),
        ("User:ANONYMOUS", None),
        ("User:alice", None),
        ("User:*", None),
        ("User:CN=a,OU=b c,O=d\\, e", None),
        ("User:bob@example.org", None),
    ],
)
def test_a_principal_that_matches_no_client_gets_a_warning(text, suggestion):
    _check(value_warnings.for_principal("--p", text), suggestion)


@pytest.mark.parametrize(
    ("text", "suggestion"),
    [
        ("client.example.org", "--h ADDRESS"),
        ("10.0.0.0/99", "--h 10.0.0.0/8"),
        ("10.0.*", "--h 10.0.0.0/8"),
        ("10.0.0.1,10.0.0.2", "--h 10.0.0.1 --h 10.0.0.2"),
        ("0.0.0.0", "--h '*'"),
        ("*", None),
        ("10.0.0.1", None),
        ("10.0.0.0/8", None),
        ("2001:db8::/32", None),
        ("::1", None),
        ("0:0:0:0:0:0:0:1", None),
    ],
)
def test_a_host_that_is_not_an_address_or_network_gets_a_warning(text, suggestion):
    _check(value_warnings.for_host("--h", text), suggestion)


@pytest.mark.parametrize(
    ("resource", "name", "pattern", "suggestion"),
    [
        (Resource.GROUP, "pa*", LITERAL, "--group 'pa' --resource-pattern-type prefixed"),
        (Resource.GROUP, "*", PREFIXED, "--group '*', without --resource-pattern-type"),
        (Resource.GROUP, "pa*", PREFIXED, "--group 'pa' --resource-pattern-type prefixed"),
        (Resource.TRANSACTIONAL_ID, "a\r", LITERAL, "--transactional-id 'a'"),
        (Resource.GROUP, "\ufeffa", LITERAL, "--group 'a'"),
        (Resource.USER, "a*", LITERAL, "--user-principal 'a'"),
        (Resource.TOPIC, "*", LITERAL, None),
        (Resource.TOPIC, "pa", PREFIXED, None),
        (Resource.TOPIC, "a.b_c-1", LITERAL, None),
        (Resource.GROUP, ".*", LITERAL, "--group '*', without"),
        (Resource.GROUP, "a, b", LITERAL, "--group a --group b"),
        (Resource.GROUP, "*-log", LITERAL, "including the *"),
        (Resource.GROUP, "*", LITERAL, None),
        (Resource.USER, "bob", LITERAL, "--user-principal 'User:bob'"),
        (Resource.USER, "user:bob", LITERAL, "--user-principal 'User:bob'"),
        (Resource.USER, "User:CN=a,OU=b", LITERAL, None),
        (Resource.USER, "User:CN=a,", PREFIXED, None),
        (Resource.USER, "*", LITERAL, None),
        (Resource.TRANSACTIONAL_ID, "a/b", LITERAL, None),
    ],
)
def test_a_resource_name_with_misused_wildcards_gets_a_warning(resource, name, pattern, suggestion):
    _check(value_warnings.for_resource(resource, name, pattern), suggestion)


def test_an_operation_that_does_not_apply_to_the_resource_gets_a_warning():
    _check(value_warnings.for_operation(Resource.CLUSTER, Operation.READ), "operations are Create, Alter")
    _check(
        value_warnings.for_operation(Resource.TOPIC, Operation.IDEMPOTENT_WRITE), "operations are Read, Write"
    )
    _check(value_warnings.for_operation(Resource.CLUSTER, Operation.ALL), None)
    _check(value_warnings.for_operation(Resource.TOPIC, Operation.READ), None)


@pytest.mark.parametrize(
    ("resource", "useless", "useful"),
    [
        (Resource.GROUP, Operation.WRITE, Operation.READ),
        (Resource.TRANSACTIONAL_ID, Operation.READ, Operation.WRITE),
        (Resource.DELEGATION_TOKEN, Operation.READ, Operation.DESCRIBE),
        (Resource.USER, Operation.CREATE, Operation.CREATE_TOKENS),
    ],
)
def test_every_resource_type_has_its_own_operations(resource, useless, useful):
    _check(value_warnings.for_operation(resource, useless), "does not apply")
    _check(value_warnings.for_operation(resource, useful), None)


@pytest.mark.parametrize(
    ("kind", "name", "suggestion"),
    [
        (ResourceType.BROKER, "0101", "--broker 101"),
        (ResourceType.BROKER, "+1", "--broker 1"),
        (ResourceType.BROKER, "0", None),
        (ResourceType.BROKER, "100", None),
        (ResourceType.BROKER, "", None),
        (ResourceType.GROUP, "app-*", "literal name"),
        (ResourceType.GROUP, "<default>", "literal name"),
        (ResourceType.GROUP, "app", None),
    ],
)
def test_a_config_entity_that_nothing_reads_is_doubted_unless_its_keys_are_deleted(kind, name, suggestion):
    _check(value_warnings.for_configs(kind, name, ["plugin.key"]), suggestion)
    _check(value_warnings.for_configs(kind, name, []), None)


@pytest.mark.parametrize(
    ("name", "suggestion"),
    [
        ("User:bob", "--user 'bob'"),
        ("*", "--user-defaults"),
        ("<default>", "--user-defaults"),
        ("alice,bob", "--user alice --user bob"),
        ("app-*", "patterns are not supported"),
        ("alice\r", "--user 'alice'"),
        ("alice", None),
        ("CN=app, OU=x/y @z%40", None),
    ],
)
def test_a_user_name_with_a_type_pattern_or_comma_gets_a_warning(name, suggestion):
    _check(value_warnings.for_user("--user", name, defaults=True), suggestion)


def test_a_client_id_gets_a_warning_for_a_wildcard_but_not_for_a_comma():
    _check(value_warnings.for_user("--client", "a,b", defaults=True), None)
    _check(value_warnings.for_user("--client", "*", defaults=True), "--client-defaults")
    _check(value_warnings.for_user("--client", "User:a", defaults=True), "use --user 'a'")


def test_quotation_marks_around_a_value_get_a_warning():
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


@pytest.mark.parametrize(
    ("key", "suggestion"),
    [
        ("retention.ms", "Did you mean log.retention.ms?"),
        ("listener.name.ext.ssl.keystore.locaton", "Did you mean listener.name.ext.ssl.keystore.location?"),
        ("remote.storage.enable", "with --topic"),
        ("consumer.session.timeout.ms", "with --group"),
        ("producer_byte_rate", "quotas alter"),
        ("KAFKA_LOG_RETENTION_MS", "Did you mean log.retention.ms?"),
        ("retention.hours", "Did you mean log.retention.hours?"),
        ("log.retention.ms", None),
        ("min.insync.replicas", None),
        ("log.message.format.version", None),  # of Kafka 3.9
        ("listener.name.ext.plain.sasl.jaas.config", None),
        ("quorate.guard.min.insync.replicas", None),
        ("plugin.password", None),
    ],
)
def test_a_broker_key_is_doubted_only_if_another_was_probably_meant(key, suggestion):
    _check(value_warnings.for_broker_key(key), suggestion)
