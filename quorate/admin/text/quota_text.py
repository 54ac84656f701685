"""Formats client quotas as text and as JSON (pure). An entity's user comes before its client id."""

from collections.abc import Iterable
from typing import Any, Final

QUOTA_KEYS: Final = (
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
)

type _Parts = Iterable[tuple[str, str | None]]


def entity_document(parts: _Parts) -> list[dict[str, Any]]:
    return [{"type": kind, "name": name} for kind, name in sorted(parts, reverse=True)]


def entity_text(parts: _Parts) -> str:
    return ", ".join(
        f"{kind} {'<default>' if name is None else name}" for kind, name in sorted(parts, reverse=True)
    )


def quota_text(value: float) -> str:
    return str(int(value)) if value.is_integer() else str(value)
