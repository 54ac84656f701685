"""Dials an address once, to learn whether a broker runs there, or this controller (shell)."""

import contextlib
import ssl
import uuid
from collections.abc import Iterable
from typing import Final

import trio

from quorate.metadata.ids import Endpoint
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import CLIENT_ID, ClientSecurity, ConnectFailed, connect
from quorate.metadata.network.hosts import dial
from quorate.metadata.network.listener import Listener
from quorate.metadata.network.security.settings import TLS_PROTOCOLS
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.protocol.table import encode_request
from quorate.metadata.records import BrokerEndpoint

_MAX_DIALLED: Final = 64
"""One running broker is enough for a hand-over, so a large cluster is only sampled."""
_LISTENERS_DIALLED: Final = 4


async def running_brokers(brokers: Iterable[BrokerRegistration], timeout_ms: int) -> set[int]:
    """Returns the ids of those brokers that answer at one of their listeners.

    A connection shows nothing: the kernel accepts one for a frozen process, and a proxy for a dead one.
    """
    running: set[int] = set()

    async def ask(broker_id: int, listener: BrokerEndpoint) -> None:
        address = Address(listener.host, listener.port)
        greeting = (
            _tls_hello(listener.host) if listener.security_protocol in TLS_PROTOCOLS else _api_versions()
        )
        if await _exchange(address, greeting, timeout_ms):
            running.add(broker_id)

    places = [
        (broker.id, listener) for broker in brokers for listener in broker.listeners[:_LISTENERS_DIALLED]
    ]
    with trio.move_on_after(timeout_ms / 1000):
        async with trio.open_nursery() as nursery:
            for broker_id, listener in places[:_MAX_DIALLED]:
                nursery.start_soon(ask, broker_id, listener)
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
    answer = await _exchange(Address(endpoint.host, endpoint.port), _api_versions(), timeout_ms)
    return answer is not None and listener.accepted > before


def _api_versions() -> bytes:
    """Returns the one request that a listener answers before a login."""
    return encode_request(ApiVersionsRequest(), 0, 0, CLIENT_ID)


def _tls_hello(host: str) -> bytes:
    """Returns the first message of a handshake. This controller may not trust a broker, so it goes no further."""
    hello = ssl.MemoryBIO()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with contextlib.suppress(ssl.SSLWantReadError, ValueError):  # a broker may register any text as its host
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=host).do_handshake()
    return hello.read()


async def _exchange(address: Address, data: bytes, timeout_ms: int) -> bytes | None:
    """Returns the first byte of the answer, no byte if the peer closes the connection, or None if it is silent."""

    async def greet(stream: trio.abc.Stream) -> bytes:
        try:
            async with stream:
                await stream.send_all(data)
                return bytes(await stream.receive_some(1))
        except trio.BrokenResourceError:
            return b""

    async def discard(_answer: bytes) -> None:
        """Its stream is closed already."""

    try:
        answer, _ = await dial(address, timeout_ms, greet, discard, timeout_ms)
    except ConnectFailed:
        return None
    return answer
