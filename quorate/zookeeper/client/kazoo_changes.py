"""Subclasses of kazoo that change its threading, connection attempts, TLS, SASL and transactions (shell).

They also keep secrets out of kazoo's log, and fail a request that was queued for an earlier connection.
"""

import contextlib
import logging
import math
import ssl
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from kazoo.client import KazooClient, TransactionRequest
from kazoo.exceptions import AuthFailedError, ConnectionDropped, ConnectionLoss, SessionClosedRequireSaslError
from kazoo.handlers.threading import SequentialThreadingHandler
from kazoo.protocol.serialization import (
    CheckVersion,
    CloseInstance,
)
from kazoo.protocol.serialization import Create as KazooCreate
from kazoo.protocol.serialization import Delete as KazooDelete
from kazoo.protocol.serialization import SetData as KazooSetData
from kazoo.protocol.states import KeeperState
from kazoo.security import ACL

from quorate.metadata import system
from quorate.network.addresses import Address
from quorate.network.handshakes import explain_handshake, is_tls_refusal
from quorate.network.security.kerberos.sasl import KdcUnreachable, KerberosError
from quorate.zookeeper.client.ensemble_guard import EnsembleGuard
from quorate.zookeeper.client.handover import Response
from quorate.zookeeper.client.kazoo_sockets import BufferedSocket, WakeUp, connect, tls_handshake
from quorate.zookeeper.client.kerberos_authentication import KerberosAuthenticator, client_key
from quorate.zookeeper.client.server_addresses import ServerAddresses
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes.paths import TOKENS
from quorate.zookeeper.znodes import (
    Check,
    Create,
    Delete,
    Op,
    SetData,
)

if TYPE_CHECKING:
    from quorate.network.security.tls_contexts import TlsContexts

_SHORTEST_ATTEMPT_S: Final = 0.5
_MAX_DOUBLINGS: Final = 16
_MAX_SASL_STEPS: Final = 16
"""The most SASL round trips. A server without SASL sends empty responses, and kazoo would continue forever."""
_MISSED_PING_SHARE: Final = 0.35
"""An idle client pings within a third of its session timeout, unless its process is paused."""

_logger = logging.getLogger("kazoo.client")
_logger.addHandler(logging.NullHandler())  # silent unless logging is configured


class _LoggerWithoutPayloads(logging.LoggerAdapter[logging.Logger]):
    """Redacts kazoo's log lines, which have whole messages with credentials, the session password and znode data."""

    def log(self, level: int, msg: object, *args: object, **options: Any) -> None:
        if self.isEnabledFor(level):
            super().log(level, msg, *map(_without_payload, args), **options)


def _without_payload(argument: object) -> object:
    """Reduces a request, a response or bytes to its type and path, without any delegation token id."""
    if isinstance(argument, str | int | float | BaseException | None):
        return argument
    path = str(getattr(argument, "path", "…"))
    before, tokens, _secret_id = path.partition(f"{TOKENS}/")
    return f"{type(argument).__name__}({before}{tokens})"


