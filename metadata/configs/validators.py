"""Validators of config values: ranges, choices and lists.

`error_for(value)` returns the error message, or None for a valid value. `allowed` describes the valid values. The
messages are Kafka's (ConfigDef), since operators search for them.
"""

import re
from collections.abc import Mapping
from typing import Any, Protocol

import attrs

from quorate.metadata.configs.java_values import BLANKS, is_duration, whole_number

ConfigValue = bool | int | float | str | tuple[str, ...] | None

_REPLICAS = re.compile(r"(?:[0-9]++:[0-9]++(?:,|\Z))*,*+")
_LONG_NUMBER = re.compile(r"[0-9]{10,}")


class Validator(Protocol):
    @property
    def allowed(self) -> str:
        """Describes the valid values: "at least 1". Empty if every value of the type is valid."""
        ...

    def error_for(self, value: ConfigValue) -> str | None:
        """Why a parsed value is invalid, or None."""
        ...


@attrs.frozen(kw_only=True)
class InRange:
    """A number between two bounds, both included; `extra` is one more value that means something special."""

    min: float | None = None
    max: float | None = None
    extra: int | None = None

    @property
    def allowed(self) -> str:
        bounds = []
        if self.min is not None:
            bounds.append(f"at least {self.min}")
        if self.max is not None:
            bounds.append(f"at most {self.max}")
        text = " and ".join(bounds)
        return text if self.extra is None else f"{text}, or {self.extra}"

    def error_for(self, value: ConfigValue) -> str | None:
        if value is None:
            return "Value must be non-null"
        if not isinstance(value, int | float) or value == self.extra:
            return None
        too_low = self.min is not None and value < self.min
        too_high = self.max is not None and value > self.max
        if (too_low or too_high) and self.extra is not None:
            return f"Value must be between {self.min} and {self.max} or equal to {self.extra}"
        if too_low:
            return f"Value must be at least {self.min}"
        return f"Value must be no more than {self.max}" if too_high else None


@attrs.frozen
class OneOf:
    """Accepts one of a fixed set of strings."""

    choices: tuple[str, ...]
    ignoring_case: bool = False

    @property
    def allowed(self) -> str:
        return "one of " + ", ".join(self.choices)

    def error_for(self, value: ConfigValue) -> str | None:
        choice = value.upper() if self.ignoring_case and isinstance(value, str) else value
        if choice in self.choices:
            return None
        how = " (case insensitive)" if self.ignoring_case else ""
        return f"String must be one of{how}: {', '.join(self.choices)}"


@attrs.frozen(kw_only=True)
class ListOf:
    """Accepts a list of non-empty members, from `choices` if there are any. Duplicates count once (KIP-1161)."""

    choices: tuple[str, ...] = ()
    non_empty: bool = False
    non_null: bool = False

    @property
    def allowed(self) -> str:
        members = [f"any of {', '.join(self.choices)}"] if self.choices else []
        return ", ".join([*members, "not empty"] if self.non_empty else members)

    def error_for(self, value: ConfigValue) -> str | None:
        if value is None:
            return "Values must not be null" if self.non_null else None
        if not isinstance(value, tuple):
            return None
        if self.non_empty and not value:
            return "Value must not be an empty list"
        if "" in value:
            return "Values must not be empty"
        if self.choices and not set(value) <= set(self.choices):
            return f"String must be one of: {', '.join(self.choices)}"
        return None


@attrs.frozen
class NonEmpty:
    """A non-empty text, or no value."""

    allowed: str = attrs.field(default="a non-empty text", init=False)

    def error_for(self, value: ConfigValue) -> str | None:
        return "String must be non-empty" if value == "" else None


@attrs.frozen
class NonNull:
    """Any value except null."""

    allowed: str = attrs.field(default="", init=False)

    def error_for(self, value: ConfigValue) -> str | None:
        return "entry must be non null" if value is None else None


@attrs.frozen
class ThrottledReplicas:
    """Validates a topic's list of throttled replicas (KIP-73). Like brokers, it checks the unparsed text."""

    allowed: str = attrs.field(default="* or partition:broker,partition:broker,...", init=False)

    def error_for(self, value: ConfigValue) -> str | None:
        # A Kafka controller also accepts blanks, gaps and numbers beyond an int, on which brokers then fail.
        text = value.strip(BLANKS) if isinstance(value, str) else ""
        if text == "*" or (
            _REPLICAS.fullmatch(text) and None not in map(whole_number, _LONG_NUMBER.findall(text))
        ):
            return None
        return (
            "Value must be the literal '*' or a list of replicas in the following format: "
            "[partitionId]:[brokerId],[partitionId]:[brokerId],..."
        ) + (" (without blanks)" if len(text.split()) > 1 else "")


@attrs.frozen
class ShareOffsetReset:
    """Validates a share group's offset reset strategy (KIP-932, KIP-1106)."""

    allowed: str = attrs.field(default="earliest, latest or by_duration:<PnDTnHnMn.nS>", init=False)

    def error_for(self, value: ConfigValue) -> str | None:
        text = value if isinstance(value, str) else ""
        name, colon, duration = text.partition(":")
        if not colon and name in ("earliest", "latest"):
            return None
        if colon and name == "by_duration" and is_duration(duration):
            return None
        return "The value must be either 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'"


@attrs.frozen
class ReleaseName:
    """Validates a Kafka version string. Only its first two numbers count, or three if the first is 0."""

    choices: tuple[str, ...]
    allowed: str = attrs.field(default="a release of Kafka, such as 2.8 or 3.0-IV1", init=False)

    def error_for(self, value: ConfigValue) -> str | None:
        text = str(value)
        counted = 3 if text.startswith("0.") else 2
        numbers = text.rstrip(".").split(".")
        name = ".".join(numbers[:counted]) if len(numbers) > counted else text
        return None if name in self.choices else f"Version {text} is not a valid version"


def validator_from(data: Mapping[str, Any] | None) -> Validator | None:
    """The validator that a key's JSON names, or None: any value of its type."""
    match data:
        case None:
            return None
        case {"one_of": choices}:
            return OneOf(tuple(choices))
        case {"one_of_ignoring_case": choices}:
            return OneOf(tuple(choices), ignoring_case=True)
        case {"list": choices}:
            return ListOf(choices=tuple(choices), non_empty="non_empty" in data, non_null="non_null" in data)
        case {"release": names}:
            return ReleaseName(tuple(names))
        case {"non_empty": True}:
            return NonEmpty()
        case {"non_null": True}:
            return NonNull()
        case {"throttled_replicas": True}:
            return ThrottledReplicas()
        case {"share_offset_reset": True}:
            return ShareOffsetReset()
        case _:
            return InRange(min=data.get("min"), max=data.get("max"), extra=data.get("or"))
