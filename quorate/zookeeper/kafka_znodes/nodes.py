"""Encodes and decodes the znodes of the cluster id, controller, brokers, producer ids and migration state."""

from collections.abc import Mapping
from typing import Any, Final

import attrs

from quorate.metadata.configs.java_values import split_listener
from quorate.zookeeper.kafka_znodes.formats import (
    INT32_MAX,
    ZnodeFormatError,
    decimal,
    decoded,
    encoded,
    integer,
    long,
    raise_wrong_member,
    submap,
    text,
    texts,
    version_of,
)

NO_KRAFT_EPOCH: Final = -1
"""The KRaft epoch in `/controller` while a broker in ZooKeeper mode is the controller."""
NEVER_MIGRATED: Final = -1
"""All fields of `/migration` before the migration."""

_SECURITY_PROTOCOLS: Final = frozenset({"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"})


def decode_cluster_id(data: bytes | None) -> str:
    """Decodes `/cluster/id`. Raises ZnodeFormatError."""
    return text(decoded(data), "id")


def encode_cluster_id(cluster_id: str) -> bytes:
    return encoded({"version": "1", "id": cluster_id})


@attrs.frozen(kw_only=True)
class ControllerZnode:
    """The content of `/controller`, which names the current controller."""

    broker_id: int
    timestamp_ms: int
    """Wall clock time of the election; readers ignore it."""
    kraft_epoch: int = NO_KRAFT_EPOCH


def decode_controller(data: bytes | None) -> ControllerZnode:
    """Decodes `/controller`, versions 1 and 2.

    Raises:
        ZnodeFormatError
    """
    members = decoded(data)
    stamp = members.get("timestamp")
    return ControllerZnode(
        broker_id=integer(members, "brokerid"),
        timestamp_ms=decimal(stamp, "timestamp") if isinstance(stamp, str) else 0,
        kraft_epoch=integer(members, "kraftControllerEpoch", NO_KRAFT_EPOCH),
    )


def encode_controller(controller: ControllerZnode) -> bytes:
    return encoded(
        {
            "version": 2,
            "brokerid": controller.broker_id,
            "timestamp": str(controller.timestamp_ms),
            "kraftControllerEpoch": controller.kraft_epoch,
        }
    )


def decode_controller_epoch(data: bytes | None) -> int:
    """Decodes `/controller_epoch`. Raises ZnodeFormatError."""
    if data is None:
        raise ZnodeFormatError("no-data", "it has no data")
    try:
        return decimal(data.decode("ascii"), "the controller epoch", INT32_MAX)
    except UnicodeDecodeError:
        raise ZnodeFormatError("not-a-number", f"the controller epoch is not an integer: {data!r}") from None


def encode_controller_epoch(epoch: int) -> bytes:
    return str(epoch).encode()


@attrs.frozen(kw_only=True)
class BrokerListener:
    """One endpoint of a broker."""

    name: str
    host: str
    port: int
    security_protocol: str


@attrs.frozen(kw_only=True)
class BrokerZnode:
    """A broker's registration in `/brokers/ids/<id>`. The broker's epoch is the czxid of the znode."""

    listeners: tuple[BrokerListener, ...]
    rack: str | None
    features: Mapping[str, tuple[int, int]]
    """The lowest and highest supported version of each feature."""
    timestamp_ms: int
    jmx_port: int = -1
    settings: Mapping[str, str | None] | None = None
    """The settings that a Quorate broker applies as the controller. Kafka brokers have none. None hides a value."""


def decode_broker(data: bytes | None) -> BrokerZnode:
    """Decodes a broker registration of versions 1 to 5, or of a compatible newer one.

    Raises:
        ZnodeFormatError
    """
    members = decoded(data)
    version = integer(members, "version")
    if version < 1:
        raise ZnodeFormatError("unknown-version", f"its version is {version}; the lowest is 1")
    stamp = members.get("timestamp")
    rack = members.get("rack")
    if rack is not None and not isinstance(rack, str):
        raise_wrong_member("rack", members, "a string")
    return BrokerZnode(
        listeners=_only_endpoint(members) if version == 1 else _endpoints(members),
        rack=rack,
        features={name: _range(name, value) for name, value in submap(members, "features").items()},
        timestamp_ms=decimal(stamp, "timestamp") if isinstance(stamp, str) else 0,
        jmx_port=integer(members, "jmx_port", -1),
        settings=_settings(members.get("quorate_settings")),
    )


def _settings(member: object) -> Mapping[str, str | None] | None:
    """Parses the member `quorate_settings`. Kafka ignores it, so a malformed one counts as missing."""
    if not isinstance(member, Mapping):
        return None
    return {key: value if isinstance(value, str) else None for key, value in member.items()}


