"""Records as text and as JSON."""

import uuid

from quorate.admin.text.record_text import batch_document, record_document, record_line, type_name
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records import (
    CONTROL_RECORDS,
    DATA_RECORDS,
    BrokerEndpoint,
    ConfigRecord,
    KRaftVersionRecord,
    NoOpRecord,
    OpaqueRecord,
    PartitionChangeRecord,
    RegisterBrokerRecord,
    TopicRecord,
    UserScramCredentialRecord,
)
from quorate.metadata.records.batch import RecordBatch

_ID = uuid.UUID(int=12345)


def test_record_types_are_printed_with_kafkas_names():
    assert type_name(TopicRecord) == "TOPIC_RECORD"
    assert type_name(KRaftVersionRecord) == "KRAFT_VERSION_RECORD"
    names = {type_name(kind) for kind in (*DATA_RECORDS.values(), *CONTROL_RECORDS.values())}
    assert len(names) == len(DATA_RECORDS) + len(CONTROL_RECORDS)
    assert all(name.endswith("_RECORD") and name == name.upper() for name in names)


def test_fields_are_printed_with_kafkas_names_and_ids_as_text():
    assert record_document(TopicRecord(name="orders", topic_id=_ID)) == {
        "type": "TOPIC_RECORD",
        "version": 0,
        "data": {"name": "orders", "topicId": "AAAAAAAAAAAAAAAAAAAwOQ"},
    }


def test_unchanged_fields_of_a_change_record_are_omitted():
    change = PartitionChangeRecord(partition_id=3, topic_id=_ID, leader=7)

    assert record_document(change)["data"] == {
        "partitionId": 3,
        "topicId": "AAAAAAAAAAAAAAAAAAAwOQ",
        "leader": 7,
    }


def test_nested_structures_are_printed_as_json_objects():
    record = RegisterBrokerRecord(
        broker_id=101,
        incarnation_id=_ID,
        broker_epoch=9,
        end_points=(BrokerEndpoint(name="PLAINTEXT", host="h", port=1, security_protocol=0),),
        features=(),
        rack=None,
    )

    data = record_document(record)["data"]

    assert data["endPoints"] == [{"name": "PLAINTEXT", "host": "h", "port": 1, "securityProtocol": 0}]


def test_secrets_in_records_are_redacted():
    credential = UserScramCredentialRecord(
        name="alice", mechanism=1, salt=b"s", stored_key=b"k", server_key=b"v", iterations=4096
    )
    password = ConfigRecord(
        resource_type=ResourceType.BROKER, resource_name="", name="ssl.keystore.password", value="hunter2"
    )
    plain = ConfigRecord(resource_type=ResourceType.TOPIC, resource_name="t", name="retention.ms", value="5")

    assert record_document(credential)["data"] | {"iterations": 1} == {
        "name": "alice",
        "mechanism": 1,
        "salt": "[redacted]",
        "storedKey": "[redacted]",
        "serverKey": "[redacted]",
        "iterations": 1,
    }
    assert record_document(password)["data"]["value"] == "[redacted]"
    assert record_document(plain)["data"]["value"] == "5"


def test_a_record_line_has_offset_type_version_and_fields():
    assert record_line(7, TopicRecord(name="orders", topic_id=_ID)) == (
        "         7  TOPIC_RECORD v0  name=orders topicId=AAAAAAAAAAAAAAAAAAAwOQ"
    )
    assert record_line(8, NoOpRecord()) == "         8  NO_OP_RECORD v0"


def test_a_batch_document_has_the_header_fields():
    batch = RecordBatch.seal(
        [NoOpRecord(), NoOpRecord()], base_offset=Offset(5), epoch=Epoch(3), append_time_ms=1_700_000_000_123
    )

    assert batch_document(batch) == {
        "base_offset": 5,
        "last_offset": 6,
        "epoch": 3,
        "count": 2,
        "control": False,
        "time": "2023-11-14T22:13:20.123+00:00",
        "bytes": len(batch.data),
    }


def test_an_unreadable_opaque_record_has_its_bytes_only_on_request():
    record = OpaqueRecord(data=b"\x00\xff")
    assert record_line(8, record).startswith("         8  UNREADABLE  bytes=2 why=")
    assert record_document(record)["data"] == {"data": "[redacted]"}
    assert record_document(record, reveal=True)["data"] == {"data": "AP8="}


def test_control_characters_are_escaped():
    assert 'name="a\\u001b[2J\\u007f"' in record_line(8, TopicRecord(name="a\x1b[2J\x7f", topic_id=_ID))
