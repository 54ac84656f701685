"""Encodes and decodes single records in Kafka's record format. `kafka_format` handles batches.

Kafka nodes follow the log in this format, at the same offsets. No record has code of its own: the declarations give
its fields, their order, their types and their tags.

    data record   unsigned varint frame (1) · unsigned varint api key · unsigned varint version · body
    control       key: i16 0 · i16 control type; value: the body, whose first field is its version
    body          the untagged fields in order · count of tagged fields · (tag · size · value)*

Flexible encoding throughout (KIP-482): lengths are unsigned varints plus one, 0 is null. A tagged field that has its
default is left out. Quorate-only fields (in snapshot headers and footers) are omitted and come back as defaults;
a record that only Quorate has becomes a NoOp at its offset.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from struct import Struct
from typing import Any, Final, assert_never, cast

import attrs

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.memo import Memo, small_entry
from quorate.metadata.records import (
    CONTROL_RECORDS,
    DATA_RECORDS,
    AnyDataRecord,
    AnyRecord,
    ControlRecord,
    DataRecord,
    NoOpRecord,
    Record,
)
from quorate.metadata.records.codec import MalformedRecord
from quorate.metadata.records.declare import (
    MAX_STRING_BYTES,
    UNCHANGED,
    ArrayOf,
    Field,
    FieldType,
    Scalar,
    StructOf,
)
from quorate.metadata.varints import LONG_BYTES, VarintTooLong, put_varint, read_varint, signed

FRAME_VERSION: Final = 1
_CONTROL_KEY: Final = Struct(">hh")
_VERSION: Final = Struct(">h")
_FIXED: Final[Mapping[Scalar, Struct]] = {
    Scalar.BOOL: Struct(">?"),
    Scalar.INT8: Struct(">b"),
    Scalar.INT16: Struct(">h"),
    Scalar.UINT16: Struct(">H"),
    Scalar.INT32: Struct(">i"),
    Scalar.INT64: Struct(">q"),
    Scalar.FLOAT64: Struct(">d"),
}
_UUID_BYTES: Final = 16
_NO_KEY: Final = -1
_NO_KEY_BYTE: Final = 1


class _Reader:
    """A buffer and the read position in it."""

    __slots__ = ("at", "data")

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0

    def take(self, count: int) -> bytes:
        end = self.at + count
        if count < 0 or end > len(self.data):
            raise MalformedRecord(f"{count} bytes needed, {len(self.data) - self.at} left")
        taken = self.data[self.at : end]
        self.at = end
        return taken

    def fixed(self, form: Struct) -> Any:
        return form.unpack(self.take(form.size))[0]

    def varint(self) -> int:
        """An unsigned varint."""
        try:
            value, self.at = read_varint(self.data, self.at, LONG_BYTES)
        except IndexError:
            raise MalformedRecord("1 bytes needed, 0 left") from None
        except VarintTooLong as error:
            raise MalformedRecord(str(error)) from None
        return value

    def zigzag(self) -> int:
        """A signed varint."""
        return signed(self.varint())

    def finish(self) -> None:
        if self.at != len(self.data):
            raise MalformedRecord(f"{len(self.data) - self.at} bytes left over")


def _zigzag(value: int) -> bytes:
    """A signed varint of a number that is not negative."""
    out = bytearray()
    put_varint(out, value << 1)
    return bytes(out)


_ZIGZAG: Final = Memo(_zigzag, small_entry)

type _Write = Callable[[bytearray, Any], None]
type _Read = Callable[[_Reader], Any]


@attrs.frozen
class _Codec:
    """How values of one kind, or of one field, are written and read."""

    write: _Write
    read: _Read


def _scalar(kind: Scalar) -> _Codec:
    match kind:
        case Scalar.STRING:
            return _sized(lambda text: cast(bytes, text.encode()), _text)
        case Scalar.BYTES:
            return _sized(bytes, bytes)
        case Scalar.UUID:
            return _Codec(
                lambda out, value: out.extend(value.bytes),
                lambda reader: uuid_from_bytes(reader.take(_UUID_BYTES)),
            )
        case _:
            form = _FIXED[kind]
            return _Codec(lambda out, value: out.extend(form.pack(value)), lambda reader: reader.fixed(form))


def _text(raw: bytes) -> str:
    if len(raw) > MAX_STRING_BYTES:
        raise MalformedRecord(f"a text has at most {MAX_STRING_BYTES} bytes, not {len(raw)}")
    return raw.decode()


def _sized(to_bytes: Callable[[Any], bytes], from_bytes: Callable[[bytes], Any]) -> _Codec:
    def write(out: bytearray, value: Any) -> None:
        if value is None:
            out.append(0)
            return
        raw = to_bytes(value)
        put_varint(out, len(raw) + 1)
        out += raw

    def read(reader: _Reader) -> Any:
        size = reader.varint()
        return from_bytes(reader.take(size - 1)) if size else None

    return _Codec(write, read)


def _array(item: _Codec) -> _Codec:
    def write(out: bytearray, value: Any) -> None:
        if value is None:
            out.append(0)
            return
        put_varint(out, len(value) + 1)
        for v in value:
            item.write(out, v)

    def read(reader: _Reader) -> Any:
        count = reader.varint()
        items = tuple(item.read(reader) for _ in range(count - 1))
        if None in items:
            raise MalformedRecord("an item of an array is null")
        return items if count else None

    return _Codec(write, read)


def _codec(kind: FieldType, version: int) -> _Codec:
    match kind:
        case Scalar():
            return _scalar(kind)
        case ArrayOf(item=item):
            return _array(_codec(item, version))
        case StructOf():
            body = _Body.of(kind.fields, version)
            return _Codec(body.write, lambda reader: kind.struct(**body.read(reader)))
        case _:
            assert_never(kind)


def _field_codec(field: Field, version: int) -> _Codec:
    """The codec of the field's type, with special values translated to Kafka's."""
    codes = field.declared.codes
    codec = _scalar(Scalar.INT8) if codes is not None else _codec(field.declared.kind, version)
    kafka_values = _kafka_values(field)
    if not kafka_values:
        return codec
    quorate_values = {kafka_value: value for value, kafka_value in kafka_values.items()}

    def write(out: bytearray, value: Any) -> None:
        codec.write(out, kafka_values.get(value, value))

    def read(reader: _Reader) -> Any:
        value = codec.read(reader)
        if codes is not None and value not in quorate_values:
            raise MalformedRecord(f"{field.name} is {value}")
        return quorate_values.get(value, value)

    return _Codec(write, read)


def _kafka_values(field: Field) -> dict[Any, Any]:
    """Maps the field's special values to those that represent them in Kafka's format."""
    declared = field.declared
    if declared.empty_is_null:
        return {(): None}
    if not field.may_be_unchanged:
        return {}
    if isinstance(declared.kind, ArrayOf):
        return {UNCHANGED: None if declared.nullable else ()}
    return {**(declared.codes or {}), UNCHANGED: declared.unchanged}


@attrs.frozen
class _Body:
    """The fields of a record or struct at one version."""

    untagged: tuple[tuple[str, _Codec], ...]
    """The name and the codec of each untagged field."""
    tagged: tuple[tuple[int, str, Any, _Codec], ...]
    """The tag, name, default and codec of each tagged field, sorted by tag."""
    never_null: frozenset[str]

    @classmethod
    def of(cls, fields: Sequence[Field], version: int) -> _Body:
        present = [f for f in fields if f.declared.since <= version and not f.declared.quorate_only]
        tagged = [
            (f.declared.tag, f.name, f.default, _field_codec(f, version))
            for f in present
            if f.declared.tag is not None
        ]
        return cls(
            tuple((f.name, _field_codec(f, version)) for f in present if f.declared.tag is None),
            tuple(sorted(tagged, key=lambda t: t[0])),
            frozenset(f.name for f in present if not f.declared.nullable),
        )

    def write(self, out: bytearray, source: Any) -> None:
        for name, codec in self.untagged:
            codec.write(out, getattr(source, name))
        if not self.tagged:
            out.append(0)
            return
        values = [(tag, getattr(source, name), default, codec) for tag, name, default, codec in self.tagged]
        non_default = [(tag, value, codec) for tag, value, default, codec in values if value != default]
        put_varint(out, len(non_default))
        for tag, value, codec in non_default:
            raw = bytearray()
            codec.write(raw, value)
            put_varint(out, tag)
            put_varint(out, len(raw))
            out += raw

    def read(self, reader: _Reader) -> dict[str, Any]:
        field_values = {name: codec.read(reader) for name, codec in self.untagged}
        by_tag = {tag: (name, codec) for tag, name, _, codec in self.tagged}
        last = -1
        for _ in range(reader.varint()):
            tag, size = reader.varint(), reader.varint()
            if tag not in by_tag or tag <= last:
                raise MalformedRecord(f"unexpected tag {tag}")
            last = tag
            name, codec = by_tag[tag]
            inner = _Reader(reader.take(size))
            field_values[name] = codec.read(inner)
            inner.finish()
        for name, value in field_values.items():
            if value is None and name in self.never_null:
                raise MalformedRecord(f"{name} is null")
        return field_values


_BODIES: Final[Mapping[tuple[int, int], _Body]] = {
    (record_class.type_number, version): _Body.of(record_class.fields(), version)
    for record_class in (*DATA_RECORDS.values(), *CONTROL_RECORDS.values())
    for version in range(record_class.versions[0], record_class.versions[1] + 1)
}


def encode_record(record: DataRecord) -> bytes:
    """Encodes a data record as its value in Kafka's record format. The record must be one that `codec` accepts."""
    if not record.in_kafka:
        return _NO_OP
    out = bytearray((FRAME_VERSION, record.api_key))
    put_varint(out, record.version)
    _BODIES[record.type_number, record.version].write(out, record)
    return bytes(out)


