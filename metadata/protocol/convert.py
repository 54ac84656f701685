"""Derives the wire layout of each Kafka message version (its fields, their order and their types) from the schemas
of the kio library. The message encoders and decoders are generated from these layouts.

kio's classes, generated from Kafka's own definitions, are the source: one per message and version, imported when
that version is first used. A `StructPlan` pairs their fields with those of a value class by name; `reading` and
`writing` turn plans into functions. kio's own decoder is not used on bytes from a socket: it allocates what a
length field asks for before it looks at the bytes, so that ten hostile bytes end the process.

- A field that a version lacks has its default after reading. Writing drops it; in a request only where Kafka
  calls it ignorable, else the request would mean something else than its sender did. A response is always written, also
  for an old client.
- Where an old version has the same value in another field, `LEGACY_ENCODINGS` translates: handlers see one form.
- Kafka's zero uuid is `ids.ZERO_UUID`, never None.
"""

import dataclasses
import datetime
import types
import typing
import uuid
from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final

import attrs

from quorate.metadata.errors import ErrorCode, check
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.own_tags import OWN_TAG
from quorate.metadata.protocol.schemas import load_request_schema, load_response_schema


class UnencodableValue(ValueError):
    """The chosen version cannot express a value. It is a bug of this side, not of the peer."""


@attrs.frozen
class LegacyEncoding:
    """Describes how versions up to `last` encode `field`: in another field, or with another meaning.

    `write` raises UnencodableValue where the old form cannot express the value.
    """

    last: int
    field: str
    read: Callable[..., Any]
    """Converts the old value. In `LEGACY_ENCODINGS` its first argument is the element class, which a plan binds."""
    write: Callable[[Any], Any]


def _names_of(topics: tuple[Any, ...]) -> tuple[str, ...]:
    names = tuple(topic.name for topic in topics if topic.name is not None)
    if len(names) != len(topics):
        raise UnencodableValue("DeleteTopics identifies topics only by name before version 6")
    return names


def _no_topics_is_all(topics: tuple[Any, ...] | None) -> tuple[Any, ...]:
    if topics == ():
        raise UnencodableValue("Metadata version 0 cannot ask for no topics: an empty list means all")
    return topics or ()


LEGACY_ENCODINGS: Final[dict[tuple[str, str], LegacyEncoding]] = {
    ("FetchRequest", "replica_id"): LegacyEncoding(
        last=14,
        field="replica_state",
        read=lambda state, replica_id: state(replica_id=replica_id),
        write=lambda state: state.replica_id,
    ),
    ("DeleteTopicsRequest", "topic_names"): LegacyEncoding(
        last=5,
        field="topics",
        read=lambda topic, names: tuple(topic(name=name) for name in names),
        write=_names_of,
    ),
    ("EndQuorumEpochRequestPartitionData", "preferred_successors"): LegacyEncoding(
        last=0,
        field="preferred_candidates",
        read=lambda replica, ids: tuple(
            replica(candidate_id=i, candidate_directory_id=ZERO_UUID) for i in ids
        ),
        write=lambda candidates: tuple(candidate.candidate_id for candidate in candidates),
    ),
    ("AlterPartitionRequestPartitionData", "new_isr"): LegacyEncoding(
        last=2,
        field="new_isr_with_epochs",
        read=lambda broker, ids: tuple(broker(broker_id=i) for i in ids),
        write=lambda members: tuple(member.broker_id for member in members),
    ),
    ("FeatureUpdateKey", "allow_downgrade"): LegacyEncoding(
        last=0,
        field="upgrade_type",
        read=lambda _, allowed: 2 if allowed else 1,  # SAFE_DOWNGRADE, UPGRADE
        write=lambda upgrade_type: upgrade_type != 1,
    ),
    ("MetadataRequest", "topics"): LegacyEncoding(
        last=0, field="topics", read=lambda _, topics: topics or None, write=_no_topics_is_all
    ),
}

