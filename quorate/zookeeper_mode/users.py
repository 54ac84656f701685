"""SCRAM credentials and delegation tokens of a broker in ZooKeeper mode, kept up to date (shell).

The broker authenticates clients itself, since authentication must not wait for the controller. As in Kafka, it reads
all credentials and tokens at startup and after each change notification. Notifications within `DEBOUNCE_S`
cause one read.
"""

from typing import Final

import structlog
import trio

from quorate.metadata.findings import Category
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import EMPTY_PROVENANCE, MetadataImage
from quorate.metadata.records import DelegationTokenRecord, UserScramCredentialRecord, features
from quorate.metadata.records.mechanism_names import SCRAM
from quorate.network.supervision import survive
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from quorate.zookeeper.znodes import SessionState, Tree, Znode, ZooKeeperError
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from quorate.zookeeper_mode.child_watch import event_setter, watch_children

DEBOUNCE_S: Final = 0.05
RETRY_S: Final = 0.5
_NOTIFICATIONS: Final = (paths.CONFIG_CHANGES, paths.TOKEN_CHANGES)
_USERS: Final = (paths.USERS, paths.TOKENS)

_log = structlog.get_logger("broker")


def needs_users(config: ZooKeeperBrokerConfig) -> bool:
    """Whether any listener authenticates by SCRAM or delegation token."""
    enabled = {
        mechanism
        for listener in config.listener_security.values()
        if listener.sasl is not None
        for mechanism in listener.sasl.mechanisms
    }
    return not enabled.isdisjoint(SCRAM)


class UserFollower:
    """Keeps the SCRAM credentials and delegation tokens from ZooKeeper in `image`, which has nothing else."""

    def __init__(self, zookeeper: ZooKeeper) -> None:
        self.image = MetadataImage.EMPTY
        self._zookeeper = zookeeper
        self._wake = trio.Event()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Follows changes until cancelled. It reports itself as started after the first read."""
        self._zookeeper.on_state(lambda _: self._wake.set())
        started = False
        while True:
            self._wake = wake = trio.Event()
            if self._zookeeper.state is SessionState.CONNECTED:
                try:
                    for path in _NOTIFICATIONS:
                        await watch_children(self._zookeeper, path, event_setter(wake))
                    self.image = users_in(await self._read())
                except ZooKeeperError as error:
                    _log.warning("cannot read the SCRAM credentials", why=str(error))
                    await trio.sleep(RETRY_S)
                    continue
                except Exception as error:  # noqa: BLE001  the last credentials stay in use
                    survive("reading the SCRAM credentials", error)
                    await trio.sleep(RETRY_S)
                    continue
                if not started:
                    started = True
                    task_status.started()
            await wake.wait()
            await trio.sleep(DEBOUNCE_S)

    async def _read(self) -> Tree:
        tree: dict[str, Znode] = {}
        for parent, names in zip(_USERS, await self._zookeeper.children_many(_USERS), strict=True):
            znodes = await self._zookeeper.get_many([f"{parent}/{name}" for name in names or ()])
            tree.update({node.path: node for node in znodes if node is not None})
        return tree


def users_in(tree: Tree) -> MetadataImage:
    """Returns an image of the tree's credentials and tokens.

    Undecodable ones are skipped: authentication fails for those users, and the controller's log says why.
    """
    options = ReadOptions(lenient=frozenset(Category))
    delta = MetadataDelta(MetadataImage.EMPTY)
    delta.replay_all(features.format_records())
    delta.replay_all(
        record
        for record in read(tree, options).records()
        if isinstance(record, UserScramCredentialRecord | DelegationTokenRecord)
    )
    return delta.apply(EMPTY_PROVENANCE)
