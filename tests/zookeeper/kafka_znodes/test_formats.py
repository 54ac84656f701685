"""Older versions of znodes are read, and invalid data raises an error with a code."""

from collections.abc import Callable

import pytest

from quorate.metadata.image.security import ScramCredential
from quorate.zookeeper.kafka_znodes import admin_nodes, configs, nodes, security, topics
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from tests.zookeeper.kafka_znodes.trees import SCRAM_CREDENTIAL

PLAIN = nodes.BrokerListener(name="PLAINTEXT", host="h", port=9092, security_protocol="PLAINTEXT")


@pytest.mark.parametrize(
    ("text", "listeners"),
    [
        ('{"version":1,"host":"h","port":9092,"jmx_port":9999,"timestamp":"2233345666"}', [PLAIN]),
        ('{"version":2,"host":"h","port":9092,"endpoints":["PLAINTEXT://h:9092"]}', [PLAIN]),
        ('{"version":3,"endpoints":["PLAINTEXT://h:9092"],"rack":"dc1"}', [PLAIN]),
        (
            '{"version":4,"endpoints":["C://[::1]:7","E://:8"],"listener_security_protocol_map":{"C":"SSL","E":"SASL_SSL"}}',
            [
                nodes.BrokerListener(name="C", host="::1", port=7, security_protocol="SSL"),
                nodes.BrokerListener(name="E", host="", port=8, security_protocol="SASL_SSL"),
            ],
        ),
        ('{"version":6,"endpoints":["PLAINTEXT://h:9092"],"more":1}', [PLAIN]),
    ],
)
def test_broker_znodes_of_every_version_are_decoded(text: str, listeners: list[nodes.BrokerListener]) -> None:
    broker = nodes.decode_broker(text.encode())

    assert list(broker.listeners) == listeners
    again = nodes.decode_broker(nodes.encode_broker(broker))
    assert again == broker


def test_broker_features_survive_a_round_trip() -> None:
    text = b'{"version":5,"endpoints":[],"features":{"f":{"min_version":1,"max_version":3}}}'

    assert nodes.decode_broker(text).features == {"f": (1, 3)}
    assert nodes.decode_broker(nodes.encode_broker(nodes.decode_broker(text))).features == {"f": (1, 3)}


def test_old_controller_topic_and_token_znodes_are_decoded() -> None:
    assert nodes.decode_controller(b'{"version":1,"brokerid":3,"timestamp":"12"}') == nodes.ControllerZnode(
        broker_id=3, timestamp_ms=12
    )
    topic = topics.decode_topic(b'{"version":1,"partitions":{"1":[3],"0":[1,2]}}')
    assert topic == topics.TopicZnode(topic_id=None, partitions={0: (1, 2), 1: (3,)}, adding={}, removing={})
    assert list(topic.partitions) == [0, 1]
    for version in (1, 2):
        text = f'{{"version":{version},"owner":"User%3Aa","renewers":[],"issueTimestamp":1,"maxTimestamp":3,'
        text += '"expiryTimestamp":2,"tokenId":"t"}'
        token_id, token = security.decode_token(text.encode())
        assert (token_id, token.owner, token.requester) == ("t", "User:a", "User:a")
        assert (token.issue_timestamp, token.expiration_timestamp, token.max_timestamp) == (1, 2, 3)


def test_extra_members_of_the_migration_znode_survive_a_round_trip() -> None:
    znode = nodes.MigrationZnode(
        offset=812, epoch=4, controller_id=3000, controller_epoch=4, extra={"attempt": "x"}
    )

    assert znode.is_copied
    assert nodes.decode_migration(nodes.encode_migration(znode)) == znode
    assert not nodes.MigrationZnode().is_copied


def test_recovering_partition_state_survives_a_round_trip() -> None:
    state = topics.PartitionState(
        leader=1, leader_epoch=2, isr=(1,), controller_epoch=3, leader_recovery_state=1
    )

    assert b'"leader_recovery_state":1' in topics.encode_state(state)
    assert topics.decode_state(topics.encode_state(state)) == state


def test_reassignment_and_election_requests_are_decoded() -> None:
    partition = admin_nodes.TopicPartition("orders", 0)

    data = b'{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[2,3,4]}]}'
    assert admin_nodes.decode_reassignment(data) == {partition: (2, 3, 4)}
    assert admin_nodes.decode_partitions(data) == (partition,)


