"""Keeps kazoo from moving to another ensemble, by the rules of `own_ensemble.py` (shell; runs in kazoo's thread).

kazoo trusts any server that reports its session as expired, forgets its zxid, and opens a new session anywhere.
Here such a server is first examined in a short, separate session. Resuming a session has no extra cost.
"""

import contextlib
import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from kazoo.exceptions import AuthFailedError, ConnectionDropped, SessionExpiredError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.serialization import CloseInstance, GetData, Sync

from quorate.metadata import system
from quorate.network.addresses import Address
from quorate.zookeeper.client.own_ensemble import (
    FOREIGN_ENSEMBLE,
    EnsembleFingerprint,
    OnLowerZxid,
    ProbeOutcome,
    Server,
    compare,
    is_own_ensemble_gone,
    members_in,
)
from quorate.zookeeper.paths import CONFIG
from quorate.zookeeper.znodes import ErrorCode

_EXAMINE_EVERY_S: Final = 5.0
"""The interval between examinations of a server. One that closes the handshake is first examined after this long
too, because it is usually just waiting for an election.
"""

_log: Final = logging.getLogger("quorate")

_Connect = Callable[[], tuple[float, float]]
"""kazoo's handshake with one server. It returns its timeouts for reads and for writes, in milliseconds."""


class _Attempt(NamedTuple):
    finding: ProbeOutcome
    at_s: float


