"""Takes over a Kafka cluster's controller role in ZooKeeper during a migration, which is called the *claim*. Also
fences the writes to ZooKeeper, and releases the role on rollback or keeps it on finalization (shell; KIP-866).

One transaction raises `/controller_epoch`, replaces `/controller` and signs `/migration`, each at the version that
`ownership` evaluated. `/controller_epoch` is the fence: the transaction of every write checks its version, so that a
former controller, for example after a pause, cannot write. `/controller` is persistent, not ephemeral: brokers in
ZooKeeper mode do not become the controller while the quorum elects another leader.

Two differences from Kafka. The new controller epoch is above both ZooKeeper's and Raft's: so no partition state has an
epoch that the brokers' own controller would take for a newer one after a rollback (KAFKA-20488). And `/migration` has
the id of the attempt.
"""

import contextlib
import uuid
from collections.abc import Sequence
from typing import Final

import attrs
import trio

from quorate.controller.migration.ownership import CLAIM_PATHS, ClaimZnodes
from quorate.metadata.ids import Epoch, uuid_to_text
from quorate.zookeeper.controller_fence import Fence
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import (
    ControllerZnode,
    MigrationZnode,
    decode_controller_epoch,
    encode_controller,
    encode_migration,
)
from quorate.zookeeper.tree import version_after
from quorate.zookeeper.znodes import (
    MAX_ZNODE_BYTES,
    Check,
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    Op,
    Result,
    SetData,
    ZooKeeperError,
    op_bytes,
    shortened,
)

FENCE_OPS: Final = 2
"""The number of fence checks that `Claim.write` adds to a transaction."""

_CHECK_TIMEOUT_S: Final = 1.0


class ZnodeTooLarge(ZooKeeperError):
    """A write probably failed because a znode is too large: the server then closes the connection without a
    response.
    """

    def __init__(self, code: ErrorCode, op: Op) -> None:
        super().__init__(code, shortened(op.path))
        self.brief = self.why = (
            f"{code.name} while writing {self.path}, which has {op_bytes(op)} bytes: above ZooKeeper's default "
            "limit. Make it smaller or delete it, or raise jute.maxbuffer on ZooKeeper's servers and clients"
        )


class ClaimFailed(Exception):
    """This controller cannot claim the cluster now; the text says why."""


class FenceLost(Exception):
    """Another controller has claimed the cluster: this claim allows no more writes."""


@attrs.frozen(kw_only=True)
class Owner:
    """The controller that claims, and its attempt at a migration."""

    node_id: int
    epoch: Epoch
    """The Raft epoch."""
    cluster_id: str
    attempt: uuid.UUID


class Claim:
    """One leadership's right to write to ZooKeeper. It fences every write, and is created by `claim`."""

    def __init__(
        self, zk: ZooKeeper, owner: Owner, fence: Fence, migration: MigrationZnode, version: int
    ) -> None:
        self._zk = zk
        self._owner = owner
        self.epoch: Final = fence.epoch
        """The controller epoch in ZooKeeper, which is also written to partition states."""
        self._fence = fence
        self.migration = migration
        """The content of /migration."""
        self._version = version

    async def write(self, ops: Sequence[Op]) -> list[Result]:
        """Commits one fenced transaction.

        Raises:
            FenceLost
            ZooKeeperError: the index of a `MultiFailed` refers to `ops`.
        """
        fence = (self._fence.check, Check(paths.MIGRATION, self._version))
        try:
            results = await self._transact((*fence, *ops))
        except ZooKeeperError as error:
            largest = max(ops, key=op_bytes, default=None)
            if error.outcome_unknown and largest is not None and op_bytes(largest) > MAX_ZNODE_BYTES:
                raise ZnodeTooLarge(error.code, largest) from error
            raise
        return results[FENCE_OPS:]

    async def advance(self, offset: int, epoch: int) -> None:
        """Writes to /migration that ZooKeeper has everything up to this offset of the log.

        Raises:
            FenceLost, ZooKeeperError
        """
        await self._sign(_signed(self._owner, offset=offset, epoch=epoch))

    async def _sign(self, migration: MigrationZnode) -> None:
        await self._transact(
            (self._fence.check, SetData(paths.MIGRATION, encode_migration(migration), self._version))
        )
        self.migration = migration
        self._version = version_after(self._version)

    async def require(self) -> None:
        """Checks that the claim still holds. Raises `FenceLost` if another controller has claimed the cluster, or
        `ZooKeeperError`.
        """
        if not await self._fence.holds(self._zk):
            raise self._lost_epoch()

    async def require_if_reachable(self) -> None:
        """Like `require`, but ignores a slow or unreachable ZooKeeper. The driver uses it when it has nothing to
        write.
        """
        with trio.move_on_after(_CHECK_TIMEOUT_S), contextlib.suppress(ZooKeeperError):
            await self.require()

    def _lost_epoch(self) -> FenceLost:
        return FenceLost(f"/controller_epoch is not at version {self._fence.version} any more")

    async def release(self, highest_state_epoch: int) -> None:
        """Releases /controller, in one transaction. The brokers' own controller then gets a higher epoch than any
        partition state has.

        Raises:
            FenceLost, ZooKeeperError
        """
        next_epoch = max(self.epoch, highest_state_epoch, self._owner.epoch) + 1
        ops = (
            self._fence.raise_to(next_epoch),
            Delete(paths.MIGRATION, self._version),
            Delete(paths.CONTROLLER),
        )
        await self._transact(ops)

    async def finish(self, reason: str) -> None:
        """Records in `/migration` that the migration is finalized. `/controller` stays, so that no broker in
        ZooKeeper mode can become the controller.

        Raises:
            FenceLost, ZooKeeperError
        """
        await self._sign(_finished(self.migration, reason))

    async def _transact(self, ops: Sequence[Op]) -> list[Result]:
        try:
            return await self._zk.multi(ops)
        except MultiFailed as failed:
            if failed.path == paths.CONTROLLER_EPOCH:
                raise self._lost_epoch() from None
            if failed.path == paths.MIGRATION:
                raise FenceLost(f"/migration is not at version {self._version} any more") from None
            raise MultiFailed(failed.code, failed.path, failed.index - FENCE_OPS) from None


