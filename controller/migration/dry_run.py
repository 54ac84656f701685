"""Does a dry run on the active controller before an operator starts a migration from ZooKeeper or rolls it back
(shell). It reads the znodes to estimate how long metadata writes will be blocked, and before the copy also to find
blockers.
"""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

import trio

from quorate.controller.migration.controller_access import ControllerAccess
from quorate.controller.migration.downtime import Measurement, estimate_downtime
from quorate.controller.migration.operations import gathered, order_of
from quorate.controller.migration.ownership import ClaimZnodes, LoggedClaims, ownership_of
from quorate.controller.migration.readiness import blockers
from quorate.controller.migration.reconciler import Reconciler
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.zookeeper.client.session import CannotConnect
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes.reading import Reading
from quorate.zookeeper.live_tree import read_tree
from quorate.zookeeper.znodes import Tree, ZooKeeperError


class DryRun:
    """Reads ZooKeeper on request, and updates the blockers and the downtime estimate in the status. `run` does the
    work.
    """

    def __init__(
        self,
        controller: ControllerAccess,
        reconciler: Reconciler,
        connect: Callable[[], AbstractAsyncContextManager[ZooKeeper]],
        batch_records: int,
    ) -> None:
        self._controller = controller
        self._reconciler = reconciler
        self._connect = connect
        self._batch_records = batch_records
        self._requested = trio.Event()

    def request(self) -> None:
        self._reconciler.status.downtime = None
        self._requested.set()

    async def run(self) -> None:
        """Performs each requested dry run, until cancelled."""
        while True:
            await self._requested.wait()
            self._requested = trio.Event()
            copying = rolling_back = None
            why = "extrapolated from one reading and one decoding on the active controller"
            try:
                async with self._connect() as zk:
                    copying, rolling_back = await self._measure(zk)
            except (CannotConnect, ZooKeeperError) as error:
                why = str(error)
            self._reconciler.status.downtime = {
                "copying": copying,
                "rolling_back": rolling_back,
                "ms": self._reconciler.wall_ms(),
                "why": why,
            }

    async def _measure(self, zk: ZooKeeper) -> tuple[float, float]:
        now_ms = self._reconciler.now_ms
        began_ms = now_ms()
        tree = await read_tree(zk)
        read_ms = now_ms()
        _, reading = await self._reconciler.decode(tree, self._controller.image.features.metadata_version)
        measured = Measurement(
            znodes=len(tree),
            batches=sum(1 for _ in gathered(reading.batches, self._batch_records)),
            reading_s=(read_ms - began_ms) / 1000,
            decoding_s=(now_ms() - read_ms) / 1000,
        )
        await self._update_blockers(tree, reading)
        estimate = estimate_downtime(measured)
        return round(estimate.copy_s, 1), round(estimate.rollback_s, 1)

    async def _update_blockers(self, tree: Tree, reading: Reading) -> None:
        """Updates the blockers of a copy; after an order the driver does that."""
        is_uncopied = self._controller.image.migration is MigrationState.PRE_MIGRATION
        settings_issues = await self._reconciler.compare_settings(reading) if is_uncopied else []
        image, status = self._controller.image, self._reconciler.status
        status.ownership = ownership_of(ClaimZnodes.of(tree), LoggedClaims.of(image, self._controller.voters))
        if image.migration is MigrationState.PRE_MIGRATION and order_of(image) is MigrationOrder.WAIT:
            status.blockers = blockers(
                reading, self._reconciler.settings.cluster_id, (*status.ownership.issues, *settings_issues)
            )
