"""Sends registrations and heartbeats to the active controller, as `lifecycle` decides (shell).

It passes published images and changes of the active controller to the lifecycle, and signals when the broker may open
its listeners and when it must stop.
"""

import random
from collections.abc import Callable
from typing import Any, Final, assert_never

import structlog
import trio

from quorate.broker.controller_links import Sender
from quorate.broker.lifecycle import (
    BrokerLifecycle,
    BrokerState,
    ControllerChanged,
    Effect,
    Entered,
    Event,
    HeartbeatAccepted,
    LifecycleSettings,
    Note,
    OtherBrokerStopping,
    Published,
    RecoveryFinished,
    Registered,
    RequestFailed,
    SeenRegistration,
    SendHeartbeat,
    SendRegistration,
    ShutDown,
    ShutdownRequested,
    Started,
    TimePassed,
)
from quorate.broker.loader import Publication
from quorate.broker.step_driver import StepDriver
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Offset
from quorate.metadata.protocol import brokers
from quorate.network.connection import Failure
from quorate.raft.core.messages import LeaderAndEpoch

_log = structlog.get_logger("broker")


ALWAYS_CAUGHT_UP: Final = Offset(2**62)
"""The metadata offset in heartbeats of a broker that does not follow the log: it counts as caught up."""


class LifecycleManager:
    """Runs a broker's lifecycle. `run` starts it; `ended` is set when the process must stop."""

    def __init__(
        self,
        identity: brokers.BrokerRegistrationRequest,
        settings: LifecycleSettings,
        sender: Sender,
        rng: random.Random,
        *,
        follows_log: bool = True,
    ) -> None:
        """`follows_log` is False if `published` is never called. The registration is then inferred from the
        controller's responses.
        """
        self.running = trio.Event()
        """The controller has unfenced the broker for the first time: it may serve clients."""
        self.ended = trio.Event()
        self.ending: ShutDown | None = None
        """Why the broker shuts down."""
        self._identity = identity
        self._sender = sender
        self._controller: Endpoint | None = None
        self._lifecycle = BrokerLifecycle(settings, incarnation_id=identity.incarnation_id, rng=rng)
        self._driver: StepDriver[Event, Effect] = StepDriver(
            step=self._lifecycle.step,
            next_deadline=self._lifecycle.next_deadline,
            carry_out=self._carry_out,
            time_passed=TimePassed(),
        )
        self._recovered = False
        self._follows_log = follows_log

    @property
    def state(self) -> BrokerState:
        return self._lifecycle.state

    @property
    def lifecycle(self) -> BrokerLifecycle:
        """The lifecycle state machine. Callers must not modify it."""
        return self._lifecycle

    async def run(self) -> None:
        """Starts the lifecycle and drives it until cancelled."""
        self._driver.take(Started())
        await self._driver.run()

    def published(self, publication: Publication) -> None:
        """Passes a new image to the lifecycle. The image must already be in effect, because the next heartbeat
        reports its offset.
        """
        seen = publication.image.cluster.broker(self._identity.broker_id)
        registration = (
            None if seen is None else SeenRegistration(seen.incarnation_id, seen.epoch, seen.fenced)
        )
        self._driver.take(Published(Offset(publication.image.offset), registration))
        if self._sees_another_broker_stop(publication):
            self._driver.take(OtherBrokerStopping())
        if not self._recovered:
            # This broker stores no topic data, so the first image completes its recovery.
            self._recovered = True
            self._driver.take(RecoveryFinished())

    def _sees_another_broker_stop(self, publication: Publication) -> bool:
        return any(
            broker is not None and broker.is_stopping and broker_id != self._identity.broker_id
            for broker_id, broker in publication.changed_brokers.items()
        )

    def leader_changed(self, leader: LeaderAndEpoch) -> None:
        """The active controller changed."""
        self._controller = leader.endpoint if leader.leader_id is not None else None
        if self._controller is not None:
            self._driver.take(ControllerChanged())

    def shut_down(self, *, at_once: bool = False) -> None:
        """Starts a controlled shutdown, or with `at_once` an immediate one; sets `ended` when done."""
        self._driver.take(ShutdownRequested(at_once))

    def _carry_out(self, effect: Effect) -> None:
        match effect:
            case SendRegistration():
                self._send(effect.attempt, self._identity, effect.timeout_ms, _registered)
            case SendHeartbeat():
                heartbeat = brokers.BrokerHeartbeatRequest(
                    broker_id=self._identity.broker_id,
                    broker_epoch=effect.broker_epoch,
                    current_metadata_offset=effect.current_metadata_offset,
                    want_fence=effect.want_fence,
                    want_shut_down=effect.want_shut_down,
                )
                self._send(effect.attempt, heartbeat, effect.timeout_ms, _heartbeat_accepted)
            case Entered():
                _log.info("broker state", state=effect.state.name, because=effect.why.value)
                if effect.state is BrokerState.RUNNING:
                    self.running.set()
            case ShutDown():
                self.ending = effect
                self.ended.set()
            case Note():
                _log.info(effect.text)
            case _:
                assert_never(effect)

    def _send(
        self, attempt: int, request: Any, timeout_ms: int, accepted: Callable[[int, Any], Event]
    ) -> None:
        def on_response(result: Any) -> None:
            if not self._follows_log:
                # First: the lifecycle compares an accepted registration with what it has seen.
                self._infer_registration(result)
            if isinstance(result, Failure):
                self._driver.take(RequestFailed(attempt, result.text))
            elif result.error_code is not ErrorCode.none:
                self._driver.take(RequestFailed(attempt, f"rejected by {address}{hint}", result.error_code))
            else:
                self._driver.take(accepted(attempt, result))

        if self._controller is None:
            self._driver.take(RequestFailed(attempt, "no active controller is known to this broker"))
            return
        address, hint = f"{self._controller.host}:{self._controller.port}", ""
        if isinstance(request, brokers.BrokerRegistrationRequest):  # its response has no message
            hint = f", which gives the reason in its log and in `quorate brokers describe --id {request.broker_id}`"
        self._sender.send(self._controller, request, on_response, timeout_ms=timeout_ms)

    def _infer_registration(self, result: Any) -> None:
        """Derives from a response what an image would show."""
        if isinstance(result, Failure):
            return
        if result.error_code is ErrorCode.stale_broker_epoch:
            self._driver.take(Published(ALWAYS_CAUGHT_UP, None))
        elif isinstance(result, brokers.BrokerRegistrationResponse) and result.error_code is ErrorCode.none:
            registration = SeenRegistration(self._identity.incarnation_id, result.broker_epoch, fenced=True)
            self._driver.take(Published(ALWAYS_CAUGHT_UP, registration))
            self._driver.take(RecoveryFinished())


def _registered(attempt: int, response: brokers.BrokerRegistrationResponse) -> Event:
    return Registered(attempt, response.broker_epoch)


def _heartbeat_accepted(attempt: int, response: brokers.BrokerHeartbeatResponse) -> Event:
    return HeartbeatAccepted(
        attempt=attempt,
        is_caught_up=response.is_caught_up,
        is_fenced=response.is_fenced,
        should_shut_down=response.should_shut_down,
    )
