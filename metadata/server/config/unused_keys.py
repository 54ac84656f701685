"""Decides what happens to the keys of a node's file that the node does not read.

- Kafka's keys that have no effect here get a warning; their values are not validated.
- Kafka's keys that cannot be ignored safely are errors, with a remedy.
- Keys of other programs (`confluent.…`, `cruise.control.…`) get a warning.
- Unknown keys are errors, with the closest known key.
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
"""Kafka's keys that are errors, because ignoring them would silently remove something that the operator relies on."""

_IGNORED_BECAUSE: Final[Mapping[str, str]] = {
    "controller.quorum.append.linger.ms": "records are batched while the disk flushes, without a linger time",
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
"""Keys of older Kafka releases that may still be in a file."""


def _check_listener_of(reader: Reader, key: str) -> None:
    protocols = reader.values.get("listener.security.protocol.map") or {}
    named = [name for name in protocols if key.startswith(listener_prefix(name))]
    if not named:
        reader.warn(key, "no listener of that name is configured, so this key has no effect")
    elif not uses(protocols[named[0]], base_name(key)):
        reader.warn(key, f"that listener uses {protocols[named[0]].name}, so this key has no effect")


def check_unused(reader: Reader, key: str, used: frozenset[str], role: str) -> None:
    """Records a warning or a problem for a key that is not in `used`."""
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
        reader.problem(key, f"It is a command-line option. In a file, write {text}")
    elif key.startswith(OWN_PREFIX):
        reader.unknown(key, used, role)
    elif belongs_to_other_program(key, known):
        reader.warn(key, "this key has a prefix that Kafka does not use; it has no effect on this node")
    else:
        reader.unknown(key, known, role)


def belongs_to_other_program(key: str, known: Iterable[str]) -> bool:
    """Whether the key's first word is unlike that of every known key: `confluent.license`, but not `brokr.id`."""
    first, dot, _ = key.partition(".")
    words = {name.partition(".")[0] for name in known}
    return bool(dot) and closest(first, words) is None