class EnsembleGuard:
    """Wraps each handshake of a kazoo client, and verifies a server's ensemble before the session is replaced."""

    def __init__(self, client: Any) -> None:
        self._client: Final = client
        self.on_lower_zxid = OnLowerZxid.WAIT
        self.failure: str | None = None
        """Why the guard has stopped the client, if it has."""
        self.is_examining = False
        """Whether a server is being examined. kazoo's state changes then do not concern the client's session."""
        self.admitted: Server | None = None
        """The verified server that has just ended the session, and may open the next one."""
        self._zxid = 0
        self._members = frozenset[bytes]()
        self._connected_to: Server | None = None
        self._servers: Sequence[Server] = ()
        self._unresolved = 0
        self._attempts: dict[Server, _Attempt] = {}
        """The result of the latest attempt at each server during this outage."""
        self._outage_began_s: float | None = None

    @property
    def problems(self) -> list[str]:
        """Describes what was found at each address during this outage. Any thread may read it."""
        visits = self._attempts.copy().items()
        return sorted({f"{Address(name, port)} {visit.finding.value}" for (name, _, port), visit in visits})

    def note_config(self, config: bytes | None) -> None:
        """Records the ensemble's members from /zookeeper/config, as the first session read it."""
        if self._connected_to is not None:
            self._members = members_in(config, self._connected_to)

    def begin_round(self, servers: Sequence[Server], unresolved: int) -> None:
        self._servers, self._unresolved = servers, unresolved
        self._attempts = {server: visit for server, visit in self._attempts.items() if server in servers}

    def note_zxid(self) -> None:
        """Records the highest zxid that the client has seen. Call it before kazoo resets its own."""
        self._zxid = max(self._zxid, self._client.last_zxid)

    def connect(
        self, handshake: Callable[..., Any], host: str, hostip: str, port: int
    ) -> tuple[float, float]:
        """Wraps kazoo's `_connect`, which is `handshake`, and raises the same errors."""
        server = (host, hostip, port)
        connect: _Connect = partial(handshake, *server)
        timeouts = connect() if self._connected_to is None else self._connect_again(server, connect)
        self._connected_to = server
        self._outage_began_s = None
        self._attempts = {}
        return timeouts

    def _connect_again(self, server: Server, connect: _Connect) -> tuple[float, float]:
        if self._outage_began_s is None:
            self._outage_began_s = system.elapsed_s()
        self.note_zxid()
        admitted, self.admitted = self.admitted, None
        if not self._client.has_session and server != admitted:
            self._admit(server, connect)
        self._client.last_zxid = self._zxid
        try:
            return connect()
        except SessionExpiredError:
            self._admit(server, connect)
        except (ConnectionDropped, KazooTimeoutError) as error:
            if not self._may_be_refusal_of_zxid(error):
                self._note_failure(server)
                raise
            if self._admit(server, connect) is ProbeOutcome.OWN:
                raise
        self.admitted = server
        raise SessionExpiredError

    def _may_be_refusal_of_zxid(self, error: Exception) -> bool:
        """Whether the server may have closed the connection because its zxid is behind the client's.

        A server without a quorum closes it in the same way.
        """
        if self.on_lower_zxid is OnLowerZxid.WAIT or self._client.connected:
            return False
        was_ended = isinstance(error, ConnectionDropped) and self._client._connection._socket is not None
        return was_ended and self._waited_s() >= _EXAMINE_EVERY_S

    def _waited_s(self) -> float:
        return 0.0 if self._outage_began_s is None else system.elapsed_s() - self._outage_began_s

    def _note_failure(self, server: Server) -> None:
        finding = (
            ProbeOutcome.NO_SERVER if self._client._connection._socket is None else ProbeOutcome.NOT_SERVING
        )
        self._attempts[server] = _Attempt(finding, system.elapsed_s())

    def _admit(self, server: Server, connect: _Connect) -> ProbeOutcome:
        """Examines a server and adopts its ensemble as the client's own, or raises ConnectionDropped."""
        last_attempt = self._attempts.get(server)
        if last_attempt is not None and last_attempt.finding in FOREIGN_ENSEMBLE:
            is_recent = system.elapsed_s() - last_attempt.at_s < _EXAMINE_EVERY_S
            if is_recent and not self._is_own_ensemble_gone(last_attempt.finding):
                raise ConnectionDropped(f"the server {last_attempt.finding.value}")
        previous = None if last_attempt is None else last_attempt.finding
        seen = own = EnsembleFingerprint(self._zxid, self._members)
        try:
            seen = self._examine(server, connect)
            finding = compare(own, seen, previous)
        except AuthFailedError:
            finding = ProbeOutcome.OTHER_CREDENTIALS
        except Exception:
            self._note_failure(server)
            raise
        self._attempts[server] = _Attempt(finding, system.elapsed_s())
        if finding in FOREIGN_ENSEMBLE:
            self._on_foreign_server(server, finding, seen, is_new=finding is not previous)
        self._members = seen.members
        self._zxid = self._client.last_zxid = min(self._zxid, seen.zxid)
        return finding

    def _is_own_ensemble_gone(self, foreign_outcome: ProbeOutcome) -> bool:
        findings = [
            self._attempts[server].finding if server in self._attempts else None for server in self._servers
        ]
        return is_own_ensemble_gone(
            foreign_outcome, [*findings, *[ProbeOutcome.NO_SERVER] * self._unresolved], self._waited_s()
        )

    def _on_foreign_server(
        self, server: Server, finding: ProbeOutcome, seen: EnsembleFingerprint, *, is_new: bool
    ) -> None:
        """Handles a server of another ensemble. Raises ConnectionDropped unless the client moves to it."""
        name, _, port = server
        description = f"ZooKeeper server {Address(name, port)} {finding.value}"
        if not self._is_own_ensemble_gone(finding):
            if is_new:
                _log.warning("The %s. The client looks for its ensemble at its other addresses.", description)
            raise ConnectionDropped(description)
        if finding is ProbeOutcome.OTHER_MEMBERS:
            _log.warning(
                "The %s. The client takes it for a recovery, and opens a new session there.", description
            )
        elif finding is ProbeOutcome.LOWER_ZXID:
            description += (
                f" ({seen.zxid} after {self._zxid}), so it has lost data or belongs to another ensemble"
            )
            if self.on_lower_zxid is OnLowerZxid.FAIL:
                self.failure = f"the {description}"
                _log.error("The %s. Tokens would go back, so the client gives up.", description)
                self._client._stopped.set()
                raise ConnectionDropped(description)
            _log.warning(
                "The %s. A new session begins there: tokens go back, and a lock may have two holders.",
                description,
            )

    def _examine(self, server: Server, connect: _Connect) -> EnsembleFingerprint:
        """Reads a server's zxid and members in a separate session.

        It syncs first, so that a member that merely lags catches up. Opening the session is not enough, because a
        local session in Apache ZooKeeper is not a write.
        """
        connection = self._client._connection
        with self._other_session():
            _, timeout_ms = connect()
            timeout_s = timeout_ms / 1000
            connection._submit(Sync(CONFIG), timeout_s, 1)
            header, buffer, offset = connection._read_header(timeout_s)
            if not header.err:
                connection._submit(GetData(CONFIG, None), timeout_s, 2)
                header, buffer, offset = connection._read_header(timeout_s)
            with contextlib.suppress(ConnectionDropped, KazooTimeoutError):  # then it expires
                connection._submit(CloseInstance, timeout_s, 3)
                connection._read_header(timeout_s)
        if header.err == ErrorCode.SESSION_CLOSED_REQUIRE_SASL:
            raise AuthFailedError
        if header.err not in (ErrorCode.OK, ErrorCode.NO_NODE, ErrorCode.NO_AUTH):
            raise ConnectionDropped(f"a read has failed with the code {header.err}")
        if header.err:
            return EnsembleFingerprint(header.zxid, frozenset())
        config, _ = GetData.deserialize(buffer, offset)
        return EnsembleFingerprint(header.zxid, members_in(config, server))

    @contextlib.contextmanager
    def _other_session(self) -> Iterator[None]:
        client = self._client
        saved = client._session_id, client._session_passwd, client.last_zxid
        self._close_socket()
        client._reset_session()
        client.last_zxid = 0
        self.is_examining = True
        try:
            yield
        finally:
            self.is_examining = False
            client._session_id, client._session_passwd, client.last_zxid = saved
            self._close_socket()

    def _close_socket(self) -> None:
        if (connection := self._client._connection._socket) is not None:
            connection.close()
