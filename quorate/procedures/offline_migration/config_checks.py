"""Compares the running broker, controller and inherited topic configs with those of the ZooKeeper-mode brokers, for
`migrate offline verify` (pure).
"""

import functools
from collections.abc import Collection, Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.client.hold import HOLD, HOLD_MS
from quorate.controller.mixed.compared_settings import (
    AUTHORIZER,
    MIGRATED_KEYS,
    POLICIES,
    SUPER_USERS,
    TOKEN_SECRET,
    ComparedSettings,
)
from quorate.controller.mixed.settings_check import Difference, Handover, shown
from quorate.controller.mixed.settings_check import differences as settings_differences
from quorate.disks.kafka_disks.effective import (
    LISTENER_KEYS,
    ONLY_DYNAMIC,
    OVERRIDE_PREFIX,
    UNCLEAN_ELECTION,
    Configs,
    known,
)
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.effective import NodeConfigs, effective_topic_value
from quorate.metadata.configs.java_values import (
    listener_name,
    split_list,
)
from quorate.metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS, key_for
from quorate.procedures.offline_migration import controller_config, server_properties
from quorate.procedures.offline_migration.formats import BrokerPlan, Manifest
from quorate.zookeeper.kafka_znodes.issues import FindingCollector

_MAP: Final = "listener.security.protocol.map"
_KRAFT_KEYS: Final = (*server_properties.FIXED_KEYS, "sasl.mechanism.controller.protocol")
_CONTROLLER_KEYS: Final = frozenset({*MIGRATED_KEYS, "min.insync.replicas", UNCLEAN_ELECTION}) - {AUTHORIZER}
"""The keys that are compared on controllers. The authorizer is checked separately, and brokers apply the other
topic defaults.
"""
_RETENTION: Final = ("retention.ms", "retention.bytes")


@attrs.frozen
class RunningConfigs:
    """The effective configs of a node or a topic, as DescribeConfigs reports them."""

    values: Configs
    given: frozenset[str] = frozenset()
    """The keys whose value is not Kafka's default."""
    hidden: frozenset[str] = frozenset()
    """The keys whose value is not shown. Another key without a value is not in force."""


