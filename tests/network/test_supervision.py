"""Which errors end a node, and what the others cost."""

import pytest
import trio

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.network import call as call_module
from quorate.network.addresses import Address
from quorate.network.connection import ConnectFailed, FailureKind, connect
from quorate.network.link_pool import LinkPool
from quorate.network.supervision import keep_running
from quorate.network.workers import Worker
from quorate.raft.core.log_interface import StorageFailed
from tests.network.listener_rig import UNREGISTER, respond, serving, unregister
from tests.network.streams import settled
from tests.rigs.unexpected_errors import unexpected_errors

__all__ = ["unexpected_errors"]


def taken(errors):
    found = [type(error) for error in errors]
    errors.clear()
    return found


async def test_task_starts_again_with_growing_pauses(autojump_clock, unexpected_errors):
    starts = []

    async def task(failures):
        starts.append(trio.current_time())
        await trio.lowlevel.checkpoint()
        if len(starts) <= failures:
            raise KeyError("bug")

    await keep_running("testing", task, 11)

    pauses = [round(later - earlier, 1) for earlier, later in zip(starts, starts[1:], strict=False)]  # noqa: RUF007
    assert pauses == [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8, 25.6, 30, 30]
    assert taken(unexpected_errors) == [KeyError] * 11


@pytest.mark.parametrize(
    "error",
    [
        InvariantViolated("two leaders"),
        StorageFailed("fsync"),
        ExceptionGroup("", [KeyError(), ExceptionGroup("", [StorageFailed("fsync")])]),
    ],
)
async def test_fatal_error_ends_the_task(autojump_clock, error):
    async def task():
        await trio.lowlevel.checkpoint()
        raise error

    with trio.fail_after(1), pytest.raises(type(error)) as raised:
        await keep_running("testing", task)

    assert raised.value is error


async def test_handler_that_raises_costs_one_request_and_its_late_response_is_dropped(unexpected_errors):
    async with serving() as served:

        def handle(call):
            served.service.calls.append(call)
            if call.request.broker_id == 1:
                raise KeyError("bug")

        served.service.handle = handle
        client = served.connect()
        for number in (1, 2):
            await client.send(unregister(number), 0, number)
        await settled(lambda: len(served.service.calls) == 2)
        for call in served.service.calls:
            respond(call)

        responses = [await client.response(UNREGISTER, 0) for _ in range(2)]
    assert [(number, response.error_code) for number, response in responses] == [
        (1, ErrorCode.unknown_server_error),
        (2, ErrorCode.none),
    ]
    assert taken(unexpected_errors) == [KeyError]


async def test_request_without_any_encodable_response_costs_its_connection(monkeypatch, unexpected_errors):
    def unencodable(*_):
        raise UnencodableValue("too long")

    async with serving(at_once=True) as served:
        unlucky, other = served.connect(), served.connect()
        with monkeypatch.context() as patch:
            patch.setattr(call_module, "encode_response", unencodable)
            await unlucky.send(unregister(1), 0, 1)
            assert await unlucky.is_closed()

        await other.send(unregister(2), 0, 2)
        assert (await other.response(UNREGISTER, 0))[0] == 2
    assert taken(unexpected_errors) == [UnencodableValue] * 2


async def test_bug_in_authentication_costs_its_connection(unexpected_errors):
    class Broken:
        async def authenticate(self, *_):
            await trio.lowlevel.checkpoint()
            raise IndexError("bug")

    async with serving(security=Broken()) as served:
        for _ in range(2):
            assert await served.connect().is_closed()

        assert served.limiter.connections == 0
    assert taken(unexpected_errors) == [IndexError] * 2


@pytest.mark.parametrize("host", ["x" * 64 + ".invalid", "\udc80", "é" * 70])
async def test_name_that_cannot_be_looked_up_is_unreachable(host):
    class NoThreads(trio.abc.HostnameResolver):
        async def getaddrinfo(self, *_, **__):
            raise RuntimeError("can't start new thread")

        getnameinfo = None

    trio.socket.set_custom_hostname_resolver(NoThreads())

    with pytest.raises(ConnectFailed) as raised:
        await connect(Address(host, 9093), timeout_ms=60_000)

    assert raised.value.failure.kind is FailureKind.UNREACHABLE


async def test_link_connects_again_after_a_bug(nursery, unexpected_errors):
    class Connection:
        def __init__(self):
            self.is_open, self.out_of_use = True, trio.Event()

        async def run(self):
            await trio.lowlevel.checkpoint()
            self.is_open = False
            self.out_of_use.set()
            raise IndexError("bug")

    attempts, results = [], []

    async def open_connection(destination, timeout_ms):
        await trio.lowlevel.checkpoint()
        attempts.append(destination)
        if len(attempts) == 1:
            raise KeyError("bug")
        return Connection()

    pool = LinkPool(
        open_connection,
        lambda _, sent: results.append(sent),
        lambda _, failure: results.append(failure.kind),
        timeout_ms=2000,
    )
    await nursery.start(pool.run)
    for number in range(3):
        pool.send("there", number)
        await trio.testing.wait_all_tasks_blocked()

    assert results == [FailureKind.UNREACHABLE, 1, 2]
    assert taken(unexpected_errors) == [KeyError, IndexError, IndexError]


async def test_bug_in_the_encoding_worker_costs_its_connection(unexpected_errors):
    async with serving() as served:
        client = served.connect()
        await client.send(unregister(1), 0, 1)
        await settled(lambda: len(served.service.calls) == 1)

        served.service.calls[0].respond_from_worker(lambda: 1 / 0)

        assert await client.is_closed()
    assert taken(unexpected_errors) == [ZeroDivisionError]


async def test_worker_without_a_thread_runs_in_the_event_loop(monkeypatch):
    def no_thread(*_, **__):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(trio.to_thread, "run_sync", no_thread)

    assert await Worker.WRITES.run(lambda: 7) == 7