class Handler(SequentialThreadingHandler):  # type: ignore[misc]  # kazoo is not typed
    """A kazoo handler that uses Quorate's sockets and has no worker threads.

    With kazoo's two workers, a response can overtake an earlier watch event.
    """

    wake_up: WakeUp
    """Wakes kazoo's thread. `Client.start_thread` sets it."""

    def __init__(self, settings: ConnectSettings, tls: TlsContexts | None) -> None:
        super().__init__()
        self._settings = settings
        self._tls = tls
        self._own_tls: TlsContexts | None = None
        """The contexts to use if no node supplies them. They keep the latest usable stores."""
        self._connect_s = min(settings.session_timeout_ms, settings.connect_timeout_ms) / 1000
        self.address_count = 1
        """The number of addresses that all server names resolve to."""
        self.longest_attempt_s = math.inf
        """The time limit of a connection attempt. It doubles with each round, since all servers may be slow."""
        self.rounds = 0
        """The number of rounds through the addresses since the last connection."""

    def limit_attempt(self, timeout_s: float) -> float:
        """Shortens the timeout of one connection attempt, so that an unresponsive server cannot use all the time."""
        if self.address_count < 2:
            return timeout_s
        longest_s = self.longest_attempt_s * 2.0 ** min(max(self.rounds - 1, 0), _MAX_DOUBLINGS)
        share_s = min(self._connect_s / self.address_count, longest_s)
        return min(timeout_s, max(_SHORTEST_ATTEMPT_S, share_s))

    def tls_context(self) -> ssl.SSLContext | None:
        """Returns the TLS context for the next connection, or None without TLS. Raises TlsConfigError."""
        if self._tls is not None:
            return self._tls.client_in_use()
        if self._own_tls is not None:
            return self._own_tls.client_after_renewal()
        # Certificates take long to import, and most programs that take a lock use none.
        from quorate.network.security.settings import TlsUse
        from quorate.network.security.tls_contexts import TlsContexts
        from quorate.zookeeper.client.tls_settings import tls_settings

        settings = tls_settings(self._settings)
        if settings is None:
            return None
        use = TlsUse(name="client", connects=True)
        self._own_tls = TlsContexts(
            settings, use, logger=logging.getLogger("quorate.tls"), refuses_only_fatal=True
        )
        return self._own_tls.client_in_use()

    def _tls_context_of_attempt(self) -> ssl.SSLContext | None:
        if self._tls is None and not self._settings.tls:
            return None
        from quorate.network.security.tls import TlsConfigError

        try:
            return self.tls_context()
        except TlsConfigError as error:
            raise OSError(str(error)) from None  # kazoo takes this type for a failed attempt

    def create_connection(self, *args: Any, **options: Any) -> Any:
        host, address = options["hostname"], options["address"]
        timeout_s = self.limit_attempt(options["timeout"])
        context = self._tls_context_of_attempt()
        plain = connect(address, self.wake_up, timeout_s)
        if context is None:
            return BufferedSocket(plain, self.wake_up)
        with plain:
            name = host.removesuffix(".")
            secured = context.wrap_socket(plain, server_hostname=name, do_handshake_on_connect=False)
        tls_handshake(secured, self.wake_up, timeout_s)
        if self._tls is not None:
            self._tls.reached(Address(host, address[1]))
        return BufferedSocket(secured, self.wake_up)

    def select(self, *args: Any, **options: Any) -> Any:
        """Waits until kazoo can write to its socket, or can read from it or from `wake_up`."""
        to_read, to_write, _, timeout_s = args
        if to_write:
            return [], to_write if to_write[0].wait_for_room(timeout_s) else [], []
        return to_read[0].wait_for_input(timeout_s, or_request=self.wake_up in to_read), [], []

    def async_result(self) -> Any:
        return Response()

    def dispatch_callback(self, callback: Any) -> None:
        callback.func(*callback.args)


class Transaction(TransactionRequest):  # type: ignore[misc]
    """kazoo's transaction, with support for null data."""

    def add(self, op: Op, acl: list[ACL]) -> None:
        path = self.client.prefixed(op.path)
        match op:
            case Create(_, data, ephemeral, sequential):
                self._add(KazooCreate(path, data, acl, _flags(ephemeral, sequential)))
            case SetData(_, data, version):
                self._add(KazooSetData(path, data, version))
            case Delete(_, version):
                self._add(KazooDelete(path, version))
            case Check(_, version):
                self._add(CheckVersion(path, version))


