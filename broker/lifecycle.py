"""The lifecycle of a broker: registration, catching up, unfencing, heartbeats, controlled shutdown.

Pure: `BrokerLifecycle.step(event, now_ms) -> effects`, `next_deadline()`; jitter comes from the given Random.
Requests are effects and responses are events. At most one request is in flight; a response to an abandoned one is
ignored.

The states and their numbers are Kafka's (KIP-631); `TRANSITIONS` has all. Differences from Kafka:
- If the *committed* metadata no longer has the registration (UnregisterBroker, another process with this node id),
  the same incarnation registers again. Kafka's broker repeats its stale epoch until it is restarted.
- While catching up the broker sends a heartbeat when the image has its registration, not every 10 ms.
- The backoff of heartbeats is limited by the heartbeat interval, not by the session timeout: after a failover the new
  controller would fence a healthy broker that waits a whole session.
- A new controller, or an image in which this broker is fenced, triggers a heartbeat at once.
- So does the controlled shutdown of another broker, which ends only when the heartbeats of all others show that they
  have its record. The broker that shuts down repeats its request with a backoff that starts low. Kafka's waits a
  heartbeat interval for each broker that restarts.
"""

import enum
import random
import uuid
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, assert_never

import attrs

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import Offset, uuid_to_text

BACKOFF_MS: Final = 100
"""Backoff after the first failure; doubles with each further one."""
BACKOFF_JITTER: Final = 0.02
CATCH_UP_RETRY_MS: Final = 100
"""Heartbeat interval while the image has this registration and the controller does not yet report it caught up."""
FIRST_SHUTDOWN_RETRY_MS: Final = 50
"""Backoff after the controller first defers the controlled shutdown; doubles each time."""
MIN_REQUEST_GAP_MS: Final = 50
"""Minimum time between a request and one that an event triggers early; such events may repeat."""


class BrokerState(enum.IntEnum):
    """Kafka's states and their numbers in metrics (4 and 5 are not used there either)."""

    NOT_RUNNING = 0
    STARTING = 1
    RECOVERY = 2
    RUNNING = 3
    PENDING_CONTROLLED_SHUTDOWN = 6
    SHUTTING_DOWN = 7


class TransitionReason(enum.Enum):
    """The reasons for which a broker changes its state."""

    STARTED = "started"
    CAUGHT_UP = "the broker has caught up with the metadata"
    UNFENCED = "the controller unfenced the broker"
    REGISTRATION_GONE = "the metadata no longer has this registration"
    SHUTDOWN_REQUESTED = "a shutdown was requested"
    SHUTDOWN_AT_ONCE = "an immediate shutdown was requested"
    SHUTDOWN_GRANTED = "the controller completed the controlled shutdown"
    GRACE_OVER = "the controlled shutdown timed out"
    NOT_REGISTERED_IN_TIME = "the registration did not succeed in time"


_S = BrokerState
TRANSITIONS: Final[Mapping[tuple[BrokerState, TransitionReason], BrokerState]] = MappingProxyType(
    {
        (_S.NOT_RUNNING, TransitionReason.STARTED): _S.STARTING,
        (_S.STARTING, TransitionReason.CAUGHT_UP): _S.RECOVERY,
        (_S.RECOVERY, TransitionReason.UNFENCED): _S.RUNNING,
        (_S.RUNNING, TransitionReason.SHUTDOWN_REQUESTED): _S.PENDING_CONTROLLED_SHUTDOWN,
        (_S.PENDING_CONTROLLED_SHUTDOWN, TransitionReason.SHUTDOWN_GRANTED): _S.SHUTTING_DOWN,
        (_S.PENDING_CONTROLLED_SHUTDOWN, TransitionReason.GRACE_OVER): _S.SHUTTING_DOWN,
        # A fenced broker leads no partitions, so there is none to move.
        (_S.NOT_RUNNING, TransitionReason.SHUTDOWN_REQUESTED): _S.SHUTTING_DOWN,
        (_S.STARTING, TransitionReason.SHUTDOWN_REQUESTED): _S.SHUTTING_DOWN,
        (_S.RECOVERY, TransitionReason.SHUTDOWN_REQUESTED): _S.SHUTTING_DOWN,
        (_S.NOT_RUNNING, TransitionReason.SHUTDOWN_AT_ONCE): _S.SHUTTING_DOWN,
        (_S.STARTING, TransitionReason.SHUTDOWN_AT_ONCE): _S.SHUTTING_DOWN,
        (_S.RECOVERY, TransitionReason.SHUTDOWN_AT_ONCE): _S.SHUTTING_DOWN,
        (_S.RUNNING, TransitionReason.SHUTDOWN_AT_ONCE): _S.SHUTTING_DOWN,
        (_S.PENDING_CONTROLLED_SHUTDOWN, TransitionReason.SHUTDOWN_AT_ONCE): _S.SHUTTING_DOWN,
        (_S.STARTING, TransitionReason.NOT_REGISTERED_IN_TIME): _S.SHUTTING_DOWN,
        (_S.STARTING, TransitionReason.REGISTRATION_GONE): _S.STARTING,
        (_S.RECOVERY, TransitionReason.REGISTRATION_GONE): _S.STARTING,
        (_S.RUNNING, TransitionReason.REGISTRATION_GONE): _S.STARTING,
        # An unregistered broker leads no partitions.
        (_S.PENDING_CONTROLLED_SHUTDOWN, TransitionReason.REGISTRATION_GONE): _S.SHUTTING_DOWN,
    }
)