def encode_broker(broker: BrokerZnode) -> bytes:
    """Encodes a broker registration in version 5."""
    plain = next(
        (listener for listener in broker.listeners if listener.security_protocol == "PLAINTEXT"), None
    )
    members: dict[str, Any] = {
        "features": {
            name: {"min_version": low, "max_version": high} for name, (low, high) in broker.features.items()
        },
        "listener_security_protocol_map": {
            listener.name: listener.security_protocol for listener in broker.listeners
        },
        "endpoints": [
            f"{listener.name}://{_bracketed(listener.host)}:{listener.port}" for listener in broker.listeners
        ],
    }
    if broker.rack is not None:
        members["rack"] = broker.rack
    if broker.settings is not None:
        members["quorate_settings"] = dict(broker.settings)
    members |= {
        "jmx_port": broker.jmx_port,
        "port": -1 if plain is None else plain.port,
        "host": None if plain is None else plain.host,
        "version": 5,
        "timestamp": str(broker.timestamp_ms),
    }
    return encoded(members)


def _only_endpoint(members: Mapping[str, Any]) -> tuple[BrokerListener, ...]:
    host, port = text(members, "host"), integer(members, "port")
    return (BrokerListener(name="PLAINTEXT", host=host, port=port, security_protocol="PLAINTEXT"),)


def _endpoints(members: Mapping[str, Any]) -> tuple[BrokerListener, ...]:
    protocols = submap(members, "listener_security_protocol_map")
    return tuple(_endpoint(endpoint, protocols) for endpoint in texts(members, "endpoints"))


def _endpoint(endpoint: str, protocols: Mapping[str, Any]) -> BrokerListener:
    parts = split_listener(endpoint)
    if parts is None:
        raise ZnodeFormatError("wrong-value", f"the endpoint {endpoint!r} is not NAME://HOST:PORT")
    name, host, port = parts
    protocol = protocols.get(name, name)
    if not isinstance(protocol, str) or protocol not in _SECURITY_PROTOCOLS:
        raise ZnodeFormatError(
            "wrong-value", f"the endpoint {endpoint!r} has no known security protocol: {protocol!r}"
        )
    number = decimal(port, f"the port of {endpoint!r}", INT32_MAX)
    return BrokerListener(name=name, host=host, port=number, security_protocol=protocol)


def _bracketed(host: str) -> str:
    return f"[{host}]" if ":" in host else host


def _range(name: str, value: Any) -> tuple[int, int]:
    if not isinstance(value, dict):
        raise ZnodeFormatError("wrong-type", f"the feature {name!r} has no range of versions")
    return integer(value, "min_version"), integer(value, "max_version")


@attrs.frozen(kw_only=True)
class MigrationZnode:
    """`/migration`: progress of the copy and the dual write. To Kafka, an offset above 0 means "copied"."""

    controller_id: int = NEVER_MIGRATED
    controller_epoch: int = NEVER_MIGRATED
    offset: int = NEVER_MIGRATED
    epoch: int = NEVER_MIGRATED
    extra: Mapping[str, str | int] = attrs.Factory(dict)
    """Members that only Quorate writes, and Kafka ignores: identify the migration attempt."""

    @property
    def is_copied(self) -> bool:
        return self.offset > 0


_MIGRATION_MEMBERS: Final = {
    "kraft_metadata_offset": "offset",
    "kraft_controller_id": "controller_id",
    "kraft_metadata_epoch": "epoch",
    "kraft_controller_epoch": "controller_epoch",
}


def decode_migration(data: bytes | None) -> MigrationZnode:
    """Decodes `/migration`, version 0.

    Raises:
        ZnodeFormatError
    """
    members = decoded(data)
    version_of(members, 0, 0)
    extra = {
        name: value
        for name, value in members.items()
        if name not in _MIGRATION_MEMBERS and name != "version" and isinstance(value, str | int)
    }
    return MigrationZnode(
        offset=long(members, "kraft_metadata_offset"),
        controller_id=integer(members, "kraft_controller_id"),
        epoch=integer(members, "kraft_metadata_epoch"),
        controller_epoch=integer(members, "kraft_controller_epoch"),
        extra=extra,
    )


def encode_migration(migration: MigrationZnode) -> bytes:
    members = {name: getattr(migration, field) for name, field in _MIGRATION_MEMBERS.items()}
    return encoded({"version": 0, **members, **migration.extra})


@attrs.frozen(kw_only=True)
class ProducerIdBlock:
    """`/latest_producer_id_block`: the last block allocated to a broker; `first` and `last` are inclusive."""

    broker_id: int
    first: int
    last: int


def decode_producer_ids(data: bytes | None) -> ProducerIdBlock | None:
    """Decodes `/latest_producer_id_block`. Returns None for null data, which means that no block was allocated.

    Raises:
        ZnodeFormatError
    """
    if data is None:
        return None
    members = decoded(data)
    version_of(members, 1, 1)
    first = decimal(text(members, "block_start"), "block_start")
    last = decimal(text(members, "block_end"), "block_end")
    if not 0 <= first <= last:
        raise ZnodeFormatError("wrong-value", f"the block from {first} to {last} is not a valid range")
    return ProducerIdBlock(broker_id=integer(members, "broker"), first=first, last=last)


def encode_producer_ids(block: ProducerIdBlock) -> bytes:
    members = {"broker": block.broker_id, "block_start": str(block.first), "block_end": str(block.last)}
    return encoded({"version": 1, **members})
