"""Defines Kafka's config keys (type, default and valid values), looks them up by resource type and name, and parses
and formats their values.

The tables are data (the JSON files beside this module, taken from Kafka's own definitions), read on first use. Parsing
follows ConfigDef: whitespace around a value is ignored, and lists are comma-separated.
"""

import decimal
import functools
import importlib.resources
import json
import math
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import attrs

from quorate.metadata.configs.codes import ConfigType, ResourceType, Scope
from quorate.metadata.configs.java_values import BLANKS, CLASS_NAME, whole_number
from quorate.metadata.configs.spelling import closest
from quorate.metadata.configs.validators import (
    ConfigValue,
    ListOf,
    ThrottledReplicas,
    Validator,
    validator_from,
)

AUTHORIZER_KEYS = ("super.users", "allow.everyone.if.no.acl.found")
"""The keys of the standard authorizer, which Kafka's brokers do not define."""
GUARDRAIL_PREFIX = "quorate.guard."
_AROUND_COMMAS = " \t\n\r\f\v"
_DOUBLE = re.compile(r"[+-]?([0-9]++\.?[0-9]*+|\.[0-9]+)([eE][+-]?[0-9]{1,4})?[dDfF]?")


class InvalidConfigValue(ValueError):
    """Raised when a config key does not accept a value. The message is sent to the client."""

    def __init__(self, key: str, text: str | None, reason: str) -> None:
        super().__init__(
            f"Invalid value {'null' if text is None else text} for configuration {key}: {reason}"
        )
        self.key = key
        self.reason = reason


@attrs.frozen
class Synonym:
    """A fallback for a key that is not set. Its value is multiplied by `factor`."""

    name: str
    factor: int = 1


@attrs.frozen(kw_only=True)
class ConfigKey:
    """The definition of a config key. `default` is text, or None for no value. A `required` key must be set.

    `hidden` keys are listed only if they are set: Kafka's internal ones, and the replication rates
    that exist only as dynamic configs.
    """

    name: str
    type: ConfigType
    default: str | None
    validator: Validator | None = None
    importance: str = "MEDIUM"
    documentation: str = ""
    synonyms: tuple[Synonym, ...] = ()
    scope: Scope = Scope.READ_ONLY
    required: bool = False
    hidden: bool = False

    @property
    def sensitive(self) -> bool:
        """Whether responses and errors must omit the value."""
        return self.type is ConfigType.PASSWORD

    @property
    def allowed(self) -> str:
        """Describes the valid values: "an integer, at least 1"."""
        kind, constraint = _TYPE_NAMES[self.type], "" if self.validator is None else self.validator.allowed
        if kind == "a text":
            return constraint or kind
        return f"{kind}, {constraint}" if constraint else kind

    def parse(self, text: str | None) -> ConfigValue:
        """Parses and validates a text.

        Raises:
            InvalidConfigValue: not of the key's type, or not a value it accepts.
        """
        reason: str | None
        try:
            value = None if text is None else _PARSERS[self.type](text.strip(BLANKS))
        except ValueError as error:
            reason = str(error)
        else:
            to_validate = text if type(self.validator) is ThrottledReplicas else value
            reason = None if self.validator is None else self.validator.error_for(to_validate)
            if reason is None:
                if isinstance(value, tuple) and len(value) > 1 and isinstance(self.validator, ListOf):
                    return tuple(dict.fromkeys(value))
                return value
        raise InvalidConfigValue(self.name, "[hidden]" if self.sensitive else text, reason)

    def accepts(self, text: str | None) -> bool:
        try:
            self.parse(text)
        except InvalidConfigValue:
            return False
        return True

    def canonical(self, text: str) -> str:
        """The text as DescribeConfigs shows it; a value that no longer parses is shown unchanged."""
        try:
            value = self.parse(text)
        except InvalidConfigValue:
            return text
        match value:
            case bool():
                return "true" if value else "false"
            case tuple():
                return ",".join(value)
            case float():
                return java_double(value)
            case _:
                return str(value)


