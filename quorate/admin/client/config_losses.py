"""Computes a topic's effective configs before and after a change, and describes the differences that can delete
messages: in retention, cleanup policy, unclean leader election or tiered storage (pure).
"""

import math
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from quorate.metadata.configs.codes import AlterOperation, ConfigSource
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.protocol.configs import IncrementalAlterableConfig

Values: TypeAlias = Mapping[str, str]
Layers: TypeAlias = Mapping[int, Values]
"""A broker's configs, by their source."""

_POLICY: Final = "cleanup.policy"
_LIMITS: Final = {
    "retention.ms": ("delete", "older messages are deleted"),
    "retention.bytes": ("delete", "the oldest messages of larger partitions are deleted"),
    "delete.retention.ms": ("compact", "older tombstones are deleted"),
    "min.compaction.lag.ms": ("compact", "a key's earlier messages are deleted sooner"),
}
"""For each limit, the policy that applies it, and the effect of a lower value."""
_SWITCHES: Final = {
    "unclean.leader.election.enable": (
        "true",
        "a replica that lacks messages may lead, and these are then lost",
    ),
    "remote.storage.enable": ("false", "the messages in tiered storage are deleted"),
}
"""For each switch, the harmful value and its effect."""
KEYS: Final = (_POLICY, *_LIMITS, *_SWITCHES)
_SOURCES_BY_PRECEDENCE: Final = (
    ConfigSource.DEFAULT,
    ConfigSource.STATIC_BROKER,
    ConfigSource.DYNAMIC_DEFAULT_BROKER,
    ConfigSource.DYNAMIC_BROKER,
)


def broker_keys() -> dict[str, str]:
    """Maps each broker config that supplies a default for one of `KEYS` to that topic config."""
    return {synonym.name: key for key in KEYS for synonym in TOPIC_KEYS[key].synonyms}


def inherited(layers: Layers) -> dict[str, str]:
    """Returns the values of `KEYS` that a topic without overrides inherits on this broker."""
    merged = {
        name: text for source in _SOURCES_BY_PRECEDENCE for name, text in layers.get(source, {}).items()
    }
    values = {key: TOPIC_KEYS[key].default or "" for key in KEYS}
    for key in KEYS:
        for synonym in reversed(TOPIC_KEYS[key].synonyms):
            text = merged.get(synonym.name)
            if text is None:
                continue
            number = _number(text)
            values[key] = text if number is None else str(max(-1, number * synonym.factor))
    return values


def altered(overrides: Values, changes: Iterable[IncrementalAlterableConfig]) -> dict[str, str]:
    """Applies changes as a controller does: an unset list starts from Kafka's default, not the inherited one."""
    values = dict(overrides)
    for change in changes:
        present = _items(values.get(change.name, TOPIC_KEYS[_POLICY].default or ""))
        operand = change.value or ""
        match change.config_operation:
            case AlterOperation.DELETE:
                values.pop(change.name, None)
            case AlterOperation.APPEND:
                values[change.name] = ",".join(sorted(present | _items(operand)))
            case AlterOperation.SUBTRACT:
                values[change.name] = ",".join(sorted(present - _items(operand)))
            case _:
                values[change.name] = operand
    return values


def losses(before: Values, after: Values) -> Iterator[str]:
    """Yields a sentence for each harmful difference. An invalid value is left for the controller to reject."""
    if not all(TOPIC_KEYS[key].accepts(after[key]) for key in KEYS if after[key] != before[key]):
        return
    policies = _items(after[_POLICY])
    if effect := _policy_effect(_items(before[_POLICY]), policies, after):
        yield f"{_POLICY} changes from [{before[_POLICY]}] to [{after[_POLICY]}], so {effect}"
    for key, (policy, effect) in _LIMITS.items():
        if policy in policies and _limit(after[key]) < _limit(before[key]):
            yield f"{key} falls from {_limit_text(before[key])} to {after[key]}, so {effect}"
    for key, (harmful, effect) in _SWITCHES.items():
        was, becomes = (TOPIC_KEYS[key].canonical(values[key]) for values in (before, after))
        if becomes == harmful and was != harmful:
            yield f"{key} becomes {harmful}, so {effect}"


def _policy_effect(before: set[str], after: set[str], values: Values) -> str:
    effects = []
    if "compact" in before - after:
        effects.append("compaction ends")
    if "compact" in after - before:
        effects.append("compaction deletes all but the last message of each key")
    if "delete" in after - before:
        effects += [
            f"messages beyond {key}={values[key]} are deleted, even the last one of a key"
            for key in ("retention.ms", "retention.bytes")
            if _limit(values[key]) < math.inf
        ]
    return ", and ".join(effects)


def _items(text: str) -> set[str]:
    return set(split_list(text))


def _number(text: str) -> int | None:
    try:
        return int(text)
    except ValueError:
        return None


def _limit(text: str) -> float:
    number = _number(text)
    return math.inf if number is None or number < 0 else number


def _limit_text(text: str) -> str:
    return "unlimited" if _limit(text) == math.inf else text
