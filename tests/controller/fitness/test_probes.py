"""Only an answer shows that a broker runs."""

import contextlib
import ssl
from functools import partial

import pytest
import trio

from quorate.controller.fitness.probes import probe_brokers
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.protocol.cluster import DescribeClusterResponse
from quorate.metadata.protocol.table import encode_response
from quorate.metadata.records import BrokerEndpoint
from quorate.network.addresses import SecurityProtocol


async def proxy_of_a_dead_broker(stream):
    await stream.aclose()


async def rejects_the_handshake(stream):
    received, sent = ssl.MemoryBIO(), ssl.MemoryBIO()
    received.write(await stream.receive_some())
    with contextlib.suppress(ssl.SSLError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).wrap_bio(received, sent, server_side=True).do_handshake()
    await stream.send_all(sent.read())


async def describes_cluster(cluster_id, stream):
    await stream.receive_some()
    await stream.send_all(encode_response(60, 0, 0, DescribeClusterResponse(cluster_id=cluster_id)))


@pytest.mark.parametrize(
    ("serve", "protocol", "expected"),
    [
        (proxy_of_a_dead_broker, SecurityProtocol.PLAINTEXT, {7: False}),
        (proxy_of_a_dead_broker, SecurityProtocol.SSL, {7: False}),
        (rejects_the_handshake, SecurityProtocol.SASL_SSL, {7: True}),
        (partial(describes_cluster, "production"), SecurityProtocol.PLAINTEXT, {7: True}),
        (partial(describes_cluster, "staging"), SecurityProtocol.PLAINTEXT, {7: False}),
    ],
)
async def test_only_a_response_of_this_cluster_shows_a_running_broker(nursery, serve, protocol, expected):
    (listener,) = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
    host, port = listener.socket.getsockname()
    endpoint = BrokerEndpoint(name="A", host=host, port=port, security_protocol=int(protocol))
    broker = BrokerRegistration(id=7, epoch=5, incarnation_id=ZERO_UUID, listeners=(endpoint,), fenced=False)

    assert await probe_brokers([broker], "production", 60_000) == expected
