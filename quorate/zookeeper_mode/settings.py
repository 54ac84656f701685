"""Detects whether a configuration selects ZooKeeper mode, and parses and validates the settings that its broker and
controller share: `zookeeper.connect`, the broker id, the protocol version, listeners and migration (pure).

Such a node has no process.roles, no metadata log and, except in a migration, no controller quorum. Every node is a
broker, and may be elected controller.
"""

from collections.abc import Mapping
from typing import Any, Final

from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.connect_string import ConnectString
from quorate.metadata.records.features import METADATA_VERSIONS, parse_metadata_version
from quorate.network.addresses import SecurityProtocol
from quorate.server.config.node_checks import check_listeners, process_roles
from quorate.server.config.settings import RawSettings, Reader, plugin_setting

CONNECT: Final = "zookeeper.connect"
MIGRATION: Final = "zookeeper.metadata.migration.enable"
PROTOCOL: Final = "inter.broker.protocol.version"
_LISTENER: Final = "inter.broker.listener.name"
_SECURITY: Final = "security.inter.broker.protocol"
_SERVERS: Final = "controller.quorum.bootstrap.servers"
_NAMES: Final = "controller.listener.names"
_LAST_RELEASE: Final = "3.9"
"""The last Kafka release with ZooKeeper mode."""


def is_zookeeper_mode(raw: RawSettings) -> bool:
    """Whether a file describes a broker in ZooKeeper mode: it names ZooKeeper and no role (Kafka's rule)."""
    return CONNECT in raw.texts and not process_roles(raw)


def metadata_version_of(protocol: str) -> int:
    """The metadata.version level that equals an inter.broker.protocol.version.

    Raises:
        ValueError: not a level of the last release with ZooKeeper mode.
    """
    level = parse_metadata_version(protocol.strip())
    if not METADATA_VERSIONS[level].name.startswith(f"{_LAST_RELEASE}-"):
        raise ValueError(
            f"ZooKeeper mode supports only {_LAST_RELEASE}. Upgrade all brokers to this release, then remove the key "
            f"or set it to {_LAST_RELEASE}"
        )
    return level


def protocol_setting() -> Any:
    """A field for the metadata.version level."""
    return plugin_setting(
        PROTOCOL,
        ConfigType.STRING,
        _LAST_RELEASE,
        "The protocol version of all brokers; it replaces metadata.version in ZooKeeper mode.",
        convert=metadata_version_of,
    )


def controller_names_setting() -> Any:
    """A field for the controllers' listeners; empty, unless the node migrates."""
    return plugin_setting(
        _NAMES,
        ConfigType.LIST,
        "",
        "The listeners of the controllers that take over from ZooKeeper; only in a migration.",
        convert=lambda names: tuple(name.upper() for name in names),
    )


def split_connect(text: str) -> tuple[str, str]:
    """Splits `zookeeper.connect` at the first slash into the hosts and the chroot, which may be empty.

    Raises:
        ValueError: no host, or an invalid chroot.
    """
    servers, chroot = ConnectString.parse(text.strip())
    if not servers:
        raise ValueError(
            "List host:port of the ZooKeeper servers, such as localhost:2181 or a:2181,b:2181/kafka"
        )
    if "//" in chroot or "," in chroot:
        raise ValueError(
            f"{chroot} is not a valid path; give one chroot, after the last host: a:2181,b:2181/kafka"
        )
    return ",".join(servers), chroot


def check_zookeeper_mode_settings(reader: Reader, host_name: str | None) -> None:
    """Validates the id, migration and listener settings, in place of a KRaft node's checks of role, quorum and
    directory.
    """
    broker_id, node_id = reader.raw.texts.get("broker.id"), reader.raw.texts.get("node.id")
    if broker_id and node_id and broker_id.value.strip() != node_id.value.strip():
        reader.problem(
            "broker.id", f"It must be the same as node.id, which is {node_id.value}; leave one of them out."
        )
    if node_id is not None and node_id.value.strip().startswith("-"):
        reader.problem("broker.id", "Broker ids are not generated. Set an id of 0 or more.")
    migrates = reader.values.get(MIGRATION) is True or _is_true(reader.raw, MIGRATION)
    if migrates:
        _check_migration(reader)
    else:
        for key in (_SERVERS, "controller.quorum.voters", _NAMES):
            text = reader.raw.texts.get(key)
            if text is not None and text.value.strip():
                reader.problem(
                    key,
                    f"A broker in ZooKeeper mode uses controllers only in a migration. Remove this key, or add "
                    f"{MIGRATION} = true.",
                )
    check_listeners(reader, "broker", host_name)
    _check_inter_broker_listener(reader)


def _is_true(raw: RawSettings, key: str) -> bool:
    text = raw.texts.get(key)
    return text is not None and text.value.strip().lower() == "true"


def _check_migration(reader: Reader) -> None:
    if not reader.values.get(_SERVERS):
        reader.problem(
            _SERVERS,
            "It is missing. A migrating broker needs host:port of the controllers that take over.",
        )
    if not reader.values.get(_NAMES):
        reader.problem(
            _NAMES,
            "It is missing. A migrating broker needs the controllers' listener, such as CONTROLLER.",
        )
    if reader.values.get("metadata.log.dir") is None:
        reader.problem(
            "metadata.log.dir",
            "It is missing. A broker that migrates registers with the directory that it will use in KRaft mode; an "
            "empty one is formatted at the first start.",
        )


def _check_inter_broker_listener(reader: Reader) -> None:
    """Determines the inter-broker listener. Kafka requires its name unless it equals the security protocol."""
    listeners = reader.values.get("listeners")
    if listeners is None or "listener.security.protocol.map" not in reader.values:
        return
    names = [listener.name for listener in listeners]
    if reader.given(_LISTENER) and reader.given(_SECURITY):
        reader.problem(_SECURITY, f"Only one of this key and {_LISTENER} may be set.")
        return
    configured = reader.values.get(_LISTENER) or reader.values.get(_SECURITY)
    if configured in names:
        reader.values[_LISTENER] = configured
    elif len(names) == 1 and not reader.given(_LISTENER) and not reader.given(_SECURITY):
        reader.values[_LISTENER] = names[0]
    else:
        reader.problem(
            _LISTENER,
            f"The inter-broker listener {configured} is not among the listeners "
            f"({', '.join(names)}). Name one of them here.",
        )


def inter_broker_protocol(values: Mapping[str, Any]) -> tuple[str, SecurityProtocol] | None:
    """Returns the name and security protocol of the inter-broker listener, or None if they are undetermined."""
    name = values.get(_LISTENER)
    protocol = (values.get("listener.security.protocol.map") or {}).get(name)
    return None if name is None or protocol is None else (name, protocol)
