"""Makes a broker in ZooKeeper mode the controller by creating `/controller`, which is called a claim, and resigns
by deleting that znode (shell).

As in Kafka, one multi creates the ephemeral `/controller` and increments `/controller_epoch`, if its version is still
the one that was read.

A claim is never resumed. After a lost connection the controller must be elected again, even over its own `/controller`:
earlier writes with unknown outcome must not arrive after it has read the metadata.
"""

from typing import Final

import attrs

from quorate.zookeeper.controller_fence import Fence
from quorate.zookeeper.interface import Watcher, ZooKeeper
from quorate.zookeeper.kafka_znodes.formats import ZnodeFormatError
from quorate.zookeeper.kafka_znodes.nodes import (
    NO_KRAFT_EPOCH,
    ControllerZnode,
    decode_controller,
    decode_controller_epoch,
    encode_controller,
    encode_controller_epoch,
)
from quorate.zookeeper.kafka_znodes.paths import CONTROLLER, CONTROLLER_EPOCH
from quorate.zookeeper.tree_loading import ensure_path
from quorate.zookeeper.znodes import (
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    Op,
    Znode,
    ZooKeeperError,
)

FIRST_EPOCH: Final = 0
"""Initial value of `/controller_epoch`; the first claim increments it."""


@attrs.frozen(kw_only=True)
class ControllerTaken:
    """The result of a failed claim: another controller is active."""

    why: str


async def claim_controller(
    zookeeper: ZooKeeper, broker_id: int, wall_ms: int, watch: Watcher
) -> Fence | ControllerTaken:
    """Makes one attempt to become the controller. If another session owns `/controller`, `watch` is called when it
    changes.

    Raises:
        ZooKeeperError: the outcome may be unknown: retry.
    """
    previous = await _read_epoch(zookeeper)
    ops: list[Op] = []
    holder = await _holder(zookeeper, watch)
    if holder is not None:
        if holder.stat.ephemeral_owner != zookeeper.session_id:
            return ControllerTaken(why=_describe(holder))
        ops.append(Delete(CONTROLLER, holder.stat.version))
    znode = ControllerZnode(broker_id=broker_id, timestamp_ms=wall_ms)
    ops.append(Create(CONTROLLER, encode_controller(znode), ephemeral=True))
    try:
        return await previous.take_over(zookeeper, previous.epoch + 1, ops)
    except MultiFailed as error:
        if error.code in (ErrorCode.NODE_EXISTS, ErrorCode.BAD_VERSION, ErrorCode.NO_NODE):
            return ControllerTaken(why=f"another controller was elected first ({error})")
        raise


async def resign(zookeeper: ZooKeeper, claim: Fence) -> None:
    """Deletes `/controller`, so that another broker is elected before this session ends. Idempotent.

    Raises:
        ZooKeeperError: `/controller` may remain until the session ends.
    """
    stat = await zookeeper.exists(CONTROLLER)
    if stat is None or stat.ephemeral_owner != zookeeper.session_id:
        return  # another broker, or the controller of a quorum, may own it
    try:
        await zookeeper.multi([claim.check, Delete(CONTROLLER)])
    except MultiFailed as error:
        if error.code not in (ErrorCode.BAD_VERSION, ErrorCode.NO_NODE):
            raise


async def _read_epoch(zookeeper: ZooKeeper) -> Fence:
    """Returns the current controller epoch, and creates its znode if it is missing."""
    await zookeeper.sync(CONTROLLER_EPOCH)
    await ensure_path(zookeeper, CONTROLLER_EPOCH, encode_controller_epoch(FIRST_EPOCH))
    node = await zookeeper.get(CONTROLLER_EPOCH)
    return Fence(decode_controller_epoch(node.data), node.stat.version)


async def _holder(zookeeper: ZooKeeper, watch: Watcher) -> Znode | None:
    """Reads `/controller` and sets a watch on it. Returns None if it does not exist."""
    try:
        return await zookeeper.get(CONTROLLER, watch)
    except ZooKeeperError as error:
        if error.code is ErrorCode.NO_NODE:
            return None
        raise


def _describe(holder: Znode) -> str:
    try:
        znode = decode_controller(holder.data)
    except ZnodeFormatError as error:
        return f"{CONTROLLER} cannot be parsed ({error}); remove it if no controller is active"
    if znode.kraft_epoch != NO_KRAFT_EPOCH:
        return f"controller {znode.broker_id} of a quorum is active, in epoch {znode.kraft_epoch}"
    if holder.stat.ephemeral_owner == 0:
        return (
            f"{CONTROLLER} names broker {znode.broker_id} and belongs to no session, so it never expires. "
            "The tree may have been copied. Remove that znode if no controller is active"
        )
    return f"broker {znode.broker_id} is the controller"
