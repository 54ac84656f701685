"""Answers reads that would block the event loop in a worker thread, one at a time (shell).

Metadata of all partitions of a large cluster takes seconds. In the event loop it would cause election timeouts, and a
leader would be deposed because a client listed topics. An image is immutable, so a thread can read it while the node
continues; the interpreter switches between the two every few milliseconds.

Tools repeat the same requests while little changes. The last responses are cached as bytes, and sent again for an equal
request as long as the parts of the image that they depend on are the same objects. An entry keeps neither the request
nor the image alive: it has a digest of the one, and weak references to the other.
"""

import hashlib
import weakref
from collections import deque
from collections.abc import Callable, Hashable
from typing import Any, Final

import attrs
import structlog
import trio

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.network.request import Call
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest, ListConfigResourcesRequest
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.metadata.protocol.refusals import refusal
from quorate.metadata.protocol.table import decode_header, encode_response
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest

SLOW_PARTITIONS: Final = 2_000
"""An answer about more partitions than that (about 20 ms of work) is a slow one."""
SLOW_RESOURCES: Final = 50
"""The configs of more resources than that are a slow answer; `kafka-topics --describe` asks for those of all topics."""
SLOW_ACLS: Final = 500
"""Filtering and telling more ACLs than that is a slow answer."""
SLOW_NAMES: Final = 2_000
"""Sorting and listing more resources than that is a slow answer."""
MAX_WAITING: Final = 100
"""Further slow reads are refused; each answer may be a hundred megabytes."""
MAX_KEPT_BYTES: Final = 32 * 1024 * 1024
"""Of cached responses and their keys."""
MAX_KEPT_ANSWERS: Final = 64
_LENGTH_BYTES: Final = 4
_CORRELATION_BYTES: Final = 4

_log = structlog.get_logger(__name__)


def is_slow(request: Any, image: MetadataImage) -> bool:
    """Whether answering takes longer than the loop may stand still."""
    if isinstance(request, DescribeConfigsRequest):
        return len(request.resources) > SLOW_RESOURCES
    if isinstance(request, ListPartitionReassignmentsRequest):
        asked = image.topics.partition_count
        if request.topics is not None:
            asked = sum(len(topic.partition_indexes) for topic in request.topics)
        return asked > SLOW_PARTITIONS
    if isinstance(request, DescribeAclsRequest):
        return len(image.acls) > SLOW_ACLS
    if isinstance(request, ListConfigResourcesRequest):
        return image.topics.topic_count + len(image.configs) > SLOW_NAMES
    if not isinstance(request, MetadataRequest) or image.topics.partition_count <= SLOW_PARTITIONS:
        return False
    if not request.topics:  # all of them, or (but for version 0) none: that is quick anywhere
        return True
    named = (
        image.topics.by_name(topic.name or "") or image.topics.by_id(topic.topic_id)
        for topic in request.topics
    )
    return sum(topic.partition_count for topic in named if topic is not None) > SLOW_PARTITIONS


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
    rest: bytes
    """The response after its correlation id."""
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
        return question.call.correlation_id.to_bytes(_CORRELATION_BYTES, "big", signed=True) + entry.rest

    def keep(self, question: _Question, data: bytes) -> None:
        key = question.key
        if key is None:
            return
        self._entries = {old: one for old, one in self._entries.items() if old != key and not one.is_stale}
        size_bytes = len(data) + len(repr(key))
        if size_bytes > MAX_KEPT_BYTES:
            return
        parts = tuple(map(weakref.ref, question.parts))
        self._entries[key] = _Entry(parts, data[_CORRELATION_BYTES:], size_bytes)
        while len(self._entries) > MAX_KEPT_ANSWERS or self.size_bytes > MAX_KEPT_BYTES:
            del self._entries[next(iter(self._entries))]


class SlowReads:
    """`run` works; `answer` only queues."""

    def __init__(self) -> None:
        self.faults = 0
        """Requests that were answered with UNKNOWN_SERVER_ERROR because of a bug."""
        self._waiting: deque[_Question] = deque()
        self._wanted = trio.lowlevel.ParkingLot()
        self._kept = _Kept()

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
            call.answer_frame(kept)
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
        while True:
            if not self._waiting:
                await self._wanted.park()
                continue
            await self._work_out(self._waiting.popleft())

    async def _work_out(self, question: _Question) -> None:
        call = question.call
        call.on_gone = None  # it refers to the call, and the cycle would keep the request alive
        kept = self._kept.find(question)  # the one before may have asked the same
        if kept is not None:
            call.answer_frame(kept)
            return
        worked_out = await trio.to_thread.run_sync(_answer, call, question.work, abandon_on_cancel=True)
        if worked_out.bug is not None:
            self.faults += 1
            _log.error("unexpected error", request=repr(call.request)[:500], exc_info=worked_out.bug)
        if worked_out.is_answer:
            self._kept.keep(question, worked_out.data)
        call.answer_frame(worked_out.data)


@attrs.frozen
class _WorkedOut:
    data: bytes
    """The response frame without its length."""
    is_answer: bool = False
    """And no refusal."""
    bug: Exception | None = None


def _answer(call: Call, work: Callable[[], Any]) -> _WorkedOut:
    """Runs in the thread."""
    try:
        return _WorkedOut(_frame(call, work()), is_answer=True)
    except RequestRejected as error:
        return _WorkedOut(_frame(call, refusal(call.request, error.code, error.message)))
    except Exception as error:  # noqa: BLE001  a request that trips us must not take one node down after the other
        text = type(error).__name__ if not isinstance(error, UnencodableValue) else str(error)[:200]
        return _WorkedOut(
            _frame(call, refusal(call.request, ErrorCode.unknown_server_error, text)), bug=error
        )


def _frame(call: Call, response: Any) -> bytes:
    data = encode_response(call.api_key, call.api_version, call.correlation_id, response)
    return data[_LENGTH_BYTES:]
