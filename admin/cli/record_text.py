"""Records as text and as JSON, with Kafka's type and field names, as kafka-dump-log prints them.

Fields that a record does not change are omitted. Secrets are never printed: access to the log must not give a login.
"""

import base64
import datetime
import hashlib
import json
import re
import uuid
from typing import Any, Final

import attrs

from quorate.metadata.configs.keys import is_sensitive
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.records import (
    ALL_RECORDS,
    UNCHANGED,
    AnyRecord,
    ConfigRecord,
    DelegationTokenRecord,
    Record,
    RemoveDelegationTokenRecord,
    UserScramCredentialRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.declare import fields_of

REDACTED: Final = "[redacted]"
_WORD: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")


def type_name(record: AnyRecord | type[AnyRecord]) -> str:
    """`TOPIC_RECORD` for a TopicRecord, `KRAFT_VERSION_RECORD` for a KRaftVersionRecord."""
    kind = record if isinstance(record, type) else type(record)
    return _WORD.sub("_", kind.__name__.replace("KRaft", "Kraft")).upper()


def type_names() -> list[str]:
    """All record types of logs and snapshots."""
    return sorted(map(type_name, ALL_RECORDS))


def record_document(record: AnyRecord) -> dict[str, Any]:
    """{"type", "version", "data"}."""
    return {"type": type_name(record), "version": record.version, "data": _data(record)}


def placed_record_document(batch: RecordBatch, offset: int, record: AnyRecord) -> dict[str, Any]:
    """A record with its place in the log."""
    return {
        "offset": offset,
        "base_offset": batch.base_offset,
        "epoch": batch.epoch,
        "time": time_text(batch.append_time_ms),
        "control": batch.is_control,
        **record_document(record),
    }


def batch_document(batch: RecordBatch) -> dict[str, Any]:
    """A batch header."""
    return {
        "base_offset": batch.base_offset,
        "last_offset": batch.end_offset - 1,
        "epoch": batch.epoch,
        "count": batch.record_count,
        "control": batch.is_control,
        "time": time_text(batch.append_time_ms),
        "bytes": len(batch.data),
    }


def record_line(offset: int, record: AnyRecord) -> str:
    """One line for a record: offset, type, version, fields."""
    fields = " ".join(f"{name}={_short(value)}" for name, value in _data(record).items())
    return f"  {offset:>8}  {type_name(record)} v{record.version}  {fields}".rstrip()


def batch_line(batch: RecordBatch) -> str:
    kind = "control batch" if batch.is_control else "batch"
    return (
        f"{kind} {batch.base_offset}..{batch.end_offset - 1}  epoch {batch.epoch}  "
        f"{time_text(batch.append_time_ms)}  {len(batch.data)} bytes"
    )


def time_text(ms: int) -> str:
    """A wall-clock time, UTC."""
    return datetime.datetime.fromtimestamp(ms / 1000, datetime.UTC).isoformat(timespec="milliseconds")


def _data(record: Record) -> dict[str, Any]:
    secret = _secret_fields(record)
    return {
        _lower_first(field.kafka_name): REDACTED if field.name in secret else _plain(value)
        for field in record.fields_at(record.version)
        if (value := getattr(record, field.name)) is not UNCHANGED
    }


def without_secrets(record: AnyRecord, placeholder: str) -> AnyRecord:
    """The record with a placeholder for each secret. It can still be replayed."""
    if isinstance(record, DelegationTokenRecord | RemoveDelegationTokenRecord):
        # The id is the token's key in the image. It is random, so its hash reveals nothing.
        digest = hashlib.sha256(record.token_id.encode()).hexdigest()[:12]
        return attrs.evolve(record, token_id=f"{REDACTED} {digest}")
    replaced: dict[str, Any] = {
        name: placeholder.encode() if isinstance(getattr(record, name), bytes) else placeholder
        for name in _secret_fields(record)
    }
    return attrs.evolve(record, **replaced) if replaced else record


def _secret_fields(record: Record) -> frozenset[str]:
    match record:
        case ConfigRecord() if record.value is not None and is_sensitive(record.resource_type, record.name):
            return frozenset({"value"})
        case UserScramCredentialRecord():
            return frozenset({"salt", "stored_key", "server_key"})
        case DelegationTokenRecord() | RemoveDelegationTokenRecord():
            return frozenset({"token_id"})
        case _:
            return frozenset()


def _plain(value: Any) -> Any:
    match value:
        case uuid.UUID():
            return uuid_to_text(value)
        case bytes():
            return base64.b64encode(value).decode("ascii")
        case tuple():
            return [_plain(item) for item in value]
        case None | bool() | int() | float() | str():
            return value
        case _ if attrs.has(type(value)):
            return _plain_struct(value)
        case _:
            return str(value)


def _plain_struct(value: Any) -> dict[str, Any]:
    declared = fields_of(type(value))
    if declared:
        return {_lower_first(field.kafka_name): _plain(getattr(value, field.name)) for field in declared}
    return {one.name: _plain(getattr(value, one.name)) for one in attrs.fields(type(value))}


def _lower_first(name: str) -> str:
    return name[:1].lower() + name[1:]


def _short(value: Any) -> str:
    return value if isinstance(value, str) and value and " " not in value else json.dumps(value)
