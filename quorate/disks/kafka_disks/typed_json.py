"""Converts typed values to and from JSON, with strict validation (pure).

An attrs class is an object with exactly its fields. A NamedTuple is an array, which keeps long lists small.
A field that is marked `ADDED` is left out while it has its default, so that existing files keep their digests.
"""

import enum
import functools
import types
import typing
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

import attrs

Decoder = Callable[[Any], Any]

ADDED: Final = {"added": True}
"""The metadata of a field that the first release of a format did not have."""

_NAMES: Final = {str: "a text", int: "an integer", bool: "true or false", list: "an array", dict: "an object"}


class Mismatch(ValueError):
    """A JSON value does not have the expected type. `json_path` is its location in the document."""

    def __init__(self, why: str) -> None:
        super().__init__(why)
        self.why = why
        self.json_path = ""

    def within(self, step: str) -> Mismatch:
        self.json_path = step + self.json_path
        return self


class MissingMember(Mismatch):
    """An object lacks a required member."""


@attrs.frozen
class Rule:
    """An annotation that narrows a type: `Annotated[int, Rule("a port", lambda n: 0 < n < 65536)]`."""

    description: str
    predicate: Callable[[Any], object]


def plain(value: Any) -> dict[str, Any]:
    """Converts an attrs instance or a mapping to a dict. It serves as the `default` of `json.dumps`."""
    if not attrs.has(type(value)):
        return dict(value)
    return attrs.asdict(
        value, recurse=False, filter=lambda field, current: not field.metadata or current != field.default
    )


@functools.cache
def decoder(kind: Any) -> Decoder:
    """Returns a function that converts parsed JSON to this type, or raises `Mismatch`."""
    if isinstance(kind, typing.TypeAliasType):
        return decoder(kind.__value__)
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin is Annotated:
        return _narrowed(decoder(arguments[0]), arguments[1])
    if origin in (types.UnionType, typing.Union):
        present = decoder(arguments[0])
        return lambda value: None if value is None else present(value)
    if origin is tuple:
        return _array(decoder(arguments[0]))
    if origin is Mapping:
        return _mapping(decoder(arguments[0]), decoder(arguments[1]))
    if kind in _NAMES:
        return functools.partial(_exactly, kind)
    if issubclass(kind, enum.Enum):
        choices = [member.value for member in kind]
        named = _narrowed(decoder(str), Rule(f"one of {', '.join(choices)}", choices.__contains__))
        return lambda value: kind(named(value))
    fields = {name: decoder(hint) for name, hint in typing.get_type_hints(kind, include_extras=True).items()}
    return _row(kind, fields) if issubclass(kind, tuple) else _object(kind, fields)


def _exactly(kind: type, value: Any) -> Any:
    if type(value) is not kind:
        raise Mismatch(f"{value!r:.60} is not {_NAMES[kind]}")
    if (
        isinstance(value, str)
        and not value.isascii()
        and any("\ud800" <= letter <= "\udfff" for letter in value)
    ):
        raise Mismatch(f"{value!r:.60} is not Unicode")
    return value


def _narrowed(wide: Decoder, rule: Rule) -> Decoder:
    def decode(value: Any) -> Any:
        decoded = wide(value)
        if not rule.predicate(decoded):
            raise Mismatch(f"{value!r:.60} is not {rule.description}")
        return decoded

    return decode


def _array(item: Decoder) -> Decoder:
    def decode(value: Any) -> Any:
        elements, decoded = _exactly(list, value), list[Any]()
        try:
            for element in elements:
                decoded.append(item(element))
        except Mismatch as error:
            raise error.within(f"[{len(decoded)}]") from None
        return tuple(decoded)

    return decode


def _mapping(key: Decoder, item: Decoder) -> Decoder:
    def decode(value: Any) -> Any:
        return {key(name): _member(name, item, element) for name, element in _exactly(dict, value).items()}

    return decode


def _member(name: str, decode: Decoder, value: Any) -> Any:
    try:
        return decode(value)
    except Mismatch as error:
        raise error.within(f".{name:.60}") from None


def _row(kind: Any, fields: Mapping[str, Decoder]) -> Decoder:
    def decode(value: Any) -> Any:
        if len(_exactly(list, value)) != len(fields):
            raise Mismatch(f"it has {len(value)} values instead of {len(fields)}: {', '.join(fields)}")
        return kind(*map(_member, fields, fields.values(), value, strict=False))

    return decode


def _object(kind: Any, fields: Mapping[str, Decoder]) -> Decoder:
    added = {field.name for field in attrs.fields(kind) if field.metadata}

    def decode(value: Any) -> Any:
        for name in sorted((_exactly(dict, value).keys() ^ fields.keys()) - added):
            if name in fields:
                raise MissingMember(f"the member {name!r} is missing")
            raise Mismatch(f"the member {name!r:.60} is unknown")
        return kind(
            **{name: _member(name, read, value[name]) for name, read in fields.items() if name in value}
        )

    return decode