_NO_OP: Final = encode_record(NoOpRecord())


def decode_record(value: bytes) -> AnyDataRecord:
    """Decodes a data record from its value in Kafka's record format.

    Raises:
        MalformedRecord: an unknown type or version, or bytes that are not such a record.
    """
    reader = _Reader(value)
    frame, api_key, version = reader.varint(), reader.varint(), reader.varint()
    record_class = DATA_RECORDS.get(api_key)
    if frame != FRAME_VERSION or record_class is None or not record_class.in_kafka:
        unknown = f"unknown record: frame {frame} api key {api_key} version {version}"
        raise MalformedRecord(unknown, record_type=unknown)
    return cast(AnyDataRecord, _decode(record_class, version, reader))


def encode_control(record: ControlRecord) -> tuple[bytes, bytes]:
    """Returns the key and the value of a control record in Kafka's record format."""
    out = bytearray(_VERSION.pack(record.version))
    _BODIES[record.type_number, record.version].write(out, record)
    return _CONTROL_KEY.pack(0, record.control_type), bytes(out)


def decode_control(key: bytes, value: bytes) -> ControlRecord:
    """Decodes a control record from its key and value in Kafka's record format.

    Raises:
        MalformedRecord: an unknown type or version, or bytes that are not such a record.
    """
    _, control_type = _CONTROL_KEY.unpack(_Reader(key).take(_CONTROL_KEY.size))
    record_class = CONTROL_RECORDS.get(control_type)
    if record_class is None:
        raise MalformedRecord(f"unknown control record: type {control_type}")
    reader = _Reader(value)
    return cast(ControlRecord, _decode(record_class, reader.fixed(_VERSION), reader))


