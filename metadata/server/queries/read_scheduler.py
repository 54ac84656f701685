"""Answers reads that would block the event loop in a worker thread, one at a time (shell).

Metadata of all partitions of a large cluster takes seconds. In the event loop it would cause election timeouts, and a
leader would be deposed because a client listed topics. An image is immutable, so a thread can read it while the node
continues; the interpreter switches between the two every few milliseconds.

Quick reads are answered at once, until their sum would make a turn of the loop long; the others wait for later turns.

Tools repeat the same requests while little changes. The last responses are cached as bytes, and sent again for an equal
request as long as the parts of the image that they depend on are the same objects. An entry keeps neither the request
nor the image alive: it has a digest of the one, and weak references to the other.
"""

import hashlib
import weakref
from collections import deque
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final

import attrs
import structlog
import trio

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.call import Call, respond_to_read
from quorate.metadata.network.supervision import keep_running
from quorate.metadata.network.workers import Worker
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest, ListConfigResourcesRequest
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.metadata.protocol.framing import with_correlation_id
from quorate.metadata.protocol.table import decode_header, encode_response
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest
from quorate.metadata.protocol.writing import TooLongToWrite
from quorate.metadata.server.queries.cost import SLOW_PARTITIONS

MAX_COST_PER_TURN: Final = 3 * SLOW_PARTITIONS
"""Of quick reads."""
_COST_OF_ANY_READ: Final = 5
MAX_WAITING: Final = 100
"""Further slow reads are refused; each answer may be a hundred megabytes."""
MAX_CACHED_BYTES: Final = 32 * 1024 * 1024
"""Of cached responses and their keys."""
MAX_CACHED_RESPONSES: Final = 64

_log = structlog.get_logger(__name__)


@attrs.frozen(kw_only=True)
class Sources:
    """What an answer follows from, besides the request and its version."""

    asked_from: Hashable
    """Where the client stands, and who it is if that makes a difference."""
    parts: tuple[object, ...]
    """The parts of the image that were read; compared by identity."""


def sources_of(request: Any, image: MetadataImage, asked_from: Hashable) -> Sources | None:
    """For a slow request that is answered by these modules; None: not known here."""
    match request:
        case MetadataRequest():
            return Sources(asked_from=asked_from, parts=(image.topics, image.cluster, image.acls))
        case DescribeConfigsRequest():
            return Sources(asked_from=asked_from, parts=(image.topics, image.configs, image.acls))
        case ListConfigResourcesRequest():
            return Sources(asked_from=asked_from, parts=(image.topics, image.configs, image.cluster))
        case DescribeAclsRequest():
            return Sources(asked_from=asked_from, parts=(image.acls,))
        case ListPartitionReassignmentsRequest():
            return Sources(asked_from=asked_from, parts=(image.topics,))
        case _:
            return None


@attrs.frozen
class _Key:
    """Equal for equal requests from the same place."""

    api_key: int
    api_version: int
    body_digest: bytes
    asked_from: Hashable

    @classmethod
    def of(cls, call: Call, sources: Sources) -> "_Key":
        body = memoryview(call.frame)[decode_header(call.frame)[1] :]
        return cls(call.api_key, call.api_version, hashlib.sha256(body).digest(), sources.asked_from)


@attrs.frozen
class _Question:
    call: Call
    work: Callable[[], Any]
    key: _Key | None
    """None: the response is never cached."""
    parts: tuple[object, ...]


@attrs.frozen
class _Entry:
    parts: tuple[weakref.ref[object], ...]
    frame: bytes
    size_bytes: int

    def is_from(self, parts: tuple[object, ...]) -> bool:
        return len(parts) == len(self.parts) and all(
            old() is now for old, now in zip(self.parts, parts, strict=True)
        )

    @property
    def is_stale(self) -> bool:
        return any(part() is None for part in self.parts)


class _Kept:
    """The last answers, oldest first."""

    def __init__(self) -> None:
        self._entries: dict[_Key, _Entry] = {}

    @property
    def size_bytes(self) -> int:
        return sum(entry.size_bytes for entry in self._entries.values())

    def find(self, question: _Question) -> bytes | None:
        entry = None if question.key is None else self._entries.get(question.key)
        if entry is None or not entry.is_from(question.parts):
            return None
        return with_correlation_id(entry.frame, question.call.correlation_id)

    def keep(self, question: _Question, data: bytes) -> None:
        key = question.key
        if key is None:
            return
        self._entries = {old: one for old, one in self._entries.items() if old != key and not one.is_stale}
        size_bytes = len(data) + len(repr(key))
        if size_bytes > MAX_CACHED_BYTES:
            return
        parts = tuple(map(weakref.ref, question.parts))
        self._entries[key] = _Entry(parts, data, size_bytes)
        while len(self._entries) > MAX_CACHED_RESPONSES or self.size_bytes > MAX_CACHED_BYTES:
            del self._entries[next(iter(self._entries))]


