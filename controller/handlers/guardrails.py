"""Refuses the requests that violate a guardrail: protected topics and limits.

The guardrails from before a request apply to all of it, so lifting one always takes a request of its own.
"""

import math
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Final, NoReturn

from quorate.controller.handlers.context import MIN_ISR, UNCLEAN_ELECTION, Context
from quorate.controller.handlers.result import reject
from quorate.controller.wording import one_line
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.configs.validators import ConfigValue
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.configs import BROKER, CLUSTER, TOPIC, Resource
from quorate.metadata.image.guardrails import (
    INTERNAL_TOPICS,
    PREFIX,
    Kind,
    Violation,
    refusal_message,
    why_invalid,
)

_Changes = Mapping[str, str | None]
_STEM: Final = PREFIX.removesuffix(".")
"""It also matches misspellings such as `quorate.guardrails.`, which would pass for a plugin's keys."""
_POLICY: Final = "cleanup.policy"
_TIERED: Final = "remote.storage.enable"
_HARMFUL_SWITCHES: Final = {
    UNCLEAN_ELECTION: True,
    _TIERED: False,
    "remote.log.delete.on.disable": True,
}
GUARDED_DEFAULTS: Final = {
    "log.cleanup.policy": "cleanup.policy",
    "log.retention.ms": "retention.ms",
    "log.retention.bytes": "retention.bytes",
    "log.cleaner.delete.retention.ms": "delete.retention.ms",
    "log.cleaner.min.compaction.lag.ms": "min.compaction.lag.ms",
    UNCLEAN_ELECTION: UNCLEAN_ELECTION,
}
"""The broker configs that can discard messages, with their topic configs. Their other synonyms are not dynamic."""
_BROKER_KEYS: Final = {topic_key: broker_key for broker_key, topic_key in GUARDED_DEFAULTS.items()}
_RETENTIONS: Final = ("retention.ms", "retention.bytes")
_NEEDED_POLICIES: Final = {
    **dict.fromkeys(_RETENTIONS, "delete"),
    "delete.retention.ms": "compact",
    "min.compaction.lag.ms": "compact",
}
"""The cleanup policy without which a config has no effect on local storage."""


def refuse(context: Context, key: str, what: str, code: ErrorCode = ErrorCode.policy_violation) -> NoReturn:
    """Rejects one item of a request, and says how to lift the guardrail. `what` is a sentence without its period."""
    context.violations.append(Violation(key, what))
    reject(code, refusal_message(key, what))


def enforce(context: Context, violation: Violation | None) -> None:
    if violation is not None:
        refuse(context, violation.key, violation.what)


def check_partition_counts(context: Context, topic: str, *, in_topic: int, in_request: int) -> None:
    """Checks the caps. `in_request` counts the new partitions of this topic and of the accepted ones before it."""
    for kind, holder, count in (
        (Kind.MAX_TOPIC_PARTITIONS, f"Topic '{topic}'", in_topic),
        (
            Kind.MAX_PARTITIONS,
            f"With topic '{topic}', the cluster",
            context.image.topics.partition_count + in_request,
        ),
    ):
        cap = context.guardrails.limit(kind)
        if cap is not None and count > cap and topic not in INTERNAL_TOPICS:
            what = f"{holder} would have {count} partitions, and the limit is {cap}"
            refuse(context, kind.key(), what)


def check_min_isr(context: Context, resource: Resource, text: str | None) -> None:
    """Checks the min.insync.replicas that a topic or broker would have. None is a value in the brokers' own files."""
    type_, name = resource
    floor = context.guardrails.limit(Kind.MIN_INSYNC_REPLICAS)
    if floor is None or text is None or name in INTERNAL_TOPICS:
        return
    value = _parsed(MIN_ISR, text)
    if not isinstance(value, int) or value < floor:
        holder = f"Topic '{name}'" if type_ == TOPIC else f"Broker {name}" if name else "The cluster"
        what = f"{holder} would have {MIN_ISR}={one_line(text)}; set it to at least {floor}"
        refuse(context, Kind.MIN_INSYNC_REPLICAS.key(), what)


def validate_keys(resource: Resource, current: Mapping[str, str], changes: _Changes) -> None:
    """Rejects a guardrail that would have no effect. An unchanged one is validated only when it is sent alone."""
    for key, value in changes.items():
        if key.startswith(_STEM) and value is not None and (len(changes) == 1 or current.get(key) != value):
            reason = why_invalid(key, value)
            if resource != CLUSTER:
                reason = "it must be a cluster-wide broker config (--entity-type brokers --entity-default)"
            if reason is not None:
                reject(ErrorCode.invalid_config, f"Invalid guardrail {one_line(key)}: {reason}.")


