"""Converts metadata records to and from *rows*, the lists of field values that are stored as CBOR.

It generates two functions for each record class and version.

A row is what CBOR holds: `[type, version, field, field, …]`, a struct is a row without the first two. Rows that come
in are tuples, rows that go out are lists. Both functions check every value, so every encoded row can be decoded. They
run for every record that is ever written or read; therefore they are generated as straight code with the common checks
inline, as attrs generates constructors. With a loop over the fields, replaying a log of configs takes 1.7 times as
long. After an error the fields are tried one by one, for the message.

`codec` converts rows to bytes.
"""

from collections.abc import Callable, Iterator, Mapping, Sized
from functools import partial
from operator import ne
from typing import Any, Final, assert_never, cast
from uuid import UUID

import attrs

from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.records import ALL_RECORDS
from quorate.metadata.records.declare import (
    INT_RANGES,
    MAX_STRING_BYTES,
    REDACTED,
    UNCHANGED,
    ArrayOf,
    Declared,
    Field,
    FieldType,
    Scalar,
    StructOf,
)

type _Convert = Callable[[Any], Any]


class InvalidValue(ValueError):
    """A value that does not fit the declaration of its field."""


@attrs.frozen
class _Converter:
    """Encodes and decodes the values of one field. Both directions raise InvalidValue."""

    pack: _Convert
    unpack: _Convert
    passes: str = ""
    """A Python expression in `{v}` that is true for valid values that need no conversion. It saves a call."""


@attrs.frozen
class RowForm:
    """The generated functions that convert one record or struct class, at one version, to a row and back."""

    record_class: type[Any]
    fields: tuple[tuple[str, _Converter], ...]
    """The fields of this version, by name."""
    pack: Callable[[Any], list[Any]]
    """Converts an object to a row. Raises InvalidValue."""
    unpack: Callable[[tuple[Any, ...]], Any]
    """Converts a row to an object. Raises InvalidValue."""

    def why_not_packed(self, source: Any, error: InvalidValue) -> str:
        """The error message for an invalid object."""
        field_error = self._first_invalid((conv.pack, getattr(source, name)) for name, conv in self.fields)
        return field_error or str(error)

    def why_not_unpacked(self, row: tuple[Any, ...], error: InvalidValue) -> str:
        """The error message for an invalid row."""
        values = row[len(row) - len(self.fields) :] if len(row) >= len(self.fields) else row
        converters = [conv for _, conv in self.fields[: len(values)]]
        field_error = self._first_invalid(
            (conv.unpack, v) for conv, v in zip(converters, values, strict=True)
        )
        return str(error) if isinstance(error, _WrongCount) else field_error or str(error)

    def _first_invalid(self, attempts: Iterator[tuple[_Convert, Any]]) -> str:
        for (name, _), (convert, value) in zip(self.fields, attempts, strict=False):
            try:
                convert(value)
            except InvalidValue as e:
                return f"{name}: {e}"
        return ""


class _WrongCount(InvalidValue):
    """A row with too many fields or too few."""


def _integer(kind: Scalar) -> _Converter:
    low, high = INT_RANGES[kind]

    def convert(value: Any) -> Any:
        if type(value) is int and low <= value <= high:
            return value
        raise InvalidValue(f"{kind.value} needed, not {value!r:.50}")

    return _Converter(convert, convert, f"type({{v}}) is int and {low} <= {{v}} <= {high}")


def _exactly(expected_type: type[Any]) -> _Converter:
    def convert(value: Any) -> Any:
        if type(value) is expected_type:
            return value
        raise InvalidValue(f"{expected_type.__name__} needed, not {value!r:.50}")

    return _Converter(convert, convert, f"type({{v}}) is {expected_type.__name__}")


def _text(value: Any) -> Any:
    if type(value) is not str:
        raise InvalidValue(f"str needed, not {value!r:.50}")
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise InvalidValue(f"{value!r:.50} is not Unicode text") from None
    if size > MAX_STRING_BYTES:
        raise InvalidValue(f"a text has at most {MAX_STRING_BYTES} bytes, not {size}")
    return value


def _pack_uuid(value: Any) -> Any:
    if type(value) is UUID:
        return value.bytes
    raise InvalidValue(f"UUID needed, not {value!r:.50}")


