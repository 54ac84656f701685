"""Real sockets and the real kernel; what trio did meanwhile is counted, never timed."""

import contextvars
import socket
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import pytest
import trio
import trio.testing

from quorate.metadata.errors import InvariantViolated
from quorate.network.direct_socket import DirectSocket
from quorate.network.poller import Poller

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has files that stand for many")

_PATIENCE_S = 10.0
_told: contextvars.ContextVar[str] = contextvars.ContextVar("told")


class LoopCounter(trio.abc.Instrument):
    """Of trio's loop, counted."""

    def __init__(self) -> None:
        self.count = 0

    def before_io_wait(self, timeout: float) -> None:
        self.count += 1


@contextmanager
def counted() -> Iterator[LoopCounter]:
    rounds = LoopCounter()
    trio.lowlevel.add_instrument(rounds)
    try:
        yield rounds
    finally:
        trio.lowlevel.remove_instrument(rounds)


class SocketPair:
    """Two ends of a connection: the near one is fed from."""

    def __init__(self) -> None:
        self.near, self.far = socket.socketpair()
        self.direct = DirectSocket(trio.SocketStream(trio.socket.from_stdlib_socket(self.near)))

    def say(self, data: bytes) -> None:
        assert self.far.send(data) == len(data)


@pytest.fixture
def pairs() -> Iterator[Callable[[], SocketPair]]:
    made: list[SocketPair] = []

    def make() -> SocketPair:
        made.append(SocketPair())
        return made[-1]

    yield make
    for pair in made:
        pair.near.close()
        pair.far.close()


def poller() -> Poller:
    found = Poller.of_this_run()
    assert found is not None
    return found


Pairs = Callable[[], SocketPair]


async def fed(pair: SocketPair, take: Callable[[bytes], bool]) -> bool:
    with trio.fail_after(_PATIENCE_S):
        return await pair.direct.feed(take)


async def test_data_of_many_sockets_is_delivered_in_one_iteration_of_the_loop(pairs: Pairs) -> None:
    heard: list[tuple[bytes, int]] = []
    with counted() as rounds:
        async with trio.open_nursery() as nursery:
            for name in (b"a", b"b", b"c"):
                pair = pairs()
                pair.say(name)

                def take(data: bytes) -> bool:
                    heard.append((data, rounds.count))
                    return False

                nursery.start_soon(fed, pair, take)
    assert sorted(data for data, _ in heard) == [b"a", b"b", b"c"]
    assert len({round_ for _, round_ in heard}) == 1


async def test_reader_that_stopped_gets_the_rest_at_its_next_feed(pairs: Pairs) -> None:
    pair, heard = pairs(), list[bytes]()

    def take(data: bytes) -> bool:
        heard.append(data)
        pair.say(b"more")
        return len(heard) == 1

    pair.say(b"first")
    assert await fed(pair, take) is True
    assert heard == [b"first", b"more"]
    assert await fed(pair, take) is True
    assert heard == [b"first", b"more", b"more"]


async def test_end_of_stream_is_reported_after_the_data_before_it(pairs: Pairs) -> None:
    pair, heard = pairs(), list[bytes]()
    pair.say(b"last words")
    pair.far.close()
    assert await fed(pair, lambda data: not heard.append(data)) is False
    assert heard == [b"last words"]


async def test_broken_connection_raises_an_error_with_the_reason(pairs: Pairs) -> None:
    pair = pairs()
    assert pair.direct.write(b"never read") == 10
    pair.far.close()  # with unread input, which resets the connection
    with pytest.raises(trio.BrokenResourceError, match="reset") as broken:
        await fed(pair, lambda _: True)
    assert isinstance(broken.value.__cause__, ConnectionResetError)


async def test_error_of_one_reader_is_raised_in_its_task_only(pairs: Pairs) -> None:
    one, other = pairs(), pairs()

    def fail(data: bytes) -> bool:
        raise OSError(data.decode())  # not the socket's

    async def meets_it() -> None:
        with pytest.raises(OSError, match=r"^nonsense$"):
            await fed(one, fail)
        other.say(b"go on")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(meets_it)
        one.say(b"nonsense")
        assert await fed(other, lambda data: data != b"go on") is True


async def test_reader_cancelled_by_another_reader_is_not_called(pairs: Pairs) -> None:
    called: list[int] = []
    scopes = [trio.CancelScope(), trio.CancelScope()]

    async def wait(number: int) -> None:
        pair = pairs()
        pair.say(b"now")

        def take(_: bytes) -> bool:
            called.append(number)
            scopes[1 - number].cancel()
            return False

        with scopes[number]:
            await fed(pair, take)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait, 0)
        nursery.start_soon(wait, 1)
    assert len(called) == 1
    assert [scope.cancelled_caught for scope in scopes] == [called == [1], called == [0]]


async def test_reader_that_cancels_itself_is_woken_once_and_can_feed_again(pairs: Pairs) -> None:
    pair = pairs()
    pair.say(b"enough")
    with trio.CancelScope() as scope:

        def take(_: bytes) -> bool:
            scope.cancel()
            return False

        await fed(pair, take)
    assert scope.cancelled_caught
    pair.say(b"again")
    assert await fed(pair, lambda data: data != b"again") is True


async def test_error_after_a_reader_cancelled_itself_is_still_raised(pairs: Pairs) -> None:
    pair = pairs()
    pair.say(b"nonsense")
    with trio.CancelScope() as scope:

        def take(data: bytes) -> bool:
            scope.cancel()
            raise ValueError(data.decode())

        with pytest.raises(ValueError, match="nonsense"):
            await fed(pair, take)


async def test_second_reader_of_one_socket_is_rejected(pairs: Pairs) -> None:
    pair = pairs()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fed, pair, lambda _: True)
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(InvariantViolated, match="two tasks wait"):
            await fed(pair, lambda _: True)
        nursery.cancel_scope.cancel()


async def test_callback_runs_in_the_context_of_the_waiting_task(pairs: Pairs) -> None:
    heard = dict[bytes, str]()

    async def wait(pair: SocketPair, who: str) -> None:
        _told.set(who)
        await fed(pair, lambda data: bool(heard.update({data: _told.get()})))

    async with trio.open_nursery() as nursery:
        for name in ("one", "other"):
            pair = pairs()
            pair.say(name.encode())
            nursery.start_soon(wait, pair, name)
    assert heard == {b"one": "one", b"other": "other"}


async def test_feed_works_without_epoll(pairs: Pairs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    assert Poller.of_this_run() is None
    pair, heard = pairs(), list[bytes]()
    pair.say(b"first")

    def take(data: bytes) -> bool:
        heard.append(data)
        pair.say(b"more")
        return len(heard) == 1

    assert await fed(pair, take) is True
    assert heard == [b"first", b"more"]
    pair.far.close()
    assert await fed(pair, lambda _: True) is False
