"""Builds a command's ZooKeeper client settings from a connection string, a settings file and a timeout, and
validates the connection string.
"""

import pathlib

import attrs

from quorate.admin.timeouts import DEFAULT_TIMEOUT_S, timeout_ms
from quorate.cluster.zookeeper_settings import zookeeper_settings
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.reporting import Warn
from quorate.server.config.files import read
from quorate.zookeeper.client.server_addresses import why_invalid_hosts
from quorate.zookeeper.interface import ConnectSettings


def load_zookeeper_settings(
    hosts: str, path: pathlib.Path | None, timeout_s: float | None = None, *, warn: Warn
) -> ConnectSettings:
    """Loads the ZooKeeper client settings, from a file if one is given. `timeout_s` overrides the file's timeout.

    Raises:
        InvalidSettings: lists all errors in the file.
    """
    if path is None:
        return ConnectSettings(hosts=hosts, connect_timeout_ms=timeout_ms(timeout_s, None))
    settings = zookeeper_settings(hosts, read(path), DEFAULT_TIMEOUT_S * 1000, warn=warn)
    return attrs.evolve(settings, connect_timeout_ms=timeout_ms(timeout_s, settings.connect_timeout_ms))


def check_hosts(hosts: str) -> None:
    """Checks the form of a connection string.

    Raises:
        WrongUsage: it is not of the form HOST:PORT,…/CHROOT.
    """
    why = why_invalid_hosts(hosts)
    if why is not None:
        raise WrongUsage("Invalid --zookeeper.", where=hosts, why=why)
