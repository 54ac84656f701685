"""Formats metadata log records and batch headers as text and as JSON, with the type and field names that
kafka-dump-log prints.

Fields that a record does not change are omitted. Secrets are redacted, so that the output exposes no credentials.
The records of a ZooKeeper member are shown as operations on paths; `reveal` adds their data and secrets.
"""

import base64
import datetime
import functools
import json
import operator
import re
import uuid
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import attrs

from quorate.admin.text.wording import printable
from quorate.ensemble.storage.operations import KINDS, operations
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.memo import ENTRY_BYTES, Memo, small_entry
from quorate.metadata.printable import Lines
from quorate.metadata.records import (
    ALL_RECORDS,
    UNCHANGED,
    AnyRecord,
    OpaqueRecord,
    Record,
    TopicRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.declare import (
    INT32,
    INT_RANGES,
    REDACTED,
    UUID,
    ArrayOf,
    Field,
    Scalar,
    fields_of,
)

_WORD: Final = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")
_id_text: Final = Memo(uuid_to_text, small_entry).__getitem__


def type_name(record: AnyRecord | type[AnyRecord]) -> str:
    """Returns Kafka's name of a record type, such as `TOPIC_RECORD` or `KRAFT_VERSION_RECORD`."""
    kind: type = record if isinstance(record, type) else type(record)
    return _class_name(kind)


@functools.cache
def _class_name(kind: type) -> str:
    return _WORD.sub("_", kind.__name__.replace("KRaft", "Kraft")).upper()


def kind_name(record: AnyRecord) -> str:
    """Returns the operation of a ZooKeeper member's record, such as `CREATE` or `MULTI`, or else its `type_name`."""
    return operations(record.data)["kind"] if isinstance(record, OpaqueRecord) else type_name(record)


def type_names() -> list[str]:
    """All record types of logs and snapshots, and the kinds of a member's records."""
    return sorted([*map(type_name, ALL_RECORDS), *KINDS])


def record_document(record: AnyRecord, *, reveal: bool = False) -> dict[str, Any]:
    """Returns a record as JSON, with "type", "version" and "data", and "zookeeper" for a member's record."""
    document = {"type": type_name(record), "version": record.version, "data": _data(record, reveal=reveal)}
    if isinstance(record, OpaqueRecord):
        document["zookeeper"] = operations(record.data, reveal=reveal)
    return document


def log_record_document(
    batch: RecordBatch, offset: int, record: AnyRecord, *, reveal: bool = False
) -> dict[str, Any]:
    """Returns a record as JSON, with its offset and the details of its batch."""
    return {
        "offset": offset,
        "base_offset": batch.base_offset,
        "epoch": batch.epoch,
        "time": time_text(batch.append_time_ms),
        "control": batch.is_control,
        **record_document(record, reveal=reveal),
    }


def batch_document(batch: RecordBatch) -> dict[str, Any]:
    """Returns a batch header as JSON."""
    return {
        "base_offset": batch.base_offset,
        "last_offset": batch.end_offset - 1,
        "epoch": batch.epoch,
        "count": batch.record_count,
        "control": batch.is_control,
        "time": time_text(batch.append_time_ms),
        "bytes": len(batch.data),
    }


def record_line(offset: int, record: AnyRecord, *, reveal: bool = False, topic: str | None = None) -> str:
    """Formats a record's offset, type, version and fields as a line. Each op of a multi or a block adds a line.

    `topic` is the name that belongs to the record's topic id.
    """
    if not isinstance(record, OpaqueRecord):
        layout = _layout_of(record)
        name = "" if topic is None or isinstance(record, TopicRecord) else f"topic={_short(topic)} "
        texts = [
            f"{field}={to_text(value)}"
            for (field, _, to_text), value in zip(layout.fields, layout.values(record), strict=True)
            if value is not UNCHANGED
        ]
        return f"  {offset:>8}  {layout.title}  {name}{' '.join(texts)}".rstrip()
    fields = operations(record.data, reveal=reveal)
    kind, ops = fields.pop("kind"), [(op.pop("op"), op) for op in fields.pop("ops")]
    if [name for name, _ in ops] == [kind]:
        fields = ops.pop()[1] | fields
    lines = [
        f"  {offset:>8}  {kind}  {_fields(fields)}",
        *(f"{'':14}{name}  {_fields(op)}" for name, op in ops),
    ]
    return Lines.of(*(line.rstrip() for line in lines))


def _fields(fields: dict[str, Any]) -> str:
    return " ".join(f"{name}={_short(value)}" for name, value in fields.items())


def batch_line(batch: RecordBatch) -> str:
    kind = "control batch" if batch.is_control else "batch"
    return (
        f"{kind} {batch.base_offset}..{batch.end_offset - 1}  epoch {batch.epoch}  "
        f"{time_text(batch.append_time_ms)}  {len(batch.data)} bytes"
    )


@functools.lru_cache(maxsize=1)  # the records of a batch have one time
def time_text(ms: int) -> str:
    """Formats a timestamp as ISO 8601 in UTC."""
    return datetime.datetime.fromtimestamp(ms / 1000, datetime.UTC).isoformat(timespec="milliseconds")


class _Field(NamedTuple):
    """A field's printed name, and the functions that convert its values."""

    name: str
    to_json: Callable[[Any], Any]
    to_text: Callable[[Any], str]


class _Layout(NamedTuple):
    """All that the records of one type and version have in common. Deriving it costs more than printing a record."""

    title: str
    fields: tuple[_Field, ...]
    values: Callable[[Record], Sequence[Any]]
    """Returns the values of these fields, with a placeholder for each secret."""


def _layout_of(record: AnyRecord) -> _Layout:
    kind: type = type(record)
    return _layout(kind, record.version)


@functools.cache
def _layout(kind: type[AnyRecord], version: int) -> _Layout:
    fields = tuple(kind.fields_at(version))
    names = [field.name for field in fields]

    def redacted_values(record: Record) -> list[Any]:
        secret = {field.name for field in record.secret_fields()}
        return [REDACTED if name in secret else getattr(record, name) for name in names]

    # For a single name, attrgetter returns no tuple.
    is_plain = len(fields) > 1 and all(field.declared.secret is None for field in fields)
    values = operator.attrgetter(*names) if is_plain else redacted_values
    return _Layout(f"{type_name(kind)} v{version}", tuple(map(_field, fields)), values)


def _field(field: Field) -> _Field:
    name, kind = _lower_first(field.kafka_name), field.declared.kind
    if (
        isinstance(kind, Scalar)
        and kind in INT_RANGES
        and not field.declared.nullable
        and not field.declared.codes
    ):
        return _Field(name, int, str)
    if kind in (UUID, ArrayOf(UUID), ArrayOf(INT32)):
        return _Field(name, _json_value, _known_text)
    return _Field(name, _json_value, _value_text)


def _value_text(value: Any) -> str:
    return _short(_json_value(value))


def _entry_bytes(key: object, _value: object) -> int:
    return ENTRY_BYTES * (1 + len(key) if isinstance(key, tuple) else 1)


_known_text: Final = Memo(_value_text, _entry_bytes).__getitem__
"""Ids and lists of brokers recur in the records of most partitions."""


def _data(record: AnyRecord, *, reveal: bool = False) -> dict[str, Any]:
    if reveal and isinstance(record, OpaqueRecord):
        return _json_struct(record)
    layout = _layout_of(record)
    return {
        field: to_json(value)
        for (field, to_json, _), value in zip(layout.fields, layout.values(record), strict=True)
        if value is not UNCHANGED
    }


def _json_value(value: Any) -> Any:
    match value:
        case None | int() | float() | str():
            return value
        case uuid.UUID():
            return _id_text(value)
        case bytes():
            return base64.b64encode(value).decode("ascii")
        case tuple():
            return [_json_value(item) for item in value]
        case _ if attrs.has(type(value)):
            return _json_struct(value)
        case _:
            return str(value)


def _json_struct(value: Any) -> dict[str, Any]:
    declared = fields_of(type(value))
    if declared:
        return {_lower_first(field.kafka_name): _json_value(getattr(value, field.name)) for field in declared}
    return {field.name: _json_value(getattr(value, field.name)) for field in attrs.fields(type(value))}


def _lower_first(name: str) -> str:
    return name[:1].lower() + name[1:]


def _short(value: Any) -> str:
    is_word = isinstance(value, str) and value and " " not in value and value.isprintable()
    return value if is_word else printable(json.dumps(value))
