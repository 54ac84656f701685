"""An operator's authorizer that fails, hangs or is overloaded. The clock moves only when a test moves it."""

import sys
import threading
from unittest import mock

import pytest
import trio
import trio.testing
from structlog.testing import capture_logs

from quorate.metadata.acls.authorizers import Operation, RequestContext, Resource
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import cluster
from quorate.network.intake import MAX_CHARGE_BYTES
from quorate.server.access import hook
from quorate.server.access.actions import MAX_ACTIONS
from quorate.server.access.authorizer import Authorizer
from quorate.server.access.request_authorizer import RequestAuthorizer
from tests.controller.cluster_state import ClusterState
from tests.controller.server_rig import Sent

RETRY = ErrorCode.request_timed_out


class Rig:
    """A server, and its authorizer, which hangs for the topic `slow` until it is released."""

    def __init__(self):
        self.decide = lambda actions: [True] * len(actions)
        self.asked = []
        self.release = threading.Event()
        self._hanging = threading.Semaphore(0)
        self._handled, self.handled = trio.open_memory_channel(100)
        image = ClusterState().image
        # The ACLs would allow everything.
        acls = Authorizer(super_users=frozenset({"User:node"}), allow_if_no_acl=True)
        self._guard = RequestAuthorizer(
            acls, lambda: image, at_controller=False, hook=hook.AuthorizerHook(self, 1000)
        )

    def authorize(self, context, actions):
        self.asked.append((context, actions))
        if actions[0].resource_name == "slow":
            self._hanging.release()
            self.release.wait()
        return self.decide(actions)

    def send(self, *names, principal="User:alice", size=0, connection=1):
        topics = tuple(cluster.MetadataRequestTopic(name=name) for name in names)
        sent = Sent(
            cluster.MetadataRequest(topics=topics, allow_auto_topic_creation=False), principal=principal
        )
        sent.deliver = lambda _call, response, _data: self._handled.send_nowait(
            (names[0], response.topics[0].error_code)
        )
        call = sent.call
        call.connection_id = connection
        call.frame += bytes(size)
        self._handle(call)
        return call

    async def hang(self, **options):
        call = self.send("slow", **options)
        await trio.to_thread.run_sync(self._hanging.acquire)
        return call

    def _handle(self, call):
        if self._guard.authorize(call, self._handle):
            name = call.request.topics[0].name
            self._handled.send_nowait(
                (name, self._guard.permits(call)(Operation.DESCRIBE, Resource.TOPIC, name))
            )


@pytest.fixture
def rig(mock_clock):
    made = Rig()
    yield made
    made.release.set()


@pytest.mark.parametrize(
    "decide",
    [lambda _: 1 / 0, lambda _: sys.exit(), lambda _: True, lambda _: ["DENIED"], lambda _: [True, True]],
)
async def test_an_exception_or_a_malformed_result_is_retriable_and_is_logged_once(rig, decide):
    rig.decide = decide
    with capture_logs() as lines:
        for _ in range(2):
            rig.send("a")
            assert await rig.handled.receive() == ("a", RETRY)

    (warning,) = lines
    assert "Traceback" in warning["trace"]


async def test_a_failure_in_a_later_batch_fails_the_whole_request(rig):
    rig.decide = lambda _: [True] * MAX_ACTIONS
    rig.send(*map(str, range(MAX_ACTIONS + 1)))

    assert await rig.handled.receive() == ("0", RETRY)
    assert [len(actions) for _, actions in rig.asked] == [MAX_ACTIONS, 1]
    assert rig.asked[0][0] == RequestContext(
        principal="User:alice", client_address="10.0.0.7", client_id="client-1", api="Metadata"
    )


async def test_a_slow_request_delays_only_the_later_ones_of_its_client(rig):
    await rig.hang()
    with mock.patch("trio.to_thread.run_sync", wraps=trio.to_thread.run_sync) as in_thread:
        rig.send("later")
        await trio.testing.wait_all_tasks_blocked()
    in_thread.assert_not_called()
    rig.send("other", principal="User:bob")
    assert await rig.handled.receive() == ("other", True)

    rig.release.set()

    assert [await rig.handled.receive() for _ in range(2)] == [("slow", True), ("later", True)]


async def test_hanging_threads_reject_at_once_until_they_return(rig, mock_clock):
    for number in range(hook.THREADS):
        await rig.hang(principal=f"User:{number}")
    rig.send("slow")
    await trio.testing.wait_all_tasks_blocked()
    mock_clock.jump(1)
    assert {await rig.handled.receive() for _ in range(hook.THREADS + 1)} == {("slow", RETRY)}

    rig.send("a")
    rig.send("b", principal="User:node")
    assert [rig.handled.receive_nowait() for _ in range(2)] == [("a", RETRY), ("b", True)]
    assert len(rig.asked) == hook.THREADS

    rig.release.set()
    allowed = False
    while allowed is not True:
        rig.send("a")
        name, allowed = await rig.handled.receive()
        assert name == "a"


@pytest.mark.parametrize(("fit", "size"), [(5, 0), (2, MAX_CHARGE_BYTES)])
async def test_a_full_queue_rejects_all_but_super_users(rig, monkeypatch, fit, size):
    monkeypatch.setattr(hook, "MAX_WAITING", 5)
    for _ in range(2):  # the places are given back
        for number in range(fit + 1):
            rig.send("a", principal=f"User:{number}", size=size)
        rig.send("b", principal="User:node", size=size)

        assert [rig.handled.receive_nowait() for _ in range(2)] == [("a", RETRY), ("b", True)]
        assert {await rig.handled.receive() for _ in range(fit)} == {("a", True)}


async def test_requests_of_a_closed_connection_are_dropped(rig):
    for call in (await rig.hang(), rig.send("unasked")):
        call.connected = lambda: False
    rig.send("last")
    rig.release.set()

    assert await rig.handled.receive() == ("last", True)
    assert [actions[0].resource_name for _, actions in rig.asked] == ["slow", "last"]


@pytest.mark.parametrize(("fit", "size"), [(5, 0), (1, MAX_CHARGE_BYTES)])
async def test_one_principal_gets_half_of_the_queue(rig, monkeypatch, fit, size):
    monkeypatch.setattr(hook, "MAX_WAITING", 10)
    for _ in range(10):
        rig.send("greedy", size=size)
    rig.send("other", principal="User:bob", size=size)

    results = [await rig.handled.receive() for _ in range(11)]
    assert results.count(("greedy", True)) == fit
    assert ("other", True) in results


async def test_a_principal_whose_calls_hang_leaves_threads_for_others(rig, mock_clock):
    for _ in range(2):  # overdue threads still count as its own
        for connection in range(20):
            rig.send("slow", connection=connection)
        await trio.testing.wait_all_tasks_blocked()
        mock_clock.jump(1)
        assert {await rig.handled.receive() for _ in range(20)} == {("slow", RETRY)}

    rig.send("other", principal="User:bob")

    assert await rig.handled.receive() == ("other", True)


async def test_time_in_the_queue_does_not_count_as_the_authorizers(rig, mock_clock):
    await rig.hang()
    mock_clock.jump(0.5)
    rig.send("slow")
    mock_clock.jump(0.5)
    assert await rig.handled.receive() == ("slow", RETRY)
    await trio.testing.wait_all_tasks_blocked()
    mock_clock.jump(0.9)
    await trio.testing.wait_all_tasks_blocked()

    rig.release.set()

    assert await rig.handled.receive() == ("slow", True)
