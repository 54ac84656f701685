"""Encodes and decodes records as one canonical CBOR array per payload: `[[type, version, field, field, …], …]`.

- `type` is Kafka's api key; for a control record minus Kafka's control type. Fields are in Kafka's order;
  those that the version does not have are absent. A UUID is 16 bytes, UNCHANGED is null, a struct is an
  array.
- The codec accepts exactly what it emits: `encode_payload(decode_payload(b)) == b`, anything else is
  `MalformedRecord`. Two encodings of one record would be two CRCs and two digests for the same log.
- Nothing is encoded that could not be decoded by every replica, or written in Kafka's format: ranges, the length
  of strings, and fields that the version lacks (silently dropped, the leader's image would differ from all
  others).

`cbor_rows` converts between a record and its row of values.
"""

from collections.abc import Iterable, Sequence
from typing import Any, Final, NamedTuple, NoReturn, cast

from cbor2 import CBORDecodeError, dumps, loads

from quorate.metadata.errors import UnreadableLog
from quorate.metadata.records import AnyRecord, OpaqueRecord, Record
from quorate.metadata.records.cbor_rows import FORMS, InvalidValue

_MAX_DEPTH: Final = 8
"""The nesting limit. The deepest record needs six levels: payload, record, voters, voter, endpoints, endpoint."""
# Every tag that cbor2 6 decodes by itself; all others reach the tag hook.
_BUILT_IN_TAGS: Final = (
    *(0, 1, 2, 3, 4, 5, 24, 25, 28, 29, 30, 35, 36, 37, 52, 54, 100, 256, 258, 260, 261, 1004, 43000, 55799),
)


class MalformedRecord(UnreadableLog):
    """Bytes that this codec would not have written, or a record that it cannot write."""


class EncodedRecords(NamedTuple):
    """Consecutive records, as `encode_records` writes them."""

    record_count: int
    data: bytes

    @property
    def payload(self) -> bytes:
        """The payload of a batch of just these records."""
        return array_head(self.record_count) + self.data


def encode_payload(records: Sequence[Record]) -> bytes:
    """Encodes records as the payload of a batch.

    Raises:
        MalformedRecord: a value out of range or of another type, or a field that the version does not have.
    """
    return dumps([_pack(record) for record in records], canonical=True)


def encode_records(records: Sequence[Record]) -> bytes:
    """Encodes records without the array header, for a payload that is built in pieces (`join_payload`).

    Raises:
        MalformedRecord: see `encode_payload`.
    """
    if len(records) == 1:
        return dumps(_pack(records[0]), canonical=True)
    return encode_payload(records)[len(array_head(len(records))) :]


def join_payload(count: int, pieces: Iterable[bytes]) -> bytes:
    """Joins results of `encode_records`, with `count` records in all, into the payload of a batch."""
    return array_head(count) + b"".join(pieces)


def array_head(count: int) -> bytes:
    """Returns the header of a CBOR array: major type 4, then the length in its shortest form (RFC 8949, 3)."""
    if count < 24:
        return bytes((0x80 | count,))
    if count < 2**8:
        return b"\x98" + count.to_bytes(1, "big")
    if count < 2**16:
        return b"\x99" + count.to_bytes(2, "big")
    return b"\x9a" + count.to_bytes(4, "big")  # only Kafka's batches have so many records


def decode_payload(buffer: bytes | memoryview) -> tuple[AnyRecord, ...]:
    """Decodes the records of a batch's payload.

    Raises:
        MalformedRecord: an unknown type or version, or bytes that `encode_payload` would not have written.
    """
    data = bytes(buffer)
    rows = _load_rows(data)
    records = tuple([_unpack(row) for row in rows])
    # Once for the whole payload: the types were checked above, so this compares lengths, number sizes and the
    # tail.
    if dumps(rows, canonical=True) != data:
        raise MalformedRecord("a payload that is not canonical: a longer form than needed, or trailing bytes")
    return records


def encode_opaque(contents: Sequence[bytes]) -> bytes:
    """Returns what `encode_payload` makes of OpaqueRecords with this data, without building them."""
    return dumps([(OpaqueRecord.type_number, 0, data) for data in contents], canonical=True)


def decode_opaque(buffer: bytes | memoryview) -> list[bytes]:
    """Returns the data of a payload of OpaqueRecords. It is as strict as `decode_payload`, but builds no records.

    Raises:
        MalformedRecord: another record, or bytes that `encode_payload` would not have written.
    """
    data = bytes(buffer)
    contents = [row[-1] for row in _load_rows(data) if type(row) is tuple and row and type(row[-1]) is bytes]
    if encode_opaque(contents) != data:
        names = sorted({type(record).__name__ for record in decode_payload(data)})
        raise MalformedRecord(f"only OpaqueRecords belong here, and the payload has {', '.join(names)}")
    return contents


def _load_rows(data: bytes) -> tuple[Any, ...]:
    try:
        rows = loads(
            data,
            tag_hook=_reject_tag,
            semantic_decoders=_NO_TAGS,
            max_depth=_MAX_DEPTH,
            allow_indefinite=False,
            allow_duplicate_keys=False,
            strict_hashable_types=True,
            immutable=True,
        )
    except CBORDecodeError as e:
        raise MalformedRecord(f"a payload that is not CBOR: {e}") from e
    if type(rows) is not tuple:
        raise MalformedRecord(f"a payload is an array of records, not {rows!r:.50}")
    return rows


def _reject_tag(*_: object) -> NoReturn:
    # By default, cbor2 turns tag 35 into a compiled regular expression and tag 36 into a MIME message.
    raise CBORDecodeError("tags are not allowed")


_NO_TAGS: Final = dict.fromkeys(_BUILT_IN_TAGS, _reject_tag)


def _pack(record: Record) -> list[Any]:
    form = FORMS.get((record.type_number, record.version))
    if form is None:
        raise MalformedRecord(f"{type(record).__name__} has no version {record.version}")
    try:
        return form.pack(record)
    except InvalidValue as e:
        why = form.why_not_packed(record, e)
        raise MalformedRecord(f"{type(record).__name__} version {record.version}: {why}") from None


def _unpack(row: Any) -> AnyRecord:
    # True == 1 == 1.0 where a dict looks for a key, but they are different bytes.
    if type(row) is not tuple or len(row) < 2 or type(row[0]) is not int or type(row[1]) is not int:
        raise MalformedRecord(f"a record is an array that begins with its type and version, not {row!r:.50}")
    form = FORMS.get(row[:2])
    if form is None:
        unknown = f"unknown record: type {row[0]} version {row[1]}"
        raise MalformedRecord(unknown, record_type=unknown)
    try:
        return cast(AnyRecord, form.unpack(row))
    except InvalidValue as e:
        name = form.record_class.__name__
        raise MalformedRecord(
            f"{name} version {row[1]}: {form.why_not_unpacked(row, e)}", record_type=name
        ) from None