IGNORABLE: Final[frozenset[tuple[str, str]]] = frozenset(
    {
        ("FetchPartition", "replica_directory_id"),
        ("FetchPartition", "high_watermark"),
        ("FetchSnapshotRequestPartitionSnapshot", "replica_directory_id"),
        ("VoteRequest", "voter_id"),
        ("VoteRequestPartitionData", "replica_directory_id"),
        ("VoteRequestPartitionData", "voter_directory_id"),
        ("BeginQuorumEpochRequest", "voter_id"),
        ("BeginQuorumEpochRequest", "leader_endpoints"),
        ("BeginQuorumEpochRequestPartitionData", "voter_directory_id"),
        ("EndQuorumEpochRequest", "leader_endpoints"),
        ("BrokerRegistrationRequest", "log_dirs"),
        ("BrokerRegistrationRequest", "previous_broker_epoch"),
        ("ApiVersionsRequest", "client_software_name"),
        ("ApiVersionsRequest", "client_software_version"),
        ("ApiVersionsRequest", "cluster_id"),
        ("ApiVersionsRequest", "node_id"),
        ("MetadataRequestTopic", "topic_id"),
        ("AlterPartitionReassignmentsRequest", "allow_replication_factor_change"),
    }
)
"""Fields of requests that an older version may drop (`ignorable` in Kafka's definitions)."""


@attrs.frozen(kw_only=True)
class WireField:
    """One field as one version writes it."""

    name: str
    """The name of the corresponding field in the value class."""
    kind: str
    """kio's name of the type (`int32`, `string`, `error_code`, …); `struct` where `nested` is set."""
    is_array: bool
    nullable: bool
    tag: int | None
    default: Any
    """What an absent tagged field means."""
    nested: StructPlan | None
    legacy_encoding: LegacyEncoding | None


@attrs.frozen(kw_only=True, eq=False)
class StructPlan:
    """The wire layout of one structure in one version: untagged fields in wire order, and tagged ones by tag."""

    value_class: type
    flexible: bool
    fields: tuple[WireField, ...]
    tagged: tuple[WireField, ...]
    dropped: tuple[tuple[str, Any], ...]
    """Fields that this version lacks. The message can be encoded only if they have these values."""


@cache
def message_plan(value_class: type, version: int, *, is_request: bool) -> StructPlan:
    """The plan of a whole message; `value_class.api_key` says which one it is.

    Raises:
        kio.index.UnknownEntity: Kafka has no such version.
    """
    load = load_request_schema if is_request else load_response_schema
    schema: Any = load(value_class.api_key, version)  # type: ignore[attr-defined]
    return _struct_plan(value_class, schema, version, strict=is_request)


@cache
def without_own_tags(plan: StructPlan) -> StructPlan:
    """Returns the plan without Quorate's own tagged fields at any depth, or the same object if it has none."""
    attributes = attrs.fields_dict(plan.value_class)

    def kafka_fields(fields: tuple[WireField, ...]) -> tuple[WireField, ...]:
        return tuple(
            field if field.nested is None else attrs.evolve(field, nested=without_own_tags(field.nested))
            for field in fields
            if OWN_TAG not in attributes[field.name].metadata
        )

    fields, tagged = kafka_fields(plan.fields), kafka_fields(plan.tagged)
    if (fields, tagged) == (plan.fields, plan.tagged):
        return plan
    return attrs.evolve(plan, fields=fields, tagged=tagged)


def data_plan(value_class: type, schema: Any) -> StructPlan:
    """The plan of a standalone structure, from kio's class for one version."""
    return _struct_plan(value_class, schema, schema.__version__, strict=True)


def _struct_plan(value_class: type, schema: Any, version: int, *, strict: bool) -> StructPlan:
    annotations = typing.get_type_hints(value_class)
    attributes = {field.name: field for field in attrs.fields(value_class)}
    encoded_names = set()
    fields = []
    for wire in dataclasses.fields(schema):
        wire_name = _value_name(wire)
        legacy_encoding = LEGACY_ENCODINGS.get((value_class.__name__, wire_name))
        if legacy_encoding is not None and version > legacy_encoding.last:
            legacy_encoding = None
        name = wire_name if legacy_encoding is None else legacy_encoding.field
        check(
            name in attributes, f"{value_class.__name__} has no field for {wire_name!r} of version {version}"
        )
        encoded_names.add(name)
        fields.append(
            _wire_field(wire, attributes[name], legacy_encoding, annotations[name], version, strict=strict)
        )
    quorate_fields = {name: field for name, field in attributes.items() if OWN_TAG in field.metadata}
    if schema.__flexible__:
        fields += [_own_field(name, field) for name, field in quorate_fields.items()]
    encoded_names.update(quorate_fields)
    dropped = [
        (name, field.default)
        for name, field in attributes.items()
        if strict and name not in encoded_names and (value_class.__name__, name) not in IGNORABLE
    ]
    return StructPlan(
        value_class=value_class,
        flexible=schema.__flexible__,
        fields=tuple(field for field in fields if field.tag is None),
        tagged=tuple(sorted((f for f in fields if f.tag is not None), key=lambda f: typing.cast(int, f.tag))),
        dropped=tuple(dropped),
    )


