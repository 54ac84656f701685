"""Loads and validates a controller's or broker's configuration file for a command, and prints its warnings.

It also builds the command line that is suggested to a user who typed `kafka-server-start.sh`.
"""

import contextlib
import itertools
import os
import pathlib
import socket
from collections.abc import Mapping

from quorate.admin.text.shell import quote, secret_placeholder
from quorate.broker.config import BrokerConfig
from quorate.cli.terminal.output import warn
from quorate.controller.config import ControllerConfig
from quorate.ensemble.config.jvm_flags import unused_jvm_flags
from quorate.metadata.configs.keys import BROKER_KEYS
from quorate.server.config import jaas_file
from quorate.server.config.files import read
from quorate.server.config.node import NodeConfig
from quorate.server.config.node_checks import process_roles
from quorate.server.config.settings import InvalidSettings, RawSettings, environment_name, overlay
lazy from quorate.zookeeper_mode.node import ZooKeeperNode, load_zookeeper_node


def load_controller(path: pathlib.Path) -> ControllerConfig:
    """Loads a controller's configuration, with overrides from the environment. Warnings go to stderr.

    Raises:
        InvalidSettings: lists all errors in the file.
    """
    return _validated(ControllerConfig, read(path))


def load_broker(raw: RawSettings) -> BrokerConfig:
    """Validates a broker's configuration, with overrides from the environment. Warnings go to stderr."""
    return _validated(BrokerConfig, raw)


def load_in_zookeeper_mode(raw: RawSettings) -> ZooKeeperNode:
    """Validates the configuration of a broker in ZooKeeper mode. Warnings go to stderr."""
    warn_of_jvm_flags(uses_zookeeper=True)
    node, warnings = load_zookeeper_node(raw, os.environ, socket.gethostname())
    warn(warnings)
    return node


def load_either(file: pathlib.Path | RawSettings) -> BrokerConfig | ControllerConfig:
    """Loads a broker's or a controller's configuration, depending on its process.roles."""
    raw = file if isinstance(file, RawSettings) else read(file)
    roles = process_roles(overlay(raw, os.environ, ("process.roles",)))
    return load_broker(raw) if roles == ("broker",) else _validated(ControllerConfig, raw)


def start_remedy(file: str, overrides: Mapping[str, str], role: str | None, *, in_background: bool) -> str:
    """Returns what to run instead of kafka-server-start.sh, without secrets. If `role` is None, the file decides."""
    roles = (role,) if role else _roles(file, overrides)
    if len(roles) > 1:
        return (
            "a node is either a controller or a broker. Write a file for each, and run\n"
            "`quorate controller start FILE` and `quorate broker start FILE`; `quorate dev` runs a whole cluster"
        )
    definitions = {**BROKER_KEYS, **ControllerConfig.own_keys(), **BrokerConfig.own_keys()}
    numbers = itertools.count(1)
    variables = [
        f"{environment_name(key)}={secret_placeholder(next(numbers)) if definitions[key].sensitive else quote(value)}"
        for key, value in overrides.items()
        if key in definitions
    ]
    command = f"quorate {roles[0] if roles else 'controller'} start {quote(file)}"
    line = " ".join([*variables, f"nohup {command} > quorate.log 2>&1 &" if in_background else command])
    others = ", ".join(key for key in overrides if key not in definitions)
    return (
        f"run `{line}`"
        + ("" if roles else "\nor, for a broker, the same with `quorate broker start`")
        + (f"\nafter you have added these keys to the file: {others}" if others else "")
    )


def _roles(file: str, overrides: Mapping[str, str]) -> tuple[str, ...]:
    """Returns the node's roles according to its configuration and overrides, or nothing if they do not say."""
    texts = RawSettings.of(overrides).texts
    if os.path.isfile(file):
        with contextlib.suppress(InvalidSettings):
            texts = {**read(pathlib.Path(file)).texts, **texts}
    roles = process_roles(RawSettings(file=file, texts=texts))
    if not roles and "zookeeper.connect" in texts:
        return ("broker",)
    return tuple(role for role in roles if role in ("broker", "controller"))


def warn_of_jvm_flags(*, uses_zookeeper: bool = False) -> None:
    """Warns about ignored JVM flags. Call it before validation, which an ignored flag may cause to fail."""
    remedy = "If it is meant for this node, see docs/security.md for the setting that replaces it"
    for flag in unused_jvm_flags(os.environ, remedy):
        if not jaas_file.is_applied(flag, os.environ):
            warn([flag])
        elif uses_zookeeper and flag.key == jaas_file.JAAS_PROPERTY:
            warn([f"{flag.origin}: {flag.key}: it is ignored for ZooKeeper; use quorate.zookeeper.sasl.*"])


def _validated[Config: NodeConfig](kind: type[Config], raw: RawSettings) -> Config:
    warn_of_jvm_flags()
    config, warnings = kind.from_file(raw, os.environ, socket.gethostname())
    warn(warnings)
    return config