async def read_claim(zk: ZooKeeper) -> ClaimZnodes:
    """Reads the znodes of a claim.

    Raises:
        ZooKeeperError
    """
    await zk.sync()
    epoch, controller, migration = await zk.get_many(CLAIM_PATHS)
    return ClaimZnodes(epoch=epoch, controller=controller, migration=migration)


async def claim(
    zk: ZooKeeper,
    owner: Owner,
    znodes: ClaimZnodes,
    wall_ms: int,
    *,
    is_signed: bool = False,
    above: int = 0,
    finished: str | None = None,
) -> Claim:
    """Claims /controller and signs /migration in one transaction, provided that they still match `znodes`.

    `ownership` decides whether this is allowed. `is_signed`: the existing claim is this quorum's, so its Raft epoch
    is compared. `above`: the highest controller epoch in partition states, if known; /controller_epoch is lower only if
    it was lowered by hand. `finished`: the text for /migration if the migration is finalized. After an unknown outcome
    it is safe to claim again, which uses a higher epoch.

    Raises:
        ClaimFailed: a newer leader has claimed it, or the znodes are invalid or have changed. Nothing was written.
        ZooKeeperError
    """
    if znodes.epoch is None:
        raise ClaimFailed(
            f"{paths.CONTROLLER_EPOCH} does not exist: no controller ever ran on this ZooKeeper. Is the chroot right?"
        )
    try:
        zk_epoch = decode_controller_epoch(znodes.epoch.data)
    except ZnodeFormatError as error:
        raise ClaimFailed(f"{paths.CONTROLLER_EPOCH} cannot be read: {error}. Nothing was written.") from None
    if is_signed and znodes.controller_content is not None:
        _require_older(znodes.controller_content, owner)
    epoch = max(zk_epoch, owner.epoch, above) + 1
    controller_znode = ControllerZnode(broker_id=owner.node_id, timestamp_ms=wall_ms, kraft_epoch=owner.epoch)
    before = znodes.migration_content or MigrationZnode()
    migration = _signed(owner, *((before.offset, before.epoch) if is_signed else (-1, -1)))
    if finished is not None:
        migration = _finished(migration, finished)
    ops: list[Op] = []
    if znodes.controller is not None:
        ops.append(Delete(paths.CONTROLLER, znodes.controller.stat.version))
    ops.append(Create(paths.CONTROLLER, encode_controller(controller_znode)))
    data, version = encode_migration(migration), 0
    if znodes.migration is None:
        ops.append(Create(paths.MIGRATION, data))
    else:
        ops.append(SetData(paths.MIGRATION, data, znodes.migration.stat.version))
        version = version_after(znodes.migration.stat.version)
    try:
        fence = await Fence(zk_epoch, znodes.epoch.stat.version).take_over(zk, epoch, ops)
    except MultiFailed as failed:
        raise ClaimFailed(f"{failed.path} changed during the claim ({failed.code.name})") from None
    return Claim(zk, owner, fence, migration, version)


def _signed(owner: Owner, offset: int, epoch: int) -> MigrationZnode:
    extra = {"cluster_id": owner.cluster_id, "attempt": uuid_to_text(owner.attempt)}
    return MigrationZnode(
        controller_id=owner.node_id, controller_epoch=owner.epoch, offset=offset, epoch=epoch, extra=extra
    )


def _finished(migration: MigrationZnode, reason: str) -> MigrationZnode:
    return attrs.evolve(migration, extra={**migration.extra, "finished": reason})


def _require_older(holder: ControllerZnode, owner: Owner) -> None:
    if holder.kraft_epoch > owner.epoch or (
        holder.kraft_epoch == owner.epoch and holder.broker_id != owner.node_id
    ):
        raise ClaimFailed(
            f"{paths.CONTROLLER} is held by controller {holder.broker_id} in epoch {holder.kraft_epoch}, a newer "
            f"leader of this quorum than controller {owner.node_id} in epoch {owner.epoch}"
        )