class KeyTable(Mapping[str, ConfigKey]):
    """All keys of one resource type, in alphabetical order; read on first use.

    Each further file amends the rows of the first one, and removes those that it sets to null.
    """

    def __init__(self, *file_names: str) -> None:
        self._file_names = file_names

    @functools.cached_property
    def by_name(self) -> dict[str, ConfigKey]:
        rows: dict[str, Any] = {}
        for file_name in self._file_names:
            file = importlib.resources.files("quorate.metadata.configs").joinpath(file_name)
            for name, row in json.loads(file.read_bytes())["keys"].items():
                if row is None:
                    del rows[name]
                else:
                    rows[name] = rows.get(name, {}) | row
        return {name: _key(name, rows[name]) for name in sorted(rows)}

    @functools.cached_property
    def synonym_names(self) -> tuple[str, ...]:
        """The broker keys from which these keys inherit."""
        return tuple(synonym.name for key in self.by_name.values() for synonym in key.synonyms)

    def __getitem__(self, name: str) -> ConfigKey:
        return self.by_name[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self.by_name)

    def __len__(self) -> int:
        return len(self.by_name)

    def __repr__(self) -> str:
        return f"KeyTable({', '.join(map(repr, self._file_names))})"


TOPIC_KEYS = KeyTable("topic.json")
BROKER_KEYS = KeyTable("broker.json")
GROUP_KEYS = KeyTable("group.json")
CLIENT_METRICS_KEYS = KeyTable("client_metrics.json")
TOPIC_KEYS_3_9 = KeyTable("topic.json", "topic_3_9.json")
BROKER_KEYS_3_9 = KeyTable("broker.json", "broker_3_9.json")

_TABLES: dict[int, KeyTable] = {
    ResourceType.TOPIC: TOPIC_KEYS,
    ResourceType.BROKER: BROKER_KEYS,
    ResourceType.GROUP: GROUP_KEYS,
    ResourceType.CLIENT_METRICS: CLIENT_METRICS_KEYS,
}
_TABLES_3_9: dict[int, KeyTable] = {ResourceType.TOPIC: TOPIC_KEYS_3_9, ResourceType.BROKER: BROKER_KEYS_3_9}
_LISTENER_PREFIX = re.compile(r"listener\.name\.[^.]*\.(.*)")
_MECHANISM_KEYS = (
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
    "connections.max.reauth.ms",
)


def key_for(resource_type: int, name: str) -> ConfigKey | None:
    """Kafka 4's definition of a key, also of one with a listener prefix (`listener.name.<listener>.…`)."""
    table = _TABLES.get(resource_type)
    if table is None:
        return None
    key = table.by_name.get(name)
    if key is None and table is BROKER_KEYS:
        key = table.by_name.get(base_name(name))
    return key


def suggest_key(table: KeyTable, name: str) -> Synonym | None:
    """The key that was probably intended for an unknown one. `factor` converts a value to that key's unit.

    Topics and brokers use different names for the same config: `log.retention.minutes` is a topic's `retention.ms`.
    """
    if table is BROKER_KEYS and name in TOPIC_KEYS:
        return next(iter(TOPIC_KEYS[name].synonyms), None)
    for key in () if table is BROKER_KEYS else table.values():
        for synonym in key.synonyms:
            if synonym.name in (name, f"log.{name}"):
                return Synonym(key.name, synonym.factor)
    close = closest(name, table)
    return None if close is None else Synonym(close)


def is_sensitive(resource_type: int, name: str) -> bool:
    """Whether a value must be hidden. Unknown keys count as sensitive."""
    if resource_type == ResourceType.BROKER and name.startswith(GUARDRAIL_PREFIX):
        return False
    key = key_for(resource_type, name)
    if key is None and resource_type in _TABLES_3_9:
        key = _TABLES_3_9[resource_type].by_name.get(name)
    return key is None or key.sensitive


