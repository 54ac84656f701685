"""A broker's registration knows that its connection has closed, although the listener has not read that yet."""

import socket
import ssl
import struct

import pytest
import trio
import trio.testing

from quorate.metadata.errors import ErrorCode
from quorate.network.authentication import AuthenticatedStream
from quorate.network.call import ANONYMOUS
from quorate.network.listener import Listener
from quorate.network.security.tls_stream import TlsStream
from tests.controller.stepped_controller import registration
from tests.network.listener_rig import RecordingService
from tests.network.streams import Client
from tests.rigs.secured import Certificates
from tests.rigs.waiting import until

REQUEST = registration(1)


class Brokers(RecordingService):
    serves = frozenset({REQUEST.api_key})


class Tls:
    def __init__(self, certificates):
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(certificates.issue("node.pem", "localhost"))

    async def authenticate(self, stream, buffer, service):
        secured = TlsStream(stream, self.context, server_side=True)
        await secured.do_handshake()
        return AuthenticatedStream(secured, ANONYMOUS)


@pytest.mark.parametrize("ending", ["close", "reset", "data and close"])
@pytest.mark.parametrize("has_tls", [False, True])
async def test_a_waiting_registration_notices_an_unread_close(tmp_path, nursery, has_tls, ending):
    certificates, service = Certificates(tmp_path), Brokers()
    sources = await trio.open_tcp_listeners(0, host="127.0.0.1")
    await nursery.start(
        Listener("L", service, security=Tls(certificates) if has_tls else None).serve, sources
    )
    stream = raw = await trio.testing.open_stream_to_socket_listener(sources[0])
    if has_tls:
        trusting = ssl.create_default_context(cafile=certificates.authority)
        stream = TlsStream(raw, trusting, server_hostname="localhost")
        await stream.do_handshake()
    client = Client(stream)
    for number in range(2):
        await client.send(REQUEST, 4, number)
    await until(lambda: len(service.calls) == 2)
    first, second = service.calls
    first.reject(ErrorCode.not_controller)
    await client.frame()

    # Nothing below yields, so the listener reads nothing.
    with socket.socket(fileno=raw.socket.detach()) as peer:
        if ending == "reset":
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        elif ending == "data and close":  # as TLS sends close_notify first
            peer.send(b"\x15")
        assert second.connected()
    assert any(not second.connected() for _ in range(100_000))  # the kernel may deliver it a moment later