class ConfigGuard:
    """Checks the config changes of one request, each on top of those that were accepted before it.

    Otherwise a request could delete a topic's override in favor of a harmless default, and also lower that default.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self._accepted: dict[Resource, _Changes] = {}
        # Caches by key. Without them a request would cost the product of its topics and the brokers.
        self._node_values: dict[str, list[str | None]] = {}
        self._heirs: dict[str, str | None] = {}

    def admit(self, resource: Resource, changes: _Changes) -> None:
        """Refuses the valid changes of a resource, or records them as accepted."""
        type_ = resource[0]
        if type_ not in (TOPIC, BROKER):
            return
        for key, value in sorted(changes.items()):
            if value == self._stored(resource, key):
                continue
            if key == MIN_ISR:
                for _, new in self._effective(resource, key, value):
                    check_min_isr(self._context, resource, new)
            elif type_ == TOPIC and (key in _BROKER_KEYS or key in _HARMFUL_SWITCHES):
                self._check_loss(resource, key, value)
                if key == _TIERED and _parsed(key, value):
                    self._check_tiering(resource, changes)
            elif type_ == BROKER and key in GUARDED_DEFAULTS:
                self._check_loss(resource, key, value)
        self._accepted[resource] = changes
        (self._heirs if type_ == TOPIC else self._node_values).clear()

    def _check_loss(self, resource: Resource, key: str, value: str | None) -> None:
        topic_key = GUARDED_DEFAULTS.get(key, key)
        for old, new in self._effective(resource, key, value):
            if not _keeps_messages(topic_key, old, new):
                topic = resource[1] if resource[0] == TOPIC else self._heir(topic_key)
                self._refuse_if_protected(topic, f"changing {key} from {_shown(old)} to {_shown(new)}")

    def _check_tiering(self, topic: Resource, changes: _Changes) -> None:
        """Checks a topic that gets tiered storage, which applies the retention even without the policy `delete`."""
        if any(_lacks(policy, "delete") for policy, _ in self._effective(topic, _POLICY, None)):
            for key in _RETENTIONS:
                values = self._effective(topic, key, changes.get(key, self._stored(topic, key)))
                if not all(_keeps_messages(key, None, new) for _, new in values):
                    self._refuse_if_protected(topic[1], f"enabling tiered storage without {key}=-1")

    def _refuse_if_protected(self, topic: str | None, change: str) -> None:
        if topic is not None and (key := self._context.guardrails.protection(topic)):
            refuse(
                self._context, key, f"Topic '{topic}' is protected, and {change} could discard its messages"
            )

    def _effective(
        self, resource: Resource, key: str, value: str | None
    ) -> Iterator[tuple[str | None, str | None]]:
        """Yields the effective value before and after a change, for each default that a node may apply."""
        broker_key = _BROKER_KEYS.get(key, key)
        default = None
        if key in (MIN_ISR, UNCLEAN_ELECTION):  # controllers apply these themselves
            default = self._context.config.static.get(key, TOPIC_KEYS[key].default)
        if resource != CLUSTER:
            default = self._stored(CLUSTER, broker_key, default)
        defaults = [default]
        if not TOPIC_KEYS[GUARDED_DEFAULTS.get(key, key)].synonyms:
            defaults = [TOPIC_KEYS[key].default]
        elif resource[0] == TOPIC:
            if key not in self._node_values:
                values = (self._stored(node, broker_key, default) for node in self._nodes)
                self._node_values[key] = [*dict.fromkeys(values)]
            defaults += self._node_values[key]
        for inherited in dict.fromkeys(defaults):
            yield self._stored(resource, key, inherited), inherited if value is None else value

    def _stored(self, resource: Resource, key: str, default: str | None = None) -> str | None:
        before = self._context.image.configs.of(*resource).get(key)
        value = self._accepted.get(resource, {}).get(key, before)
        return default if value is None else value

    def _heir(self, key: str) -> str | None:
        """Returns a protected topic that a default affects. Its replicas can move, so every broker counts."""
        if key not in self._heirs:
            self._heirs[key] = next((name for name in self._protected if self._inherits(name, key)), None)
        return self._heirs[key]

    def _inherits(self, name: str, key: str) -> bool:
        topic = (TOPIC, name)
        if self._stored(topic, key) is not None:
            return False
        is_unused = key in _NEEDED_POLICIES and _lacks(self._stored(topic, _POLICY), _NEEDED_POLICIES[key])
        return not is_unused or _parsed(_TIERED, self._stored(topic, _TIERED)) is True

    @cached_property
    def _protected(self) -> list[str]:
        return [*filter(self._context.guardrails.protection, self._context.image.topics.names())]

    @cached_property
    def _nodes(self) -> list[Resource]:
        image = self._context.image
        controllers = (self._context.config.node_id, *image.cluster.registered_controllers)
        return [
            (BROKER, str(id)) for id in sorted({*image.cluster.brokers, *image.awaited_brokers, *controllers})
        ]


def _keeps_messages(key: str, old: str | None, new: str | None) -> bool:
    """Whether the new value of a topic config certainly keeps all that the old one did. None is an unknown value."""
    before, after = _parsed(key, old), _parsed(key, new)
    match after:
        case bool():
            return after == before or after != _HARMFUL_SWITCHES[key]
        case tuple():
            return set(after) <= set(before if isinstance(before, tuple) else ())
        case int():
            return _retention(after) >= _retention(before)
        case _:
            return False


def _lacks(text: str | None, policy: str) -> bool:
    """Whether a value of cleanup.policy is known, and lacks this policy."""
    policies = _parsed(_POLICY, text)
    return isinstance(policies, tuple) and policy not in policies


def _retention(value: ConfigValue) -> float:
    """Returns a limit of time or size. An unknown one may be unlimited."""
    return value if isinstance(value, int) and 0 <= value < 2**63 - 1 else math.inf


def _parsed(key: str, text: str | None) -> ConfigValue:
    """Returns None for an unknown value, such as the placeholder of a config provider."""
    return TOPIC_KEYS[key].parse(text) if TOPIC_KEYS[key].accepts(text) else None


def _shown(text: str | None) -> str:
    return "the unknown value in the brokers' own files" if text is None else f"'{one_line(text)}'"