def next_state(state: BrokerState, why: TransitionReason) -> BrokerState:
    """The state after a transition.

    Raises:
        InvariantViolated: the table has no such transition.
    """
    after = TRANSITIONS.get((state, why))
    if after is None:
        raise InvariantViolated(f"a broker in {state.name} cannot change its state because {why.value}")
    return after


@attrs.frozen(kw_only=True)
class LifecycleSettings:
    """Lifecycle settings. Defaults match Kafka's, except for the shutdown timeout, which is fixed in Kafka."""

    heartbeat_interval_ms: int = 2_000
    session_timeout_ms: int = 9_000
    initial_registration_timeout_ms: int = 60_000
    controlled_shutdown_enable: bool = True
    controlled_shutdown_grace_ms: int = 30_000
    """Timeout of a controlled shutdown. Kafka's 5 minutes are longer than supervisors wait."""

    @property
    def request_timeout_ms(self) -> int:
        """Half a session timeout: after a lost request there must be time for a retry."""
        return self.session_timeout_ms // 2


# --- events ---------------------------------------------------------------------------------------------


@attrs.frozen
class Started:
    """The process has started; its listener is bound but not open."""


@attrs.frozen
class Registered:
    """The controller accepted the registration and assigned this broker epoch."""

    attempt: int
    broker_epoch: int


@attrs.frozen(kw_only=True)
class HeartbeatAccepted:
    """The controller accepted a heartbeat."""

    attempt: int
    is_caught_up: bool
    is_fenced: bool
    should_shut_down: bool


@attrs.frozen
class RequestFailed:
    """A request got an error response, or no response if `code` is None. `reason` is human-readable."""

    attempt: int
    reason: str
    code: ErrorCode | None = None


@attrs.frozen
class SeenRegistration:
    """The image's registration for this broker's id."""

    incarnation_id: uuid.UUID
    broker_epoch: int
    fenced: bool


@attrs.frozen
class Published:
    """An image was published; `offset` is the last offset in it."""

    offset: Offset
    registration: SeenRegistration | None


@attrs.frozen
class RecoveryFinished:
    """The broker is ready to serve clients and asks to be unfenced."""


@attrs.frozen
class ControllerChanged:
    """This broker learned of a new active controller."""


@attrs.frozen
class OtherBrokerStopping:
    """The published image has another broker in controlled shutdown."""


@attrs.frozen
class ShutdownRequested:
    """A shutdown was requested, for example by SIGTERM. `at_once` skips the controlled shutdown."""

    at_once: bool = False


@attrs.frozen
class TimePassed:
    """`next_deadline()` is reached."""


Event = (
    Started
    | Registered
    | HeartbeatAccepted
    | RequestFailed
    | Published
    | RecoveryFinished
    | ControllerChanged
    | OtherBrokerStopping
    | ShutdownRequested
    | TimePassed
)


# --- effects --------------------------------------------------------------------------------------------


@attrs.frozen(kw_only=True)
class SendRegistration:
    """Send BrokerRegistration to the active controller; the resulting event has the same `attempt`."""

    attempt: int
    timeout_ms: int


@attrs.frozen(kw_only=True)
class SendHeartbeat:
    """Send BrokerHeartbeat to the active controller; the resulting event has the same `attempt`."""

    attempt: int
    timeout_ms: int
    broker_epoch: int
    current_metadata_offset: Offset
    want_fence: bool
    want_shut_down: bool


