"""Keeps this controller registered, with its endpoints and supported features (KIP-919; shell).

If the committed image does not have this incarnation with these listeners, a ControllerRegistration is sent to the
active controller. Repeated registrations are harmless.

A standby beside Kafka voters does not register, because it must write nothing to their log. Below
metadata.version 33 Kafka could not remove the registration, and it would limit every later upgrade of a feature.
"""

import random
from collections.abc import Callable, Mapping
from typing import Final

import attrs
import structlog
import trio

from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest
from quorate.metadata.records import features
from quorate.network.addresses import Address
from quorate.network.connection import CallFailed, ClientSecurity, ConnectFailed, connect
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.server.voter_kinds import registered_as_kafka

_TIMEOUT_MS: Final = 2_000
_FIRST_PAUSE_S: Final = 0.05
_LONGEST_PAUSE_S: Final = 2.0
_POLL_INTERVAL_S: Final = 1.0

_log = structlog.get_logger("controller")


async def keep_registered(
    machine: ControllerMachine,
    advertised: ControllerRegistrationRequest,
    rng: random.Random,
    security: ClientSecurity | None = None,
    withheld: Callable[[], Mapping[Endpoint, Endpoint]] = dict,
) -> None:
    """Registers this controller whenever needed, until cancelled. `withheld` maps each untested address to the one
    that stays in its place.
    """
    pause = _FIRST_PAUSE_S
    while True:
        registration = _with_addresses(advertised, withheld())
        if _is_registered(machine.image, registration):
            pause = _FIRST_PAUSE_S
            await trio.sleep(_POLL_INTERVAL_S)
        elif not machine.node.is_voter and machine.caught_up_image is None:
            await trio.sleep(_FIRST_PAUSE_S)  # only the replayed log shows whether a voter runs Kafka
        elif not machine.node.is_voter and registered_as_kafka(
            machine.image.cluster, machine.node.voters.last
        ):
            await trio.sleep(_POLL_INTERVAL_S)
        elif await _register_while_leader(machine, leader := machine.node.leader, registration, security):
            await trio.sleep(pause)
            # Each success writes a record, and the image may be far behind.
            pause = min(_LONGEST_PAUSE_S, pause * 2)
        else:
            # The backoff is for one leader. A long election must not delay the registration with its winner.
            with trio.move_on_after(pause * rng.uniform(0.8, 1.2)):
                await _wait_for_leader_change(machine, leader)
            pause = min(_LONGEST_PAUSE_S, pause * 2) if machine.node.leader == leader else _FIRST_PAUSE_S


def _with_addresses(
    registration: ControllerRegistrationRequest, replacements: Mapping[Endpoint, Endpoint]
) -> ControllerRegistrationRequest:
    """Replaces the untested addresses in a registration, because Kafka's tools use it to find the active
    controller.
    """
    if not replacements:
        return registration
    listeners = []
    for listener in registration.listeners:
        advertised = Endpoint(listener.name, listener.host, listener.port)
        endpoint = replacements.get(advertised, advertised)
        listeners.append(attrs.evolve(listener, host=endpoint.host, port=endpoint.port))
    return attrs.evolve(registration, listeners=tuple(listeners))


def _is_registered(image: MetadataImage, registration: ControllerRegistrationRequest) -> bool:
    """Tells whether the image has this registration, or its metadata.version has no such records.

    A new quorum commits its control records before its metadata.version. A missing level is not a low one.
    """
    if image.features.metadata_version < features.CONTROLLER_REGISTRATION_SINCE:
        return features.METADATA_VERSION in image.features.levels
    registered = image.cluster.controllers.get(NodeId(registration.controller_id))
    if registered is None or registered.incarnation_id != registration.incarnation_id:
        return False
    addresses = {(listener.name, listener.host, listener.port) for listener in registered.listeners}
    return addresses == {(listener.name, listener.host, listener.port) for listener in registration.listeners}


async def _wait_for_leader_change(machine: ControllerMachine, leader: LeaderAndEpoch) -> None:
    while machine.node.leader == leader:  # noqa: ASYNC110  only while it is not registered
        await trio.sleep(_FIRST_PAUSE_S)


async def _register_while_leader(
    machine: ControllerMachine,
    leader: LeaderAndEpoch,
    registration: ControllerRegistrationRequest,
    security: ClientSecurity | None,
) -> bool:
    """Registers with a leader, but gives up when it is replaced, because a frozen leader looks like a slow one."""

    async def cancel_on_change() -> None:
        await _wait_for_leader_change(machine, leader)
        nursery.cancel_scope.cancel()

    is_accepted = False
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cancel_on_change)
        is_accepted = await _register(leader, registration, security, is_voter=machine.node.is_voter)
        nursery.cancel_scope.cancel()
    return is_accepted


async def _register(
    leader: LeaderAndEpoch,
    registration: ControllerRegistrationRequest,
    security: ClientSecurity | None,
    *,
    is_voter: bool,
) -> bool:
    if leader.endpoint is None:
        return False
    address = Address(leader.endpoint.host, leader.endpoint.port)
    try:
        connection = await connect(
            address,
            timeout_ms=_TIMEOUT_MS,
            client_id=str(registration.controller_id),
            security=security,
            may_be_slow=True,
        )
    except ConnectFailed:
        return False
    if connection.is_to_kafka_controller and not is_voter:
        await connection.discard()
        return False
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connection.run)
        try:
            response = await connection.call(registration, _TIMEOUT_MS)
        except CallFailed:
            response = None
        if response is None or response.error_code is ErrorCode.not_controller:
            connection.pass_over()
        connection.close()
    if response is None or response.error_code is ErrorCode.not_controller:
        return False
    if response.error_code is not ErrorCode.none:
        _log.warning(
            "the active controller rejected this controller's registration",
            error=response.error_code.name,
            why=response.error_message,
            active=leader.leader_id,
        )
        return False
    return True
