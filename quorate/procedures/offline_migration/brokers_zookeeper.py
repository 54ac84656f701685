"""Connects the offline migration steps on a broker's host to ZooKeeper, and only warns if it is unavailable. It
also reads the broker's password encoder secrets.
"""

import contextlib
import pathlib
from collections.abc import Awaitable, Callable
from typing import Final

import attrs
import trio

from quorate.admin.client.zookeeper_settings import check_hosts, load_zookeeper_settings
from quorate.admin.client.zookeeper_trees import encoder_secrets
from quorate.disks.kafka_disks import log_dirs
from quorate.disks.kafka_disks.host_blockers import Blocked
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.printable import concatenated
from quorate.metadata.reporting import Warn
from quorate.server.config.settings import InvalidSettings
from quorate.zookeeper.client.session import CannotConnect, connected
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.znodes import ZooKeeperError

_CONNECT_S: Final = 5.0


@attrs.frozen
class BrokersZooKeeper:
    """How a step on a broker's host connects to ZooKeeper."""

    warn: Warn
    config: pathlib.Path | None
    """The broker's server.properties."""
    hosts: str | None
    """The ZooKeeper connect string, or None to use zookeeper.connect from `config`."""
    connection_config: pathlib.Path | None
    """The file with the connection's security settings, or None to use the broker's configuration."""
    timeout_s: float | None = None

    def __attrs_post_init__(self) -> None:
        if self.hosts:
            check_hosts(self.hosts)

    def ask[T](self, otherwise: str, work: Callable[[ZooKeeper], Awaitable[T]]) -> T | None:
        """Runs `work` in a new session. On failure it warns, beginning with `otherwise`, and returns None.

        Raises:
            Blocked: by `work`.
        """
        try:
            return trio.run(self._in_session, work)
        except Blocked:
            raise
        except (CannotConnect, ZooKeeperError, InvalidSettings, Refused, WrongUsage) as error:
            self.warn([concatenated(f"{otherwise}: ", str(error))])
            return None

    async def _in_session[T](self, work: Callable[[ZooKeeper], Awaitable[T]]) -> T:
        hosts = self.hosts
        if not hosts and self.config is not None:
            hosts = log_dirs.read_settings(self.config).get("zookeeper.connect", "")
        if not hosts:
            raise Refused("Neither --zookeeper nor zookeeper.connect is given.")
        check_hosts(hosts)
        settings = load_zookeeper_settings(
            hosts, self.connection_config or self.config, self.timeout_s or _CONNECT_S, warn=self.warn
        )
        async with connected(settings) as session:
            return await work(session)


def secrets_of(config: pathlib.Path, warn: Warn) -> tuple[str, ...]:
    """Returns a broker's password encoder secrets, the current one first. They may differ between brokers.

    Raises:
        InvalidSettings
    """
    settings = log_dirs.read_settings(config)
    secrets = tuple(
        settings[key] for key in ("password.encoder.secret", "password.encoder.old.secret") if key in settings
    )
    if not any("${" in secret for secret in secrets):
        return secrets
    with contextlib.suppress(InvalidSettings):  # a config provider that only Kafka has
        return encoder_secrets(config, warn, as_kafka=True)
    return ()
