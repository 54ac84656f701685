"""Proves that a lock's znode and its session still exist (shell).

A plain read proves nothing, because Apache's server answers it while it is cut off. A write does, since a majority
confirms it. Where a member confirms the session (`lease_probe`), the check needs no write, and so passes other clients'
uploads.
"""

from quorate.metadata.zookeeper.client import KazooZooKeeper
from quorate.metadata.zookeeper.lock_queue import Place, current_session
from quorate.metadata.zookeeper.znodes import ANY_VERSION, Check, ErrorCode, SessionState, ZooKeeperError


class PlaceGone(Exception):
    """The contender has no place in the queue any more. The text says why."""


class LockCheck:
    """Checks all locks of one client."""

    def __init__(self, zookeeper: KazooZooKeeper) -> None:
        self._zookeeper = zookeeper
        self._may_know_probe = True
        """Whether the present server may. One that does not know it is asked only once."""
        zookeeper.on_state(self._on_state)

    async def run(self, place: Place, *, is_urgent: bool = False) -> None:
        """An urgent check is a write: a member may keep a probe waiting, so that many travel together.

        Raises:
            PlaceGone: the lock is lost.
            ZooKeeperError: there is no proof, and it is unknown whether the lock is lost.
        """
        try:
            session = None if is_urgent else await self._probe(place)
            if session is None:
                await self._zookeeper.multi([Check(place.znode, ANY_VERSION)])
                session = current_session(self._zookeeper)
        except ZooKeeperError as error:
            if error.outcome_unknown:
                raise
            if error.code is ErrorCode.NO_NODE:
                raise PlaceGone(
                    f"{place.znode} is gone: it was deleted, or the session has expired"
                ) from None
            raise PlaceGone(f"the check of its znode failed: {error}") from None
        # kazoo replaces an expired session, and the life of the new one says nothing about the lock.
        if session != place.session:
            raise PlaceGone(f"the session that created {place.znode} has expired")

    async def _probe(self, place: Place) -> int | None:
        """Returns the session that the leader has confirmed. None: this server cannot confirm one."""
        if not self._may_know_probe:
            return None
        session = await self._zookeeper.confirm_session()
        if session is None:
            self._may_know_probe = False
        elif await self._zookeeper.exists(place.znode) is None:
            raise ZooKeeperError(ErrorCode.NO_NODE, place.znode)
        return session

    def _on_state(self, _state: SessionState) -> None:
        self._may_know_probe = True