@attrs.frozen
class Entered:
    """The state changed. RUNNING opens the listener; a change back to STARTING need not close it."""

    state: BrokerState
    why: TransitionReason


@attrs.frozen(kw_only=True)
class ShutDown:
    """Exit the process. `clean` means that this broker no longer leads any partitions."""

    reason: str
    clean: bool


@attrs.frozen
class Note:
    """A message to log."""

    text: str


Effect = SendRegistration | SendHeartbeat | Entered | ShutDown | Note


@attrs.define
class RequestCounters:
    """Counts of requests to active controllers since the process started."""

    registrations: int = 0
    heartbeats: int = 0
    failures: int = 0
    """Registrations and heartbeats that were rejected, timed out, or had no known controller."""
    heartbeats_accepted: int = 0
    last_accepted_ms: int | None = None
    """When the last heartbeat was accepted."""


class BrokerLifecycle:
    """The state machine. The caller passes events, executes the effects in order, and sends `TimePassed` when due."""

    def __init__(self, settings: LifecycleSettings, *, incarnation_id: uuid.UUID, rng: random.Random) -> None:
        self.requests = RequestCounters()
        self._settings = settings
        self._incarnation_id = incarnation_id
        self._rng = rng
        self._state = BrokerState.NOT_RUNNING
        self._broker_epoch: int | None = None
        self._recovered = False
        self._published_offset = Offset(-1)
        self._seen: SeenRegistration | None = None
        self._attempts = 0
        self._in_flight: int | None = None
        self._sent_ms: int | None = None
        self._next_send_ms: int | None = None
        self._failures = 0
        self._last_failure = ""
        self._registration_deadline_ms: int | None = None
        self._grace_deadline_ms: int | None = None
        self._shutdown_deferrals = 0
        self._effects: list[Effect] = []

    @property
    def state(self) -> BrokerState:
        return self._state

    @property
    def broker_epoch(self) -> int | None:
        """The epoch of the current registration; None without one."""
        return self._broker_epoch

    def next_deadline(self) -> int | None:
        """When `TimePassed` is due, or None if only an event can change anything."""
        if self._state in (_S.NOT_RUNNING, _S.SHUTTING_DOWN):
            return None
        request = self._next_send_ms if self._in_flight is None else self._request_deadline_ms()
        deadlines = (request, self._registration_deadline_ms, self._grace_deadline_ms)
        return min((at for at in deadlines if at is not None), default=None)

    def step(self, event: Event, now_ms: int) -> tuple[Effect, ...]:
        """Takes one event; returns what to do, in this order."""
        self._effects = []
        if self._state is not _S.SHUTTING_DOWN:
            self._on_event(event, now_ms)
            self._on_time(now_ms)
        return tuple(self._effects)

    def _on_event(self, event: Event, now_ms: int) -> None:
        match event:
            case Started():
                self._on_started(now_ms)
            case Registered():
                self._on_registered(event, now_ms)
            case HeartbeatAccepted():
                self._on_heartbeat_accepted(event, now_ms)
            case RequestFailed():
                self._on_failed(event, now_ms)
            case Published():
                self._on_published(event, now_ms)
            case RecoveryFinished():
                self._recovered = True
                if self._state is _S.RECOVERY:
                    self._send_by(now_ms)
            case ControllerChanged():
                self._failures = 0
                self._send_soon(now_ms)
            case OtherBrokerStopping():
                if self._state is _S.RUNNING:
                    self._send_soon(now_ms)
            case ShutdownRequested():
                self._on_shutdown_requested(event, now_ms)
            case TimePassed():
                pass
            case _:
                assert_never(event)

    # --- events -----------------------------------------------------------------------------------------

    def _on_started(self, now_ms: int) -> None:
        self._enter(TransitionReason.STARTED)
        self._registration_deadline_ms = now_ms + self._settings.initial_registration_timeout_ms
        self._next_send_ms = now_ms

    def _on_registered(self, event: Registered, now_ms: int) -> None:
        if self._is_in_flight(event.attempt):
            self._accept_registration(event.broker_epoch, now_ms)

    def _accept_registration(self, broker_epoch: int, now_ms: int) -> None:
        self._in_flight = None
        self._failures = 0
        self._broker_epoch = broker_epoch
        self._registration_deadline_ms = None
        self._next_send_ms = now_ms
        self._note(f"registered with broker epoch {broker_epoch}")
        self._check_registration(now_ms)

    def _on_heartbeat_accepted(self, event: HeartbeatAccepted, now_ms: int) -> None:
        if not self._is_in_flight(event.attempt):
            return
        self.requests.heartbeats_accepted += 1
        self.requests.last_accepted_ms = now_ms
        self._in_flight = None
        self._failures = 0
        if self._state is _S.STARTING and event.is_caught_up:
            self._enter(TransitionReason.CAUGHT_UP)
        if self._state is _S.RECOVERY and not event.is_fenced:
            self._enter(TransitionReason.UNFENCED)
        if self._state is _S.PENDING_CONTROLLED_SHUTDOWN:
            if event.should_shut_down:
                self._shut_down(TransitionReason.SHUTDOWN_GRANTED, clean=True)
                return
            self._shutdown_deferrals += 1
        self._next_send_ms = now_ms + self._interval_ms()

    def _interval_ms(self) -> int:
        if self._state is _S.PENDING_CONTROLLED_SHUTDOWN:
            retry_ms = FIRST_SHUTDOWN_RETRY_MS << min(self._shutdown_deferrals - 1, 16)
            return min(retry_ms, self._settings.heartbeat_interval_ms)
        waits_for_controller = self._state is _S.STARTING or (self._state is _S.RECOVERY and self._recovered)
        if waits_for_controller and self._image_has_registration():
            return CATCH_UP_RETRY_MS
        return self._settings.heartbeat_interval_ms

    def _on_failed(self, event: RequestFailed, now_ms: int) -> None:
        if not self._is_in_flight(event.attempt):
            return
        self.requests.failures += 1
        self._in_flight = None
        self._failures += 1
        request_name, cap_ms = "registration", self._settings.session_timeout_ms
        if self._broker_epoch is not None:
            request_name, cap_ms = (
                f"heartbeat with broker epoch {self._broker_epoch}",
                self._settings.heartbeat_interval_ms,
            )
        wait_ms = min(cap_ms, BACKOFF_MS << min(self._failures - 1, 16))
        wait_ms = round(wait_ms * (1 + self._rng.uniform(-BACKOFF_JITTER, BACKOFF_JITTER)))
        self._next_send_ms = now_ms + wait_ms
        code = f"{event.code.name.upper()}: " if event.code is not None else ""
        self._last_failure = f"{code}{event.reason}"
        self._note(f"{request_name} failed: {self._last_failure}; retrying in {wait_ms} ms")

    def _on_published(self, event: Published, now_ms: int) -> None:
        before, seen = self._seen, event.registration
        had_registration = self._image_has_registration()
        self._published_offset = event.offset
        self._seen = seen
        if self._broker_epoch is None:
            self._on_published_unregistered(before, now_ms)
            return
        self._check_registration(now_ms)
        if seen is None or not self._image_has_registration():
            return
        if self._state is _S.STARTING and not had_registration:
            self._send_by(now_ms)
        elif self._state is _S.RUNNING and seen.fenced and before is not None and not before.fenced:
            self._send_soon(now_ms)

    def _on_published_unregistered(self, before: SeenRegistration | None, now_ms: int) -> None:
        seen = self._seen
        if seen is not None and seen.incarnation_id == self._incarnation_id:
            # The response is lost or late, but the record is committed, and no other process has this incarnation id.
            self._accept_registration(seen.broker_epoch, now_ms)
        elif before is not None and not before.fenced and (seen is None or seen.fenced):
            # The session of the id's previous process has expired: no DUPLICATE_BROKER_REGISTRATION any more.
            self._send_soon(now_ms)

    def _on_shutdown_requested(self, event: ShutdownRequested, now_ms: int) -> None:
        if event.at_once or (self._state is _S.RUNNING and not self._settings.controlled_shutdown_enable):
            self._shut_down(TransitionReason.SHUTDOWN_AT_ONCE, clean=False)
        elif self._state is _S.RUNNING:
            self._enter(TransitionReason.SHUTDOWN_REQUESTED)
            self._grace_deadline_ms = now_ms + self._settings.controlled_shutdown_grace_ms
            self._shutdown_deferrals = 0
            # The heartbeat in flight does not ask for a shutdown; its response must not count as a deferral.
            self._in_flight = None
            self._next_send_ms = now_ms
        elif self._state is not _S.PENDING_CONTROLLED_SHUTDOWN:
            self._shut_down(TransitionReason.SHUTDOWN_REQUESTED, clean=True)

    # --- the registration in the image ------------------------------------------------------------------

    def _image_has_registration(self) -> bool:
        seen = self._seen
        return (
            seen is not None
            and seen.incarnation_id == self._incarnation_id
            and seen.broker_epoch == self._broker_epoch
        )

    def _check_registration(self, now_ms: int) -> None:
        """Registers again if the committed metadata no longer has the registration.

        The broker epoch is an offset in the batch of the registration record, at or before that record. So the
        registration is gone if an image at or after the epoch does not have it; an older image proves nothing.
        """
        epoch = self._broker_epoch
        if epoch is None or self._published_offset < epoch or self._image_has_registration():
            return
        holder = "no broker is registered with this node id"
        if self._seen is not None:
            other = uuid_to_text(self._seen.incarnation_id)
            holder = f"the id belongs to incarnation {other}, epoch {self._seen.broker_epoch}"
        self._note(f"broker epoch {epoch} is gone at offset {self._published_offset}: {holder}")
        self._broker_epoch = None
        self._in_flight = None
        self._failures = 0
        if self._state is _S.PENDING_CONTROLLED_SHUTDOWN:
            self._shut_down(TransitionReason.REGISTRATION_GONE, clean=True)
            return
        self._enter(TransitionReason.REGISTRATION_GONE)
        self._next_send_ms = now_ms

    # --- time and requests ------------------------------------------------------------------------------

    def _on_time(self, now_ms: int) -> None:
        if self._state in (_S.NOT_RUNNING, _S.SHUTTING_DOWN):
            return
        if self._registration_deadline_ms is not None and now_ms >= self._registration_deadline_ms:
            self._shut_down(TransitionReason.NOT_REGISTERED_IN_TIME, clean=False)
            return
        if self._grace_deadline_ms is not None and now_ms >= self._grace_deadline_ms:
            self._shut_down(TransitionReason.GRACE_OVER, clean=False)
            return
        if self._in_flight is not None and now_ms >= self._request_deadline_ms():
            timeout_ms = self._settings.request_timeout_ms
            self._on_failed(RequestFailed(self._in_flight, f"no response within {timeout_ms} ms"), now_ms)
        if self._in_flight is None and self._next_send_ms is not None and now_ms >= self._next_send_ms:
            self._send(now_ms)

    def _request_deadline_ms(self) -> int:
        return (self._sent_ms or 0) + self._settings.request_timeout_ms

    def _send(self, now_ms: int) -> None:
        self._attempts += 1
        self._in_flight = self._attempts
        self._sent_ms = now_ms
        self._next_send_ms = None
        timeout_ms = self._settings.request_timeout_ms
        if self._broker_epoch is None:
            self.requests.registrations += 1
            self._effects.append(SendRegistration(attempt=self._attempts, timeout_ms=timeout_ms))
            return
        self.requests.heartbeats += 1
        self._effects.append(
            SendHeartbeat(
                attempt=self._attempts,
                timeout_ms=timeout_ms,
                broker_epoch=self._broker_epoch,
                current_metadata_offset=self._published_offset,
                want_fence=not self._recovered,
                want_shut_down=self._state is _S.PENDING_CONTROLLED_SHUTDOWN,
            )
        )

    def _send_soon(self, now_ms: int) -> None:
        """Sends the next request early, but at least `MIN_REQUEST_GAP_MS` after the last, because events may come
        in bursts.
        """
        self._send_by(now_ms if self._sent_ms is None else max(now_ms, self._sent_ms + MIN_REQUEST_GAP_MS))

    def _send_by(self, at_ms: int) -> None:
        """Moves the next request forward, unless one is in flight: then its response sets the time."""
        if self._in_flight is None and self._next_send_ms is not None:
            self._next_send_ms = min(self._next_send_ms, at_ms)

    def _is_in_flight(self, attempt: int) -> bool:
        return attempt == self._in_flight

    # --- states -----------------------------------------------------------------------------------------

    def _enter(self, why: TransitionReason) -> None:
        self._state = next_state(self._state, why)
        self._effects.append(Entered(self._state, why))

    def _shut_down(self, why: TransitionReason, *, clean: bool) -> None:
        self._enter(why)
        reason = why.value
        if why is TransitionReason.NOT_REGISTERED_IN_TIME and self._last_failure:
            reason = f"{reason}; the last attempt failed with: {self._last_failure}"
        self._effects.append(ShutDown(reason=reason, clean=clean))

    def _note(self, text: str) -> None:
        self._effects.append(Note(text))
