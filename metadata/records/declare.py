"""Defines the base classes of log records, and the helpers that declare each field's type, version, tag and
secrecy.

A record is declared once, as a value class. Each field's attrs metadata holds a `Declared`: Kafka's type, the first
version with the field, its tag, a description, and whether it is a secret. The CBOR rows (`cbor_rows`), Kafka's format
(`kafka_format`) and what may be printed (`redaction`) are derived from it.

Source of every declaration: the schemas in Kafka's own jars (`common/metadata/*.json` and
`common/message/*.json` of 4.3.1); a test compares them field by field.
"""

import enum
import functools
from collections.abc import Callable, Iterator, Mapping
from typing import Any, ClassVar, Final

import attrs

from quorate.metadata.values import value_class


class Unchanged(enum.Enum):
    """The type of `UNCHANGED`, so that type checkers can tell it from every real value."""

    UNCHANGED = "unchanged"

    def __repr__(self) -> str:
        return "UNCHANGED"

    def __bool__(self) -> bool:
        # `if record.isr:` would take "unchanged" for "some replicas" or for "no replicas", both wrong.
        raise TypeError("UNCHANGED is neither true nor false; compare with `is UNCHANGED`")


UNCHANGED: Final = Unchanged.UNCHANGED
"""In a change record: this field keeps its value. Kafka encodes it as -2, -1, 0, null or [], depending on the field."""


class Scalar(enum.Enum):
    """The kinds of single values, by Kafka's names."""

    BOOL = "bool"
    INT8 = "int8"
    INT16 = "int16"
    UINT16 = "uint16"
    INT32 = "int32"
    INT64 = "int64"
    FLOAT64 = "float64"
    STRING = "string"
    BYTES = "bytes"
    UUID = "uuid"


BOOL: Final = Scalar.BOOL
INT8: Final = Scalar.INT8
INT16: Final = Scalar.INT16
UINT16: Final = Scalar.UINT16
INT32: Final = Scalar.INT32
INT64: Final = Scalar.INT64
FLOAT64: Final = Scalar.FLOAT64
STRING: Final = Scalar.STRING
BYTES: Final = Scalar.BYTES
UUID: Final = Scalar.UUID

INT_RANGES: Final[Mapping[Scalar, tuple[int, int]]] = {
    INT8: (-(2**7), 2**7 - 1),
    INT16: (-(2**15), 2**15 - 1),
    UINT16: (0, 2**16 - 1),
    INT32: (-(2**31), 2**31 - 1),
    INT64: (-(2**63), 2**63 - 1),
}
MAX_STRING_BYTES: Final = 2**15 - 1
"""Kafka rejects longer strings (UTF-8) in any message, so no record may hold one."""


@attrs.frozen
class StructOf:
    """A value made of named fields."""

    struct: type[Any]
    fields: tuple[Field, ...]


@attrs.frozen
class ArrayOf:
    """Any number of values of one kind; a tuple in Python."""

    item: Scalar | StructOf


type FieldType = Scalar | ArrayOf | StructOf


@attrs.frozen(kw_only=True, eq=False)
class Secret:
    """Marks a field whose value is stored and replicated, but never printed."""

    only_if: Callable[[Any], bool] = lambda _record: True
    """The condition on the record under which the value is secret."""


SECRET: Final = Secret()
"""A password or a key."""
SECRET_ID: Final = Secret()
"""A random secret by which the image finds an entry. A digest takes its place, so that the entries stay apart."""
REDACTED: Final = "[redacted]"
_KINDS_OF_SECRETS: Final = (STRING, BYTES, ArrayOf(STRING), ArrayOf(BYTES))


@attrs.frozen(kw_only=True)
class Declared:
    """A field's entry in Kafka's schema."""

    kind: FieldType
    about: str
    """One sentence: meaning, unit, the meaning of special values."""
    since: int = 0
    """The first version of the record that has the field."""
    tag: int | None = None
    """The tag of an optional field in Kafka's record format, which omits the field while it has its default."""
    nullable: bool = False
    """Whether None is a valid value."""
    empty_is_null: bool = False
    """Whether Kafka's record format stores an empty tuple as null."""
    unchanged: int | None = None
    """The number for UNCHANGED in Kafka's record format. Array fields use null or an empty array instead."""
    codes: Mapping[bool, int] | None = None
    """The int8 that Kafka's format has for each bool."""
    quorate_only: bool = False
    """Whether only Quorate's record format has the field."""
    secret: Secret | None = None

    def __attrs_post_init__(self) -> None:
        if not isinstance(self.secret, Secret | None):
            raise TypeError(f"write secret=SECRET, SECRET_ID or Secret(only_if=…), not {self.secret!r}")
        if self.secret is not None and self.kind not in _KINDS_OF_SECRETS:
            raise TypeError(
                "a secret must be STRING, BYTES or an array of them, which can hold a placeholder"
            )


