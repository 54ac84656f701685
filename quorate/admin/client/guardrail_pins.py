"""Finds the protected topics that depend on dynamic broker defaults, and the topic configs that would *pin* them.

A restarting broker can reject all dynamic defaults (`running_brokers`), and then applies those of its configuration
file. Only a topic's own configs are safe from that.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.config_impact import (
    cluster_defaults,
    describe_topics,
    layers_of,
)
from quorate.admin.client.config_losses import Values, broker_keys, inherited, topics_text
from quorate.admin.client.configs import described, node_configs_request
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.shell import quote
from quorate.admin.text.wording import first_names
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.configs.losses import (
    DEFAULT_KEYS,
    LOSSES,
    POLICY,
    TIERED,
    UNCLEAN_ELECTION,
    keeps_messages,
    known_value,
    may_apply,
)
from quorate.network.addresses import Address
from quorate.network.failures import Failure

_TOPICS_PER_COMMAND: Final = 100


@attrs.frozen
class Defaults:
    """The distinct defaults of a cluster's brokers, by topic config."""

    cluster_wide: Collection[str]
    """The configs that have a cluster-wide dynamic default."""
    stored: Mapping[str, set[str]]
    """The dynamic defaults, of the cluster and of single brokers."""
    applied: Mapping[str, set[str]]
    unasked: Sequence[int] | None
    """The brokers that could not be asked, or None if it is certain that all were."""

    def values(self, key: str) -> set[str | None]:
        """Returns every value of this config that some broker stores or applies. None stands for an unknown one."""
        texts = self.stored.get(key, set()) | self.applied.get(key, set())
        return {known_value(key, text) for text in texts} or {None}


async def inheritance_warnings(
    session: Session, topics: Sequence[str], brokers: Collection[int], running: Mapping[int, Address]
) -> list[str]:
    """Returns the warnings about these protected topics. `brokers` includes those that are not running."""
    configs, unread = await describe_topics(session, topics)
    defaults = await _read_defaults(session, brokers, running)
    warnings = [*pin_warnings({name: topic.own for name, topic in configs.items()}, defaults)]
    if unread:
        warnings.append(f"could not read the configs of protected {topics_text(unread)}")
    if defaults.unasked:
        ids = first_names([*map(str, defaults.unasked)])
        warnings.append(f"could not ask broker {ids} for the defaults that protected topics inherit")
    return warnings


async def _read_defaults(
    session: Session, brokers: Collection[int], running: Mapping[int, Address]
) -> Defaults:
    cluster = (await cluster_defaults(session)).get(ConfigSource.DYNAMIC_DEFAULT_BROKER, {})
    responses = await session.call_each(
        running, lambda id: node_configs_request(str(id), *broker_keys(), synonyms=True)
    )
    levels, unasked = [cluster], set(brokers)
    applied: defaultdict[str, set[str]] = defaultdict(set)
    for id, response in responses.items():
        if not isinstance(response, Failure) and (values := described(response)):
            unasked.discard(id)
            levels.append(layers_of(response.results[0]).get(ConfigSource.DYNAMIC_BROKER, {}))
            in_effect = {name: text for name, text in values.items() if text is not None}
            for key, text in inherited({ConfigSource.STATIC_BROKER: in_effect}).items():
                applied[key].add(text)
    stored = {key: {level[name] for level in levels if name in level} for name, key in DEFAULT_KEYS.items()}
    cluster_wide = [key for name, key in DEFAULT_KEYS.items() if name in cluster]
    return Defaults(cluster_wide, stored, applied, sorted(unasked) if unasked or not brokers else None)


def pin_warnings(topics: Mapping[str, Values], defaults: Defaults) -> Iterator[str]:
    """Yields a warning for each group of topics that needs the same remedy. `topics` maps names to overrides."""
    groups: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    pins = {}
    for name, own in sorted(topics.items()):
        if keys := _dynamic_keys(own, defaults):
            pins[", ".join(keys)] = values = {key: _safest(key, defaults) for key in keys}
            groups[", ".join(keys), _obstacle(own, values, defaults)].append(name)
    for (inherited_keys, obstacle), names in groups.items():
        for part in in_parts(names, _TOPICS_PER_COMMAND):
            subject = f"topic {part[0]} inherits" if len(part) == 1 else f"topics {', '.join(part)} inherit"
            options = f"--topic={quote(','.join(part))} --add-config {quote(_pairs(pins[inherited_keys]))}"
            remedy = obstacle or f"To pin the safest values, run `quorate configs alter {options}`"
            yield (
                f"protected {subject} {inherited_keys} from dynamic defaults, which a restarting broker can "
                f"reject, and then delete messages. {remedy}"
            )


def _dynamic_keys(own: Values, defaults: Defaults) -> list[str]:
    """Returns the configs for which a topic relies on a dynamic default that a broker could reject.

    Unclean leader election is left out, because controllers apply it, and they never reject dynamic defaults.
    """
    policies = {own[POLICY]} if POLICY in own else defaults.values(POLICY)
    return [
        key
        for key, texts in defaults.stored.items()
        if key not in own and key != UNCLEAN_ELECTION and texts - {LOSSES[key].harmful}
        if any(may_apply(key, policy, own.get(TIERED)) for policy in policies)
    ]


def _safest(key: str, defaults: Defaults) -> str | None:
    """Returns the default that keeps at least as many messages as all others, or None if there is no such value."""
    values = defaults.values(key)
    candidates = sorted(value for value in values if value is not None)
    return next((new for new in candidates if all(keeps_messages(key, old, new) for old in values)), None)


def _obstacle(own: Values, pins: Mapping[str, str | None], defaults: Defaults) -> str:
    """Returns the advice for a topic whose configs no single command can pin, or "" if one can."""
    if defaults.unasked is not None:
        return "List the guardrails again when all brokers can be asked, for the values to pin"
    if POLICY not in own and len({frozenset(split_list(text)) for text in defaults.values(POLICY)}) > 1:
        return (
            f"The brokers' values of {POLICY} differ: lift the protection, and give each topic the right one"
        )
    if None in pins.values():
        return "A default is unreadable: lift the protection, and give each topic its own values"
    if not all(key in defaults.cluster_wide or keeps_messages(key, None, pin) for key, pin in pins.items()):
        # The guardrail would reject the pin: the controller cannot see the value in the brokers' files that it
        # replaces.
        return f"There is no cluster-wide default: lift the protection while you set {_pairs(pins)} on each topic"
    return ""


def _pairs(pins: Mapping[str, str | None]) -> str:
    return ",".join(f"{key}=[{value}]" if key == POLICY else f"{key}={value}" for key, value in pins.items())