class Client(KazooClient):  # type: ignore[misc]
    """A kazoo client that wraps methods of its connection, which has no hooks. The wrappers run in kazoo's thread."""

    def __init__(self, handler: Handler, on_tls_refusal: Callable[[], None], **options: Any) -> None:
        super().__init__(handler=handler, logger=_LoggerWithoutPayloads(_logger), **options)
        self._own_handler = handler
        self.guard: Final = EnsembleGuard(self)
        self.servers = ServerAddresses()
        self._on_tls_refusal = on_tls_refusal
        self.tls_problem: str | None = None
        """The reason for the latest failed TLS handshake."""
        self.tls_refusals: dict[tuple[str, str, int], str] = {}
        """The reason for each address at which either side has refused TLS. It is replaced, and never changed."""
        self.granted_timeout_ms = 0
        """The negotiated session timeout. kazoo keeps only the read timeout that it derives from it."""
        self._last_address: tuple[str, str, int] | None = None
        """The address of the latest attempt."""
        self.generation = 0
        """A counter of state changes, so that each connection has its own generation."""
        self.known_generation = 0
        """The latest generation that the event loop has been told of."""
        self._last_xid = 0
        self._has_authenticated = False
        self._was_auth_interrupted = False
        self._sasl_steps = 0
        self.waits_for_kdc = False
        """Whether even the first authentication is retried while the KDC is unreachable."""
        self.is_logging_in = False
        """Whether a server has responded and SASL authentication is in progress."""
        self.kerberos_key: Final = client_key(options.get("sasl_options"))
        self.kerberos_problem: KerberosError | None = None
        """Why the latest Kerberos authentication failed on the client's side."""
        self._last_sent_s = math.inf
        self.silence_ended_s = -math.inf
        connection: Any = self._connection
        connection._expand_client_hosts = self._next_round_addresses
        connection._connect_attempt = partial(self._run_connection, connection._connect_attempt)
        connection._connect = partial(self._handshake, partial(self.guard.connect, connection._connect))
        connection._send_request = partial(self._send_unless_outdated, connection._send_request)
        connection._invoke = partial(self._invoke_with_timeout, connection._invoke)
        if self.kerberos_key is not None:
            connection._authenticate_with_sasl = KerberosAuthenticator(
                self.kerberos_key, connection
            ).authenticate
        connection._authenticate_with_sasl = partial(self._authenticate, connection._authenticate_with_sasl)
        connection._submit = partial(self._note_silence, connection._submit)
        connection._submit = partial(self._submit_with_sasl_timeout, connection._submit)

    def start_thread(self, on_end: Callable[[], None]) -> None:
        """Starts the connection thread, in place of kazoo's `start`. The thread calls `on_end` last."""
        wake_up = self._own_handler.wake_up = WakeUp(lambda: bool(self._queue))
        connection: Any = self._connection
        connection._read_sock = connection._write_sock = wake_up

        def run() -> None:
            try:
                connection.zk_loop()
            finally:
                wake_up.close()
                on_end()

        self._stopped.clear()
        self.handler.spawn(run)

    @property
    def has_session(self) -> bool:
        """Whether the ensemble may still keep a session of this client, connected or not."""
        return self._session_id is not None

    def close_session(self) -> None:
        """Makes the thread close the session, on the current connection or the one being opened, and then exit."""
        self._stopped.set()
        self.call_async(CloseInstance)

    def abort(self) -> None:
        """Makes the thread disconnect and end. The session stays."""
        self._stopped.set()
        self._own_handler.wake_up.abort()

    def fail_requests(self) -> None:
        """Fails all pending requests. It is needed if the thread cannot exit because it waits for a KDC."""
        self._notify_pending(KeeperState.CLOSED)

    def _call(self, request: Any, async_object: Any) -> Any:
        """Queues a request, tied to the connection that its caller knows of.

        If that has just ended, kazoo would lose the request, or keep it and send it later, even in another session.
        """
        if request is not CloseInstance:
            async_object.generation = self.known_generation
        outcome = super()._call(request, async_object)
        if self._is_outdated(async_object):
            async_object.set_exception(ConnectionLoss())
        return outcome

    def _is_outdated(self, response: Response) -> bool:
        return response.generation not in (None, self.generation)

    def _send_unless_outdated(self, send: Callable[..., None], *arguments: Any) -> None:
        queue: Any = self._queue
        if queue and self._is_outdated(queue[0][1]):
            _, response = queue.popleft()
            response.set_exception(ConnectionLoss())
        else:
            send(*arguments)

    def _session_callback(self, state: Any) -> None:
        if not self.guard.is_examining:
            if state != self._state:
                self.generation += 1
            self.guard.note_zxid()
            super()._session_callback(state)

    def _next_round_addresses(self) -> Any:
        addresses = self.servers.expand(self.hosts or ())
        self._own_handler.address_count = len(addresses)
        self._own_handler.rounds += 1
        self.guard.begin_round(addresses, unresolved=len(self.servers.problems))
        self.tls_refusals = {
            address: why for address, why in self.tls_refusals.items() if address in addresses
        }
        return sorted(addresses, key=lambda address: address == self._last_address)  # it has just failed

    def _run_connection(self, run: Callable[..., Any], *arguments: Any) -> Any:
        """Runs one connection, and reconnects after an unexpected error, on which kazoo's thread would exit."""
        try:
            status = run(*arguments)
            if self.guard.admitted is not None and not self._stopped.is_set():
                status = run(*arguments)  # the next server would have to be examined too
        except Exception:  # noqa: BLE001  kazoo has logged it
            self._session_callback(KeeperState.CONNECTING)
            return None
        else:
            return status
        finally:
            self._last_xid = self._connection._xid

    def _handshake(self, handshake: Callable[..., Any], host: str, hostip: str, port: int) -> Any:
        # kazoo numbers each connection's requests from 1. Apache's server matches a commit to a request by session and
        # number, so it would answer a new request with the result of a write from an earlier connection.
        self._connection._xid = self._last_xid
        self._last_address = (host, hostip, port)
        self._last_sent_s = math.inf
        self.silence_ended_s = -math.inf
        try:
            read_ms, connect_ms = handshake(host, hostip, port)
        except ConnectionDropped as dropped:
            # TLS 1.3 refuses a client's certificate only after its handshake
            if isinstance(dropped.__context__, ssl.SSLError):
                self._note_tls_failure(host, hostip, port, dropped.__context__)
            raise
        self.tls_refusals = {}
        self.granted_timeout_ms = round(read_ms * 3 / 2)
        self._own_handler.rounds = 0
        return read_ms, connect_ms

    def _note_tls_failure(self, host: str, hostip: str, port: int, error: ssl.SSLError) -> None:
        """Records a failed TLS handshake.

        A mere disconnect does not count as a refusal, because a full or leaderless server also disconnects.
        """
        self.tls_problem = f"{Address(host, port)}: {explain_handshake(error)}"
        if is_tls_refusal(error):
            self.tls_refusals = self.tls_refusals | {(host, hostip, port): self.tls_problem}
            self._on_tls_refusal()

    @property
    def is_tls_refused_everywhere(self) -> bool:
        """Whether no address is left to try. A name that has not resolved may still bring one."""
        return not self.servers.problems and 0 < len(self.tls_refusals) == self._own_handler.address_count

    @property
    def is_tls_refused_by_half(self) -> bool:
        """Whether at least half of the servers refuse TLS. If fewer do, the others are a majority and may return."""
        refusing = {(host, port) for host, _, port in self.tls_refusals}
        return 2 * len(refusing) >= len(set(self.hosts or ()))

    def _invoke_with_timeout(
        self, invoke: Callable[..., Any], timeout: float, request: Any, xid: int | None = None
    ) -> Any:
        is_handshake = xid is None
        return invoke(self._own_handler.limit_attempt(timeout) if is_handshake else timeout, request, xid)

    def _authenticate(self, authenticate: Callable[..., None], *arguments: Any) -> None:
        """Runs SASL authentication, and decides whether a failure is retried.

        Some servers reject credentials by closing the connection, but a network failure looks the same, and kazoo
        would give up permanently. Credentials that have never worked count as rejected at the second disconnect.
        Those that have worked are retried even if there is no Kerberos ticket, because the KDC may be back soon.
        """
        self.kerberos_problem = None
        self.is_logging_in = True
        self._sasl_steps = 0
        try:
            authenticate(*arguments)
        except SessionClosedRequireSaslError as error:  # the server requires authentication
            raise AuthFailedError(str(error)) from error
        except AuthFailedError as error:
            if isinstance(error.__cause__, KerberosError):
                self.kerberos_problem = error.__cause__
                is_kdc_awaited = self.waits_for_kdc and isinstance(error.__cause__, KdcUnreachable)
                if self._has_authenticated or is_kdc_awaited:
                    raise ConnectionDropped(str(self.kerberos_problem)) from None
            may_be_transient = self._has_authenticated or not self._was_auth_interrupted
            if may_be_transient and isinstance(error.__cause__, ConnectionDropped):
                self._was_auth_interrupted = True
                raise error.__cause__ from None
            raise
        finally:
            self.is_logging_in = False
        self._has_authenticated = True

    def _submit_with_sasl_timeout(self, submit: Callable[..., None], *arguments: Any) -> None:
        if self.is_logging_in:
            self._sasl_steps += 1
            if self._sasl_steps > _MAX_SASL_STEPS:
                raise AuthFailedError from ConnectionDropped("the server does not offer SASL")
        submit(*arguments)

    def _note_silence(self, submit: Callable[..., None], *arguments: Any) -> None:
        """Sends a request, and records whether it ends a pause in which a ping was missed."""
        now_s = system.elapsed_s()
        if (
            self.granted_timeout_ms
            and now_s - self._last_sent_s > _MISSED_PING_SHARE * self.granted_timeout_ms / 1000
        ):
            self.silence_ended_s = now_s
        self._last_sent_s = now_s
        submit(*arguments)

    def drop_connection(self) -> None:
        if (connection := self._connection._socket) is not None:
            connection.drop()

    def prefixed(self, path: str) -> str:
        """Prepends the chroot, without kazoo's normalization, which would repair invalid paths."""
        return str(self.chroot) + path if path != "/" or not self.chroot else str(self.chroot)

    def call_async(self, request: Any) -> Any:
        """Sends a request for which kazoo has no method."""
        pending = self.handler.async_result()
        self._call(request, pending)
        return pending


def _flags(ephemeral: bool, sequential: bool) -> int:
    return int(ephemeral) + 2 * int(sequential)


@contextlib.contextmanager
def reconnects_paused(client: object) -> Iterator[None]:
    """Delays the new connections of a KazooClient until the block ends. It does nothing for other objects."""
    if not isinstance(client, KazooClient):
        yield
        return
    connection: Any = client._connection
    connect, resumed = connection._connect, threading.Event()

    def connect_later(*arguments: Any) -> Any:
        resumed.wait()
        return connect(*arguments)

    connection._connect = connect_later
    try:
        yield
    finally:
        connection._connect = connect
        resumed.set()
