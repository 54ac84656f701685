"""The configuration of a broker in ZooKeeper mode, as Kafka 3.9 has it.

ZooKeeper mode means `zookeeper.connect` without `process.roles`. `controller_config` reads the controller's keys from
the same file.
"""
# ruff: noqa: RUF009  (setting() is attrs.field())

import pathlib
from typing import Any

import attrs

from quorate.broker.config import BrokerConfig
from quorate.metadata.configs.codes import ConfigType
from quorate.network import addresses
from quorate.network.addresses import Address
from quorate.network.security.settings import (
    INTER_BROKER_KEYS,
    ClientSettings,
    broker_client_settings,
)
from quorate.network.security.values import SecurityValues
from quorate.server.config import jaas_file
from quorate.server.config.node import directory
from quorate.server.config.settings import Reader, plugin_setting, setting
from quorate.zookeeper.client.connect_settings import KEYS, SECRET, SET_ACL, connect_settings
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper_mode import settings as zookeeper


def _connect(text: str) -> str:
    hosts, chroot = zookeeper.split_connect(text)
    return hosts + chroot


@attrs.frozen(kw_only=True)
class ZooKeeperBrokerConfig(BrokerConfig):
    """The configuration of a broker in ZooKeeper mode. Settings that Kafka also has keep their meaning and
    defaults.
    """

    controller_listener_names: tuple[str, ...] = zookeeper.controller_names_setting()
    bootstrap_servers: tuple[Address, ...] = setting(
        "controller.quorum.bootstrap.servers", default="", convert=addresses.parse_servers
    )
    """The quorum's controllers. They are set only during a migration."""
    metadata_log_dir: pathlib.Path | None = setting(  # type: ignore[assignment]
        "metadata.log.dir", convert=lambda text: directory(text) if text else None
    )
    """Holds meta.properties, and in KRaft mode the metadata log; None: no directory."""

    zookeeper_connect: str = plugin_setting(
        zookeeper.CONNECT,
        ConfigType.STRING,
        "",
        "The ZooKeeper servers as host:port,host:port, followed by an optional chroot such as /kafka.",
        convert=_connect,
    )
    zookeeper_set_acl: bool = plugin_setting(
        SET_ACL,
        ConfigType.BOOLEAN,
        "false",
        "Whether only brokers may write to the znodes that they create, and read those with secrets.",
    )
    migrates: bool = plugin_setting(
        zookeeper.MIGRATION,
        ConfigType.BOOLEAN,
        "false",
        "Whether this broker registers with the controllers that take over from ZooKeeper (KIP-866).",
    )
    metadata_version: int = zookeeper.protocol_setting()
    inter_broker_listener: str = setting("inter.broker.listener.name")
    """The listener on which the other brokers reach this one."""
    inter_broker_protocol: str = setting("security.inter.broker.protocol")

    between_brokers: ClientSettings = attrs.field(factory=ClientSettings, repr=False)
    """The security settings for connections to other brokers."""
    zookeeper: ConnectSettings = attrs.field(factory=lambda: ConnectSettings(hosts=""))
    """How ZooKeeper is reached: addresses and chroot, timeouts, credentials, TLS."""

    @classmethod
    def check_deployment(cls, reader: Reader, host_name: str | None) -> None:
        zookeeper.check_zookeeper_mode_settings(reader, host_name)

    @classmethod
    def check_security(cls, reader: Reader) -> dict[str, Any]:
        fields = super().check_security(reader)
        protocol = zookeeper.inter_broker_protocol(reader.values)
        if protocol is not None:
            texts = {key: text.value for key, text in reader.raw.texts.items()}
            values = SecurityValues(
                texts,
                lambda key, why: reader.problem(key, why, hide="jaas" in key),
                warn=reader.warn,
                jaas_file=jaas_file.read_entry,
            )
            fields["between_brokers"] = broker_client_settings(values, *protocol)
        hosts = reader.values.get(zookeeper.CONNECT, "")
        texts = {key: text.value.strip() for key, text in reader.raw.texts.items()}
        fields["zookeeper"] = connect_settings(
            hosts, texts, lambda key, why: reader.problem(key, f"{why}.", hide=key in SECRET), reader.warn
        )
        return fields

    @classmethod
    def used_keys(cls) -> frozenset[str]:
        return super().used_keys() | INTER_BROKER_KEYS | KEYS
