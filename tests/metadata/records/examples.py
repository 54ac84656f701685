"""Examples of every version of every record, with all fields and with the fewest."""

import uuid
from collections.abc import Iterator
from typing import Any

import attrs

from quorate.metadata.records import ALL_RECORDS
from quorate.metadata.records.declare import ArrayOf, Field, FieldType, Scalar, StructOf

_SAMPLES: dict[Scalar, Any] = {
    Scalar.BOOL: True,
    Scalar.INT8: 1,
    Scalar.INT16: 300,
    Scalar.UINT16: 65535,
    Scalar.INT32: 70000,
    Scalar.INT64: 5_000_000_000,
    Scalar.FLOAT64: 1048576.5,
    Scalar.STRING: "naïve",
    Scalar.BYTES: b"\x00\xff",
    Scalar.UUID: uuid.UUID(int=0x0123456789AB4DEF8123456789ABCDEF),
}


def _sample(kind: FieldType, version: int) -> Any:
    match kind:
        case Scalar():
            return _SAMPLES[kind]
        case ArrayOf(item=item):
            return (_sample(item, version),) * 2
        case StructOf():
            return kind.struct(**_all(kind.fields, version))


def _all(fields: tuple[Field, ...], version: int) -> dict[str, Any]:
    return {f.name: _sample(f.declared.kind, version) for f in fields if f.declared.since <= version}


def _least(fields: tuple[Field, ...]) -> dict[str, Any]:
    empty = {
        f.name: () if isinstance(f.declared.kind, ArrayOf) else _sample(f.declared.kind, 0) for f in fields
    }
    return {f.name: empty[f.name] for f in fields if f.default is attrs.NOTHING}


def examples() -> Iterator[tuple[str, Any]]:
    for made in ALL_RECORDS:
        fields = made.fields()
        for version in range(made.versions[0], made.versions[1] + 1):
            yield f"{made.__name__} version {version}, full", made(version=version, **_all(fields, version))
            yield f"{made.__name__} version {version}, least", made(version=version, **_least(fields))