@pytest.mark.parametrize(
    ("decode", "text", "code"),
    [
        (nodes.decode_cluster_id, None, "no-data"),
        (nodes.decode_cluster_id, b"", "not-json"),
        (nodes.decode_cluster_id, b"[1]", "not-json"),
        (nodes.decode_cluster_id, b"\xff", "not-json"),
        (nodes.decode_cluster_id, b"[" * 100_000, "not-json"),
        (nodes.decode_cluster_id, b"{}", "missing-member"),
        (nodes.decode_controller, b'{"version":2,"brokerid":"1"}', "wrong-type"),
        (nodes.decode_controller, b'{"version":2,"brokerid":true}', "wrong-type"),
        (nodes.decode_controller_epoch, b"x", "not-a-number"),
        (nodes.decode_controller_epoch, "٣".encode(), "not-a-number"),
        (nodes.decode_controller_epoch, b"2147483648", "not-a-number"),
        (nodes.decode_broker, b'{"version":0}', "unknown-version"),
        (nodes.decode_broker, b'{"version":5,"endpoints":["x"]}', "wrong-value"),
        (nodes.decode_broker, b'{"version":5,"endpoints":["EXT://h:1"]}', "wrong-value"),
        (
            nodes.decode_broker,
            b'{"version":5,"endpoints":["A://h:1"],"listener_security_protocol_map":{"A":[1]}}',
            "wrong-value",
        ),
        (nodes.decode_migration, b'{"version":1}', "unknown-version"),
        (nodes.decode_migration, None, "no-data"),
        (nodes.decode_producer_ids, b"", "not-json"),
        (nodes.decode_producer_ids, b'{"version":1,"broker":1,"block_start":0,"block_end":1}', "wrong-type"),
        (
            nodes.decode_producer_ids,
            b'{"version":1,"broker":1,"block_start":"5","block_end":"4"}',
            "wrong-value",
        ),
        (topics.decode_topic, b'{"partitions":{"x":[1]}}', "not-a-number"),
        (topics.decode_topic, b'{"partitions":{"-1":[1]}}', "wrong-value"),
        (topics.decode_topic, b'{"partitions":{"0":["1"]}}', "wrong-type"),
        (topics.decode_topic, b'{"partitions":[]}', "wrong-type"),
        (topics.decode_topic, b'{"partitions":{},"topic_id":"x"}', "wrong-value"),
        (topics.decode_topic, b'{"partitions":{},"topic_id":7}', "wrong-type"),
        (
            topics.decode_state,
            b'{"version":2,"leader":1,"leader_epoch":1,"isr":[],"controller_epoch":1}',
            "unknown-version",
        ),
        (topics.decode_state, b'{"version":1,"leader":1,"leader_epoch":1,"isr":[]}', "missing-member"),
        (
            topics.decode_state,
            b'{"version":1,"leader":1,"leader_epoch":2147483648,"isr":[],"controller_epoch":1}',
            "wrong-type",
        ),
        (
            topics.decode_state,
            b'{"version":1,"leader":1,"leader_epoch":1,"isr":[],"controller_epoch":1,"leader_recovery_state":2}',
            "wrong-value",
        ),
        (configs.decode_config, b"", "not-json"),
        (configs.decode_config, b'{"version":2,"config":{}}', "unknown-version"),
        (configs.decode_config, b'{"version":1,"config":{"a":1}}', "wrong-type"),
        (configs.decode_config, b'{"version":1,"config":{"a":NaN}}', "not-json"),
        (configs.decode_config, b'{"version":1,"config":{"a":"\\ud800"}}', "not-json"),
        (security.decode_token, b'{"version":4}', "unknown-version"),
        (security.decode_token, b'{"version":2,"owner":"nobody"}', "bad-principal"),
        (security.decode_token, b'{"version":2,"owner":"User%3"}', "malformed-name"),
        (admin_nodes.decode_reassignment, b'{"version":1,"partitions":[1]}', "wrong-type"),
    ],
)
def test_invalid_znode_data_raises_its_error_code(
    decode: Callable[[bytes | None], object], text: bytes | None, code: str
) -> None:
    with pytest.raises(ZnodeFormatError) as caught:
        decode(text)
    assert caught.value.code == code


def test_null_or_empty_config_decodes_to_no_settings() -> None:
    assert configs.decode_config(None) == {}
    assert configs.decode_config(b'{"version":1}') == {}
    assert configs.decode_config(b'{"version":1,"config":{}}') == {}


@pytest.mark.parametrize(
    ("text", "value"),
    [("1024", 1024.0), ("1e3", 1000.0), (" 0.1\n", 0.1), ("1.d", 1.0), ("-0.0", 0.0), (".5F", 0.5)],
)
def test_quota_is_parsed_like_javas_double(text: str, value: float) -> None:
    assert configs.quota_value("request_percentage", text) == value


@pytest.mark.parametrize("text", ["", "x", "NaN", "Infinity", "1e999", "0x1p3", "1_000", "1,5", "٣"])
def test_quota_that_is_not_a_finite_number_is_rejected(text: str) -> None:
    with pytest.raises(ZnodeFormatError):
        configs.quota_value("producer_byte_rate", text)