def _unpack_uuid(value: Any) -> Any:
    if type(value) is bytes and len(value) == _UUID_BYTES:
        return uuid_from_bytes(value)
    raise InvalidValue(f"16 bytes needed, not {value!r:.50}")


_UUID_BYTES: Final = 16
_SCALARS: Final[Mapping[Scalar, _Converter]] = {
    **{kind: _integer(kind) for kind in INT_RANGES},
    Scalar.BOOL: _exactly(bool),
    Scalar.FLOAT64: _exactly(float),
    Scalar.BYTES: _exactly(bytes),
    Scalar.STRING: _Converter(
        _text, _text, f"type({{v}}) is str and {{v}}.isascii() and len({{v}}) <= {MAX_STRING_BYTES}"
    ),
    Scalar.UUID: _Converter(_pack_uuid, _unpack_uuid),
}


def _array(item: _Converter) -> _Converter:
    def elementwise(convert: _Convert) -> _Convert:
        def convert_all(value: Any) -> Any:
            if type(value) is not tuple:
                raise InvalidValue(f"an array needed, not {value!r:.50}")
            return tuple([convert(v) for v in value])

        return convert_all

    return _Converter(elementwise(item.pack), elementwise(item.unpack))


def _integers(kind: Scalar) -> _Converter:
    """Returns a converter for an array of integers that avoids a function call for each element."""
    low, high = INT_RANGES[kind]

    def convert(value: Any) -> Any:
        if type(value) is not tuple:
            raise InvalidValue(f"an array needed, not {value!r:.50}")
        for v in value:
            if type(v) is not int or not low <= v <= high:
                raise InvalidValue(f"{kind.value} needed, not {v!r:.50}")
        return value

    return _Converter(convert, convert, "{v} == ()")


def _struct(form: RowForm) -> _Converter:
    def pack(value: Any) -> Any:
        if type(value) is not form.record_class:
            raise InvalidValue(f"{form.record_class.__name__} needed, not {value!r:.50}")
        return form.pack(value)

    def unpack(value: Any) -> Any:
        if type(value) is not tuple:
            raise InvalidValue(f"an array needed, not {value!r:.50}")
        return form.unpack(value)

    return _Converter(pack, unpack)


def _of_kind(kind: FieldType, version: int) -> _Converter:
    match kind:
        case Scalar():
            return _SCALARS[kind]
        case ArrayOf(item=Scalar() as item) if item in INT_RANGES:
            return _integers(item)
        case ArrayOf(item=item):
            return _array(_of_kind(item, version))
        case StructOf():
            return _struct(_form(kind.struct, None, kind.fields, version))
        case _:
            assert_never(kind)


def _of_field(field: Field, version: int) -> _Converter:
    """The codec of the field's type, with null where allowed. It rejects values that Kafka's format cannot express."""
    declared = field.declared
    converter = _of_kind(declared.kind, version)
    if declared.secret is not None:
        converter = _without_quoting(converter)
    if field.may_be_unchanged:
        return _unchanged_or(_only_representable(declared, converter))
    if declared.nullable and not declared.empty_is_null:
        return _none_or(converter)
    return converter


def _without_quoting(converter: _Converter) -> _Converter:
    """Returns a converter whose errors leave out the value, which is a secret."""

    def discreet(convert: _Convert) -> _Convert:
        def convert_secret(value: Any) -> Any:
            try:
                return convert(value)
            except InvalidValue as error:
                why = str(error)
            for quoted in (value, *value) if type(value) is tuple else (value,):
                if isinstance(quoted, Sized):
                    why = why.replace(f"{quoted!r:.50}", REDACTED)
            raise InvalidValue(why)

        return convert_secret

    return _Converter(discreet(converter.pack), discreet(converter.unpack), converter.passes)


def _only_representable(declared: Declared, converter: _Converter) -> _Converter:
    """Wraps a converter to reject values that Kafka's format cannot express, such as its "unchanged" value."""
    representable: Callable[[Any], bool]
    if declared.codes is not None:
        representable = declared.codes.__contains__
    elif declared.unchanged is not None:
        representable = partial(ne, declared.unchanged)
    elif not declared.nullable:
        representable = bool
    else:
        return converter

    def only(convert: _Convert) -> _Convert:
        def convert_representable(value: Any) -> Any:
            converted = convert(value)
            if not representable(value):
                raise InvalidValue(f"{value!r:.50} is reserved in this field")
            return converted

        return convert_representable

    return _Converter(only(converter.pack), only(converter.unpack))


