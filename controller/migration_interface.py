"""Defines the interface through which the live migration from ZooKeeper attaches to a controller, and loads it (shell).

No other module of the controller imports `migration/`. What depends only on the migration's state in the log is in
`handlers.migration_guard`, because it also binds a controller that was started without the migration.

The interface has a check of changes during dual write, a task, a request handler, metrics and findings. The migration
is imported only with `zookeeper.metadata.migration.enable`. Without that, a controller loads no ZooKeeper code, except
the validation of any connection keys that remain in its configuration.
"""

import random
from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol

from quorate.controller.config import ControllerConfig
from quorate.controller.findings import HealthProblem
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.image.changes import Changes
from quorate.metadata.image.image import MetadataImage
from quorate.network.call import Call
from quorate.network.security.settings import TlsSettings
from quorate.server.metrics.families import Sample
from quorate.server.node_certificates import NodeCertificates
lazy from quorate.controller.migration.attachment import ZooKeeperMigration

OpenSession = Callable[[], AbstractAsyncContextManager[Any]]
"""Opens a ZooKeeper session for a `with` block. The controller only passes it on to the migration."""


class AttachedMigration(Protocol):
    """The migration in a running controller."""

    async def run(self) -> None:
        """Drives the migration whenever this controller is active, and responds to its requests, until cancelled."""
        ...

    def submit(self, call: Call) -> None:
        """Queues a SteerMigration request."""
        ...

    def samples(self, wall_ms: int) -> Iterator[Sample]: ...

    def findings(self, wall_ms: int) -> Iterator[HealthProblem]:
        """Yields the problems that `quorum status` shows."""
        ...


class Migration(Protocol):
    """The migration that a configuration enables. It is loaded before the controller opens its log."""

    @property
    def tls(self) -> TlsSettings | None:
        """The stores for ZooKeeper, which the node loads and renews with its own. None: TLS is off."""
        ...

    def check_dual_write(self, before: MetadataImage, after: MetadataImage, changes: Changes) -> None:
        """Raises `RequestRejected` if ZooKeeper cannot store the changes. It is pure, and may run in any thread."""
        ...

    def attach(
        self,
        config: ControllerConfig,
        machine: ControllerMachine,
        certificates: NodeCertificates,
        *,
        cluster_id: str,
        rng: random.Random,
        open_session: OpenSession | None,
    ) -> AttachedMigration:
        """Subscribes to the state machine.

        `config` has the voters and hosts as resolved at the start. `open_session` replaces the configured connection.
        """
        ...


def load_migration(config: ControllerConfig) -> Migration | None:
    """Imports the migration and the ZooKeeper client if the configuration enables the migration."""
    if not config.migration_enabled:
        return None
    return ZooKeeperMigration(config)