def _decode(record_class: type[Record], version: int, reader: _Reader) -> Record:
    name, body = record_class.__name__, _BODIES.get((record_class.type_number, version))
    if body is None:
        raise MalformedRecord(f"{name} has no version {version}", record_type=name)
    try:
        field_values = body.read(reader)
    except UnicodeDecodeError as e:
        raise MalformedRecord(f"{name} version {version}: {e}", record_type=name) from e
    reader.finish()
    return record_class(version=version, **field_values)


def encode_entry(index: int, record: AnyRecord) -> bytes:
    """Encodes a record as entry `index` of a batch."""
    if isinstance(record, ControlRecord):
        key, value = encode_control(record)
        return encode_entries(index, [value], _ZIGZAG[len(key)] + key)
    return encode_entries(index, [encode_record(record)])


def encode_entries(first: int, values: Iterable[bytes], key: bytes = b"\x01") -> bytes:
    """These values as the entries of a batch, from entry `first` on. `key` begins with its length; the default is -1.

    entry: length · attributes (0) · timestamp delta (0) · offset delta · key · value length · value · headers (0)
    """
    pieces: list[bytes] = []
    fixed = 3 + len(key)
    for index, value in enumerate(values, first):
        offset, size = _ZIGZAG[index], _ZIGZAG[len(value)]
        length = _ZIGZAG[fixed + len(offset) + len(size) + len(value)]
        pieces += (length, b"\0\0", offset, key, size, value, b"\0")
    return b"".join(pieces)


