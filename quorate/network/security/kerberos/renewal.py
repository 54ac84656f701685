"""Renews a client's Kerberos ticket for one server, in a dedicated thread (shell).

Authentication never contacts the KDC itself, which takes half a minute if that does not respond. It uses the
current ticket, and waits only if there is no valid one. A ticket is replaced at half of its lifetime, and only once
its successor has arrived.
"""

import contextlib
import math
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from typing import Any, Final, Protocol

import attrs

from quorate.network.security.kerberos.sasl import KdcUnreachable, KerberosError, KeyRejected

SHORT_WAIT_S: Final = 1.0
"""How long an authentication that will be retried waits for the KDC. A member gives up a connection after 2 s."""
_REJECTED_KEY_PAUSE_S: Final = 300
_MIN_PAUSE_S: Final = 1.0
_MAX_RETRY_S: Final = 60.0
_MIN_REPLACEMENT_INTERVAL_S: Final = 2.0
"""The minimum interval between KDC requests that rejections trigger. A rejected member retries much more often."""


@attrs.frozen(eq=False)
class Ticket:
    """Credentials with which a client authenticates to one server without contacting the KDC."""

    credentials: Any
    expires_s: float
    """The expiry time, by the wall clock like all Kerberos times."""

    @property
    def remaining_s(self) -> float:
        return self.expires_s - time.time()


class User(Protocol):
    """A client that may need the ticket again. A ticket without users is not renewed."""

    def warn(self, text: str, /) -> object: ...


class LockoutGuard:
    """Keeps a principal from being locked out, by not sending a key again soon after the KDC has rejected it.

    Attempts run one at a time, so that connections to several servers cause only one failure at the KDC.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._rejected: dict[bytes, tuple[float, str]] = {}
        """The end of the pause and its reason, by the digest of the keytab."""

    @contextlib.contextmanager
    def attempt(self, digest: bytes) -> Iterator[None]:
        """Wraps a request to the KDC. Raises KeyRejected without running it if this keytab was recently rejected."""
        with self._lock:
            self._rejected = {
                key: pause for key, pause in self._rejected.items() if pause[0] > time.monotonic()
            }
            if digest not in self._rejected:
                try:
                    yield
                except KeyRejected as error:
                    self._rejected[digest] = time.monotonic() + _REJECTED_KEY_PAUSE_S, str(error)
                else:
                    return
            raise KeyRejected(
                f"{self._rejected[digest][1]}. This process does not send that key again until the keytab changes, "
                f"or for {_REJECTED_KEY_PAUSE_S} s"
            )


class RenewedTicket:
    """The current ticket for one server. Any thread may use it."""

    def __init__(self, server: str, fetch: Callable[[], Ticket]) -> None:
        """`fetch` asks the KDC, and raises KerberosError."""
        self._server = server
        self._fetch = fetch
        self._changed = threading.Condition()
        self._users: weakref.WeakSet[User] = weakref.WeakSet()
        self._has_thread = False
        self._ticket: Ticket | None = None
        self._failure: KerberosError | None = None
        """Why the latest request has failed."""
        self._requested_s: float | None = None
        """When the pending request began. This and the next two are times of the monotonic clock."""
        self._due_s = -math.inf
        self._refused_s = -math.inf

    @property
    def is_obsolete(self) -> bool:
        with self._changed:
            return not self._users and not self.is_valid

    @property
    def is_valid(self) -> bool:
        with self._changed:
            return self._valid_ticket() is not None

    def add_user(self, user: User) -> None:
        """Has the ticket fetched and renewed, until the user is removed or collected."""
        with self._changed:
            self._users.add(user)
            self._start_thread()

    def remove_user(self, user: User) -> None:
        with self._changed:
            self._users.discard(user)
            self._changed.notify_all()

    def get(self, patience_s: float) -> Ticket:
        """Returns a valid ticket. Without one, it waits until the request to the KDC is `patience_s` old.

        Raises:
            KerberosError: the KDC has refused, or has not answered.
        """
        with self._changed:
            # After a rejection, wait briefly for the replacement ticket.
            deadline_s = self._refused_s + SHORT_WAIT_S
            if self._valid_ticket() is None:
                deadline_s = self._request_ticket() + patience_s
            self._changed.wait_for(lambda: self._requested_s is None, max(0.0, deadline_s - time.monotonic()))
            ticket = self._valid_ticket()
            if ticket is not None:
                return ticket
            if self._failure is not None:
                raise type(self._failure)(str(self._failure))
            raise KdcUnreachable(
                f"there is no valid Kerberos ticket for {self._server}, and no KDC has answered yet"
            )

    def replace(self) -> None:
        """Asks for a new ticket after a refusal. The present one stays in use if the KDC gives none."""
        with self._changed:
            if time.monotonic() >= self._refused_s + _MIN_REPLACEMENT_INTERVAL_S:
                # A pending request keeps its start time. Otherwise each rejection would restart the wait for an
                # unresponsive KDC.
                self._refused_s = self._request_ticket()

    def _valid_ticket(self) -> Ticket | None:
        return self._ticket if self._ticket is not None and self._ticket.remaining_s > 0 else None

    def _request_ticket(self) -> float:
        """Begins a request unless one is pending, and returns when that began."""
        self._start_thread()
        if self._requested_s is None:
            self._requested_s = time.monotonic()
            self._changed.notify_all()
        return self._requested_s

    def _start_thread(self) -> None:
        if self._has_thread:
            return
        try:
            threading.Thread(target=self._run, name="quorate-kerberos", daemon=True).start()
        except RuntimeError as error:  # The next authentication tries again.
            self._failure = KdcUnreachable(f"the KDC cannot be asked: {error}")
        else:
            self._has_thread = True

    def _run(self) -> None:
        while self._await_request():
            try:
                self._adopt(self._fetch())
            except KerberosError as error:
                # A traceback would keep the failed attempt alive.
                self._note_failure(type(error)(str(error)))
            except Exception as error:  # noqa: BLE001  `get` reports it, and the renewals must go on
                self._note_failure(KerberosError(f"there is no Kerberos ticket: {error!r}"))

    def _await_request(self) -> bool:
        """Waits until the KDC is to be asked. Returns False if the thread is no longer needed."""
        with self._changed:
            while self._requested_s is None:
                if not self._users:
                    self._has_thread = False
                    return False
                pause_s = self._due_s - time.monotonic()
                if pause_s <= 0:
                    self._request_ticket()
                else:
                    self._changed.wait(min(pause_s, _MAX_RETRY_S))  # Nothing announces a collected user.
            return True

    def _adopt(self, ticket: Ticket) -> None:
        with self._changed:
            self._ticket = ticket
            self._failure = None
            self._end_request(ticket.remaining_s / 2)

    def _note_failure(self, failure: KerberosError) -> None:
        with self._changed:
            is_new_failure = self._ticket is not None and str(failure) != str(self._failure)
            user = next(iter(self._users), None)
            self._failure = failure
            ticket = self._valid_ticket()
            self._end_request(_MAX_RETRY_S if ticket is None else min(_MAX_RETRY_S, ticket.remaining_s / 4))
        if is_new_failure and user is not None:
            effect = "fail" if ticket is None else f"work for another {ticket.remaining_s:.0f} s"
            user.warn(
                f"the Kerberos ticket for {self._server} cannot be renewed, so new connections {effect}: "
                f"{failure}. Check the KDC and the keytab"
            )

    def _end_request(self, pause_s: float) -> None:
        self._requested_s = None
        self._due_s = time.monotonic() + max(_MIN_PAUSE_S, pause_s)
        self._changed.notify_all()
