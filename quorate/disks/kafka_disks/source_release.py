"""Determines which keys of a ZooKeeper-mode broker's configuration its Kafka release ignored (pure).

Kafka ignores unknown keys, so a file can keep a wrong value for years. The offline migration must not put it into
effect. Neither ZooKeeper nor the disks record the release: the operator states it, or the file narrows it down.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.metadata.configs.java_values import split_list, split_listener
from quorate.metadata.configs.keys import base_name

_Configs = Mapping[str, str | None]


class Releases(NamedTuple):
    """The Kafka releases from `first` up to, but not including, `end`."""

    first: Release = (2, 0, 0)
    end: Release = (4, 0, 0)

    @classmethod
    def only(cls, release: Release) -> Releases:
        return cls(release, (release[0], release[1], release[2] + 1))

    def overlaps(self, other: Releases) -> bool:
        return self.first < other.end and other.first < self.end

    def includes(self, other: Releases) -> bool:
        return self.first <= other.first and other.end <= self.end


ADDRESS_KEYS: Final = ("host.name", "port", "advertised.host.name", "advertised.port")
SIMPLE_AUTHORIZER: Final = "kafka.security.auth.SimpleAclAuthorizer"
ACL_AUTHORIZER: Final = "kafka.security.authorizer.AclAuthorizer"

_KAFKA_2: Final = Releases(end=(3, 0, 0))
_READ_BY: Final = {
    **dict.fromkeys((*ADDRESS_KEYS, "quota.consumer.default", "quota.producer.default"), _KAFKA_2),
    "control.plane.listener.name": Releases((2, 2, 0)),
    "ssl.principal.mapping.rules": Releases((2, 2, 0)),
    "metrics.jmx.blacklist": Releases((2, 6, 0)),
    "metrics.jmx.whitelist": Releases((2, 6, 0)),
    "metrics.jmx.exclude": Releases((2, 7, 0)),
    "metrics.jmx.include": Releases((2, 7, 0)),
    "delegation.token.secret.key": Releases((2, 8, 0)),
    "auto.include.jmx.reporter": Releases((3, 4, 0)),
    "log.message.timestamp.after.max.ms": Releases((3, 6, 0)),
    "log.message.timestamp.before.max.ms": Releases((3, 6, 0)),
}
"""The keys that the migration translates or that decide a client's principal, if only some releases read them."""
_PREDECESSORS: Final = {
    "delegation.token.secret.key": "delegation.token.master.key",
    "metrics.jmx.exclude": "metrics.jmx.blacklist",
    "metrics.jmx.include": "metrics.jmx.whitelist",
    "log.message.timestamp.after.max.ms": "log.message.timestamp.difference.max.ms",
    "log.message.timestamp.before.max.ms": "log.message.timestamp.difference.max.ms",
}
_RELEASE: Final = re.compile(r"([0-9]{1,3})\.([0-9]{1,3})(?:\.([0-9]{1,3}))?(?:\.[0-9]{1,3})?(?:-IV[0-9])?")


def parse_release(text: str) -> Release | None:
    """Parses a Kafka release such as `2.8.2`, `2.8` or `2.8-IV1`. Returns None for other text."""
    match = _RELEASE.fullmatch(text.strip())
    return None if match is None else (int(match[1]), int(match[2]), int(match[3] or 0))


def required_releases(file: _Configs) -> dict[str, Releases]:
    """Returns the keys with whose values only some releases start, and those releases."""
    required = {}
    if file.get("authorizer.class.name") == SIMPLE_AUTHORIZER:
        required["authorizer.class.name"] = _KAFKA_2
    elif file.get("authorizer.class.name") == ACL_AUTHORIZER:
        required["authorizer.class.name"] = Releases((2, 4, 0))
    for key in ("inter.broker.protocol.version", "log.message.format.version"):
        if version := parse_release(file.get(key) or ""):
            required[key] = Releases((version[0], version[1], 0))
    if (file.get("principal.builder.class") or "").endswith(".auth.DefaultPrincipalBuilder"):
        required["principal.builder.class"] = _KAFKA_2
    return required


def possible_releases(file: _Configs, stated: Release | None = None) -> Releases:
    """Returns the releases that a broker can have run. A file with which no release starts rules out none."""
    if stated is not None:
        return Releases.only(stated)
    limits = [Releases(), *required_releases(file).values()]
    common = Releases(max(limit.first for limit in limits), min(limit.end for limit in limits))
    return common if common.first < common.end else Releases()


def ignored_keys(file: _Configs, releases: Releases) -> tuple[str, ...]:
    """Returns the keys that none of these releases reads."""
    return tuple(key for key in file if not _READ_BY.get(base_name(key), releases).overlaps(releases))


def ambiguous_keys(values: _Configs, releases: Releases) -> dict[str, tuple[str, ...]]:
    """Returns the keys whose effective value differs among these releases, each with the old keys that may set it.

    A hidden value may differ from any other. A newer key without its predecessor counts as read, since it was
    presumably written for a release that has it.
    """

    def is_uncertain(readers: Releases) -> bool:
        return readers.overlaps(releases) and not readers.includes(releases)

    ambiguous = moved_addresses(values) if is_uncertain(_KAFKA_2) else {}
    for key, old_key in _PREDECESSORS.items():
        has_both = key in values and old_key in values
        if (
            has_both
            and is_uncertain(_READ_BY[key])
            and (values[key] is None or values[key] != values[old_key])
        ):
            ambiguous[key] = (old_key,)
    return ambiguous


def derived_listeners(values: _Configs) -> dict[str, str]:
    """Returns the values of `listeners` and `advertised.listeners` that Kafka 2 derives from `ADDRESS_KEYS`."""
    derived = {}
    host, port = values.get("host.name"), values.get("port", "9092")
    if "listeners" not in values and values.keys() & {"host.name", "port"}:
        derived["listeners"] = _plaintext(host or "", port)
    if "advertised.listeners" not in values and values.keys() & {"advertised.host.name", "advertised.port"}:
        derived["advertised.listeners"] = _plaintext(
            values.get("advertised.host.name", host) or "", values.get("advertised.port", port)
        )
    return derived


def moved_addresses(values: _Configs) -> dict[str, tuple[str, ...]]:
    """Returns the listener keys in which Kafka 2 and Kafka 3 differ, each with the old keys that cause it."""
    in_kafka_3 = [split_listener(entry) for entry in split_list(values.get("listeners", "PLAINTEXT://:9092"))]
    causes = {"listeners": ADDRESS_KEYS[:2], "advertised.listeners": ADDRESS_KEYS[2:]}
    return {
        key: tuple(old_key for old_key in causes[key] if old_key in values)
        for key, listener in derived_listeners(values).items()
        if [split_listener(listener)] != in_kafka_3
    }


def _plaintext(host: str, port: str | None) -> str:
    return f"PLAINTEXT://[{host.strip('[]')}]:{port}" if ":" in host else f"PLAINTEXT://{host}:{port}"