class ReadScheduler:
    """`run` works; `answer` only queues."""

    def __init__(self) -> None:
        self.faults = 0
        """Requests that were answered with UNKNOWN_SERVER_ERROR because of a bug."""
        self._waiting: deque[_Question] = deque()
        self._wanted = trio.lowlevel.ParkingLot()
        self._kept = _Kept()
        self._cost = 0
        """Of the quick reads since `_answer_postponed` last ran."""
        self._postponed: dict[Call, tuple[Callable[[Call], Any], int]] = {}
        """Each is a request in progress, and the listeners limit those."""
        self._turn_is_full = trio.lowlevel.ParkingLot()

    def answer_quick(self, call: Call, read: Callable[[Call], Any], cost: int) -> None:
        """Answers in the event loop: now, or in a later turn if this one is long enough."""
        if self._cost < MAX_COST_PER_TURN:
            self._cost += _COST_OF_ANY_READ + cost
            respond_to_read(call, read)
            return
        self._postponed[call] = read, cost
        call.on_gone = lambda: self._drop_postponed(call)
        self._turn_is_full.unpark()

    def _drop_postponed(self, call: Call) -> None:
        self._postponed.pop(call, None)

    async def _answer_postponed(self) -> None:
        while True:
            if self._postponed:
                await trio.lowlevel.checkpoint()
            else:
                await self._turn_is_full.park()
            self._cost = 0
            while self._postponed and self._cost < MAX_COST_PER_TURN:
                call = next(iter(self._postponed))
                self.answer_quick(call, *self._postponed.pop(call))

    def answer(self, call: Call, work: Callable[[], Any], sources: Sources | None = None) -> None:
        """Has the call answered with what `work` returns, which shares no state and may raise RequestRejected.

        `sources`: all that the response depends on; None: it is never cached.
        """
        if sources is None:
            question = _Question(call, work, None, ())
        else:
            question = _Question(call, work, _Key.of(call, sources), sources.parts)
        kept = self._kept.find(question)
        if kept is not None:
            call.respond_with_frame(None, kept)
            return
        if len(self._waiting) >= MAX_WAITING:
            call.reject(
                ErrorCode.request_timed_out,
                f"this node has {MAX_WAITING} large reads to answer already; ask for fewer topics, or later",
            )
            return
        self._waiting.append(question)
        call.on_gone = lambda: self._forget(call)
        self._wanted.unpark()

    def _forget(self, call: Call) -> None:
        self._waiting = deque(question for question in self._waiting if question.call is not call)

    async def run(self) -> None:
        """Runs until cancelled; a running thread is then abandoned."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_running, "answering postponed reads", self._answer_postponed)
            while True:
                if self._waiting:
                    await self._answer_next()
                else:
                    await self._wanted.park()

    async def _answer_next(self) -> None:
        question = self._waiting.popleft()
        try:
            await self._work_out(question)
        except Exception as error:  # noqa: BLE001  also if no thread can be started
            self.faults += 1
            question.call.fail(error)

    async def _work_out(self, question: _Question) -> None:
        call = question.call
        kept = self._kept.find(question)  # the one before may have asked the same
        if kept is not None:
            call.respond_with_frame(None, kept)
            await trio.lowlevel.checkpoint()
            return
        worked_out = await Worker.READS.run(partial(_answer, call, question.work))
        if worked_out.bug is not None:
            self.faults += 1
            _log.error("unexpected error", request=call.summary(), exc_info=worked_out.bug)
        if worked_out.is_answer:
            self._kept.keep(question, worked_out.frame)
        call.respond_with_frame(None, worked_out.frame)


@attrs.frozen
class _WorkedOut:
    frame: bytes
    is_answer: bool = False
    """And no refusal."""
    bug: Exception | None = None


def _answer(call: Call, work: Callable[[], Any]) -> _WorkedOut:
    """Runs in the thread."""
    try:
        frame = encode_response(call.api_key, call.api_version, call.correlation_id, work())
    except RequestRejected as error:
        return _WorkedOut(call.encode(call.error_response(error.code, error.message))[1])
    except TooLongToWrite as error:
        return _WorkedOut(call.encode(call.too_large(error))[1])
    except Exception as error:  # noqa: BLE001  a request that trips us must not take one node down after the other
        text = type(error).__name__ if not isinstance(error, UnencodableValue) else str(error)[:200]
        return _WorkedOut(
            call.encode(call.error_response(ErrorCode.unknown_server_error, text))[1], bug=error
        )
    return _WorkedOut(frame, is_answer=True)
