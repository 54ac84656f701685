"""Computes a topic's effective configs before and after a change, and describes the differences that can delete
messages: those of the configs in `LOSSES` (pure).
"""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from quorate.admin.text.wording import first_names
from quorate.metadata.configs.codes import AlterOperation, ConfigSource
from quorate.metadata.configs.java_values import BLANKS, MAX_LONG, split_list, whole_number
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.configs.losses import (
    LOSSES,
    POLICY,
    RETENTIONS,
    TIERED,
    UNCLEAN_ELECTION,
    keeps_messages,
    known_value,
    limit_of,
    may_apply,
)
from quorate.metadata.protocol.configs import IncrementalAlterableConfig

type Values = Mapping[str, str]
type Layers = Mapping[int, Values]
"""A broker's configs, by their source."""

_SOURCES_BY_PRECEDENCE: Final = (
    ConfigSource.DEFAULT,
    ConfigSource.STATIC_BROKER,
    ConfigSource.DYNAMIC_DEFAULT_BROKER,
    ConfigSource.DYNAMIC_BROKER,
)


def broker_keys() -> dict[str, str]:
    """Maps each broker config that supplies a default for one of `LOSSES` to that topic config."""
    return {synonym.name: key for key in LOSSES for synonym in TOPIC_KEYS[key].synonyms}


def inherited(layers: Layers, keys: Collection[str] = LOSSES) -> dict[str, str]:
    """Returns the values that a topic without overrides inherits on this broker.

    The controller holds elections, so unclean.leader.election.enable in a broker's configuration file has no effect.
    """
    merged = {
        name: text
        for source in _SOURCES_BY_PRECEDENCE
        for name, text in layers.get(source, {}).items()
        if (source, name) != (ConfigSource.STATIC_BROKER, UNCLEAN_ELECTION)
    }
    values = {key: TOPIC_KEYS[key].default or "" for key in keys}
    for key in keys:
        for synonym in reversed(TOPIC_KEYS[key].synonyms):
            text = merged.get(synonym.name)
            if text is None:
                continue
            number = whole_number(text.strip(BLANKS), MAX_LONG)
            values[key] = text if number is None else str(max(-1, number * synonym.factor))
    return values


def altered(overrides: Values, changes: Iterable[IncrementalAlterableConfig]) -> dict[str, str]:
    """Applies changes as a controller does: an unset list starts from Kafka's default, not the inherited one."""
    values = dict(overrides)
    for change in changes:
        present = _items(values.get(change.name, TOPIC_KEYS[POLICY].default or ""))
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


def topic_losses(defaults: Values, before: Values, after: Values) -> Iterator[str]:
    """Yields a sentence for each harmful difference between a topic's own configs `before` and `after`."""
    yield from losses({**defaults, **before}, {**defaults, **after})
    yield from removal_losses(before, after, defaults)


def removal_losses(before: Values, after: Values, defaults: Values) -> Iterator[str]:
    """Yields a sentence if a value that forbids unclean elections is removed, unless `losses` finds that already.

    The active controller's configuration then decides. No broker knows it, and it may change with the next leader.
    """
    is_removed = UNCLEAN_ELECTION in before and UNCLEAN_ELECTION not in after
    values = (known_value(UNCLEAN_ELECTION, configs.get(UNCLEAN_ELECTION)) for configs in (before, defaults))
    if is_removed and "true" not in values:
        effect = LOSSES[UNCLEAN_ELECTION].effect
        yield f"{UNCLEAN_ELECTION}=false is removed, and if the controller's default is true, {effect}"


def losses(before: Values, after: Values) -> Iterator[str]:
    """Yields a sentence for each harmful difference. An invalid value is left for the controller to reject."""
    if not all(TOPIC_KEYS[key].accepts(after[key]) for key in LOSSES if after[key] != before[key]):
        return
    if effect := _policy_effect(_items(before[POLICY]), _items(after[POLICY]), after):
        yield f"{POLICY} changes from [{before[POLICY]}] to [{after[POLICY]}], so {effect}"
    if limits := _tiering_limits(before, after):
        yield f"{TIERED} becomes true, so messages beyond {' or '.join(limits)} are deleted"
    for key, loss in LOSSES.items():
        if before[key] == after[key] or keeps_messages(key, before[key], after[key]):
            continue
        if loss.harmful:
            yield f"{key} becomes {loss.harmful}, so {loss.effect}"
        elif loss.policy and may_apply(key, after[POLICY], after[TIERED]):
            yield f"{key} falls from {_limit_text(before[key])} to {after[key]}, so {loss.effect}"


def topics_text(topics: Collection[str]) -> str:
    if not topics:
        return "new topics"
    return f"{'topic' if len(topics) == 1 else 'topics'} {first_names(sorted(topics))}"


def _tiering_limits(before: Values, after: Values) -> list[str]:
    """Returns the limits that begin to apply because a topic without the policy `delete` gets tiered storage."""
    return [
        f"{key}={after[key]}"
        for key in RETENTIONS
        if limit_of(after[key]) < math.inf
        and not may_apply(key, before[POLICY], before[TIERED])
        and not may_apply(key, after[POLICY], None)
        and may_apply(key, after[POLICY], after[TIERED])
    ]


def _policy_effect(before: set[str], after: set[str], values: Values) -> str:
    effects = []
    if "compact" in before - after:
        effects.append("compaction ends")
    if "compact" in after - before:
        effects.append("compaction deletes all but the last message of each key")
    if "delete" in after - before:
        effects += [
            f"messages beyond {key}={values[key]} are deleted, even the last one of a key"
            for key in RETENTIONS
            if limit_of(values[key]) < math.inf
        ]
    return ", and ".join(effects)


def _items(text: str) -> set[str]:
    return set(split_list(text))


def _limit_text(text: str) -> str:
    return "unlimited" if limit_of(text) == math.inf else text
