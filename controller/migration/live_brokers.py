"""Reads the live brokers from ZooKeeper's /brokers/ids for the migration driver, and records in the migration status
which of them run Apache Kafka, because those block an online migration (shell).
"""

import contextlib
from collections.abc import Callable
from typing import Final

import trio

from quorate.controller.migration.readiness import kafka_znodes
from quorate.controller.migration.status import MigrationStatus
from quorate.metadata.image.image import MetadataImage
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError

_REFRESH_MS: Final = 5_000
_REFRESH_TIMEOUT_S: Final = 1.0


class LiveBrokers:
    """Reads /brokers/ids, and records in the status which of them are Kafka brokers."""

    def __init__(self, status: MigrationStatus, now_ms: Callable[[], int]) -> None:
        self._status = status
        self._now_ms = now_ms
        self._read_ms = 0

    async def read(self, zk: ZooKeeper, image: MetadataImage) -> set[int]:
        """Returns the ids of the live brokers. For one that is active in the quorum, its registration is used
        instead of its znode.
        """
        self._read_ms = self._now_ms()
        live: set[int] = set()
        try:
            live = {int(name) for name in await zk.children(paths.BROKER_IDS) if name.isdecimal()}
        except ZooKeeperError as error:
            if error.code is not ErrorCode.NO_NODE:
                raise
        unknown = [broker_id for broker_id in sorted(live) if not image.cluster.is_active(broker_id)]
        znodes = (
            await zk.get_many([f"{paths.BROKER_IDS}/{broker_id}" for broker_id in unknown]) if unknown else []
        )
        self._status.kafka_znodes = kafka_znodes({znode.path: znode for znode in znodes if znode is not None})
        return live

    async def refresh(self, zk: ZooKeeper, image: MetadataImage) -> None:
        """Reads again every few seconds, for the status alone: a failure does not disturb the caller."""
        if self._now_ms() >= self._read_ms + _REFRESH_MS:
            with trio.move_on_after(_REFRESH_TIMEOUT_S), contextlib.suppress(ZooKeeperError):
                await self.read(zk, image)
