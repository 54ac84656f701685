"""What docs/ensemble.md says of a kazoo client that holds a lock while its link fails in both directions."""

import contextlib
import threading

import pytest
from kazoo.protocol.states import KazooState

from quorate.local.proxy import Rule
from quorate.network.ports import LOOPBACK
from quorate.testing import ensemble
from tests.e2e.contest.stage import running_links
from tests.testing.kazoo_client import WITHIN_S, client_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_SESSION_S = 6
_REQUEST_EVERY_S = 0.1


@pytest.fixture(scope="module")
def server():
    with ensemble(members=1) as running:
        yield running


@contextlib.contextmanager
def _sending_requests(client):
    is_over = threading.Event()

    def send():
        while not is_over.wait(_REQUEST_EVERY_S):
            client.exists_async("/")

    sender = threading.Thread(target=send)
    sender.start()
    try:
        yield
    finally:
        is_over.set()
        sender.join()


def _state_when_a_rival_has_the_lock(server, path, traffic):
    port = int(server.hosts.rpartition(":")[2])
    with running_links() as links, client_of(server.hosts) as (rival, _):
        proxy_port = links.proxies("holder", {"member": port})["member"]
        with client_of(f"{LOOPBACK}:{proxy_port}", _SESSION_S) as (holder, _), traffic(holder):
            assert holder.Lock(path).acquire(timeout=WITHIN_S)
            links.cut(["holder", "member"], ["holder", "member"], Rule(stalled=True))
            try:
                assert rival.Lock(path).acquire(timeout=WITHIN_S)
                return holder.state
            finally:
                links.heal()


def test_an_idle_kazoo_holder_is_suspended_before_its_rival_has_the_lock(server):
    assert _state_when_a_rival_has_the_lock(server, "/idle", contextlib.nullcontext) == KazooState.SUSPENDED


def test_a_busy_kazoo_holder_stays_connected_while_its_rival_has_the_lock(server):
    """kazoo counts the silence from its own last request. If this fails, kazoo has changed: correct the manual."""
    assert _state_when_a_rival_has_the_lock(server, "/busy", _sending_requests) == KazooState.CONNECTED
