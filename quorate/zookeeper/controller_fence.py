"""Claims `/controller` and fences earlier controllers, for a broker in ZooKeeper mode and for a quorum (shell).

The multi that takes `/controller` also raises `/controller_epoch`. Every later write checks the version of that znode,
so it fails once another controller has made a claim. That also holds once the epoch has stopped at its maximum:
no broker could parse a higher one.
"""

from collections.abc import Sequence

import attrs

from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes.formats import INT32_MAX
from quorate.zookeeper.kafka_znodes.nodes import encode_controller_epoch
from quorate.zookeeper.kafka_znodes.paths import CONTROLLER_EPOCH
from quorate.zookeeper.tree import version_after
from quorate.zookeeper.znodes import Check, Op, SetData


@attrs.frozen
class Fence:
    """A controller epoch, and the version of `/controller_epoch` that has it."""

    epoch: int
    version: int

    @property
    def check(self) -> Check:
        """The first op of every write."""
        return Check(CONTROLLER_EPOCH, self.version)

    def raise_to(self, epoch: int) -> SetData:
        """The op that ends this epoch."""
        return SetData(CONTROLLER_EPOCH, encode_controller_epoch(min(epoch, INT32_MAX)), self.version)

    async def take_over(self, zookeeper: ZooKeeper, epoch: int, ops: Sequence[Op]) -> Fence:
        """Begins a new epoch, together with the ops that take `/controller`.

        Raises:
            ZooKeeperError: a `MultiFailed` if another claim came first; otherwise the outcome may be unknown.
        """
        await zookeeper.multi([self.raise_to(epoch), *ops])
        return Fence(min(epoch, INT32_MAX), version_after(self.version))

    async def holds(self, zookeeper: ZooKeeper) -> bool:
        """Whether no other claim was made up to this call.

        Raises:
            ZooKeeperError: unknown.
        """
        await zookeeper.sync(CONTROLLER_EPOCH)
        stat = await zookeeper.exists(CONTROLLER_EPOCH)
        return stat is not None and stat.version == self.version
