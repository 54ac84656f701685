"""Merges a ZooKeeper-mode broker's static and dynamic configs into its effective configuration, for the offline
migration. It also redacts secrets, and lists the keys that the migration treats specially (pure).

In ZooKeeper mode, a broker starts with its dynamic configs. In KRaft mode it starts with its file, and applies them
as a live change. It rejects all of them if one is an illegal change: a thread count outside half to double the
file's value (KAFKA-20890), another advertised listener, or a listener's credentials. The new file therefore already
contains the dynamic values.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.disks.kafka_disks.source_release import (
    ADDRESS_KEYS,
    Releases,
    ambiguous_keys,
    ignored_keys,
    possible_releases,
)
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import base_name, key_for

Configs = Mapping[str, str | None]
"""Config values by key. A hidden value is None."""

UNCLEAN_ELECTION: Final = "unclean.leader.election.enable"
LISTENER_KEYS: Final = ("listeners", "advertised.listeners", "listener.security.protocol.map")

UNREAD_CONFIG_SOURCES: Final = (
    "a JAAS file, and --override or environment variables with which the old brokers were started"
)
"""The other sources of broker configuration, which no migration step reads."""

OVERRIDE_PREFIX: Final = "quorate.chosen."
"""The new file has this prefix + KEY for each `prepare --set KEY`. Brokers list unknown keys, so `verify` sees it."""

_THREADS: Final = (
    "background.threads", "log.cleaner.threads", "num.io.threads", "num.network.threads",
    "num.recovery.threads.per.data.dir", "num.replica.fetchers",
)  # fmt: skip
ONLY_DYNAMIC: Final = frozenset({
    "follower.replication.throttled.rate", "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
})  # fmt: skip
"""The keys that are never written to a file, where a throttle would outlast its reassignment."""
_NO_SECRETS: Final = frozenset({
    "advertised.host.name", "advertised.port", "allow.everyone.if.no.acl.found", "auto.include.jmx.reporter",
    "confluent.tier.enable", "confluent.tier.feature", "control.plane.listener.name", "host.name",
    "inter.broker.protocol.version", "log.message.timestamp.difference.max.ms", "port", "quota.consumer.default",
    "quota.producer.default", "super.users",
})  # fmt: skip
"""Keys that rules read, and that Kafka 4 does not define."""


@attrs.frozen(kw_only=True)
class OldConfig:
    """A broker's effective configuration in ZooKeeper mode, with its static and dynamic layers."""

    file: Configs = attrs.field(repr=False)
    defaults: Configs = attrs.field(repr=False)
    """The cluster's dynamic defaults."""
    dynamic: Configs = attrs.field(repr=False)
    """The broker's own values over the cluster's defaults."""
    values: Configs = attrs.field(repr=False)
    """The dynamic values over the file's, without `ignored`."""
    releases: Releases
    """The Kafka releases that the broker can have run."""
    ignored: tuple[str, ...]
    """The file's keys that none of them reads."""

    @property
    def ambiguous(self) -> dict[str, tuple[str, ...]]:
        """The result of `ambiguous_keys`. Secrets are not compared, so that a file and its inventory agree."""
        return ambiguous_keys({**self.values, **without_secrets(known(self.values))}, self.releases)

    def is_on(self, key: str) -> bool:
        return is_true(self.values.get(key))


def effective_config(
    broker_id: int | None, file: Configs, stored: Mapping[str, Configs], release: Release | None = None
) -> OldConfig:
    """Merges a broker's static and dynamic configuration. `broker_id` and `release` are None if unknown.

    `stored` has the dynamic configs by broker id, and the cluster defaults under the empty string.
    """
    merged = {**stored.get("", {}), **stored.get(str(broker_id), {})}
    # No release applies a dynamic value of an old address key.
    dynamic = {key: value for key, value in merged.items() if key not in (*ONLY_DYNAMIC, *ADDRESS_KEYS)}
    releases = possible_releases(file, release)
    ignored = ignored_keys(file, releases)
    values = {key: value for key, value in file.items() if key not in ignored} | dynamic
    return OldConfig(
        file=file,
        defaults=stored.get("", {}),
        dynamic=dynamic,
        values=values,
        releases=releases,
        ignored=ignored,
    )


def is_illegal_thread_change(key: str, present: str, new: str) -> bool | None:
    """Tells whether Kafka rejects this dynamic change of a thread count. Returns None for other keys, and for
    values that are not numbers.
    """
    values = present.strip(), new.strip()
    if base_name(key) not in _THREADS or not all(count.isdecimal() and len(count) < 10 for count in values):
        return None
    return not int(present) // 2 <= int(new) <= int(present) * 2


def without_secrets(settings: Mapping[str, str]) -> dict[str, str | None]:
    """Replaces the values of sensitive and unknown keys with None. An unknown key may be a plugin's password."""

    def is_shown(name: str) -> bool:
        key = key_for(ResourceType.BROKER, name)
        return name in _NO_SECRETS if key is None else not key.sensitive

    return {name: value if is_shown(name) else None for name, value in settings.items()}


def known(configs: Configs) -> dict[str, str]:
    return {key: value for key, value in configs.items() if value is not None}


def is_true(value: str | None) -> bool:
    return value is not None and value.strip().lower() == "true"