@attrs.frozen
class Field:
    """One declared field of a record or struct, with its Python name and default."""

    name: str
    declared: Declared
    default: Any
    """The default value, or `attrs.NOTHING` for a required field."""

    @property
    def kafka_name(self) -> str:
        """Kafka's spelling: `broker_id` is BrokerId, `kraft_version_feature` is KRaftVersionFeature."""
        return "".join("KRaft" if part == "kraft" else part.capitalize() for part in self.name.split("_"))

    @property
    def may_be_unchanged(self) -> bool:
        return self.default is UNCHANGED


_DECLARED: Final = "quorate.declared"


def kafka(
    kind: FieldType,
    about: str,
    *,
    since: int = 0,
    tag: int | None = None,
    nullable: bool = False,
    empty_is_null: bool = False,
    unchanged: int | None = None,
    codes: Mapping[bool, int] | None = None,
    secret: Secret | None = None,
) -> dict[str, Declared]:
    """The attrs metadata of a field that Kafka's schema has."""
    declared = Declared(
        kind=kind,
        about=about,
        since=since,
        tag=tag,
        nullable=nullable,
        empty_is_null=empty_is_null,
        unchanged=unchanged,
        codes=codes,
        secret=secret,
    )
    return {_DECLARED: declared}


def quorate_only(
    kind: FieldType, about: str, *, since: int = 0, secret: Secret | None = None
) -> dict[str, Declared]:
    """The attrs metadata of a field that only Quorate has."""
    return {_DECLARED: Declared(kind=kind, about=about, since=since, quorate_only=True, secret=secret)}


def fields_of(declaring: type[Any]) -> tuple[Field, ...]:
    """The declared fields of a record or struct, in Kafka's order. `version` is not one of them."""
    return tuple(
        Field(a.name, a.metadata[_DECLARED], a.default)
        for a in attrs.fields(declaring)
        if _DECLARED in a.metadata
    )


def struct_of(struct: type[Any], **foreign: dict[str, Declared]) -> StructOf:
    """A struct whose class carries its own declarations, or (`foreign`) one declared from outside."""
    if foreign:
        fields = tuple(Field(n, meta[_DECLARED], attrs.NOTHING) for n, meta in foreign.items())
    else:
        fields = fields_of(struct)
    if any(field.declared.secret is not None for field in fields):
        raise TypeError(f"a secret inside {struct.__name__} would be printed; make it a field of the record")
    return StructOf(struct, fields)


@functools.cache
def _declared_secrets(record_class: type) -> tuple[tuple[Field, Secret], ...]:
    fields = fields_of(record_class)
    return tuple((field, field.declared.secret) for field in fields if field.declared.secret is not None)


@value_class(kw_only=True)
class Record:
    """The base of all records: a type, a range of versions, and this record's version.

    The version decides which fields exist. The writer chooses it by the finalized metadata.version
    (`features.record_version`); it is stored with the record.
    """

    versions: ClassVar[tuple[int, int]]
    """Lowest and highest version that exist."""
    type_number: ClassVar[int]
    """Kafka's api key; for a control record minus Kafka's control type, so that the two never collide."""

    version: int = 0

    def __init_subclass__(cls, **kwargs: object) -> None:
        super().__init_subclass__(**kwargs)
        # For a class without its own `__repr__`, attrs writes one that shows every field.
        cls.__repr__ = Record.__repr__  # type: ignore[method-assign]

    def __repr__(self) -> str:
        texts = {field.name: repr(getattr(self, field.name)) for field in attrs.fields(type(self))}
        texts |= {field.name: REDACTED for field in self.secret_fields()}
        listed = ", ".join(f"{name}={text}" for name, text in texts.items())
        return f"{type(self).__name__}({listed})"

    def secret_fields(self) -> list[Field]:
        """Returns the fields that hold a secret in this record. The absence of a value is no secret."""
        record_class: type = type(self)
        return [
            field
            for field, secret in _declared_secrets(record_class)
            if getattr(self, field.name) not in (None, UNCHANGED) and secret.only_if(self)
        ]

    @classmethod
    def fields(cls) -> tuple[Field, ...]:
        """The declared fields in Kafka's order."""
        return fields_of(cls)

    @classmethod
    def fields_at(cls, version: int) -> Iterator[Field]:
        """The fields that exist at a version."""
        return (f for f in cls.fields() if f.declared.since <= version)


@value_class(kw_only=True)
class DataRecord(Record):
    """A record for the state machine, usually a change of the metadata image."""

    api_key: ClassVar[int]
    in_kafka: ClassVar[bool] = True
    """False for a record that only Quorate has. Kafka's record format has a NoOp at its offset."""

    def __init_subclass__(cls, **kwargs: object) -> None:
        super().__init_subclass__(**kwargs)
        cls.type_number = cls.api_key


@value_class(kw_only=True)
class ControlRecord(Record):
    """A record of Raft itself. It occurs only in control batches, and is not replayed on the image."""

    control_type: ClassVar[int]

    def __init_subclass__(cls, **kwargs: object) -> None:
        super().__init_subclass__(**kwargs)
        cls.type_number = -cls.control_type