def read_entries(data: bytes, position: int, count: int, *, is_control: bool) -> Iterator[AnyRecord]:
    """Decodes the `count` entries that fill the data from this position to its end.

    Raises:
        MalformedRecord: an entry cannot be decoded, or bytes are left over.
    """
    reader = _Reader(data)
    reader.at = position
    for index in range(count):
        key, value = _read_entry(reader, index, is_control)
        yield cast(AnyRecord, decode_control(key, value)) if is_control else decode_record(value)
    reader.finish()


def read_value(data: bytes, position: int, index: int) -> tuple[bytes, int]:
    """Returns the undecoded value of entry `index` of a data batch, which begins at this position, and the entry's end.

    This is a fast path for `_read_entry`, which still reads every unusual or malformed entry. See `kafka_flats`.

    Raises:
        MalformedRecord: the entry is not one of a metadata log.
    """
    try:
        # These varints are signed, so each is twice the number that it stands for.
        length, body_at = read_varint(data, position)
        offset_delta, key_at = read_varint(data, body_at + 2)
        value_size, value_at = read_varint(data, key_at + 1)
        headers_at = value_at + value_size // 2
        is_usual = (
            data[body_at] == data[body_at + 1] == data[headers_at] == 0  # attributes, time delta, headers
            and data[key_at] == _NO_KEY_BYTE
            and offset_delta == 2 * index
            and length == value_size + 2 * (value_at + 1 - body_at)
            and value_size % 2 == 0
        )
        if is_usual:
            return data[value_at:headers_at], headers_at + 1
    except IndexError, VarintTooLong:
        pass
    reader = _Reader(data)
    reader.at = position
    _, value = _read_entry(reader, index, is_control=False)
    return value, reader.at


def check_end(data: bytes, position: int) -> None:
    """Checks that the data ends at this position.

    Raises:
        MalformedRecord: bytes are left over.
    """
    reader = _Reader(data)
    reader.at = position
    reader.finish()


def offset_deltas(indexes: range) -> list[bytes]:
    """Returns the bytes of the field "offset delta" for each of these consecutive entries."""
    first_block, skipped = divmod(indexes.start, _DELTAS_IN_A_BLOCK)
    deltas: list[bytes] = []
    for block in range(first_block, indexes.stop // _DELTAS_IN_A_BLOCK + 1):
        deltas += _DELTA_BLOCKS[block]
    return deltas[skipped : skipped + len(indexes)]


def _delta_block(block: int) -> list[bytes]:
    """Returns the encoded offset deltas of one block of entries.

    Its varints differ only in their first byte, and the rest is the varint of the block's number.
    """
    if block == 0:
        return [*map(_zigzag, range(_DELTAS_IN_A_BLOCK))]
    rest = _zigzag(block * _DELTAS_IN_A_BLOCK)[1:]
    return [first + rest for first in _FIRST_DELTA_BYTES]


_DELTAS_IN_A_BLOCK: Final = 64
_FIRST_DELTA_BYTES: Final = [bytes([byte]) for byte in range(0x80, 0x100, 2)]
_DELTA_BYTES: Final = 64
"""An upper bound for the memory of a short `bytes` object and its list slot."""
_DELTA_BLOCKS: Final = Memo(_delta_block, lambda _block, deltas: _DELTA_BYTES * len(deltas))
"""Caches offset deltas in blocks, because a batch of a Kafka snapshot has more entries than `_ZIGZAG` keeps."""


def _read_entry(reader: _Reader, index: int, is_control: bool) -> tuple[bytes, bytes]:
    """Returns the key and the value of the next entry."""
    entry = _Reader(reader.take(reader.zigzag()))
    attributes, time_delta, offset_delta = entry.take(1)[0], entry.zigzag(), entry.zigzag()
    key_size = entry.zigzag()
    key = b"" if key_size == _NO_KEY else entry.take(key_size)
    value = entry.take(entry.zigzag())
    headers = entry.zigzag()
    entry.finish()
    if attributes or time_delta or headers or offset_delta != index or bool(key) != is_control:
        raise MalformedRecord(f"record {index} of a batch is not one of a metadata log")
    return key, value
