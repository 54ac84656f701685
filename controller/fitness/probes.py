"""Probes network addresses to detect a misconfigured controller: checks whether brokers that send no heartbeats are
still running, and whether this controller's advertised addresses lead to it (shell).
"""

import contextlib
import ssl
import uuid
from collections.abc import Iterable
from typing import Final

import trio

from quorate.metadata.ids import Endpoint
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.protocol.cluster import ApiVersionsRequest, DescribeClusterRequest
from quorate.metadata.protocol.table import encode_request
from quorate.metadata.records import BrokerEndpoint
from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.connection import CLIENT_ID, ClientSecurity, ConnectFailed, connect
from quorate.network.failures import FailureKind
from quorate.network.hosts import connect_to_host
from quorate.network.listener import Listener
from quorate.network.security.settings import TLS_PROTOCOLS

_MAX_PROBED: Final = 64
"""Only this many listeners are probed: the first ones, over all brokers. One running broker justifies a hand-over."""
_LISTENERS_PROBED: Final = 4
_BYTES_READ: Final = 512
"""The cluster id is at the start of a DescribeCluster response."""


async def probe_brokers(
    brokers: Iterable[BrokerRegistration], cluster_id: str, timeout_ms: int
) -> dict[int, bool]:
    """Returns True for each broker that responds, and False for each that is known to be gone.

    An accepted connection shows nothing: the kernel accepts one for a frozen process, and a proxy for a dead one.
    """
    results: dict[int, set[bool | None]] = {}

    async def probe(broker_id: int, listener: BrokerEndpoint) -> None:
        result = None
        with trio.move_on_after(timeout_ms / 1000):
            result = await _probe_listener(listener, cluster_id, timeout_ms)
        results.setdefault(broker_id, set()).add(result)

    targets = [
        (broker.id, listener) for broker in brokers for listener in broker.listeners[:_LISTENERS_PROBED]
    ]
    async with trio.open_nursery() as nursery:
        for broker_id, listener in targets[:_MAX_PROBED]:
            nursery.start_soon(probe, broker_id, listener)
    return {
        broker_id: True in outcomes
        for broker_id, outcomes in results.items()
        if True in outcomes or None not in outcomes
    }


async def _probe_listener(listener: BrokerEndpoint, cluster_id: str, timeout_ms: int) -> bool | None:
    """Returns whether a broker responds at the listener, or None if that is unknown. Only a PLAINTEXT listener
    reveals its cluster id.
    """
    expected = b""
    first_message = (
        _tls_hello(listener.host) if listener.security_protocol in TLS_PROTOCOLS else _api_versions()
    )
    if listener.security_protocol == SecurityProtocol.PLAINTEXT:
        first_message, expected = (
            encode_request(DescribeClusterRequest(), 0, 0, CLIENT_ID),
            cluster_id.encode(),
        )
    try:
        response = await _exchange(Address(listener.host, listener.port), first_message, timeout_ms)
    except ConnectFailed as error:
        return False if error.failure.kind is FailureKind.REFUSED else None
    return bool(response) and expected in response


async def leads_to_process(
    endpoint: Endpoint, incarnation_id: uuid.UUID | None, security: ClientSecurity, timeout_ms: int
) -> bool:
    """Whether a voter that connects to this address reaches this process, and accepts its certificate."""
    try:
        connection = await connect(
            Address(endpoint.host, endpoint.port), timeout_ms=timeout_ms, security=security, may_be_slow=True
        )
    except ConnectFailed:
        return False
    await connection.discard()
    return connection.peer.incarnation_id == incarnation_id


async def leads_to_listener(endpoint: Endpoint, listener: Listener, timeout_ms: int) -> bool:
    """Whether a connection to this address arrives at the listener. The controller has no credentials for that
    listener.
    """
    before = listener.accepted
    try:
        await _exchange(Address(endpoint.host, endpoint.port), _api_versions(), timeout_ms)
    except ConnectFailed:
        return False
    return listener.accepted > before


def _api_versions() -> bytes:
    """Returns an ApiVersions request, which a listener serves before authentication."""
    return encode_request(ApiVersionsRequest(), 0, 0, CLIENT_ID)


def _tls_hello(host: str) -> bytes:
    """Returns the first message of a handshake. This controller may not trust a broker, so it goes no further."""
    hello = ssl.MemoryBIO()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with contextlib.suppress(ssl.SSLWantReadError, ValueError):  # a broker may register any text as its host
        context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=host).do_handshake()
    return hello.read()


async def _exchange(address: Address, data: bytes, timeout_ms: int) -> bytes:
    """Sends the data and returns the start of the response, which is empty if the peer disconnects. A timeout
    raises `ConnectFailed`.
    """

    async def greet(stream: trio.abc.Stream) -> bytes:
        try:
            async with stream:
                await stream.send_all(data)
                return bytes(await stream.receive_some(_BYTES_READ))
        except trio.BrokenResourceError:
            return b""

    async def discard(_answer: bytes) -> None:
        """Its stream is closed already."""

    response, _ = await connect_to_host(address, timeout_ms, greet, discard, timeout_ms)
    return response
