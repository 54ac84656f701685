"""Dials an address once, to learn whether a broker runs there, or this controller (shell)."""

import uuid
from collections.abc import Iterable
from typing import Final

import trio

from quorate.metadata.ids import Endpoint
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import ClientSecurity, ConnectFailed, FailureKind, connect
from quorate.metadata.network.listener import Listener

_MAX_DIALLED: Final = 64
"""One running broker is enough for a hand-over, so a large cluster is only sampled."""
_LISTENERS_DIALLED: Final = 4
_REACTIONS: Final = (FailureKind.NOT_KAFKA, FailureKind.RESET, FailureKind.UNSUPPORTED_VERSION)
"""A listener with TLS rejects a plain request. The kernel accepts connections for a frozen process, but is silent."""


async def running_brokers(brokers: Iterable[BrokerRegistration], timeout_ms: int) -> set[int]:
    """Returns the ids of those brokers whose process reacts at one of its listeners."""
    running: set[int] = set()

    async def dial(broker_id: int, address: Address) -> None:
        if await _reacts(address, timeout_ms):
            running.add(broker_id)

    places = [
        (broker.id, Address(listener.host, listener.port))
        for broker in brokers
        for listener in broker.listeners[:_LISTENERS_DIALLED]
    ]
    with trio.move_on_after(timeout_ms / 1000):
        async with trio.open_nursery() as nursery:
            for broker_id, address in places[:_MAX_DIALLED]:
                nursery.start_soon(dial, broker_id, address)
    return running


async def leads_to_process(
    endpoint: Endpoint, incarnation_id: uuid.UUID | None, login: ClientSecurity, timeout_ms: int
) -> bool:
    """Tells whether a voter that dials this address reaches this process, and accepts its certificate."""
    try:
        connection = await connect(
            Address(endpoint.host, endpoint.port), timeout_ms=timeout_ms, security=login
        )
    except ConnectFailed:
        return False
    await connection.discard()
    return connection.peer.incarnation_id == incarnation_id


async def leads_to_listener(endpoint: Endpoint, listener: Listener, timeout_ms: int) -> bool:
    """Tells whether dialling this address brings the listener a connection. A controller has no login for it."""
    before = listener.accepted
    return await _reacts(Address(endpoint.host, endpoint.port), timeout_ms) and listener.accepted > before


async def _reacts(address: Address, timeout_ms: int) -> bool:
    try:
        connection = await connect(address, timeout_ms=timeout_ms)
    except ConnectFailed as error:
        return error.failure.kind in _REACTIONS
    await connection.discard()
    return True
