"""Refuses the requests that violate a guardrail: protected topics and limits.

The guardrails from before a request apply to all of it, so lifting one always takes a request of its own.

A refusal has the code POLICY_VIOLATION. A value in a broker's configuration file cannot be compared. So if a protected
topic inherits seven days from there, even 30 days are refused, and only unlimited retention is accepted. Configs that
discard no messages, such as segment.ms and local.retention.ms, may change, and a new topic may have any retention.

A replication factor or min.insync.replicas that is below its floor can rise, but not fall. Without a dynamic value, the
controller compares with its own min.insync.replicas, although the brokers' files may have a higher one.
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Final, NoReturn, Protocol

from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.result import reject
from quorate.controller.wording import one_line
from quorate.metadata.configs.java_values import MAX_INT
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.configs.losses import (
    DEFAULT_KEYS,
    LOSSES,
    POLICY,
    RETENTIONS,
    TIERED,
    UNCLEAN_ELECTION,
    keeps_messages,
    known_value,
    may_apply,
)
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.configs import BROKER, CLUSTER, TOPIC, Resource
from quorate.metadata.image.guardrails import (
    INTERNAL_TOPICS,
    PREFIX,
    GuardrailKind,
    Guardrails,
    Violation,
    refusal_message,
    why_invalid,
)
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.isr_conditions import parse_min_isr

_Changes = Mapping[str, str | None]
_STEM: Final = PREFIX.removesuffix(".")
"""It also matches misspellings such as `quorate.guardrails.`, which would pass for a plugin's keys."""


class _NodeConfig(Protocol):
    @property
    def node_id(self) -> int: ...
    @property
    def static(self) -> Mapping[str, str]: ...


class GuardContext(Protocol):
    """The part of a `Context` that the checks of configs need. `history restore` runs them outside a controller."""

    @property
    def image(self) -> MetadataImage: ...
    @property
    def guardrails(self) -> Guardrails: ...
    @property
    def config(self) -> _NodeConfig: ...
    @property
    def violations(self) -> list[Violation]: ...


def refuse(
    context: GuardContext, key: str, what: str, code: ErrorCode = ErrorCode.policy_violation
) -> NoReturn:
    """Rejects one item of a request, and says how to lift the guardrail. `what` is a sentence without its period."""
    context.violations.append(Violation(key, what))
    reject(code, refusal_message(key, what))


def enforce(context: Context, violation: Violation | None) -> None:
    if violation is not None:
        refuse(context, violation.key, violation.what)


def check_partition_counts(context: Context, topic: str, *, in_topic: int, in_request: int) -> None:
    """Checks the caps. `in_request` counts the new partitions of this topic and of the accepted ones before it."""
    for kind, holder, count in (
        (GuardrailKind.MAX_TOPIC_PARTITIONS, f"Topic '{topic}'", in_topic),
        (
            GuardrailKind.MAX_PARTITIONS,
            f"With topic '{topic}', the cluster",
            context.image.topics.partition_count + in_request,
        ),
    ):
        cap = context.guardrails.limit(kind)
        if cap is not None and count > cap and topic not in INTERNAL_TOPICS:
            what = f"{holder} would have {count} partitions, and the limit is {cap}"
            refuse(context, kind.key(), what)


def check_min_isr(context: GuardContext, resource: Resource, text: str | None, before: int = MAX_INT) -> None:
    """Rejects a min.insync.replicas for a topic or broker that is below the guardrail's minimum.

    `text` is None if the value comes from the brokers' configuration files, which cannot be checked. If the previous
    value, `before`, was already below the minimum, the new one only must not be lower than that.
    """
    type_, name = resource
    floor = context.guardrails.limit(GuardrailKind.MIN_INSYNC_REPLICAS)
    if floor is None or text is None or name in INTERNAL_TOPICS:
        return
    if parse_min_isr(text, default=0) < min(floor, before):
        holder = f"Topic '{name}'" if type_ == TOPIC else f"Broker {name}" if name else "The cluster"
        what = f"{holder} would have {MIN_ISR}={one_line(text)}; set it to at least {floor}"
        refuse(context, GuardrailKind.MIN_INSYNC_REPLICAS.key(), what)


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

    def __init__(self, context: GuardContext) -> None:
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
                self._check_min_isr(resource, value)
            elif key in (LOSSES if type_ == TOPIC else DEFAULT_KEYS):
                self._check_loss(resource, key, value)
                if key == TIERED and known_value(key, value) == "true":
                    self._check_tiering(resource, changes)
        self._accepted[resource] = changes
        (self._heirs if type_ == TOPIC else self._node_values).clear()

    def _check_min_isr(self, resource: Resource, value: str | None) -> None:
        """Checks a change of min.insync.replicas against the guardrail's minimum.

        If no value was stored before, the brokers' files may have a higher one than this controller's file. So the
        controller's own value does not pass as "unchanged".
        """
        static = self._context.config.static.get(MIN_ISR, "1")
        for old, new in self._effective(resource, MIN_ISR, value):
            before = parse_min_isr(static) + 1 if old is None else parse_min_isr(old, default=MAX_INT)
            check_min_isr(self._context, resource, static if new is None else new, before)

    def _check_loss(self, resource: Resource, key: str, value: str | None) -> None:
        topic_key = DEFAULT_KEYS.get(key, key)
        for old, new in self._effective(resource, key, value):
            if not keeps_messages(topic_key, old, new):
                topic = resource[1] if resource[0] == TOPIC else self._heir(topic_key)
                self._refuse_if_protected(topic, f"changing {key} from {_shown(old)} to {_shown(new)}")

    def _check_tiering(self, topic: Resource, changes: _Changes) -> None:
        """Checks a topic that gets tiered storage, which applies the retention even without the policy `delete`."""
        for key in RETENTIONS:
            if not all(may_apply(key, policy, None) for policy, _ in self._effective(topic, POLICY, None)):
                values = self._effective(topic, key, changes.get(key, self._stored(topic, key)))
                if not all(keeps_messages(key, None, new) for _, new in values):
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
        broker_key = LOSSES[key].default_key if key in LOSSES else key
        default = TOPIC_KEYS[key].default if broker_key is None else None
        if key == UNCLEAN_ELECTION:  # controllers apply it themselves
            default = self._context.config.static.get(key, TOPIC_KEYS[key].default)
        if broker_key is not None and resource != CLUSTER:
            default = self._stored(CLUSTER, broker_key, default)
        defaults = [default]
        if broker_key is not None and resource[0] == TOPIC:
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
        return may_apply(key, self._stored(topic, POLICY), self._stored(topic, TIERED))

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


def _shown(text: str | None) -> str:
    return "the unknown value in the brokers' own files" if text is None else f"'{one_line(text)}'"