class BrokerCheck:
    """Compares one broker's running configuration with its old one. `accepted` has the keys changed on purpose."""

    def __init__(
        self, manifest: Manifest, plan: BrokerPlan, running: RunningConfigs, accepted: Collection[str]
    ) -> None:
        self._id, self._running = plan.id, running
        self._old = manifest.old_config(plan)
        self._expected = server_properties.migrated_values(self._old, manifest.target)
        self._node = NodeConfigs(static=known(self._expected))
        chosen = (
            key.removeprefix(OVERRIDE_PREFIX) for key in running.values if key.startswith(OVERRIDE_PREFIX)
        )
        # Throttles are in no file. The comparison of the stored configs covers them.
        self._skipped = {*accepted, *chosen, *self.held, *_KRAFT_KEYS, *ONLY_DYNAMIC}
        self._skipped.update(
            key
            for key, value in self._expected.items()
            if value is None
            or "${" in value
            or not server_properties.is_accepted(key, value, manifest.target)
        )
        names = split_list(running.values.get("controller.listener.names"))
        self._controllers = {"CONTROLLER", *(name.upper() for name in names)}

    @property
    def held(self) -> list[str]:
        """The keys that `prepare` has raised for `verify`."""
        values = self._running.values
        return [key for key in HOLD if values.get(key) == str(HOLD_MS) != self._expected.get(key)]

    @property
    def hidden(self) -> list[str]:
        """Dynamic values that cannot be compared."""
        return [key for key, value in self._old.dynamic.items() if value is None]

    @functools.cached_property
    def changes_retention(self) -> bool:
        return any(map(is_about_retention, self.compare(listeners=False)[1]))

    def compare(self, *, listeners: bool) -> tuple[int, list[str]]:
        """Compares either the listener keys or all others. Returns the number of keys and the differences."""
        # A dynamic value removes the synonyms that it overrides.
        shadowed = {
            synonym.name
            for key in self._old.dynamic
            if key in BROKER_KEYS
            for synonym in BROKER_KEYS[key].synonyms
        }
        prefixes = ("controller.", *(f"listener.name.{name.lower()}." for name in self._controllers))
        keys = [
            key
            for key in sorted({*self._expected, *self._running.given})
            if (key in LISTENER_KEYS) == listeners
            and not (key in self._skipped or key.startswith(prefixes))
            and (key in self._old.dynamic or key not in shadowed)
            and key_for(ResourceType.BROKER, key) is not None
        ]
        differences = [difference for key in keys for difference in self._difference(key)]
        lost = [] if listeners else [key for key in self.hidden if key not in self._running.values]
        return len(keys), differences + [f"broker {self._id}: {key} is missing" for key in lost]

    def inherited(self, topic: str, overrides: Mapping[str, str], running: RunningConfigs) -> Iterator[str]:
        """Yields the differences in the defaults that a topic inherits from this broker."""
        for name, value in known(running.values).items():
            if name in overrides or name not in TOPIC_KEYS:
                continue
            synonyms = {synonym.name for synonym in TOPIC_KEYS[name].synonyms}
            is_known = not synonyms.isdisjoint(self._expected) or (
                bool(synonyms) and (name in running.given or name in _RETENTION)
            )
            expected = effective_topic_value(name, {}, self._node) if is_known else None
            if (
                expected is not None
                and synonyms.isdisjoint(self._skipped)
                and _canonical_topic_value(name, expected) != _canonical_topic_value(name, value)
            ):
                yield f"topic {topic}: {name} is {value} on broker {self._id} instead of {expected}"

    def may_delete(self, overrides: Mapping[str, str]) -> bool:
        """Whether the old broker's retention applied to a topic."""
        policy, *limits = (
            effective_topic_value(name, overrides, self._node) or ""
            for name in ("cleanup.policy", *_RETENTION)
        )
        return "${" in policy or (
            "delete" in policy and not all(limit.strip().startswith("-") for limit in limits)
        )

    def _difference(self, name: str) -> Iterator[str]:
        key = key_for(ResourceType.BROKER, name)
        assert key is not None
        default = key.default if key.name == name else None
        expected, actual = self._expected.get(name, default), self._running.values.get(name, default)
        if name in self._running.hidden:
            return
        if self._canonical(name, expected) != self._canonical(name, actual):
            yield f"broker {self._id}: {name} is {actual or 'not set'} instead of {expected or 'not set'}"

    def _canonical(self, name: str, value: str | None) -> object:
        key = key_for(ResourceType.BROKER, name)
        if name not in LISTENER_KEYS:
            return key.canonical(value) if key and value else ""
        entries = (entry.replace(" ", "").upper() for entry in split_list(value))
        return {entry for entry in entries if name != _MAP or listener_name(entry) not in self._controllers}


def controller_differences(
    manifest: Manifest, controllers: Mapping[int, RunningConfigs], accepted: Collection[str]
) -> tuple[int, list[str]]:
    """Compares the controllers' configs with the old brokers'. Returns the number of values and the differences."""
    old_configs = [manifest.old_config(broker) for broker in manifest.brokers]
    new = [server_properties.migrated_values(old, manifest.target) for old in old_configs]
    expected = controller_config.merge_broker_settings(new, FindingCollector(frozenset()))
    before = ComparedSettings.of(-1, expected)
    keys = _CONTROLLER_KEYS - {*accepted, *(key for key, value in known(expected).items() if "${" in value)}
    if not manifest.tokens:
        keys -= {TOKEN_SECRET}
    compared, differences = 0, list[str]()
    for id, running in controllers.items() if old_configs else ():
        texts = {key: running.values.get(key) for key in running.given}
        texts[AUTHORIZER] = before.values[AUTHORIZER]
        compared += len(keys)
        differences += (
            f"controller {id}: {diff.key} is {shown(diff.key, diff.new)} instead of {shown(diff.key, diff.old)}"
            for diff in settings_differences(ComparedSettings.of(id, texts), before, Handover.MIGRATION)
            if diff.key in keys and _is_unintended(diff)
        )
    return compared, differences


def _is_unintended(difference: Difference) -> bool:
    """Returns whether to report a difference. Extra super users, another policy class and a new secret are allowed."""
    if difference.key in (SUPER_USERS, TOKEN_SECRET, *POLICIES):
        return difference.blocks(Handover.MIGRATION)
    return difference.is_certain


def is_about_retention(difference: str) -> bool:
    return difference.partition(": ")[2].removeprefix("log.").startswith(("retention.", "cleanup.policy"))


def _canonical_topic_value(name: str, value: str) -> str:
    return "-1" if name in _RETENTION and value.strip().startswith("-") else TOPIC_KEYS[name].canonical(value)
