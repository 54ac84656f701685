"""A link outlasts a slow connection setup, and still retries promptly after an outage."""

import pytest
import trio

from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed, FailureKind, Plaintext, connect
from quorate.network.link_pool import LinkPool
from tests.network.names import Names, Stub

HOST = "10.0.0.1"


class Sender(Plaintext):
    """Retries one request until it has a connection. It also plays the handshake."""

    def __init__(self, network):
        self.network = network
        self.setup_s = 0
        self.is_rejected = False
        self.handshakes = 0
        self.connected_at = []
        self.failures = []
        self.pool = LinkPool(self._connect, self._put, self._retry, timeout_ms=2000)

    async def handshake(self, stream, buffer, address):
        self.handshakes += 1
        try:
            await trio.sleep(self.setup_s)
        finally:
            self.handshakes -= 1
        if self.is_rejected:
            raise AuthenticationFailed("wrong password")
        return await super().handshake(stream, buffer, address)

    def send(self):
        self.pool.send(Address(HOST, 9093), "request")

    async def _connect(self, address, timeout_ms):
        return await connect(address, timeout_ms=timeout_ms, security=self)

    def _put(self, connection, request):
        self.connected_at.append(trio.current_time())

    def _retry(self, request, failure):
        self.failures.append((trio.current_time(), failure.kind))
        self.send()


@pytest.fixture
async def sender(nursery, monkeypatch):
    sender = Sender(Names(nursery, monkeypatch))
    sender.network.serve(Stub())
    await nursery.start(sender.pool.run)
    return sender


async def test_requests_fail_on_time_until_a_slow_setup_completes(autojump_clock, sender):
    sender.setup_s = 7
    sender.send()
    await trio.sleep(8.5)
    assert sender.handshakes == 2
    await trio.sleep(1)

    assert sender.failures == [(at, FailureKind.TIMED_OUT) for at in (2, 4, 6, 8)]
    assert (sender.connected_at, sender.handshakes) == ([9], 0)


@pytest.mark.parametrize("outage", ["drops", "paused"])
@pytest.mark.parametrize("outage_s", [3, 101])
async def test_link_connects_within_one_timeout_after_an_outage(autojump_clock, sender, outage, outage_s):
    sender.network.serve(outage)
    sender.send()
    await trio.sleep(outage_s)
    sender.network.serve(Stub())
    await trio.sleep(60)

    assert sender.connected_at == [outage_s + 1]


async def test_slow_setup_completes_after_an_outage(autojump_clock, sender):
    sender.setup_s = 3
    sender.network.serve("drops")
    sender.send()
    await trio.sleep(3)
    sender.network.serve(Stub())
    await trio.sleep(35)

    assert sender.connected_at


async def test_slow_rejection_is_reported(autojump_clock, sender):
    sender.setup_s, sender.is_rejected = 3, True
    sender.send()
    await trio.sleep(5.5)

    assert sender.failures[-1] == (5, FailureKind.AUTHENTICATION_FAILED)


async def test_a_request_after_the_pool_was_cancelled_is_dropped():
    sender = Sender(network=None)
    async with trio.open_nursery() as nursery:
        await nursery.start(sender.pool.run)
        nursery.cancel_scope.cancel()

    sender.send()

    assert (sender.connected_at, sender.failures) == ([], [])
