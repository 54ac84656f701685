"""Reports the keys in a node's or client's configuration that Quorate does not use.

A key that Kafka ignores, or that has no effect here, gets a warning; its value is not validated. A controller gives
harmless ones a line together, so that they do not hide the others. These are errors:

- Kafka's keys that ask for security which Quorate does not give, where Kafka would use them;
- a misspelt security key, if the right one is missing: the protection would be missing too;
- an unknown key that begins with `quorate.`.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from quorate.metadata.configs.keys import BROKER_KEYS, base_name
from quorate.metadata.configs.spelling import closest
from quorate.network.addresses import SecurityProtocol
from quorate.network.security.settings import KEY_ALIAS, REFUSED, listener_prefix, uses
from quorate.network.security.settings import USED as SECURITY_KEYS
from quorate.server.config.settings import OWN_PREFIX, Reader, SettingProblem, closest_key

BUILT_IN_CLASSES: Final = frozenset(
    f"org.apache.kafka.common.security.{name}"
    for name in (
        "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
        "authenticator.DefaultKafkaPrincipalBuilder",
        "authenticator.DefaultLogin",
        "authenticator.SaslClientCallbackHandler",
        "kerberos.KerberosClientCallbackHandler",
        "kerberos.KerberosLogin",
        "plain.internals.PlainServerCallbackHandler",
        "scram.internals.ScramServerCallbackHandler",
        "ssl.DefaultSslEngineFactory",
    )
)
"""The classes that Kafka uses by default. Quorate does what they do."""

_ACCESS_KEYS: Final = frozenset({
    "allow.everyone.if.no.acl.found", "authorizer.class.name", "inter.broker.listener.name",
    "listener.security.protocol.map", "principal.builder.class", "security.inter.broker.protocol", "super.users",
})  # fmt: skip
"""The security keys of a node that matter with every protocol."""

_LIBRDKAFKA_EQUIVALENTS: Final[Mapping[str, str]] = {
    "sasl.password": "sasl.jaas.config",
    "sasl.username": "sasl.jaas.config",
    "ssl.ca.location": "ssl.truststore.location",
    "ssl.ca.pem": "ssl.truststore.certificates",
    "ssl.certificate.location": "ssl.keystore.location",
    "ssl.certificate.pem": "ssl.keystore.certificate.chain",
    "ssl.key.location": "ssl.keystore.location",
    "ssl.key.pem": "ssl.keystore.key",
}
"""Security keys of librdkafka, and Java's keys for the same purpose."""

_IGNORED_BECAUSE: Final[Mapping[str, str]] = {
    "controller.quorum.append.linger.ms": "records are batched while the disk flushes, without a linger time",
    "max.connections": "set quorate.max.connections",
    "sasl.mechanism": "it is for clients; a node has sasl.enabled.mechanisms",
    "security.protocol": "it is for clients; listener.security.protocol.map gives the protocols of a node",
    "socket.request.max.bytes": "set quorate.max.frame.bytes",
    "queued.max.requests": "set quorate.max.in.flight.requests.per.connection",
    "zookeeper.connect": "a node with process.roles belongs to a quorum of controllers",
}

_KAFKA_IGNORES_TOO: Final = "ignored, as on a Kafka controller"
_JAVA_TUNING: Final = "ignored, because they size Kafka's threads and buffers"
_TUNING_KEY: Final = re.compile(r"num\.(io|network)\.threads|socket\.(send|receive)\.buffer\.bytes")
_KAFKA_CONTROLLER_KEY: Final = re.compile(
    r"(allow|authori[sz]\w+|client\.quota|connections?|controller|delegation|early|internal\.metadata|kafka\.metrics"
    r"|max\.connections?|metadata|metrics?|principal|queued|quota|request|sasl|security|server|socket|ssl|super|unstable)"
    r"(\..*)?"
)
"""Matches the keys that a Kafka controller may apply. Those that Quorate ignores keep a warning of their own."""

REMOVED_KEYS: Final = frozenset({
    "advertised.host.name",
    "advertised.port",
    "broker.id.generation.enable",
    "control.plane.listener.name",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "eligible.leader.replicas.enable",
    "enable.zookeeper.id.generation",
    "host.name",
    "inter.broker.protocol.version",
    "leader.imbalance.per.broker.percentage",
    "log.message.downconversion.enable",
    "log.message.format.version",
    "log.message.timestamp.difference.max.ms",
    "offsets.commit.required.acks",
    "password.encoder.cipher.algorithm",
    "password.encoder.iterations",
    "password.encoder.key.length",
    "password.encoder.keyfactory.algorithm",
    "password.encoder.old.secret",
    "password.encoder.secret",
    "port",
    "reserved.broker.max.id",
})  # fmt: skip
"""Keys of older Kafka releases that may still be in a file."""


def _check_listener_of(reader: Reader, key: str) -> None:
    protocols = reader.values.get("listener.security.protocol.map")
    if protocols is None:  # It is invalid, so any listener may need the key.
        return
    named = [name for name in protocols if key.startswith(listener_prefix(name))]
    if not named:
        reader.warn_unused(key, "no listener of that name is configured, so this key has no effect")
    elif not uses(protocols[named[0]], base_name(key)):
        is_own = any(listener.name == named[0] for listener in reader.values.get("listeners") or ())
        why = f"that listener uses {protocols[named[0]].name}, so this key has no effect"
        reader.warn_unused(key, why, "" if is_own else _KAFKA_IGNORES_TOO)
    elif base_name(key).startswith("ssl.") and not any(
        key == listener_prefix(name) + base_name(key) for name in named
    ):
        reader.warn_unused(
            key,
            f"TLS keys have no mechanism, so it has no effect; write {listener_prefix(named[0])}{base_name(key)}",
        )


