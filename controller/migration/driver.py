"""The migration driver: copies a cluster from ZooKeeper, dual-writes, and finalizes or rolls back (shell; KIP-866).

Every controller runs one; it acts while its controller is active. It stores no state itself: the log has the orders
and the copy (as one transaction), and ZooKeeper has the claim (`claim`). After any failure it restarts from these,
claims the cluster again, and makes ZooKeeper equal to the log before it continues.

Pure code makes the decisions: `states` (transitions), `operations` (records), `readiness` (preconditions),
`kafka_znodes` (decoding znodes, and the writes that change them), `verify`.
"""

import contextlib
import itertools
import json
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Any, Final, NoReturn

import attrs
import structlog
import trio

from quorate.controller.handlers.migration_guard import INEFFECTIVE_FLAG_WARNING
from quorate.controller.migration import operations, readiness
from quorate.controller.migration.claim import Claim, ClaimFailed, FenceLost, Owner, claim, read_claim
from quorate.controller.migration.controller_access import ControllerAccess, wait_for_change
from quorate.controller.migration.dry_run import DryRun
from quorate.controller.migration.operations import order_of
from quorate.controller.migration.ownership import ClaimZnodes, LoggedClaims, Ownership, ownership_of
from quorate.controller.migration.reconciler import Reconciler, StepBlocked
from quorate.controller.migration.settings import DriverSettings
from quorate.controller.migration.states import DriverState
from quorate.controller.migration.status import MigrationStatus, needs_dual_write
from quorate.metadata.errors import RequestRejected
from quorate.metadata.explained import ErrorKind
from quorate.metadata.ids import ZERO_UUID, Epoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.network.supervision import survive
from quorate.zookeeper.client.session import CannotConnect
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.reading import Batch, Reading
from quorate.zookeeper.kafka_znodes.writer import writes
from quorate.zookeeper.kafka_znodes.writes import MAX_WRITE_BYTES, MAX_WRITE_OPS, Write
from quorate.zookeeper.znodes import ErrorCode, Op, Tree, ZooKeeperError

_S = DriverState

_POLL_INTERVAL_S: Final = 1.0
"""The interval for polling ZooKeeper where no watch is set."""
_EXPECTED_ERRORS: Final = (ZooKeeperError, ClaimFailed, FenceLost, StepBlocked, RequestRejected)
_FIRST_PAUSE_S: Final = 0.1
_LONGEST_PAUSE_S: Final = 5.0
_FINALIZED_PAUSE_S: Final = 60.0
"""The backoff after the migration is finalized, when ZooKeeper may be stopped permanently."""
_CLAIM_CHECK_S: Final = 5.0
_MAX_CLAIM_ATTEMPTS: Final = 5
"""How often a claim is retried that fails because a znode changed."""
_FINALIZE_EXPIRY_MS: Final = 30_000
"""A request to finalize expires if it is not repeated for so long."""
_IN_SYNC: Final = "the log and ZooKeeper are in sync"
_REJECTS_WRITES: Final = "the quorum rejects metadata writes"
_FINISHED: Final = "the migration is finalized"

_LIVE_BROKERS_REFRESH_MS: Final = 5_000
_LIVE_BROKERS_REFRESH_TIMEOUT_S: Final = 1.0

_log = structlog.get_logger("migration")


ConnectZooKeeper = Callable[[], AbstractAsyncContextManager[ZooKeeper]]
"""Opens a ZooKeeper session for a `with` block."""


@attrs.define(eq=False)
class FinalizeRequest:
    """A request to finalize, which is irreversible: it is not in the log, and valid only while the operator repeats
    it."""

    requested_ms: int
    done: trio.Event = attrs.Factory(trio.Event)
    rejection: str | None = None

    def reject(self, why: str) -> None:
        self.rejection = why
        self.done.set()