def _wire_field(
    wire: Any,
    attribute: attrs.Attribute[Any],
    legacy_encoding: LegacyEncoding | None,
    annotation: Any,
    version: int,
    *,
    strict: bool,
) -> WireField:
    schema, nullable, is_array = _unwrap(wire.type)
    nested = None
    kind = wire.metadata.get("kafka_type", "struct")
    if kind == "struct":
        nested = _struct_plan(_unwrap(annotation)[0], schema, version, strict=strict)
    if annotation is ErrorCode:
        kind = "error_code"  # kio takes CreateTopics' topic_config_error_code for a mere int16
    default = _default(wire, kind, nested, is_array=is_array)
    return WireField(
        name=attribute.name,
        kind=kind,
        is_array=is_array,
        nullable=nullable and (is_array or kind != "uuid"),
        tag=wire.metadata.get("tag"),
        default=attribute.default
        if attribute.default == default
        else default,  # the writer first asks for identity
        nested=nested,
        legacy_encoding=None
        if legacy_encoding is None
        else attrs.evolve(legacy_encoding, read=partial(legacy_encoding.read, _unwrap(annotation)[0])),
    )


def _own_field(name: str, field: attrs.Attribute[Any]) -> WireField:
    tag, kind = field.metadata[OWN_TAG]
    return WireField(
        name=name,
        kind=kind,
        is_array=False,
        nullable=False,
        tag=tag,
        default=field.default,
        nested=None,
        legacy_encoding=None,
    )


_TIME_TYPES: Final = ("timedelta", "datetime")


def _value_name(wire: Any) -> str:
    """Returns a field's name in the value class. kio renames `timeoutMs` to `timeout`, and `id` to `id_`."""
    name: str = wire.name.rstrip("_")
    return name + "_ms" if wire.metadata.get("kafka_type", "").startswith(_TIME_TYPES) else name


def _unwrap(annotation: Any) -> tuple[Any, bool, bool]:
    """Splits an annotation into its element type, whether it is nullable, and whether it is an array."""
    nullable = is_array = False
    while True:
        origin = typing.get_origin(annotation)
        if origin in (types.UnionType, typing.Union):
            # `tuple[UUID | None, …]`: None inside an array is kio's zero uuid, no null.
            nullable = nullable or not is_array
            annotation = next(part for part in typing.get_args(annotation) if part is not types.NoneType)
        elif origin is tuple:
            is_array = True
            annotation = typing.get_args(annotation)[0]
        else:
            return annotation, nullable, is_array


_ZERO_VALUES: Final[dict[str, Any]] = {
    "string": "",
    "bytes": b"",
    "records": b"",
    "bool": False,
    "uuid": ZERO_UUID,
    "error_code": ErrorCode.none,
}


def _default(wire: Any, kind: str, nested: StructPlan | None, *, is_array: bool) -> Any:
    """The value of an absent field: its declared default, or the zero of its type."""
    declared = wire.default
    if declared is None and (is_array or kind != "uuid"):
        return None
    if is_array:
        return ()
    if nested is not None:
        defaults = {field.name: field.default for field in (*nested.fields, *nested.tagged)}
        return nested.value_class(**defaults)
    if declared is dataclasses.MISSING or declared is None:
        return _ZERO_VALUES.get(kind, 0)
    if isinstance(declared, datetime.timedelta):
        return declared // datetime.timedelta(milliseconds=1)
    if kind == "error_code":
        return ErrorCode(declared)
    check(not isinstance(declared, uuid.UUID), "no message has a uuid default but zero")
    return declared if isinstance(declared, bool | str | bytes) else int(declared)


@attrs.define
class GeneratedCode:
    """The source of one generated reader or writer, and the objects that it refers to."""

    flexible: bool
    lines: list[str] = attrs.field(factory=list)
    names: dict[str, Any] = attrs.field(factory=dict)

    def add(self, *lines: str) -> None:
        self.lines.extend("    " + line for line in lines)

    def bind(self, prefix: str, referent: object) -> str:
        name = f"{prefix}{len(self.names)}"
        self.names[name] = referent
        return name