@pytest.mark.parametrize(
    ("kind", "key", "value", "text"),
    [
        ("user", "producer_byte_rate", 1024.0, "1024"),
        ("user", "producer_byte_rate", 1024.0000001, "1024"),
        ("client-id", "consumer_byte_rate", float(2**63), "9223372036854775807"),
        ("user", "request_percentage", 12.5, "12.5"),
        ("user", "request_percentage", 50.0, "50.0"),
        ("user", "controller_mutation_rate", 12345678.0, "1.2345678E7"),
        ("ip", "connection_creation_rate", 20.0, "20"),
        ("ip", "connection_creation_rate", float(2**31 - 1), "2147483647"),
    ],
)
def test_quota_is_formatted_as_kafka_formats_it(kind: str, key: str, value: float, text: str) -> None:
    assert configs.quota_text(kind, key, value) == text


@pytest.mark.parametrize(
    ("kind", "key", "value"),
    [
        ("user", "producer_byte_rate", 0.5),
        ("ip", "connection_creation_rate", float(2**31)),
        ("ip", "producer_byte_rate", 1.0),
        ("user", "nonsense", 1.0),
    ],
)
def test_quota_that_zookeeper_cannot_store_is_rejected(kind: str, key: str, value: float) -> None:
    with pytest.raises(ZnodeFormatError):
        configs.quota_text(kind, key, value)


def test_scram_credential_survives_a_round_trip() -> None:
    credential = ScramCredential(salt=b"msalt", stored_key=b"sk", server_key=b"sv", iterations=4096)

    assert configs.decode_credential(SCRAM_CREDENTIAL) == credential
    assert configs.encode_credential(credential) == SCRAM_CREDENTIAL


@pytest.mark.parametrize(
    "text",
    [
        "",
        SCRAM_CREDENTIAL.replace(",iterations=4096", ""),
        SCRAM_CREDENTIAL + ",more=1",
        SCRAM_CREDENTIAL + ",salt=bXNhbHQ=",
        SCRAM_CREDENTIAL.replace("c2s=", "c2*="),
        SCRAM_CREDENTIAL.replace("4096", "many"),
        SCRAM_CREDENTIAL.replace("4096", "9999999999"),
        SCRAM_CREDENTIAL.replace("salt", "pepper"),
    ],
)
def test_damaged_credential_is_rejected_without_showing_it(text: str) -> None:
    with pytest.raises(ZnodeFormatError) as caught:
        configs.decode_credential(text)
    assert caught.value.code == "bad-credential"
    assert "c3Y=" not in str(caught.value)


def test_client_config_accepts_credentials_only_for_users() -> None:
    settings = {
        "SCRAM-SHA-256": SCRAM_CREDENTIAL,
        "SCRAM-SHA-1": SCRAM_CREDENTIAL,
        "producer_byte_rate": "7",
        "request_percentage": "x",
    }

    user = configs.client_config(settings, "user", is_named_user=True)
    client = configs.client_config(settings, "client-id", is_named_user=False)

    assert user.quotas == client.quotas == {"producer_byte_rate": 7.0}
    assert list(user.credentials) == [1]
    assert [(bad.key, bad.code) for bad in user.bad] == [
        ("SCRAM-SHA-1", "unknown-mechanism"),
        ("request_percentage", "not-a-number"),
    ]
    assert client.credentials == {}
    assert ("SCRAM-SHA-256", "misplaced-credential") in [(bad.key, bad.code) for bad in client.bad]


def test_acl_names_are_case_insensitive_and_unknown_ones_reported() -> None:
    node = security.AclNode(2, 3, "orders")
    entry = '{"principal":"User:a","permissionType":"%s","operation":"%s","host":"*"}'
    rows = [("allow", "DESCRIBECONFIGS"), ("Deny", "Fly"), ("Perhaps", "Read")]
    text = '{"version":1,"acls":[' + ",".join(entry % row for row in rows) + "]}"

    first, second, third = security.decode_acls(node, text.encode())

    assert first.acl is not None
    assert (first.acl.operation, first.acl.permission_type, first.error) == (10, 3, None)
    assert second.acl is not None
    assert second.acl.operation == security.UNKNOWN
    assert second.error is not None
    assert (third.acl, third.error and third.error.code) == (None, "unknown-permission")
    assert security.decode_acls(node, None) == security.decode_acls(node, b"") == []
    assert b'"operation":"Unknown"' in security.encode_acls([second.acl])


def test_key_order_changes_neither_what_is_decoded_nor_what_is_encoded() -> None:
    assignments = ['{"partitions":{"11":[1],"2":[2]}}', '{"partitions":{"2":[2],"11":[1]}}']
    first, second = (topics.decode_topic(text.encode()) for text in assignments)

    assert list(first.partitions.items()) == list(second.partitions.items()) == [(2, (2,)), (11, (1,))]
    assert configs.encode_config({"b": "1", "a": "2"}) == configs.encode_config({"a": "2", "b": "1"})