class LiveBrokers:
    """Reads /brokers/ids, and records in the status which of them are Kafka brokers, which block a migration."""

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
        self._status.kafka_znodes = readiness.kafka_znodes(
            {znode.path: znode for znode in znodes if znode is not None}
        )
        return live

    async def refresh(self, zk: ZooKeeper, image: MetadataImage) -> None:
        """Reads again every few seconds, for the status alone: a failure does not disturb the caller."""
        if self._now_ms() >= self._read_ms + _LIVE_BROKERS_REFRESH_MS:
            with trio.move_on_after(_LIVE_BROKERS_REFRESH_TIMEOUT_S), contextlib.suppress(ZooKeeperError):
                await self.read(zk, image)


class MigrationDriver:
    """Runs the steps of a migration while its controller is active."""

    def __init__(
        self,
        controller: ControllerAccess,
        connect: ConnectZooKeeper,
        settings: DriverSettings,
        *,
        now_ms: Callable[[], int],
        wall_ms: Callable[[], int],
    ) -> None:
        self.status: Final = MigrationStatus(since_wall_ms=wall_ms())
        self._controller = controller
        self._connect = connect
        self._settings = settings
        self._now_ms = now_ms
        self._wall_ms = wall_ms
        self._written = MetadataImage.EMPTY
        self._finalizing: FinalizeRequest | None = None
        self._state_changed = trio.Event()
        self._brokers: Final = LiveBrokers(self.status, now_ms)
        self._reconciler: Final = Reconciler(
            status=self.status, settings=settings, now_ms=now_ms, wall_ms=wall_ms
        )
        self.dry_run: Final = DryRun(controller, self._reconciler, connect, settings.batch_records)

    def document(self) -> dict[str, Any]:
        """The status (`MigrationStatus.document`)."""
        return self.status.document(self._controller.image, self._wall_ms(), sorted(self._controller.voters))

    def status_text(self) -> str:
        return json.dumps(self.document(), indent=2)

    def has_kafka_brokers(self) -> bool:
        return bool(self.status.kafka_brokers(self._controller.image))

    async def require_rollback_fits(self) -> None:
        """Checks that the metadata which ZooKeeper does not have yet fits into znodes.

        Raises:
            RequestRejected: INVALID_REQUEST, with the path of the first znode that is too large.
        """
        image = self._controller.image
        if self.status.state is not _S.CLAIM_LOST:  # without the claim a rollback writes nothing
            await self._reconciler.require_znodes_fit(self._written, image)

    async def order_applied(self) -> None:
        """Returns when the driver's state matches the current order."""
        while not self.status.matches(order_of(self._controller.image)):
            await self._state_changed.wait()

    # ---- active and inactive -------------------------------------------------------------------------

    async def run(self) -> None:
        """Drives the migration whenever this controller is active, until cancelled."""
        while True:
            epoch = self._controller.epoch
            if epoch is None:
                self._move(_S.INACTIVE, "another controller is active")
                self.status.is_active = self.status.is_disconnected = False
                self.status.clear_lag()
                await self._controller.changed()
                continue
            if self.status.state is _S.INACTIVE:
                self._move(_S.INACTIVE, "this controller has just become the active one")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._until_replaced, epoch, nursery.cancel_scope)
                await self._while_active(epoch)
                nursery.cancel_scope.cancel()
            if self._finalizing is not None:
                self._finalizing.reject("another controller is active")
                self._finalizing = None

    async def _until_replaced(self, epoch: Epoch, scope: trio.CancelScope) -> None:
        while self._controller.epoch == epoch:
            await self._controller.changed()
        scope.cancel()

    async def _while_active(self, epoch: Epoch) -> None:
        while not self._controller.image.features.levels:
            await self._controller.changed()
        if self._controller.image.migration is MigrationState.NONE:
            _log.warning(INEFFECTIVE_FLAG_WARNING)
            self._move(_S.INACTIVE, INEFFECTIVE_FLAG_WARNING)
            await trio.sleep_forever()
        self.status.is_active = True
        while True:
            try:
                async with self._connect() as zk:
                    with self.status.connected(lambda: zk.state):
                        await self._keep_driving(epoch, zk)
            except Exception as error:  # noqa: BLE001  `_failed` decides
                self.status.is_disconnected = not self._is_finalized()
                self._failed(error)
                is_refused = isinstance(error, CannotConnect) and error.kind is not ErrorKind.NO_ANSWER
                pause = _LONGEST_PAUSE_S if is_refused else _POLL_INTERVAL_S  # a refusal comes at once
                await trio.sleep(_FINALIZED_PAUSE_S if self._is_finalized() else pause)

    async def _keep_driving(self, epoch: Epoch, zk: ZooKeeper) -> NoReturn:
        pause = _FIRST_PAUSE_S
        while True:
            try:
                await self._drive(epoch, zk)
            except _EXPECTED_ERRORS as error:
                self._failed(error)
            await trio.sleep(_FINALIZED_PAUSE_S if self._is_finalized() else pause)
            pause = min(_LONGEST_PAUSE_S, pause * 2)

    def _is_finalized(self) -> bool:
        return self._controller.image.migration is MigrationState.POST_MIGRATION

    def _failed(self, error: Exception) -> None:
        if not isinstance(error, (CannotConnect, *_EXPECTED_ERRORS)):
            survive("migrating", error)
        path = error.path if isinstance(error, ZooKeeperError) else ""
        self.status.failed(str(error) or type(error).__name__, path, self._wall_ms())
        if needs_dual_write(self._controller.image):
            self.status.is_failing = True
            self.status.fall_behind(self._wall_ms())
        if self.status.state is _S.FINISHED:
            return  # ZooKeeper may be stopped by now, and the error was logged before
        _log.warning("migration step failed; retrying", state=self.status.state.value, why=str(error))
        if self._is_finalized():
            self._enter_final_state(_S.FINISHED, f"{_FINISHED}; {paths.MIGRATION} may not record that yet")

    # ---- the steps -----------------------------------------------------------------------------------

    async def _drive(self, epoch: Epoch, zk: ZooKeeper) -> None:
        """Runs the remaining steps, starting from the state in the log. The caller retries after an error."""
        if self._is_finalized():
            await self._stay_finished(epoch, zk)
        if order_of(self._controller.image) is MigrationOrder.ROLLED_BACK:
            await self._stay_in(_S.ROLLED_BACK, "the cluster was rolled back to ZooKeeper")
        tree = None
        if self._controller.image.migration is MigrationState.PRE_MIGRATION:
            takeover = await self._take_over(epoch, zk)
            if takeover is None:
                await self._roll_back_uncopied(epoch, zk)
                return
            zk_claim, tree = takeover
        else:
            zk_claim = await self._claim_again(epoch, zk)
        if order_of(self._controller.image) is not MigrationOrder.HAND_BACK:
            await self._sync(zk, zk_claim, tree)
            await self._dual_write(epoch, zk, zk_claim)
            self._move(_S.ROLLBACK_HAND_BACK, _REJECTS_WRITES)
            await self._begin_hand_back(epoch)
            # Write incrementally, because a full synchronization would refuse to delete most topics.
            await self._write_changes(zk_claim, self._controller.image)
        await self._hand_back(epoch, zk, zk_claim)

    async def _take_over(self, epoch: Epoch, zk: ZooKeeper) -> tuple[Claim, Tree] | None:
        """Waits for readiness and the order to run, claims the cluster and copies it; None: a rollback was ordered."""
        if order_of(self._controller.image) is MigrationOrder.WAIT:
            await self._release_unused_claim(epoch, zk)
        while True:
            order = await self._wait_for_order(epoch, zk)
            if order is not MigrationOrder.RUN:
                return None
            self._move(_S.CHECK_TREE, "reading the metadata to copy")
            checked, reading = await self._read(zk)
            if await self._is_blocked(epoch, zk, reading):
                continue
            zk_claim = await self._first_claim(epoch, zk, reading.highest_controller_epoch)
            if zk_claim is not None:
                return zk_claim, await self._copy(epoch, zk, zk_claim, checked, reading)

    async def _wait_for_order(self, epoch: Epoch, zk: ZooKeeper) -> MigrationOrder:
        while True:
            image = self._controller.image
            order = order_of(image)
            if order in (MigrationOrder.ROLL_BACK, MigrationOrder.HAND_BACK):
                return order
            await self._read_ownership(zk)
            live = await self._brokers.read(zk, image)
            if order is MigrationOrder.RUN and self.has_kafka_brokers():
                await self._withdraw_order(epoch)
                continue
            forced = image.migration_order is not None and image.migration_order.forced
            missing = readiness.missing_controllers(image, self._controller.voters)
            if missing:
                self._move(_S.WAIT_FOR_CONTROLLER_QUORUM, "not every controller is ready", missing)
            else:
                if self.status.state in (_S.INACTIVE, _S.CHECK_TREE, _S.BECOME_CONTROLLER, _S.ZK_MIGRATION):
                    self._move(_S.WAIT_FOR_CONTROLLER_QUORUM, "checking controllers and brokers")
                missing, why = readiness.awaited_brokers(image, live, self.status.kafka_znodes)
                if missing and not (forced and order is MigrationOrder.RUN):
                    if self.status.state is _S.WAIT_FOR_ORDER:
                        self._move(_S.WAIT_FOR_CONTROLLER_QUORUM, "another broker started")
                    self._move(_S.WAIT_FOR_BROKERS, why, missing)
                elif order is MigrationOrder.RUN:
                    if self.status.state is _S.WAIT_FOR_CONTROLLER_QUORUM:
                        self._move(_S.WAIT_FOR_BROKERS, "every broker has registered")
                    return order
                elif self.status.state is not _S.WAIT_FOR_ORDER:
                    self._move(_S.WAIT_FOR_BROKERS, "every broker has registered")
                    self._move(_S.WAIT_FOR_ORDER, "everything is ready")
            await wait_for_change(self._controller, _POLL_INTERVAL_S)

    async def _is_blocked(self, epoch: Epoch, zk: ZooKeeper, reading: Reading) -> bool:
        """Whether the copy is blocked. If so the order is withdrawn: a retry would find the same blockers."""
        _, ownership = await self._read_ownership(zk)
        trial = partial(operations.try_copy, reading.batches, self._controller.image)
        _, uncopyable = await self._settings.run_in_thread(trial)
        others = (*uncopyable, *ownership.issues, *await self._reconciler.compare_settings(reading))
        blockers = readiness.blockers(reading, self._settings.cluster_id, others)
        await self._brokers.read(zk, self._controller.image)
        self.status.blockers = blockers
        if not blockers and not self.has_kafka_brokers():
            return False
        if self.status.state is _S.CHECK_TREE:
            self._move(_S.WAIT_FOR_CONTROLLER_QUORUM, "metadata in ZooKeeper cannot be copied")
        await self._withdraw_order(epoch)
        return True

    async def _withdraw_order(self, epoch: Epoch) -> None:
        _log.error("the migration is blocked", first=self.document()["blockers"][0])
        current = self._controller.image.migration_order
        attempt = ZERO_UUID if current is None else current.attempt
        await self._order(epoch, MigrationOrder.WAIT, attempt, expected=MigrationOrder.RUN)

    # ---- the claim -----------------------------------------------------------------------------------

    async def _read_ownership(
        self, zk: ZooKeeper, logged: LoggedClaims | None = None
    ) -> tuple[ClaimZnodes, Ownership]:
        """Finds out which quorum has claimed the cluster, and updates the status."""
        znodes = await read_claim(zk)
        ownership = ownership_of(
            znodes, logged or LoggedClaims.of(self._controller.image, self._controller.voters)
        )
        self.status.ownership = ownership
        return znodes, ownership

    async def _first_claim(self, epoch: Epoch, zk: ZooKeeper, above: int) -> Claim | None:
        """Makes the first claim for an order. Returns None if this quorum may not claim the cluster.

        The log records the claim first, so that no later leader claims again after another quorum has replaced it.
        """
        self._move(_S.BECOME_CONTROLLER, "claiming the cluster in ZooKeeper")
        logged = LoggedClaims.of(self._controller.image, self._controller.voters)
        current = self._controller.image.migration_order
        assert current is not None
        for _ in range(_MAX_CLAIM_ATTEMPTS):
            znodes, ownership = await self._read_ownership(zk, logged)
            if not ownership.may_claim:
                return None
            if not ownership.is_signed:
                await self._controller.write(
                    epoch, "claim ZooKeeper", operations.record_claim(current.attempt, znodes.name)
                )
            try:
                return await self._claim(epoch, zk, znodes, ownership, above)
            except ClaimFailed as rejection:  # nothing was written; perhaps a broker became the controller
                self.status.failed(str(rejection), paths.CONTROLLER, self._wall_ms())
        raise StepBlocked(f"{_MAX_CLAIM_ATTEMPTS} claims in a row failed because ZooKeeper changed")

    async def _claim_again(self, epoch: Epoch, zk: ZooKeeper) -> Claim:
        """Renews the quorum's claim. If that was lost, waits for an order and writes nothing to ZooKeeper."""
        while True:
            await self._reconciler.require_own_cluster(zk, self._controller.node_id)
            znodes, ownership = await self._read_ownership(zk)
            if ownership.may_claim:
                self._move(_S.BECOME_CONTROLLER, "claiming the cluster in ZooKeeper")
                return await self._claim(epoch, zk, znodes, ownership)
            missing = self._brokers_blocking_rollback()
            order = order_of(self._controller.image)
            if order is MigrationOrder.HAND_BACK or (order is MigrationOrder.ROLL_BACK and not missing):
                await self._begin_hand_back(epoch)
                await self._record_rolled_back(epoch)
            await self._brokers.refresh(zk, self._controller.image)
            self._move(
                _S.CLAIM_LOST, ownership.description, missing if order is MigrationOrder.ROLL_BACK else ()
            )
            await wait_for_change(self._controller, _POLL_INTERVAL_S)

    async def _claim(
        self, epoch: Epoch, zk: ZooKeeper, znodes: ClaimZnodes, ownership: Ownership, above: int = 0
    ) -> Claim:
        zk_claim = await claim(
            zk, self._owner(epoch), znodes, self._wall_ms(), is_signed=ownership.is_signed, above=above
        )
        self.status.controller_epoch = zk_claim.epoch
        _log.info("claimed the cluster in ZooKeeper", controller_epoch=zk_claim.epoch, epoch=epoch)
        return zk_claim

    # ---- the copy ------------------------------------------------------------------------------------

    async def _copy(
        self, epoch: Epoch, zk: ZooKeeper, zk_claim: Claim, before: Tree, checked: Reading
    ) -> Tree:
        """Copies the metadata in one log transaction. It rereads the znodes, and rechecks them if they have changed."""
        self._move(_S.ZK_MIGRATION, "copying")
        began_ms = self._now_ms()
        level = self._controller.image.features.metadata_version
        tree, reading = await self._reconciler.read_again(zk, level, before, checked)
        if reading is not checked and await self._is_blocked(epoch, zk, reading):
            await zk_claim.release(reading.highest_controller_epoch)
            self._move(
                _S.WAIT_FOR_CONTROLLER_QUORUM, "metadata written just before the claim cannot be copied"
            )
            raise StepBlocked("there are blockers in ZooKeeper; nothing was copied")
        order = self._controller.image.migration_order
        assert order is not None
        counts: Counter[str] = Counter()
        batches = 0
        await self._controller.write(epoch, "begin the copy", operations.begin_copy(order.attempt))
        try:
            for batch in reading.batches:
                self.status.begin(batch.category.value, len(batch.records), self._now_ms())
            for gathered in operations.gathered(reading.batches, self._settings.batch_records):
                records = [record for batch in gathered for record in batch.records]
                await self._controller.write(epoch, "copy from ZooKeeper", operations.copy(records))
                batches += 1
                counts.update(type(record).__name__ for record in records)
                self._record_progress(gathered)
            await zk_claim.require()
            await self._controller.write(
                epoch, "end the copy", operations.end_copy(order.attempt), changes_partitions=True
            )
        except (RequestRejected, FenceLost, ZooKeeperError) as rejection:
            # The order was withdrawn, or the leadership or the claim lost. Only the next leader may abort the open
            # transaction, because this node's uncommitted image already has its records.
            self._controller.resign(epoch, f"the copy from ZooKeeper failed: {rejection}")
            await trio.sleep_forever()
        image = self._controller.image
        self.status.copied = {
            "records": sum(counts.values()),
            "by_type": dict(sorted(counts.items())),
            "batches": batches,
            "ms": self._now_ms() - began_ms,
            "offset": image.offset,
            "epoch": image.provenance.epoch,
            "brokers": sorted(reading.brokers),
        }
        _log.info("copied from ZooKeeper", **{k: v for k, v in self.status.copied.items() if k != "by_type"})
        await zk_claim.advance(image.offset, image.provenance.epoch)
        return tree

    def _record_progress(self, batches: Iterable[Batch]) -> None:
        for batch in batches:
            progress = self.status.begin(batch.category.value, 0, self._now_ms())
            progress.done += len(batch.records)
            progress.last_ms = self._now_ms()

    # ---- both sides ----------------------------------------------------------------------------------

    async def _sync(self, zk: ZooKeeper, zk_claim: Claim, tree: Tree | None) -> None:
        """Makes ZooKeeper equal to the current image."""
        self._move(_S.SYNC_KRAFT_TO_ZK, "making ZooKeeper equal to the log")
        if tree is None:
            tree, _ = await self._read(zk)
        image = self._controller.image
        self.status.fall_behind(self._wall_ms())
        self._reconciler.require_few_deletions(tree, image)
        await self._write_all(zk_claim, await self._reconciler.sync_writes(tree, image, zk_claim.epoch))
        await self._mark_in_sync(zk_claim, image)

    async def _dual_write(self, epoch: Epoch, zk: ZooKeeper, zk_claim: Claim) -> None:
        """Dual-writes; returns when the rollback can start."""
        self._move(_S.DUAL_WRITE, _IN_SYNC)
        checked_s = trio.current_time()
        while True:
            if trio.current_time() >= checked_s + _CLAIM_CHECK_S:
                await zk_claim.require_if_reachable()
                checked_s = trio.current_time()
            await self._brokers.refresh(zk, self._controller.image)
            image = self._controller.image
            if image is not self._written:
                await self._write_changes(zk_claim, image)
            # Orders do not wait until ZooKeeper has caught up: while clients write, it may never do so.
            if order_of(self._controller.image) is MigrationOrder.ROLL_BACK:
                missing = self._brokers_blocking_rollback()
                if not missing:
                    return
                self._move(_S.ROLLBACK_WAIT_FOR_BROKERS, "brokers still need the quorum", missing)
            elif self.status.state is not _S.DUAL_WRITE:
                self._move(_S.DUAL_WRITE, "the order to roll back was withdrawn")
            if self._finalizing is not None:
                await self._try_to_finalize(self._finalizing, epoch, zk, zk_claim)
            elif self._controller.image is self._written:
                await wait_for_change(self._controller, _CLAIM_CHECK_S)

    def _brokers_blocking_rollback(self) -> tuple[str, ...]:
        current = self._controller.image.migration_order
        forced = current is not None and current.forced
        return () if forced else readiness.kraft_mode_brokers(self._controller.image)

    async def _write_changes(self, zk_claim: Claim, image: MetadataImage) -> None:
        changes = writes(self._written, image, self._reconciler.write_options(zk_claim.epoch))
        first = next(changes, None)
        if first is None:
            self._written = image  # no change for ZooKeeper: a fenced broker, a NoOp
            self.status.written_offset = image.offset
            return
        self.status.fall_behind(self._wall_ms())
        await self._write_all(zk_claim, itertools.chain((first,), changes))
        await self._mark_in_sync(zk_claim, image)

    async def _mark_in_sync(self, zk_claim: Claim, image: MetadataImage) -> None:
        await zk_claim.advance(image.offset, image.provenance.epoch)
        self._written = image
        self.status.written_offset = image.offset
        self.status.clear_lag()

    async def _write_all(self, zk_claim: Claim, changes: Iterable[Write]) -> None:
        """Groups the writes into transactions, in order. None is split, so a change commits with its notification."""
        gathered: list[Op] = []
        size = 0
        for write in changes:
            progress = self.status.begin(write.category.value, 1, self._now_ms())
            more = write.size_bytes
            if gathered and (len(gathered) + len(write.ops) > MAX_WRITE_OPS or size + more > MAX_WRITE_BYTES):
                await self._transact(zk_claim, gathered)
                gathered, size = [], 0
            gathered += write.ops
            size += more
            progress.done += 1
            progress.last_ms = self._now_ms()
        if gathered:
            await self._transact(zk_claim, gathered)

    async def _transact(self, zk_claim: Claim, ops: list[Op]) -> None:
        await zk_claim.write(ops)
        self.status.writes += 1

    # ---- finalization --------------------------------------------------------------------------------

    async def finalize(self) -> str | None:
        """Finalizes the migration once both sides are in sync. Returns None, or why nothing was changed."""
        if self.status.state is _S.FINISHED:
            return None
        if self._finalizing is None:
            self._finalizing = FinalizeRequest(self._now_ms())
            self._controller.notify()
        request = self._finalizing
        request.requested_ms = self._now_ms()
        await request.done.wait()
        return request.rejection

    def finalize_blockers(self, in_zookeeper: Iterable[int] = ()) -> tuple[str, ...]:
        """What blocks finalization until an operator fixes it; `in_zookeeper`: the live brokers there."""
        image = self._controller.image
        if (
            image.migration is not MigrationState.MIGRATION
            or order_of(image) is not MigrationOrder.RUN
            or self.status.state is _S.CLAIM_LOST
        ):
            return (f"the driver is in state {self.status.state}, not in DUAL_WRITE: {self.status.why}",)
        obstacles = readiness.zookeeper_mode_brokers(image, in_zookeeper)
        return (*obstacles, *readiness.missing_controllers(image, self._controller.voters))

    async def _try_to_finalize(
        self, request: FinalizeRequest, epoch: Epoch, zk: ZooKeeper, zk_claim: Claim
    ) -> None:
        """Finalizes the migration if it can. ZooKeeper errors and temporary obstacles leave the request pending."""
        image = self._written
        live = await self._brokers.read(zk, image)
        obstacles = [*self.finalize_blockers(live)]
        if self._now_ms() - request.requested_ms > _FINALIZE_EXPIRY_MS:
            obstacles.append("the request to finalize has expired")
        if not obstacles and (missing := readiness.former_sessions(self._controller.image, live)):
            self._move(_S.DUAL_WRITE, "waiting to finalize", missing)
            await wait_for_change(self._controller, _POLL_INTERVAL_S)
            return
        if not obstacles and not await self._reconciler.are_equal(zk, image):
            obstacles.append(
                "both sides differ" if self.status.last_failure is None else self.status.last_failure.text
            )
        if not obstacles:
            try:
                await self._controller.write(epoch, "finish the migration", operations.finish())
            except RequestRejected as rejection:
                obstacles.append(str(rejection.message))
            else:
                await zk_claim.finish(_finalized_text(image))
                await self._stay_in(_S.FINISHED, _FINISHED)
        self._finalizing = None
        request.reject("; ".join(obstacles))
        if self.status.state is _S.DUAL_WRITE:
            self._move(_S.DUAL_WRITE, _IN_SYNC)

    async def _stay_finished(self, epoch: Epoch, zk: ZooKeeper) -> None:
        """Makes sure that /migration says it is finalized: the leader that finalized may have failed before that."""
        znodes, ownership = await self._read_ownership(zk)
        if ownership.is_signed and znodes.finished is None:
            await claim(
                zk,
                self._owner(epoch),
                znodes,
                self._wall_ms(),
                is_signed=True,
                finished=_finalized_text(self._controller.image),
            )
        await self._stay_in(_S.FINISHED, _FINISHED)

    # ---- rollback ------------------------------------------------------------------------------------

    async def _hand_back(self, epoch: Epoch, zk: ZooKeeper, zk_claim: Claim) -> None:
        """Completes a rollback: makes ZooKeeper equal to the log, verifies that, and releases the claim."""
        self._move(_S.ROLLBACK_HAND_BACK, _REJECTS_WRITES)
        image = self._controller.image
        tree, reading = await self._read(zk)
        self._reconciler.require_few_deletions(tree, image)
        changes = await self._reconciler.sync_writes(tree, image, zk_claim.epoch)
        await self._write_all(zk_claim, changes)
        if not await self._reconciler.are_equal(zk, image, None if changes else tree):
            raise StepBlocked("ZooKeeper differs from the log; the claim is kept until they are equal")
        await zk_claim.release(reading.highest_controller_epoch)
        await self._record_rolled_back(epoch)

    async def _begin_hand_back(self, epoch: Epoch) -> None:
        current = self._controller.image.migration_order
        assert current is not None
        if current.order != MigrationOrder.HAND_BACK:
            await self._order(
                epoch, MigrationOrder.HAND_BACK, current.attempt, expected=MigrationOrder.ROLL_BACK
            )

    async def _roll_back_uncopied(self, epoch: Epoch, zk: ZooKeeper) -> None:
        """Rolls back before the copy: releases the claim if this quorum holds it, and records the rollback."""
        self._move(_S.ROLLBACK_HAND_BACK, "nothing was copied yet")
        await self._begin_hand_back(epoch)
        await self._release_unused_claim(epoch, zk)
        await self._record_rolled_back(epoch)

    async def _release_unused_claim(self, epoch: Epoch, zk: ZooKeeper) -> None:
        """Releases a claim for a copy that failed: the brokers have no controller until then."""
        znodes, ownership = await self._read_ownership(zk)
        if not (ownership.is_signed and znodes.is_held):
            return
        zk_claim = await self._claim(epoch, zk, znodes, ownership)
        _, reading = await self._read(zk)
        await zk_claim.release(reading.highest_controller_epoch)

    async def _record_rolled_back(self, epoch: Epoch) -> None:
        current = self._controller.image.migration_order
        assert current is not None
        await self._order(
            epoch, MigrationOrder.ROLLED_BACK, current.attempt, expected=MigrationOrder.HAND_BACK
        )
        await self._stay_in(_S.ROLLED_BACK, "the cluster was rolled back to ZooKeeper")

    # ---- helpers -------------------------------------------------------------------------------------

    async def _stay_in(self, state: DriverState, why: str) -> NoReturn:
        self._enter_final_state(state, why)
        await trio.sleep_forever()

    def _enter_final_state(self, state: DriverState, why: str) -> None:
        if state is _S.ROLLED_BACK and self.status.state is not _S.ROLLBACK_HAND_BACK:
            self._move(_S.INACTIVE, why)
        self._move(state, why)
        if self._finalizing is not None and state is _S.FINISHED:
            self._finalizing.done.set()
            self._finalizing = None

    async def _read(self, zk: ZooKeeper) -> tuple[Tree, Reading]:
        return await self._reconciler.read(zk, self._controller.image.features.metadata_version)

    async def _order(
        self, epoch: Epoch, order: MigrationOrder, attempt: Any, *, expected: MigrationOrder
    ) -> None:
        current = self._controller.image.migration_order
        operator = "" if current is None else current.operator  # this order results from the operator's
        operation = operations.write_order(order, attempt, operator=operator, expected=expected)
        await self._controller.write(epoch, f"migration order {order.name}", operation)

    def _owner(self, epoch: Epoch) -> Owner:
        order = self._controller.image.migration_order
        return Owner(
            node_id=self._controller.node_id,
            epoch=epoch,
            cluster_id=self._settings.cluster_id,
            attempt=ZERO_UUID if order is None else order.attempt,
        )

    def _move(self, to: DriverState, why: str, waiting_for: Iterable[str] = ()) -> None:
        if self.status.move(to, why, self._wall_ms(), waiting_for):
            _log.info("migration", state=to.value, why=why)
            event, self._state_changed = self._state_changed, trio.Event()
            event.set()


def _finalized_text(image: MetadataImage) -> str:
    return f"finished at offset {image.offset}; the quorum is the controller"
