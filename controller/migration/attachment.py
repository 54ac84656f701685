"""Attaches the migration to a controller: builds the driver and the handler of its requests (shell)."""

import random
from functools import partial
from typing import Final

from quorate.controller.config import ControllerConfig
from quorate.controller.migration.controller_access import MachineAccess
from quorate.controller.migration.driver import ConnectZooKeeper, MigrationDriver
from quorate.controller.migration.requests import MigrationRequests
from quorate.controller.migration.settings import DriverSettings
from quorate.controller.migration.voter_settings import voter_settings
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.clock import now_ms, wall_ms
from quorate.metadata.ids import random_uuid
from quorate.metadata.image.changes import Changes
from quorate.metadata.image.image import MetadataImage
from quorate.server.node_certificates import NodeCertificates
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.client.tls_settings import tls_settings
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.limits import ZnodeLimits, reject_unwritable

_IN_DUAL_WRITE: Final = "Until the migration is finalized, all metadata is also written to ZooKeeper. There"


class ZooKeeperMigration:
    """Implements `migration_interface.Migration`."""

    def __init__(self, config: ControllerConfig) -> None:
        self._connection = config.zookeeper or ConnectSettings(hosts=config.zookeeper_connect)
        self._limits = ZnodeLimits(config.password_encoder_secret, config.jute_maxbuffer)
        self.tls: Final = tls_settings(self._connection)

    def check_dual_write(self, before: MetadataImage, after: MetadataImage, changes: Changes) -> None:
        reject_unwritable(before, after, changes, limits=self._limits, when=_IN_DUAL_WRITE)

    def attach(
        self,
        config: ControllerConfig,
        machine: ControllerMachine,
        certificates: NodeCertificates,
        *,
        cluster_id: str,
        rng: random.Random,
        open_session: ConnectZooKeeper | None,
    ) -> MigrationRequests:
        connect = open_session or partial(connected, self._connection, certificates.zookeeper)
        controller = MachineAccess(machine, config.node_id)
        machine.follow(controller.notify)
        secrets = (config.password_encoder_secret, config.password_encoder_old_secret)
        settings = DriverSettings(
            cluster_id=cluster_id,
            ask_voters=partial(voter_settings, config, machine, certificates.client_security()),
            secrets=tuple(secret for secret in secrets if secret is not None),
            batch_records=config.migration_min_batch_size,
            max_deleted_percent=config.migration_max_deleted_percent,
            jute_maxbuffer=config.jute_maxbuffer,
        )
        driver = MigrationDriver(controller, connect, settings, now_ms=now_ms, wall_ms=wall_ms)
        return MigrationRequests(driver, controller, partial(random_uuid, rng))