def _unchanged_or(converter: _Converter) -> _Converter:
    def pack(value: Any) -> Any:
        return None if value is UNCHANGED else converter.pack(value)

    def unpack(value: Any) -> Any:
        return UNCHANGED if value is None else converter.unpack(value)

    return _Converter(pack, unpack)


def _none_or(converter: _Converter) -> _Converter:
    def pack(value: Any) -> Any:
        return None if value is None else converter.pack(value)

    def unpack(value: Any) -> Any:
        return None if value is None else converter.unpack(value)

    passes = f"{{v}} is None or ({converter.passes})" if converter.passes else "{v} is None"
    return _Converter(pack, unpack, passes)


def _form(
    record_class: type[Any], type_number: int | None, fields: tuple[Field, ...], version: int
) -> RowForm:
    """Generates the row converters of a record, or of a struct, whose row has no type number or version."""
    present = tuple((f.name, _of_field(f, version)) for f in fields if f.declared.since <= version)
    absent = tuple(f for f in fields if f.declared.since > version)
    head = () if type_number is None else (type_number, version)
    return RowForm(
        record_class, present, _packer(head, present, absent), _unpacker(record_class, head, present)
    )


def _packer(
    head: tuple[int, ...], present: tuple[tuple[str, _Converter], ...], absent: tuple[Field, ...]
) -> Callable[[Any], list[Any]]:
    names: dict[str, Any] = {"InvalidValue": InvalidValue}
    lines: list[str] = []
    for i, field in enumerate(absent):
        names[f"default{i}"] = field.default
        lines.append(
            f"if o.{field.name} != default{i}: raise InvalidValue('this version has no {field.name}')"
        )
    elements = [str(number) for number in head]
    for i, (name, converter) in enumerate(present):
        names[f"pack{i}"] = converter.pack
        lines.append(f"v{i} = o.{name}")
        elements.append(_element(i, converter.passes, f"pack{i}"))
    lines.append(f"return [{', '.join(elements)}]")
    return _compiled("pack", "o", lines, names)


def _unpacker(
    record_class: type[Any], head: tuple[int, ...], present: tuple[tuple[str, _Converter], ...]
) -> Callable[[tuple[Any, ...]], Any]:
    """Generates the function that builds an object from a row. The fields of later versions get their defaults."""
    names: dict[str, Any] = {
        "record_class": record_class,
        "wrong_count": partial(_wrong_count, len(head), len(present)),
    }
    lines = [f"if len(row) != {len(head) + len(present)}: raise wrong_count(row)"]
    targets = [*("_" for _ in head), *(f"v{i}" for i in range(len(present)))]
    if present:
        lines.append(f"{', '.join(targets)}, = row")
    keywords = [f"version={head[1]}"] if head else []
    for i, (name, converter) in enumerate(present):
        names[f"unpack{i}"] = converter.unpack
        keywords.append(f"{name}={_element(i, converter.passes, f'unpack{i}')}")
    lines.append(f"return record_class({', '.join(keywords)})")
    return _compiled("unpack", "row", lines, names)


def _element(i: int, passes: str, convert: str) -> str:
    return f"v{i} if {passes.format(v=f'v{i}')} else {convert}(v{i})" if passes else f"{convert}(v{i})"


def _compiled(name: str, argument: str, lines: list[str], names: dict[str, Any]) -> _Convert:
    source = "\n    ".join([f"def {name}({argument}):", *lines])
    exec(compile(source, f"<generated {name}>", "exec"), names)
    return cast(_Convert, names[name])


def _wrong_count(head: int, expected: int, row: tuple[Any, ...]) -> _WrongCount:
    return _WrongCount(f"{len(row) - head} fields instead of {expected}")


FORMS: Final[Mapping[tuple[int, ...], RowForm]] = {
    (record_class.type_number, version): _form(
        record_class, record_class.type_number, record_class.fields(), version
    )
    for record_class in ALL_RECORDS
    for version in range(record_class.versions[0], record_class.versions[1] + 1)
}
"""The row converters of every record, by type number and version."""
