"""A client's connection, as its member sees it: identities, session, and the queue of requests (pure).

    socket ─▶ waiting ─▶ next ─┬─ a write ─▶ forwarded ── its record is applied ─┐
                               └─ a read, once `forwarded` is empty ─────────────┴─▶ outbox ── lease ─▶ socket

Requests leave `waiting` in order. So a read sees the client's earlier writes, and none of its later ones.
"""

from collections import deque
from typing import Final, NamedTuple, Protocol

import attrs

from quorate.ensemble.digest_md5 import DigestLogin
from quorate.ensemble.forward import Handshake
from quorate.metadata.zookeeper.acls import Identity
from quorate.metadata.zookeeper.messages import InvalidRequest, Request

MESSAGE_OVERHEAD: Final = 200
"""The memory of a queued message, besides its data."""


class Link(Protocol):
    """The socket of a connection. No method calls back into the member."""

    @property
    def is_behind(self) -> bool:
        """Whether so much is unsent that the client's requests must wait, until `Member.on_writable`."""
        ...

    @property
    def may_read_ahead(self) -> bool:
        """Whether the member has memory to spare for more than `client_requests`."""
        ...

    @property
    def unread_bytes(self) -> int:
        """What has arrived from the client, and was not passed to the member yet."""
        ...

    def send(self, data: bytes) -> None:
        """What the socket does not accept now leaves later, but only while `Member.may_send`."""
        ...

    def resume(self) -> None:
        """The connection is no longer full, or has a new lease."""
        ...

    def close(self) -> None:
        """Closes the socket after what was sent. What has not left when the lease ends is dropped."""
        ...


class Forwarded(NamedTuple):
    """A request that waits for its record."""

    number: int
    request: Request
    frame: bytes
    since_ms: int
    work: int


@attrs.define
class Answers:
    """What the four letter words report of a connection, or of all."""

    header: bytes = b""
    """Of the last request that was answered, with `zxid` at `at_ms`."""
    zxid: int = 0
    at_ms: int = 0
    writes: int = 0
    last_write_ms: int = 0
    lowest_write_ms: int = 0
    highest_write_ms: int = 0
    all_writes_ms: int = 0

    def add_write(self, duration_ms: int) -> None:
        self.lowest_write_ms = min(self.lowest_write_ms, duration_ms) if self.writes else duration_ms
        self.highest_write_ms = max(self.highest_write_ms, duration_ms)
        self.last_write_ms = duration_ms
        self.all_writes_ms += duration_ms
        self.writes += 1


@attrs.define(eq=False)
class Connection:
    link: Link
    address: str
    identities: tuple[Identity, ...]
    login: DigestLogin | None = None
    """While SASL is under way."""

    ticket: int = 0
    """Of its handshake."""
    handshake: Handshake | None = None
    """Until its record is applied."""
    has_read_only: bool = False
    """See `messages.Connect`."""
    session: int = 0
    attachment: int = 0
    timeout_ms: int = 0
    opened_ms: int = 0

    # See `leases`.
    heard_ms: int = 0
    confirmed_ms: int = -1
    """The latest `heard_ms` that the leader has confirmed."""
    current_ms: int = -1
    """The latest `confirmed_ms` for which all that was committed is applied."""
    asked_ms: int = 0
    """`next` had arrived by then."""
    lease_ms: int = 0
    """The member may send until this time."""
    waits_ms: int | None = None
    """Since when it waits for the leader."""
    behind_ms: int | None = None
    """Since when it waits for committed records."""
    unread_bytes: int = 0
    """Of its link, at the last look."""

    waiting: deque[bytes] = attrs.Factory(deque)
    next: tuple[Request | InvalidRequest, bytes] | None = None
    """A decoded request that waits for those in `forwarded`."""
    forwarded: deque[Forwarded] = attrs.Factory(deque)
    last_number: int = 0
    sent_number: int = -1
    """The last write that the present leader got. 0 stands for the handshake."""
    requests: int = 0
    request_bytes: int = 0
    """Of all that are unanswered."""
    is_full: bool = False
    """Its socket must not be read until `Link.resume`."""
    is_heavy: bool = False
    """Its last turn was a long one."""

    outbox: list[bytes] = attrs.Factory(list)
    outbox_bytes: int = 0
    received: int = 0
    sent: int = 0
    answers: Answers = attrs.Factory(Answers)
    is_gone: bool = False
    """The client has closed its socket. The writes that it sent before are still carried out."""
    is_closed: bool = False
