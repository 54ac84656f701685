"""Reports the keys in a node's or client's configuration that Quorate does not use.

A key that Kafka ignores, or that has no effect here, gets a warning; its value is not validated. These are errors:

- Kafka's keys that ask for security which Quorate does not give, where Kafka would use them;
- a misspelt security key, if the right one is missing: the protection would be missing too;
- an unknown key that begins with `quorate.`.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from quorate.metadata.configs.keys import BROKER_KEYS, base_name
from quorate.metadata.configs.spelling import closest
from quorate.network.addresses import SecurityProtocol
from quorate.network.security.settings import KEY_ALIAS, REFUSED, listener_prefix, uses
from quorate.network.security.settings import USED as SECURITY_KEYS
from quorate.server.config.settings import OWN_PREFIX, Reader, closest_key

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
        reader.warn_unused(key, f"that listener uses {protocols[named[0]].name}, so this key has no effect")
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
        reader.warn_unused(key, "this key is ignored; newer Kafka releases do not have it either")
    elif key in BROKER_KEYS.by_name or key.startswith("listener.name."):
        reader.warn_unused(key, "this Kafka key has no effect on this node and is ignored")
    else:
        protective = _ACCESS_KEYS | security_keys(_protocols_for(reader, key))
        check_unknown(
            reader, key, used if key.startswith(OWN_PREFIX) else used | BROKER_KEYS.keys(), protective, role
        )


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
            key, f"this key has a prefix that Kafka does not use; it has no effect on this {role}"
        )
    elif suggestion is None or reader.given(suggestion):
        reader.warn_unused(key, f"a {role} has no such key, so it is ignored, as in Kafka")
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
