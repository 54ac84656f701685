"""Proves that a lock's znode and its session still exist (shell).

A plain read proves nothing, because Apache's server answers it while it is cut off. Where a member confirms the session
(`lease_probe`), the check needs no write, and so passes other clients' uploads. Everywhere else it is a write.
"""

from quorate.metadata.zookeeper.client import KazooZooKeeper
from quorate.metadata.zookeeper.znodes import ANY_VERSION, Check, ErrorCode, SessionState, ZooKeeperError


class SessionReplaced(ZooKeeperError):
    """The znode has outlasted this client's hold on its session, as after a recovery."""


class LockCheck:
    def __init__(self, zookeeper: KazooZooKeeper, znode: str) -> None:
        self._zookeeper, self._znode = zookeeper, znode
        self._may_know_probe = True
        """Of the present server. One that does not know it is asked only once."""
        zookeeper.on_state(self._on_state)

    async def run(self, silence_s: float) -> None:
        """Leaves a server that is silent for `silence_s`.

        Raises:
            ZooKeeperError: there is no proof. NO_NODE: the lock is lost.
        """
        with self._zookeeper.leaving_silent_server(silence_s):
            session = await self._zookeeper.confirm_session() if self._may_know_probe else None
            if session is None:
                self._may_know_probe = False
                await self._zookeeper.multi([Check(self._znode, ANY_VERSION)])
                return
            stat = await self._zookeeper.exists(self._znode)
            if stat is None:
                raise ZooKeeperError(ErrorCode.NO_NODE, self._znode)
            # kazoo replaces an expired session, and the life of the new one says nothing about the lock.
            if stat.ephemeral_owner != session:
                raise SessionReplaced(ErrorCode.NO_NODE, self._znode)

    def _on_state(self, _state: SessionState) -> None:
        self._may_know_probe = True
