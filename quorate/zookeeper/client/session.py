"""A ZooKeeper client for trio, based on kazoo (shell).

kazoo has its own thread. Its responses, watch events and state changes pass through one queue into the event loop, so
they arrive in the order in which the server sent them. Nothing is retried: while disconnected, a request fails at
once, and the caller decides. kazoo reconnects, and opens a new session after an expired one.
"""

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import attrs
import trio
from kazoo.protocol.connection import PURESASL_AVAILABLE
from kazoo.protocol.serialization import (
    Exists,
    GetChildren,
    GetData,
)
from kazoo.protocol.states import EventType as KazooEventType
from kazoo.protocol.states import KazooState, KeeperState
from kazoo.retry import KazooRetry
from kazoo.security import ACL, Id

from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.network.security.kerberos.sasl import KdcUnreachable, KerberosError
from quorate.zookeeper import lease_probe
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.client.handover import LoopCalls, run_callback
from quorate.zookeeper.client.kazoo_changes import Client, Handler, Transaction
from quorate.zookeeper.client.kazoo_errors import (
    as_read_errors,
    known_code,
    raise_first_error,
    translate_errors,
)
from quorate.zookeeper.client.multi_read import (
    MultiRead,
    batches,
    paths_to_measure,
    split_by_response_size,
)
from quorate.zookeeper.interface import ConnectSettings, Watcher
from quorate.zookeeper.paths import CONFIG, parent_of
from quorate.zookeeper.tree_loading import ensure_path
from quorate.zookeeper.znodes import (
    ANY_VERSION,
    Create,
    ErrorCode,
    EventType,
    Op,
    Result,
    SessionState,
    SetData,
    Stat,
    WatchEvent,
    Znode,
    ZooKeeperError,
)

if TYPE_CHECKING:
    from quorate.network.security.tls_contexts import TlsContexts

_CLOSE_RESPONSE_S: Final = 3.0
"""How long a connected server gets to confirm the end of the session."""
_CLOSE_ATTEMPT_S: Final = 1.0
"""How long closing waits for an attempt to connect that is under way, and for the end of kazoo's thread."""
_STATES: Final = {
    KazooState.CONNECTED: SessionState.CONNECTED,
    KazooState.SUSPENDED: SessionState.SUSPENDED,
    KazooState.LOST: SessionState.LOST,
}
_EVENTS: Final = {
    KazooEventType.CREATED: EventType.CREATED,
    KazooEventType.DELETED: EventType.DELETED,
    KazooEventType.CHANGED: EventType.DATA_CHANGED,
    KazooEventType.CHILD: EventType.CHILDREN_CHANGED,
}


class CannotConnect(ExplainedError):
    """No session was established. `kind` distinguishes a timeout, a rejection and unusable settings."""


@contextlib.asynccontextmanager
async def connected(
    settings: ConnectSettings, tls: TlsContexts | None = None
) -> AsyncIterator[KazooZooKeeper]:
    """A session for the duration of the block.

    `tls`: a node's checked certificates. Without them the files are read again for each connection.

    Raises:
        CannotConnect: timeout, or authentication failed.
    """
    async with started(KazooZooKeeper(settings, tls)) as session:
        yield session


@contextlib.asynccontextmanager
async def started[Session: "KazooZooKeeper"](session: Session) -> AsyncIterator[Session]:
    """Starts a client that the caller has created, and closes it when the block ends."""
    try:
        await session.start()
        yield session
    finally:
        await session.close()


@attrs.frozen
class _Watch:
    """Passes kazoo's watch events to a watcher in the event loop.

    Instances for the same watcher are equal, so kazoo keeps one per path, however often the watch is set.
    """

    watcher: Watcher = attrs.field(eq=id)  # it need not be hashable
    run_in_loop: Callable[[Callable[[], None]], None]

    def __call__(self, event: Any) -> None:
        kind = _EVENTS.get(event.type)
        if kind is not None:  # NONE: the connection is lost, and with it the watch
            self.run_in_loop(partial(self.watcher, WatchEvent(kind, event.path)))


