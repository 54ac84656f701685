"""Extends the ZooKeeper client for distributed locks and leader elections (shell).

It gives new znodes the ACLs of `queue_acls`, creates container znodes, and reports permanent failures.
"""

import logging
from typing import Final

import attrs
import trio
from kazoo.protocol.serialization import Create2

from quorate.zookeeper.acls import OPEN, Acl, Permission, permits
from quorate.zookeeper.client.connect_settings import authenticates
from quorate.zookeeper.client.own_ensemble import OnLowerZxid
from quorate.zookeeper.client.session import CannotConnect, KazooZooKeeper, kazoo_acl
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.kafka_acls import KafkaAcls
from quorate.zookeeper.lock_queue import ignore_no_node
from quorate.zookeeper.paths import parent_of
from quorate.zookeeper.queue_acls import QueueAcls, lets_creators_delete
from quorate.zookeeper.znodes import Create, ErrorCode, SessionState, ZooKeeperError

_CONTAINER_FLAG: Final = 4
_RETRY_S: Final = 0.5
_OPEN_ACL_CACHE_S: Final = 1.0
"""How long a path's open ACL is cached, which saves a busy lock one request in four."""

_log: Final = logging.getLogger("quorate")


class _CreateContainer(Create2):  # type: ignore[misc]  # kazoo is not typed
    type = 19


class QueueClient(KazooZooKeeper):
    """A client whose new znodes get the ACLs of `queue_acls` instead of Kafka's. Open it with `session.started`."""

    def __init__(
        self, settings: ConnectSettings, *, is_for_one_lock: bool = False, waits: bool = True
    ) -> None:
        """Creates the client without connecting.

        With `is_for_one_lock`, closing the session releases the lock, so the client needs no permission to delete.
        If `waits` is False, `start` does not wait for a session, and a task must run `finish_start`.
        """
        super().__init__(attrs.evolve(settings, acl=self._acl_of_path))
        self._client.guard.on_lower_zxid = (
            OnLowerZxid.FAIL if settings.requires_rising_zxids else OnLowerZxid.FOLLOW
        )
        self._is_for_one_lock: Final = is_for_one_lock
        self._rules: Final = QueueAcls(
            has_credentials=authenticates(settings),
            digest_user=None if settings.digest is None else settings.digest.partition(":")[0],
            set_acl=settings.acl == KafkaAcls(set_acl=True),
        )
        self._open_paths: Final[set[str]] = set()
        self._forget_open_paths_at = 0.0
        self._has_warned_of_hidden_users = False
        self._is_starting = self._client.waits_for_kdc = not waits

    async def start(self) -> None:
        """Starts connecting. Raises CannotConnect; with `waits=False`, only for unusable settings."""
        await (self._begin_connecting() if self._is_starting else super().start())

    async def finish_start(self) -> None:
        """Waits for the first session, retrying as in an outage. Only rejected credentials are final."""
        while self._is_starting:
            try:
                await self._wait_until_authenticated()
                await self._detect_multi_reads()
            except CannotConnect:
                if self._client.is_tls_refused_everywhere:
                    await trio.sleep(_RETRY_S)
                    continue
                self._auth_failed = True
                self._client.abort()
                return
            self._is_starting = False
            self._notify_listeners(self.state)

    @property
    def state(self) -> SessionState:
        """The session's state. It is not CONNECTED until the client knows what the server supports."""
        return SessionState.LOST if self._is_starting else self._state

    @property
    def granted_timeout_ms(self) -> int:
        """The negotiated session timeout, or the requested one before the first session."""
        return self._client.granted_timeout_ms or self._settings.session_timeout_ms

    @property
    def revert_evidence(self) -> str | None:
        """Why the client has given up because of `requires_rising_zxids`, if it has."""
        return self._client.guard.failure

    async def create_container(self, path: str) -> None:
        """Creates a container znode, which the server deletes after its last child.

        ZooKeeper 3.4 has no containers, and gets a persistent znode.
        """
        if not self._has_containers:
            await self.create(path)
            return
        [acl] = await self._acls([Create(path)])
        request = _CreateContainer(self._client.prefixed(path), None, kazoo_acl(acl), _CONTAINER_FLAG)
        await self._call(path, self._client.call_async, request)

    def _acl_of_path(self, path: str, parent_acl: tuple[Acl, ...]) -> tuple[Acl, ...]:
        acl = self._rules.of_path(parent_acl)
        excluded_users = self._rules.hidden_users(parent_acl, Permission.CREATE)
        if (
            excluded_users
            and not permits(acl, Permission.CREATE, ())
            and not self._has_warned_of_hidden_users
        ):
            self._has_warned_of_hidden_users = True
            _log.warning(
                "The new path %s is closed to %s, because this user may not see their digests in the parent's ACL. "
                "To share a lock with them, create its path first, or give this user ADMIN on the parent.",
                path,
                ", ".join(excluded_users),
            )
        return acl

    async def _acl_of_contender(self, prefix: str) -> tuple[Acl, ...]:
        """Returns a contender's ACL. Raises NO_AUTH if its znode could not be deleted to release the lock."""
        acl = await self._acl_of_queue(parent_of(prefix))
        if not self._is_for_one_lock and not lets_creators_delete(acl):
            with ignore_no_node():  # a server checks the permission before it looks for the znode
                await self.delete(prefix)
        return self._rules.of_contender(acl)

    async def _acl_of_queue(self, path: str) -> tuple[Acl, ...]:
        if trio.current_time() >= self._forget_open_paths_at:
            self._forget_open_paths_at = trio.current_time() + _OPEN_ACL_CACHE_S
            self._open_paths.clear()
        if path in self._open_paths:
            return OPEN
        [acl] = await self.acls_many([path])
        if acl is None:
            raise ZooKeeperError(ErrorCode.NO_NODE, path)
        if acl == OPEN:
            self._open_paths.add(path)
        return acl

    def _acl_of_missing_parent(self, path: str) -> tuple[Acl, ...]:
        """Raises NO_NODE. The container may reappear at once with an ACL, and its child must not be open then."""
        raise ZooKeeperError(ErrorCode.NO_NODE, path)

    def _on_thread_end(self, ended: trio.Event) -> None:
        """Reports a permanent failure to the listeners so that they stop waiting, even if the session was lost."""
        super()._on_thread_end(ended)
        if self.has_failed_auth or self.revert_evidence is not None:
            self._notify_listeners(SessionState.LOST)