def check_unused(reader: Reader, key: str, used: frozenset[str], role: str) -> None:
    """Records a warning or a problem for a key of a node that is not in `used`."""
    if key in used or key == "controller.quorum.voters" or key.startswith("config.providers."):
        return
    base = base_name(key)
    if base in REFUSED:
        check_unsupported(reader, key, _protocols_for(reader, key))
    elif base in SECURITY_KEYS or base == KEY_ALIAS:
        _check_listener_of(reader, key)
    elif key in _IGNORED_BECAUSE:
        reader.warn_unused(key, f"this Kafka key is ignored: {_IGNORED_BECAUSE[key]}")
    elif key == "quorate.former.principal.spelling.enable":
        reader.warn_unused(key, "this key is ignored: a principal has only the rights of Kafka's spelling")
    elif key in REMOVED_KEYS or key.startswith("zookeeper."):
        reader.warn_unused(
            key, "this key is ignored; newer Kafka releases do not have it either", _KAFKA_IGNORES_TOO
        )
    elif key in BROKER_KEYS.by_name or key.startswith("listener.name."):
        reader.warn_unused(key, "this Kafka key has no effect on this node and is ignored", _group_of(key))
    else:
        protective = _ACCESS_KEYS | security_keys(_protocols_for(reader, key))
        check_unknown(
            reader, key, used if key.startswith(OWN_PREFIX) else used | BROKER_KEYS.keys(), protective, role
        )


def _group_of(key: str) -> str:
    """Returns the group of an ignored key. It has none if it may limit or protect something, even if it is misspelt."""
    if _TUNING_KEY.fullmatch(key):
        return _JAVA_TUNING
    may_matter = _KAFKA_CONTROLLER_KEY.fullmatch(key) or key.startswith("listener.name.")
    return "" if may_matter and "inter.broker" not in key else _KAFKA_IGNORES_TOO


def grouped(warnings: Iterable[SettingProblem], file: str) -> Iterator[SettingProblem]:
    """Yields one warning for each group, and then those that have none."""
    groups: dict[str, list[SettingProblem]] = {}
    for warning in warnings:
        groups.setdefault(warning.group, []).append(warning)
    for group, members in sorted(groups.items(), reverse=True):
        if group and len(members) > 1:
            why = f"{group}: {', '.join(member.key for member in members)}"
            yield SettingProblem(origin=file, key=f"{len(members)} keys", why=why, is_warning=True)
        else:
            yield from members


def check_unsupported(reader: Reader, key: str, protocols: Collection[SecurityProtocol]) -> None:
    """Checks a key of `REFUSED`. `protocols`: those of the connections that it would apply to."""
    text, base = reader.raw.texts[key].value.strip(), base_name(key)
    if not text:
        return
    if text in BUILT_IN_CLASSES:
        reader.warn_unused(key, "this key is ignored: it names Kafka's default, which is built in")
    elif any(base in _ACCESS_KEYS or uses(protocol, base) for protocol in protocols):
        reader.problem(key, REFUSED[base])
    else:
        reader.warn_unused(key, "this key is ignored: it applies to no connection of this process")


def check_unknown(
    reader: Reader, key: str, known_keys: Collection[str], protective: Collection[str], role: str
) -> None:
    """Checks a key that is not in `known_keys`. Misspelling one of the `protective` security keys is an error."""
    suggestion = _LIBRDKAFKA_EQUIVALENTS.get(key) or closest_key(key, known_keys)
    if key.startswith("-"):
        reader.problem(key, "It is a command-line option. In a file, write only KEY=VALUE.", hide=True)
    elif key.startswith(OWN_PREFIX):
        reader.unknown(key, suggestion, role)
    elif _belongs_to_other_program(key, known_keys):
        reader.warn_unused(
            key,
            f"this key has a prefix that Kafka does not use; it has no effect on this {role}",
            _group_of(key),
        )
    elif suggestion is None or reader.given(suggestion):
        reader.warn_unused(key, f"a {role} has no such key, so it is ignored, as in Kafka", _group_of(key))
    elif suggestion in protective:
        reader.unknown(key, suggestion, role)
    else:
        reader.misspelt(key, suggestion, role)


def security_keys(protocols: Collection[SecurityProtocol]) -> frozenset[str]:
    """The TLS and SASL keys that matter to one of these protocols."""
    keys = SECURITY_KEYS | REFUSED.keys()
    return frozenset(key for key in keys if any(uses(protocol, key) for protocol in protocols))


def _protocols_for(reader: Reader, key: str) -> Collection[SecurityProtocol]:
    """The protocols of the listeners that a key applies to; all protocols if the listeners are invalid."""
    protocols = reader.values.get("listener.security.protocol.map")
    listeners = reader.values.get("listeners")
    if protocols is None or listeners is None:
        return list(SecurityProtocol)
    names = [
        *(listener.name for listener in listeners),
        *(reader.values.get("controller.listener.names") or ()),
    ]
    if key.startswith("listener.name."):
        names = [name for name in names if key.lower().startswith(listener_prefix(name))]
    return [protocols[name] for name in names if name in protocols]


def _belongs_to_other_program(key: str, known_keys: Iterable[str]) -> bool:
    """Whether the key's first word is unlike that of every known key: `confluent.license`, but not `brokr.id`."""
    first, dot, _ = key.partition(".")
    prefixes = {name.partition(".")[0] for name in known_keys}
    return bool(dot) and closest(first, prefixes) is None
