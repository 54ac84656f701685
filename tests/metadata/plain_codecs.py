"""Codecs that loop over the fields, in place of the generated ones. That of messages expects valid input."""

import struct
from functools import partial
from typing import Any, Final
from unittest.mock import patch

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import uuid_from_bytes
from quorate.metadata.protocol import reading, writing
from quorate.metadata.protocol.convert import StructPlan, WireField
from quorate.metadata.protocol.sizes import ElementCount
from quorate.metadata.records import cbor_rows
from quorate.metadata.varints import put_varint, read_varint

_FIXED: Final = {kind: struct.Struct(">" + letter) for kind, letter in reading.FIXED_FORMATS.items()}


def read_struct(plan: StructPlan, data: bytes, at: int, elements: ElementCount) -> tuple[Any, int]:
    values = {field.name: field.default for field in plan.tagged}
    for field in plan.fields:
        value, at = _read(field, plan.flexible, field.is_array, data, at, elements)
        values[field.name] = field.legacy_encoding.read(value) if field.legacy_encoding else value
    if plan.flexible:
        count, at = read_varint(data, at)
        for _ in range(count):
            tag, at = read_varint(data, at)
            size, at = read_varint(data, at)
            for field in plan.tagged:
                if field.tag == tag:
                    values[field.name] = _read(field, True, field.is_array, data, at, elements)[0]
            at += size
    return plan.value_class(**values), at


def _read(
    field: WireField, flexible: bool, is_array: bool, data: bytes, at: int, elements: ElementCount
) -> tuple[Any, int]:
    if not is_array and field.nested:
        if field.nullable and not field.is_array:
            at += 1
            if data[at - 1] > 127:
                return None, at
        return read_struct(field.nested, data, at, elements)
    if not is_array and (layout := _FIXED.get(field.kind)):
        (value,) = layout.unpack_from(data, at)
        if field.kind == "uuid":
            value = uuid_from_bytes(value)
        return ErrorCode(value) if field.kind == "error_code" else value, at + layout.size
    is_text = field.kind == "string" and not is_array
    if flexible:
        size, at = read_varint(data, at)
        size -= 1
    else:
        length = _FIXED["int16" if is_text else "int32"]
        size, at = length.unpack_from(data, at)[0], at + length.size
    if size < 0:
        return None, at
    if not is_array:
        return data[at : at + size].decode() if is_text else data[at : at + size], at + size
    elements.add(size)
    items = []
    for _ in range(size):
        item, at = _read(field, flexible, False, data, at, elements)
        items.append(item)
    return tuple(items), at


def write_struct(plan: StructPlan, out: bytearray, source: Any) -> None:
    for field in plan.fields:
        value = getattr(source, field.name)
        _write(
            field,
            plan.flexible,
            field.is_array,
            out,
            field.legacy_encoding.write(value) if field.legacy_encoding else value,
        )
    if plan.flexible:
        tags = []
        for field in plan.tagged:
            if field.tag is not None and (value := getattr(source, field.name)) != field.default:
                _write(field, True, field.is_array, data := bytearray(), value)
                tags.append((field.tag, data))
        writing._put_tags(out, tags)


def _write(field: WireField, flexible: bool, is_array: bool, out: bytearray, value: Any) -> None:
    if not is_array and field.nested:
        if field.nullable and not field.is_array:
            out.append(255 if value is None else 1)
        if value is not None:
            write_struct(field.nested, out, value)
        return
    if not is_array and (layout := _FIXED.get(field.kind)):
        out += layout.pack(value.bytes if field.kind == "uuid" else value)
        return
    content: Any = value.encode() if isinstance(value, str) else value
    size = -1 if content is None else len(content)
    if flexible:
        put_varint(out, size + 1)
    else:
        out += _FIXED["int16" if field.kind == "string" and not is_array else "int32"].pack(size)
    if is_array:
        for item in content or ():
            _write(field, flexible, False, out, item)
    else:
        out += content or b""


def record_forms() -> dict[tuple[int, ...], cbor_rows.RowForm]:
    """Returns the counterpart of `cbor_rows.FORMS`."""
    with patch.multiple(cbor_rows, _packer=partial(partial, _pack), _unpacker=partial(partial, _unpack)):
        return {
            key: cbor_rows._form(form.record_class, key[0], form.record_class.fields(), key[1])
            for key, form in cbor_rows.FORMS.items()
        }


def _pack(head: tuple[int, ...], present: Any, absent: Any, source: Any) -> list[Any]:
    for field in absent:
        if getattr(source, field.name) != field.default:
            raise cbor_rows.InvalidValue(f"this version has no {field.name}")
    return [*head, *[converter.pack(getattr(source, name)) for name, converter in present]]


def _unpack(record_class: Any, head: tuple[int, ...], present: Any, row: tuple[Any, ...]) -> Any:
    values = {name: one.unpack(value) for (name, one), value in zip(present, row[len(head) :], strict=True)}
    return record_class(version=head[1], **values) if head else record_class(**values)
