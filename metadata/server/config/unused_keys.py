"""Keys of a node's file that no field reads: which are ignored, which are warned of, which are refused.

- Kafka's keys that this program has no use for are ignored, with a warning (their values are not judged);
- Kafka's keys that would change what an operator relies on, were they ignored, are refused, with the way out;
- keys of other programs (`confluent.…`, `cruise.control.…`) are ignored, with a warning;
- unknown keys are refused, with the nearest known one.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from quorate.metadata.configs.keys import BROKER_KEYS, base_name
from quorate.metadata.configs.spelling import closest
from quorate.metadata.network.security import settings as security
from quorate.metadata.network.security.settings import USED as SECURITY_KEYS
from quorate.metadata.network.security.settings import listener_prefix, uses
from quorate.metadata.server.config.settings import OWN_PREFIX, Reader

REFUSED_KEYS: Final[Mapping[str, str]] = {
    **security.REFUSED,
    "zookeeper.connect": "A node with process.roles belongs to a quorum of controllers. Remove this key; or "
    "remove process.roles and the controller.* keys, and this node is a broker in ZooKeeper mode.",
}
"""Keys of Kafka that, were they ignored, would silently take away what the operator relies on."""

_IGNORED_BECAUSE: Final[Mapping[str, str]] = {
    "controller.quorum.append.linger.ms": "records are gathered while the disk flushes; there is no linger",
    "max.connections": "set quorate.max.connections",
    "socket.request.max.bytes": "set quorate.max.frame.bytes",
    "queued.max.requests": "set quorate.max.in.flight.requests.per.connection",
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
"""Keys of older Kafka releases that may still stand in a file."""


def _check_listener_of(reader: Reader, key: str) -> None:
    protocols = reader.values.get("listener.security.protocol.map") or {}
    named = [name for name in protocols if key.startswith(listener_prefix(name))]
    if not named:
        reader.warn(key, "no listener of that name is known here, so this key has no effect")
    elif not uses(protocols[named[0]], base_name(key)):
        reader.warn(key, f"that listener speaks {protocols[named[0]].name}, so this key has no effect")


def check_unused(reader: Reader, key: str, used: frozenset[str], role: str) -> None:
    """Says what becomes of a key of the file, unless it is among `used`."""
    if key in used or key == "controller.quorum.voters" or key.startswith("config.providers."):
        return
    text = reader.raw.texts[key].value.strip()
    base, known = base_name(key), used | BROKER_KEYS.keys()
    if base in REFUSED_KEYS:
        if text:
            reader.problem(key, REFUSED_KEYS[base])
    elif base in SECURITY_KEYS:
        _check_listener_of(reader, key)
    elif key in _IGNORED_BECAUSE:
        reader.warn(key, f"this key of Kafka is ignored: {_IGNORED_BECAUSE[key]}")
    elif key in REMOVED_KEYS or key.startswith("zookeeper."):
        reader.warn(key, "this key is ignored; newer releases of Kafka do not have it either")
    elif key in BROKER_KEYS.by_name or key.startswith("listener.name."):
        reader.warn(key, "this key of Kafka has no effect on this node and is ignored")
    elif key.startswith("-"):
        reader.problem(key, f"It is an option of a command line. Here it is written {text}")
    elif key.startswith(OWN_PREFIX):
        reader.unknown(key, used, role)
    elif belongs_to_other_program(key, known):
        reader.warn(
            key, "no key of Kafka begins so; it belongs to another program and has no effect on this node"
        )
    else:
        reader.unknown(key, known, role)


def belongs_to_other_program(key: str, known: Iterable[str]) -> bool:
    """Whether its first word is none of the known keys', nor nearly one: `confluent.license`, but not `brokr.id`."""
    first, dot, _ = key.partition(".")
    words = {name.partition(".")[0] for name in known}
    return bool(dot) and closest(first, words) is None