class KazooZooKeeper:
    """A session with a real ensemble, which implements `interface.ZooKeeper` on kazoo. `connected` creates it."""

    def __init__(self, settings: ConnectSettings, tls: TlsContexts | None = None) -> None:
        self._settings = settings
        self._tls = tls
        self._run_in_loop = LoopCalls().put
        self._thread_ended: trio.Event | None = None
        """Set when kazoo's thread exits. It is None until that thread is started."""
        self._keeps_session = False
        self._listeners: list[Callable[[SessionState], None]] = []
        self._state = SessionState.LOST
        self._state_changed = trio.Event()
        self._auth_failed = False
        """Whether authentication failed. kazoo does not retry then."""
        self._has_containers = False
        self._multi_reads = False
        """Whether the ensemble supports multi-reads, and has rejected none."""
        self._failover_timeouts: dict[trio.CancelScope, float] = {}
        """The timeout of each active `failover_if_unresponsive` block."""
        self._handler = Handler(settings, tls)
        self._client = Client(
            hosts=settings.hosts,
            timeout=settings.session_timeout_ms / 1000,
            handler=self._handler,
            on_tls_refusal=partial(self._run_in_loop, self._wake_start),
            auth_data=None if settings.digest is None else [("digest", settings.digest)],
            sasl_options=None if settings.sasl is None else dict(settings.sasl),
            connection_retry=KazooRetry(
                max_tries=-1, delay=0.05, max_delay=1.0, sleep_func=self._handler.sleep_func
            ),
            use_ssl=settings.tls,
        )
        self._client.add_listener(self._on_kazoo_state)

    async def start(self) -> None:
        """Connects and authenticates. Raises CannotConnect; call `close` even then."""
        await self._begin_connecting()
        timeout_s = self._settings.connect_timeout_ms / 1000
        with trio.move_on_after(timeout_s):
            await self._wait_until_authenticated()
            await self._detect_multi_reads()
            return
        if self._client.is_tls_refused_by_half:
            raise self._refused_tls()
        problems = [
            f"no response within {self._settings.connect_timeout_ms} ms",
            *self.connection_problems,
        ]
        raise CannotConnect(
            f"No ZooKeeper session at {self._settings.hosts}.",
            why="; ".join(problems),
            remedy="check the addresses, that the servers run, and whether they require TLS or authentication",
            kind=ErrorKind.NO_ANSWER,
        )

    @property
    def connection_problems(self) -> list[str]:
        """The known reasons why there is no connection."""
        problems = [*self._client.servers.problems, *self._client.guard.problems]
        if self._client.tls_refusals:
            problems += sorted(set(self._client.tls_refusals.values()))
        elif self._client.tls_problem is not None:
            problems.append(self._client.tls_problem)
        if self._client.kerberos_key is not None and self._client.is_logging_in:
            problems.append("a server answered, but Kerberos authentication waits, usually for the KDC")
        return problems

    async def _begin_connecting(self) -> None:
        """Checks the settings and starts kazoo's thread. Raises CannotConnect if they are unusable."""
        await self.check_credentials()
        ended = trio.Event()
        self._client.start_thread(partial(self._run_in_loop, partial(self._on_thread_end, ended)))
        self._thread_ended = ended

    async def check_credentials(self) -> None:
        """Reads the keytab and the TLS stores, without connecting. Raises CannotConnect if they are unusable."""
        if self._client.kerberos_key is not None:
            try:
                await trio.to_thread.run_sync(self._client.kerberos_key.check, abandon_on_cancel=True)
            except KerberosError as error:
                raise CannotConnect(
                    f"No ZooKeeper session at {self._settings.hosts}.",
                    why=str(error),
                    remedy="correct that, or use a mechanism other than GSSAPI",
                    kind=ErrorKind.SETTINGS,
                ) from None
        elif self._settings.sasl is not None and not PURESASL_AVAILABLE:
            await trio.lowlevel.checkpoint()
            raise CannotConnect(
                f"No ZooKeeper session at {self._settings.hosts}.",
                why="SASL is configured, and the package pure-sasl is not installed",
                remedy="install it: pip install pure-sasl",
                kind=ErrorKind.SETTINGS,
            )
        if self._settings.tls:
            from quorate.network.security.tls import TlsConfigError

            try:
                await trio.to_thread.run_sync(self._handler.tls_context, abandon_on_cancel=True)
            except TlsConfigError as error:
                raise CannotConnect(
                    f"No ZooKeeper session at {self._settings.hosts}. {error.what}.",
                    why=error.why,
                    remedy=error.remedy,
                    kind=ErrorKind.SETTINGS,
                ) from None

    def _failed_auth(self) -> CannotConnect:
        problem = self._client.kerberos_problem
        kind, remedy = ErrorKind.REFUSED, "check user, password and mechanism"
        if isinstance(problem, KdcUnreachable):
            kind, remedy = ErrorKind.NO_ANSWER, "check that the KDC runs, and its address in krb5.conf"
        elif self._client.kerberos_key is not None:
            remedy = "check the keytab or run kinit, and check the server's principal and its log"
        return CannotConnect(
            f"No ZooKeeper session at {self._settings.hosts}.",
            why=str(problem or "authentication failed"),
            remedy=remedy,
            kind=kind,
        )

    def _refused_tls(self) -> CannotConnect:
        reasons = sorted(set(self._client.tls_refusals.values()))
        if not self._client.is_tls_refused_everywhere:
            reasons.append(f"no other server responded within {self._settings.connect_timeout_ms} ms")
        return CannotConnect(
            f"No ZooKeeper session at {self._settings.hosts}.",
            why="\n".join(reasons),
            remedy="check the host and the port, zookeeper.ssl.truststore.location and "
            "zookeeper.ssl.keystore.location",
            kind=ErrorKind.REFUSED,
        )

    def _wake_start(self) -> None:
        self._state_changed.set()

    def _raise_if_auth_required(self, error: ZooKeeperError) -> None:
        if error.code is ErrorCode.SESSION_CLOSED_REQUIRE_SASL:
            raise CannotConnect(
                f"No ZooKeeper session at {self._settings.hosts}.",
                why="the server requires authentication that this client has not provided",
                remedy="set quorate.zookeeper.sasl.username and .password, or authenticate as the server requires",
                kind=ErrorKind.REFUSED,
            ) from None

    async def _wait_until_authenticated(self, *, confirm: bool = False) -> None:
        """Waits for an authenticated session. kazoo reports CONNECTED before authentication, so a read confirms it.

        `confirm`: also without SASL, because the server may be closing the connection.
        """
        while True:
            changed = self._state_changed = trio.Event()
            if self._auth_failed:
                raise self._failed_auth()
            if self._client.is_tls_refused_everywhere:
                raise self._refused_tls()
            if self._state is SessionState.CONNECTED:
                if self._settings.sasl is None and not confirm:
                    return
                try:
                    await self.exists("/")
                except ZooKeeperError as error:
                    self._raise_if_auth_required(error)
                else:
                    return
            await changed.wait()

    async def _detect_multi_reads(self) -> None:
        """Probes for multi-reads before the connection is used, as ZooKeeper 3.5 closes it on unknown requests.

        ZooKeeper 3.4, which has no /zookeeper/config, is not asked: its early releases never respond.
        """
        try:
            if await self._call(CONFIG, self._client.call_async, Exists(CONFIG, None)) is not None:
                self._has_containers = True
                [config] = await self._call(
                    CONFIG, self._client.call_async, MultiRead(GetData.type, [CONFIG])
                )
                self._multi_reads = True
                if not isinstance(config, int):
                    self._client.guard.note_config(config[0])
        except ZooKeeperError as error:
            self._raise_if_auth_required(error)
            await self._wait_until_authenticated(confirm=True)
            with contextlib.suppress(ZooKeeperError):  # the guard then goes by zxids alone
                data, _ = await self._call(CONFIG, self._client.call_async, GetData(CONFIG, None))
                self._client.guard.note_config(data)

    async def ensure_chroot(self) -> None:
        """Creates the chroot if it is missing, as Kafka brokers do."""
        servers, _, chroot = self._settings.hosts.partition("/")
        if chroot and await self.exists("/") is None:
            async with connected(attrs.evolve(self._settings, hosts=servers), self._tls) as root_session:
                await ensure_path(root_session, f"/{chroot}")

    @contextlib.contextmanager
    def failover_if_unresponsive(self, patience_s: float) -> Iterator[None]:
        """Moves the session to another server if no request gets a response for that long while the block runs.

        kazoo would wait for 2/3 of the timeout, or for ever while it sends requests. From now on, an attempt to connect
        gets no more time either. A timeout raises ZooKeeperError (OPERATION_TIMEOUT).
        """
        self._handler.longest_attempt_s = patience_s
        with trio.move_on_after(patience_s) as scope:
            self._failover_timeouts[scope] = patience_s
            try:
                yield
            finally:
                del self._failover_timeouts[scope]
        if scope.cancelled_caught:
            self.reconnect()
            raise ZooKeeperError(ErrorCode.OPERATION_TIMEOUT, "")

    def reconnect(self) -> None:
        """Drops the connection, if there is one. The session goes on at another server."""
        if self._state is SessionState.CONNECTED:
            self._client.drop_connection()

    @property
    def silence_ended_s(self) -> float:
        """When this connection last began to send again after it had missed a ping, on `system.elapsed_s`."""
        return self._client.silence_ended_s

    async def confirm_session(self) -> int | None:
        """Returns the session id once the leader has extended it, or None if this server cannot confirm that."""
        stat = await self._call(lease_probe.PATH, self._client.call_async, Exists(lease_probe.PATH, None))
        return lease_probe.confirmed_session(None if stat is None else Stat(*stat))

    def keep_session(self) -> None:
        """From now on `close` only disconnects, so the ephemeral znodes stay until the session expires."""
        self._keeps_session = True

    async def close(self) -> None:
        """Ends the session if a server responds. It takes at most five seconds, and cannot be cancelled.

        It starts no thread, because Python refuses that while it exits.
        """
        ended = self._thread_ended
        if ended is None:
            await trio.lowlevel.cancel_shielded_checkpoint()
            return
        if self._client.has_session and not self._keeps_session:
            self._client.close_session()
            if not self._client.connected:
                await _wait_shielded(ended, _CLOSE_ATTEMPT_S)
            if self._client.connected:
                await _wait_shielded(ended, _CLOSE_RESPONSE_S)
        self._client.abort()
        await _wait_shielded(ended, _CLOSE_ATTEMPT_S)
        self._client.fail_requests()
        if self._client.kerberos_key is not None:
            self._client.kerberos_key.stop_renewing()
        self._set_state(SessionState.LOST)

    # -- the interface

    @property
    def session_id(self) -> int:
        return self.session[0]

    @property
    def session(self) -> tuple[int, bytes]:
        """Id and password, with which another client can resume or close the session."""
        session = self._client.client_id
        return (0, b"") if session is None or session[0] is None else (int(session[0]), bytes(session[1]))

    @property
    def granted_timeout_ms(self) -> int:
        """The negotiated session timeout, known after the first response. It may be less than the requested one."""
        return self._client.granted_timeout_ms

    @property
    def has_failed_auth(self) -> bool:
        """Whether a server has rejected the credentials. The client then stops connecting."""
        return self._auth_failed

    @property
    def state(self) -> SessionState:
        return self._state

    def on_state(self, listener: Callable[[SessionState], None]) -> None:
        self._listeners.append(listener)

    async def get(self, path: str, watch: Watcher | None = None) -> Znode:
        data, stat = await self._read(path, self._client.get_async, path, self._watcher(watch))
        return Znode(path, data, Stat(*stat))

    async def exists(self, path: str, watch: Watcher | None = None) -> Stat | None:
        stat = await self._read(path, self._client.exists_async, path, self._watcher(watch))
        return None if stat is None else Stat(*stat)

    async def children(self, path: str, watch: Watcher | None = None) -> list[str]:
        names: list[str] = await self._read(path, self._client.get_children_async, path, self._watcher(watch))
        return names

    async def get_many(self, paths: Sequence[str]) -> list[Znode | None]:
        responses = await self._read_many(GetData.type, self._client.get_async, paths)
        return [
            None if response is None else Znode(path, response[0], Stat(*response[1]))
            for path, response in zip(paths, responses, strict=True)
        ]

    async def children_many(self, paths: Sequence[str]) -> list[list[str] | None]:
        return await self._read_many(GetChildren.type, self._client.get_children_async, paths)

    async def create(
        self, path: str, data: bytes | None = None, *, ephemeral: bool = False, sequential: bool = False
    ) -> str:
        [acl] = await self._acls([Create(path, data)])
        created: str = await self._call(
            path,
            self._client.create_async,
            path,
            data,
            kazoo_acl(acl),
            ephemeral=ephemeral,
            sequence=sequential,
        )
        return created

    async def join_queue(self, prefix: str, data: bytes | None) -> Znode | None:
        acl = kazoo_acl(await self._acl_of_contender(prefix))
        start: Any = self._client.create_async  # it takes null data too
        create = partial(start, prefix, data, acl, ephemeral=True, sequence=True)
        if not self._multi_reads:  # an old server, which may not know the create that returns a stat
            path = await self._call(prefix, create)
            stat = await self.exists(path)
            return None if stat is None else Znode(path, data, stat)
        path, numbers = await self._call(prefix, create, include_data=True)
        return Znode(path, data, Stat(*numbers))

    async def set(self, path: str, data: bytes | None, version: int = ANY_VERSION) -> Stat:
        return Stat(*await self._call(path, self._client.set_async, path, data, version))

    async def delete(self, path: str, version: int = ANY_VERSION) -> None:
        await self._call(path, self._client.delete_async, path, version)

    async def multi(self, ops: Sequence[Op]) -> list[Result]:
        if not ops:
            await trio.lowlevel.checkpoint()
            return []
        transaction = Transaction(self._client)
        for op, acl in zip(ops, await self._acls(ops), strict=True):
            transaction.add(op, kazoo_acl(acl))
        results = await self._call("", transaction.commit_async)
        return [
            self._result(op, result) for op, result in zip(ops, raise_first_error(ops, results), strict=True)
        ]

    async def sync(self, path: str = "/") -> None:
        await self._read(path, self._client.sync_async, path)

    async def acls_many(self, paths: Sequence[str]) -> list[tuple[Acl, ...] | None]:
        """Returns the ACL of each path, or None where the znode is missing."""
        responses: list[Any] = []
        with as_read_errors():
            for batch in batches(paths):
                responses += await self._pipelined(self._client.get_acls_async, batch)
        return [None if response is None else _from_kazoo_acl(response[0]) for response in responses]

    async def set_acls(self, acls: Mapping[str, tuple[Acl, ...]]) -> None:
        """Sets the ACL of each path, not atomically. Missing znodes are skipped."""
        for batch in batches(list(acls)):
            await self._pipelined(
                lambda path: self._client.set_acls_async(path, kazoo_acl(acls[path])), batch
            )

    async def _acls(self, ops: Sequence[Op]) -> list[tuple[Acl, ...]]:
        """The ACL for each op. A Create without an explicit one gets it from the settings' rule, based on the ACL of
        its parent: the current one, or that of an earlier op."""
        rule = self._settings.acl
        rule_paths = [op.path for op in ops if isinstance(op, Create) and op.acl is OPEN and rule is not None]
        parents = sorted({parent_of(path) for path in rule_paths}.difference(rule_paths))
        parent_acls = await self.acls_many(parents)
        acl_by_path = {
            path: self._acl_of_missing_parent(path) if parent_acl is None else parent_acl
            for path, parent_acl in zip(parents, parent_acls, strict=True)
        }
        acls: list[tuple[Acl, ...]] = []
        for op in ops:
            acl = op.acl if isinstance(op, Create) else ()
            if acl is OPEN and rule is not None:
                acl = acl_by_path[op.path] = rule(op.path, acl_by_path.get(parent_of(op.path), OPEN))
            acls.append(acl)
        return acls

    async def _acl_of_contender(self, prefix: str) -> tuple[Acl, ...]:
        [acl] = await self._acls([Create(prefix)])
        return acl

    def _acl_of_missing_parent(self, path: str) -> tuple[Acl, ...]:
        """Returns the ACL to assume for a missing parent. The server then reports the error, with the op's index."""
        return OPEN

    # -- from kazoo's thread to the event loop

    async def _call(self, path: str, start: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """Starts a kazoo call and waits for its result. Raises ZooKeeperError."""
        if self._state is not SessionState.CONNECTED:
            await trio.lowlevel.checkpoint()
            raise ZooKeeperError(ErrorCode.CONNECTION_LOSS, path)
        ended = trio.Event()
        with translate_errors(path):
            pending = start(*args, **kwargs)
        pending.rawlink(partial(self._run_in_loop, ended.set))
        await ended.wait()
        self._note_response()
        with translate_errors(path):
            return pending.get()

    def _note_response(self) -> None:
        for scope, patience_s in self._failover_timeouts.items():  # the server is busy, and not silent
            scope.deadline = trio.current_time() + patience_s

    async def _read(self, path: str, start: Callable[..., Any], *args: Any) -> Any:
        with as_read_errors():
            return await self._call(path, start, *args)

    async def _read_many(self, kind: int, start: Callable[[str], Any], paths: Sequence[str]) -> list[Any]:
        """Reads many znodes, in order, with None for missing ones. It gets their sizes first, to bound responses."""
        responses: list[Any] = []
        with as_read_errors():
            for batch in batches(paths):
                stats = await self._stats(paths_to_measure(batch))
                for part in split_by_response_size(kind, batch, stats):
                    responses += await self._read_at_once(kind, start, part)
        return responses

    async def _stats(self, paths: Sequence[str]) -> dict[str, Stat]:
        """Returns the stats of the existing znodes. A multi-read cannot ask for a stat without the data."""

        def start(path: str) -> Any:
            return self._client.call_async(Exists(self._client.prefixed(path), None))

        responses = await self._pipelined(start, paths) if paths else []
        return {path: Stat(*stat) for path, stat in zip(paths, responses, strict=True) if stat is not None}

    async def _read_at_once(self, kind: int, start: Callable[[str], Any], paths: Sequence[str]) -> list[Any]:
        """Uses a multi-read if the ensemble supports them (since 3.6), otherwise pipelined single reads."""
        if self._multi_reads:
            try:
                return await self._multi_read(kind, paths)
            except ZooKeeperError as error:
                if error.code is not ErrorCode.UNIMPLEMENTED:
                    raise
                self._multi_reads = False
        return await self._pipelined(start, paths)

    async def _multi_read(self, kind: int, paths: Sequence[str]) -> list[Any]:
        request = MultiRead(kind, [self._client.prefixed(path) for path in paths])
        contents: list[Any] = []
        results = await self._call(paths[0], self._client.call_async, request)
        for path, result in zip(paths, results, strict=True):
            if isinstance(result, int) and result != ErrorCode.NO_NODE:
                raise ZooKeeperError(known_code(result), path)
            contents.append(None if isinstance(result, int) else result)
        return contents

    async def _pipelined(self, start: Callable[[str], Any], paths: Sequence[str]) -> list[Any]:
        if self._state is not SessionState.CONNECTED:
            raise ZooKeeperError(ErrorCode.CONNECTION_LOSS, paths[0])
        ended = trio.Event()
        pending = []
        for path in paths:
            with translate_errors(path):
                pending.append(start(path))
        # responses arrive in order: after the last one all are complete
        pending[-1].rawlink(partial(self._run_in_loop, ended.set))
        await ended.wait()
        self._note_response()
        contents: list[Any] = []
        for path, response in zip(paths, pending, strict=True):
            try:
                with translate_errors(path):
                    contents.append(response.get())
            except ZooKeeperError as e:
                if e.code is not ErrorCode.NO_NODE:
                    raise
                contents.append(None)
        return contents

    def _watcher(self, watch: Watcher | None) -> _Watch | None:
        return None if watch is None else _Watch(watch, self._run_in_loop)

    def _on_kazoo_state(self, state: Any) -> None:
        """Passes a state change from kazoo's thread to the event loop, through the same queue as responses."""
        if self._client.client_state == KeeperState.AUTH_FAILED:  # kazoo resets this state at once
            self._auth_failed = True
        self._run_in_loop(partial(self._enter_generation, self._client.generation, _STATES[state]))

    def _enter_generation(self, generation: int, state: SessionState) -> None:
        self._client.known_generation = generation
        self._set_state(state)

    def _set_state(self, state: SessionState) -> None:
        if state is not self._state:
            self._state = state
            self._state_changed.set()
            self._notify_listeners(state)

    def _notify_listeners(self, state: SessionState) -> None:
        for listener in list(self._listeners):
            run_callback(partial(listener, state))

    def _on_thread_end(self, ended: trio.Event) -> None:
        ended.set()

    def _result(self, op: Op, result: Any) -> Result:
        match op:
            case Create():
                return str(self._client.unchroot(result))
            case SetData():
                return Stat(*result)
            case _:
                return None


def kazoo_acl(acl: tuple[Acl, ...]) -> list[ACL]:
    return [ACL(a.permissions, Id(a.scheme, a.id)) for a in acl]


def _from_kazoo_acl(acl: list[ACL]) -> tuple[Acl, ...]:
    return tuple(Acl(entry.perms, entry.id.scheme, entry.id.id) for entry in acl)


async def _wait_shielded(event: trio.Event, timeout_s: float) -> None:
    with trio.CancelScope(deadline=trio.current_time() + timeout_s, shield=True):
        await event.wait()
