"""The configuration of the controller in ZooKeeper mode: that of a KRaft controller, without the keys of the quorum.

Every broker reads it, since each may be elected.
"""
# ruff: noqa: RUF009  (setting() is attrs.field())

import pathlib
from typing import Any

import attrs

from quorate.controller.config import ControllerConfig
from quorate.network import addresses
from quorate.network.addresses import Address
from quorate.network.security.settings import INTER_BROKER_KEYS, ClientSettings
from quorate.server.config.node import directory
from quorate.server.config.settings import Reader, setting
from quorate.zookeeper_mode import settings as zookeeper


@attrs.frozen(kw_only=True)
class ZooKeeperControllerConfig(ControllerConfig):
    """The controller's configuration in ZooKeeper mode. `broker_config` validates the listeners and their security."""

    controller_listener_names: tuple[str, ...] = zookeeper.controller_names_setting()
    bootstrap_servers: tuple[Address, ...] = setting(
        "controller.quorum.bootstrap.servers", default="", convert=addresses.parse_servers
    )
    metadata_log_dir: pathlib.Path | None = setting(  # type: ignore[assignment]
        "metadata.log.dir", convert=lambda text: directory(text) if text else None
    )
    auto_create_topics_enable: bool = setting("auto.create.topics.enable")
    metadata_version: int = zookeeper.protocol_setting()
    inter_broker_listener: str = setting("inter.broker.listener.name")
    inter_broker_protocol: str = setting("security.inter.broker.protocol")

    @classmethod
    def check_deployment(cls, reader: Reader, host_name: str | None) -> None:
        zookeeper.check_zookeeper_mode_settings(reader, host_name)

    @classmethod
    def check_security(cls, reader: Reader) -> dict[str, Any]:
        return {"listener_security": {}, "controller_security": ClientSettings()}

    @classmethod
    def used_keys(cls) -> frozenset[str]:
        return super().used_keys() | INTER_BROKER_KEYS
