"""Handles BrokerHeartbeat: decides a broker's next state (KIP-631), controlled shutdown included, and records its
failed and cordoned log directories.

A heartbeat that needs no record bypasses the queue if the broker's registration is committed: a starting broker
sends a hundred a second, and a long queue of writes must not fence a live broker. Its session is extended on
arrival (`sessions`).

What a heartbeat restricts takes effect no later than the unfencing: cordons are written before it, and a broker
stays fenced until its failed directories have left its registration.
"""

from collections.abc import Callable
from typing import assert_never
from uuid import UUID

import attrs

from quorate.controller.handlers import former_isr, isr, recovery
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult, Records, reject
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.cluster import BrokerRegistration, RegistrationState
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from quorate.metadata.records.features import CORDONED_DIRECTORIES_SINCE


@attrs.frozen(kw_only=True)
class Heartbeat:
    """The inputs of `next_state`. The last two are callables, because they are slow and not always needed."""

    want_fence: bool
    want_shut_down: bool
    caught_up: bool
    """The broker has loaded its own registration, which has no failed directory, and its partitions are changed for its
    previous state."""
    may_lead_partitions: Callable[[], bool]
    may_shut_down: Callable[[], bool]
    """Returns whether the broker leads no partitions, and the active brokers have the records that moved them."""


def next_state(current: RegistrationState, heartbeat: Heartbeat) -> RegistrationState:
    """Returns a broker's state after a heartbeat.

    A controlled shutdown cannot be cancelled. Otherwise a delayed heartbeat could unfence a process that is exiting
    and make it a leader, as it does in Kafka.
    """
    match current:
        case RegistrationState.STOPPED:
            return RegistrationState.STOPPED
        case RegistrationState.FENCED:
            if heartbeat.want_shut_down:
                return RegistrationState.STOPPED
            return (
                RegistrationState.ACTIVE
                if heartbeat.caught_up and not heartbeat.want_fence
                else RegistrationState.FENCED
            )
        case RegistrationState.ACTIVE:
            if heartbeat.want_fence:
                return RegistrationState.STOPPED if heartbeat.want_shut_down else RegistrationState.FENCED
            if not heartbeat.want_shut_down:
                return RegistrationState.ACTIVE
            return (
                RegistrationState.STOPPING if heartbeat.may_lead_partitions() else RegistrationState.STOPPED
            )
        case RegistrationState.STOPPING:
            return RegistrationState.STOPPED if heartbeat.may_shut_down() else RegistrationState.STOPPING
        case _:
            assert_never(current)


@attrs.frozen
class Assessment:
    """The consequences of a heartbeat."""

    broker: BrokerRegistration
    now: RegistrationState
    next: RegistrationState
    writes: bool
    """Whether the heartbeat needs records to be written, and so must wait in the queue."""
    response: BrokerHeartbeatResponse


def assess(context: Context, request: BrokerHeartbeatRequest) -> Assessment:
    """Evaluates a heartbeat without making records.

    Raises:
        RequestRejected: STALE_BROKER_EPOCH; there is no such registration.
    """
    broker = context.broker(request.broker_id)
    if broker is None or broker.epoch != request.broker_epoch:
        reject(
            ErrorCode.stale_broker_epoch,
            f"Broker {request.broker_id} is not registered with epoch {request.broker_epoch}. Register again.",
        )
    current = broker.state
    caught_up = request.current_metadata_offset >= recovery.registration_offset(context, broker)
    partitions_done = context.sessions.are_partitions_done(broker.id)
    # A heartbeat that was sent before a crash must not undo the early fence.
    has_crashed = context.sessions.has_crashed(broker.id)
    # Without an online directory it cannot serve clients.
    want_fence = request.want_fence or _lost_every_directory(broker, request) or has_crashed
    want_shut_down = request.want_shut_down
    if want_shut_down and broker.is_active and not want_fence:
        is_waiting = broker.id in context.waiting_brokers  # a task begins its shutdown
        want_shut_down = not is_waiting and not former_isr.delays_shutdown(context, broker.id)
    new_state = next_state(
        current,
        Heartbeat(
            want_fence=want_fence,
            want_shut_down=want_shut_down,
            caught_up=caught_up
            and partitions_done
            and not isr.newly_offline(broker, request.offline_log_dirs),
            may_lead_partitions=lambda: isr.may_lead_partitions(context, broker.id),
            may_shut_down=lambda: context.sessions.may_shut_down(broker.id, context.now_ms),
        ),
    )
    stops = new_state is RegistrationState.STOPPED
    response = BrokerHeartbeatResponse(
        is_caught_up=caught_up,
        is_fenced=stops or new_state is RegistrationState.FENCED,
        should_shut_down=stops,
    )
    writes = _needs_records(broker, current, new_state, request) or (
        _newly_cordoned(context, broker, request) is not None
    )
    return Assessment(broker, current, new_state, writes, response)


def _lost_every_directory(broker: BrokerRegistration, request: BrokerHeartbeatRequest) -> bool:
    return bool(broker.log_dirs) and set(broker.log_dirs) <= set(request.offline_log_dirs)


def _needs_records(
    broker: BrokerRegistration,
    current: RegistrationState,
    new_state: RegistrationState,
    request: BrokerHeartbeatRequest,
) -> bool:
    if isr.newly_offline(broker, request.offline_log_dirs):
        return True
    # A fenced broker that shuts down needs no record.
    return current is not new_state and (not broker.fenced or new_state is RegistrationState.ACTIVE)


def _newly_cordoned(
    context: Context, broker: BrokerRegistration, request: BrokerHeartbeatRequest
) -> tuple[UUID, ...] | None:
    """The broker's cordoned directories (KIP-1066) if they changed. The request has None before the broker knows
    them."""
    reported = request.cordoned_log_dirs
    registered = broker.cordoned_log_dirs
    if reported is None or context.metadata_version < CORDONED_DIRECTORIES_SINCE:
        return None
    return reported if registered is None or set(reported) != set(registered) else None


def broker_heartbeat(
    context: Context, request: BrokerHeartbeatRequest
) -> ControllerResult[BrokerHeartbeatResponse]:
    """Handles a heartbeat that needs records.

    Raises:
        RequestRejected: STALE_BROKER_EPOCH.
    """
    assessment = assess(context, request)
    if not assessment.writes:
        return ControllerResult((), assessment.response)
    match assessment.next:
        case RegistrationState.FENCED | RegistrationState.STOPPED:
            change = isr.fence(context, assessment.broker)
        case RegistrationState.ACTIVE if assessment.broker.fenced:
            change = isr.unfence(context, assessment.broker)
        case RegistrationState.STOPPING if assessment.broker.is_active:
            change = isr.begin_controlled_shutdown(context, assessment.broker)
        case RegistrationState.ACTIVE | RegistrationState.STOPPING:
            change = isr.NO_CHANGE
        case _:
            assert_never(assessment.next)
    if not change.records and change.next_step is None:
        # Not together with a transition, whose records are not in the image yet; the next heartbeat repeats it.
        change = isr.lose_directories(context, assessment.broker, request.offline_log_dirs)
    cordoned = _newly_cordoned(context, assessment.broker, request)
    if cordoned is not None:
        # First: the records may fill several batches, and no image may show the broker unfenced without its cordon.
        records = Records(isr.cordon(context, assessment.broker, cordoned).records, change.records)
        change = attrs.evolve(change, records=records)
    return isr.conclude(context, change, lambda _, last: last.result(assessment.response))
