"""Defines a server's state for one ZooKeeper client connection, and the interfaces to its socket and SASL (pure).

The state includes the session, identities, queued requests and unsent responses. The package's docstring says which
module owns each part.
"""

from collections.abc import Callable
from typing import Protocol

import attrs

from quorate.ensemble.connection.lease import Lease
from quorate.ensemble.connection.outbox import Outbox
from quorate.ensemble.connection.request_queue import RequestQueue
from quorate.ensemble.connection.traffic import Traffic
from quorate.ensemble.forward import Handshake
from quorate.zookeeper.acls import SUPER, Identity


class SaslExchange(Protocol):
    """One SASL authentication exchange, with either mechanism."""

    user: str | None
    """The authenticated user, or None until the exchange has succeeded."""

    def respond(self, token: bytes) -> bytes | None:
        """Returns the token for the client, or raises the mechanism's error if authentication has failed."""
        ...


class Link(Protocol):
    """The socket of a connection. No method calls back into the member."""

    @property
    def is_congested(self) -> bool:
        """Tells whether so much is unsent that the client's requests must wait for `Member.on_writable`."""
        ...

    @property
    def may_read_ahead(self) -> bool:
        """Tells whether the member has memory to spare for more requests than the limit `client_requests`."""
        ...

    @property
    def unread_bytes(self) -> int:
        """Returns the number of bytes that have arrived from the client, and were not passed to the member yet."""
        ...

    def reserve(self, size_bytes: int) -> bool:
        """Reserves space for future responses in the clients' shared buffer budget. Returns False if there is no
        room.
        """
        ...

    def send(self, data: bytes) -> None:
        """Writes the data. What the socket does not accept now leaves later, but only while `Member.may_send`."""
        ...

    def resume(self) -> None:
        """Goes on reading or writing, because the connection is no longer full, or has a new lease."""
        ...

    def run_in_thread(self, work: Callable[[], None]) -> None:
        """Runs work that may block. Unless it is done now, `Member.on_thread_work_done` or `on_gone` follows."""
        ...

    def close(self) -> None:
        """Closes the socket after what was sent. What has not left when the lease ends is dropped."""
        ...


@attrs.define
class Delivery:
    """How much of a connection's traffic the present leader has been sent."""

    is_handshake_sent: bool = False
    sent_number: int = 0
    """The writes up to this number are sent or applied. It goes back when they must be sent again."""


@attrs.define(eq=False)
class Connection:
    """One TCP connection of a client. Its session can outlive it, and go on in another connection."""

    link: Link
    address: str
    identities: tuple[Identity, ...]
    """The identities against which ACLs are checked."""
    skips_acls: bool = False
    """The member has skipACL=yes. That concerns only reads and events, because the leader checks writes."""
    sasl_exchange: SaslExchange | None = None
    """The SASL exchange in progress, if any."""

    opened_ms: int = 0
    """The arrival time of the handshake, which is the client's first message."""
    ticket: int = 0
    """This random number matches the connection with the record of its handshake, before it has a session."""
    handshake: Handshake | None = None
    """The pending handshake, from its arrival until its record is applied."""
    has_read_only: bool = False
    """The handshake had the optional flag `readOnly`, so its response must have it too."""
    timeout_ms: int = 0
    """The negotiated session timeout."""
    session: int = 0
    """The session id, or 0 until the record of the handshake is applied."""
    attachment: int = 0
    """The zxid of the handshake's record. It distinguishes this connection from the session's other connections."""

    is_full: bool = False
    """Whether too many requests are unanswered. If so, the socket must not be read until `Link.resume`."""
    is_gone: bool = False
    """The client has closed its socket. The writes that it sent before are carried out, for a limited time."""
    is_closed: bool = False
    """The member has closed the connection. That is final."""
    had_long_turn: bool = False
    """Whether its last turn was long. If so, the other connections are served first."""

    requests: RequestQueue = attrs.Factory(RequestQueue)
    outbox: Outbox = attrs.Factory(Outbox)
    lease: Lease = attrs.Factory(Lease)
    delivery: Delivery = attrs.Factory(Delivery)
    traffic: Traffic = attrs.Factory(Traffic)

    @property
    def read_identities(self) -> tuple[Identity, ...]:
        """The identities against which this member checks a read or a watch event."""
        return (SUPER,) if self.skips_acls else self.identities

    @property
    def is_idle(self) -> bool:
        """Tells whether all its requests are answered, and all its output has been passed to the link."""
        return self.requests.count == 0 and not self.outbox.pieces

    @property
    def is_congested(self) -> bool:
        """Tells whether so much output waits that no further response should be added."""
        return self.outbox.is_large or self.link.is_congested