def base_name(name: str) -> str:
    """The base key of a listener's key, such as `listener.name.ext.scram-sha-256.sasl.jaas.config`."""
    prefixed = _LISTENER_PREFIX.fullmatch(name) if name.startswith("listener.name.") else None
    if prefixed is None:
        return name
    rest: str = prefixed[1]
    return next((key for key in _MECHANISM_KEYS if rest.endswith(key)), rest)


def _key(name: str, row: Mapping[str, Any]) -> ConfigKey:
    return ConfigKey(
        name=name,
        type=ConfigType[row["type"]],
        default=row["default"],
        validator=validator_from(row.get("valid")),
        importance=row["importance"],
        documentation=row["doc"],
        synonyms=tuple(Synonym(synonym, factor) for synonym, factor in row.get("synonyms", ())),
        scope=Scope(row.get("scope", "read-only")),
        required=row.get("required", False),
        hidden=row.get("hidden", False),
    )


def _parse_boolean(text: str) -> bool:
    match text.lower():
        case "true":
            return True
        case "false":
            return False
        case _:
            raise ValueError("Expected value to be either true or false")


def _integer_parser(kind: str, bits: int) -> Callable[[str], int]:
    highest = (1 << bits - 1) - 1

    def parse(text: str) -> int:
        value = whole_number(text, highest)
        if value is None:
            raise ValueError(f"Not a number of type {kind}")
        return value

    return parse


def _parse_double(text: str) -> float:
    # Java also accepts NaN, Infinity and hexadecimal floats. They are rejected: NaN would pass every range.
    if not _DOUBLE.fullmatch(text):
        raise ValueError("Not a number of type DOUBLE")
    return float(text.rstrip("dDfF"))


def _parse_list(text: str) -> tuple[str, ...]:
    if "," not in text:
        return (text.strip(_AROUND_COMMAS),) if text else ()
    return tuple([part.strip(_AROUND_COMMAS) for part in text.split(",")])


def _parse_class(text: str) -> str:
    # Kafka loads the class; here only its name can be checked.
    if not CLASS_NAME.fullmatch(text):
        raise ValueError("Expected the name of a class")
    return text


_PARSERS: dict[ConfigType, Callable[[str], ConfigValue]] = {
    ConfigType.UNKNOWN: str,
    ConfigType.BOOLEAN: _parse_boolean,
    ConfigType.STRING: str,
    ConfigType.INT: _integer_parser("INT", 32),
    ConfigType.SHORT: _integer_parser("SHORT", 16),
    ConfigType.LONG: _integer_parser("LONG", 64),
    ConfigType.DOUBLE: _parse_double,
    ConfigType.LIST: _parse_list,
    ConfigType.CLASS: _parse_class,
    ConfigType.PASSWORD: str,
}
_TYPE_NAMES = {
    ConfigType.UNKNOWN: "a text",
    ConfigType.BOOLEAN: "true or false",
    ConfigType.STRING: "a text",
    ConfigType.INT: "an integer",
    ConfigType.SHORT: "an integer",
    ConfigType.LONG: "an integer",
    ConfigType.DOUBLE: "a number",
    ConfigType.LIST: "a comma-separated list",
    ConfigType.CLASS: "the name of a class",
    ConfigType.PASSWORD: "a text",
}


def java_double(value: float) -> str:
    """Formats a number like Java's `Double.toString`: plain between 0.001 and ten million, otherwise scientific."""
    if math.isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    if value == 0 or 1e-3 <= abs(value) < 1e7:
        return repr(value)
    sign, digits, exponent = decimal.Decimal(repr(value)).normalize().as_tuple()
    text = "".join(map(str, digits))
    return f"{'-' if sign else ''}{text[0]}.{text[1:] or '0'}E{int(exponent) + len(text) - 1}"
