"""Requests with one long list, for every list of every API. They are written from the plans, without objects."""

import struct
from collections.abc import Iterator

from quorate.metadata.protocol.convert import StructPlan, WireField, message_plan
from quorate.metadata.protocol.reading import FIXED_FORMATS
from quorate.metadata.protocol.table import APIS
from quorate.metadata.varints import put_varint

TAGS = "unknown tagged fields"
Path = tuple[str, ...]


def plan_of(api_key: int, version: int) -> StructPlan:
    return message_plan(APIS[api_key].request, version, is_request=True)


def lists_of(plan: StructPlan) -> Iterator[tuple[Path, bool]]:
    """(the path to a list, whether it has numbers)"""
    for field in (*plan.fields, *plan.tagged):
        if field.is_array:
            yield (field.name,), field.kind in FIXED_FORMATS and field.kind != "uuid"
        if field.nested is not None:
            yield from (((field.name, *path), numbers) for path, numbers in lists_of(field.nested))


def long_request(api_key: int, version: int, path: Path, count: int, *, distinct: bool = False) -> bytes:
    """A frame without its length. The lists around the long one have one element; all others are empty."""
    plan = plan_of(api_key, version)
    header = struct.pack(">hhih", api_key, version, 1, 0) + (b"\0" if plan.flexible else b"")
    return header + _struct(plan, path, count, distinct, None)


def _varint(number: int) -> bytes:
    out = bytearray()
    put_varint(out, number)
    return bytes(out)


def _struct(plan: StructPlan, path: Path, count: int, distinct: bool, number: int | None) -> bytes:
    def value(field: WireField) -> bytes:
        inner = path[1:] if path[:1] == (field.name,) else None
        if not field.is_array:
            return _item(field, plan.flexible, inner or (), count, distinct, number)
        length = 0 if inner is None else 1 if inner else count
        if distinct and inner == ():
            items = b"".join([_item(field, plan.flexible, (), 0, False, one) for one in range(count)])
        else:
            items = (
                _item(field, plan.flexible, inner or (), count, distinct, None) * length if length else b""
            )
        return (_varint(length + 1) if plan.flexible else struct.pack(">i", length)) + items

    data = b"".join(map(value, plan.fields))
    if path == (TAGS,):
        return data + _varint(count) + b"\x7f\0" * count
    for field in plan.tagged:
        if path[:1] == (field.name,):
            return data + b"\1" + _varint(field.tag) + _varint(len(value(field))) + value(field)
    return data + (b"\0" if plan.flexible else b"")


def _item(
    field: WireField, flexible: bool, path: Path, count: int, distinct: bool, number: int | None
) -> bytes:
    if field.nested is not None:
        present = b"\1" if field.nullable and not field.is_array else b""
        return present + _struct(field.nested, path, count, distinct, number)
    if field.kind == "int32":
        return struct.pack(">i", 30_000 if field.name == "timeout_ms" else number or 0)
    if field.kind in FIXED_FORMATS:
        return bytes(struct.calcsize(">" + FIXED_FORMATS[field.kind]))
    text = b"" if number is None else b"%x" % number
    return (
        _varint(len(text) + 1)
        if flexible
        else struct.pack(">h" if field.kind == "string" else ">i", len(text))
    ) + text
