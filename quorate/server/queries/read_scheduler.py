"""Schedules read requests, such as Metadata: quick ones run on the event loop, and slow ones run in a worker
thread, one at a time, with a cache for their responses (shell).

Metadata of all partitions of a large cluster takes seconds. In the event loop it would cause election timeouts, and a
leader would be deposed because a client listed topics. An image is immutable, so a thread can read it while the node
continues; the interpreter switches between the two every few milliseconds.

Quick reads run at once, until their sum would make a turn of the loop long; the others wait for later turns.

Tools repeat the same requests while little changes. The last responses are cached as bytes, and sent again for an equal
request as long as the parts of the image that they depend on are the same objects. An entry keeps neither the request
nor the image alive: it has a digest of the one, and weak references to the other. Without the cache, repeated Metadata
of 10,000 partitions takes about nine times as long.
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
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest, ListConfigResourcesRequest
from quorate.metadata.protocol.convert import UnencodableValue
from quorate.metadata.protocol.framing import with_correlation_id
from quorate.metadata.protocol.table import decode_header
from quorate.metadata.protocol.topics import ListPartitionReassignmentsRequest
from quorate.metadata.protocol.writing import TooLongToWrite
from quorate.network.call import Call, respond_to_read, too_large
from quorate.network.supervision import keep_running
from quorate.network.workers import Worker
from quorate.server.queries.cost import SLOW_READ_COST

MAX_COST_PER_TURN: Final = 3 * SLOW_READ_COST
"""The limit for the quick reads of one turn."""
_COST_OF_ANY_READ: Final = 5
MAX_WAITING: Final = 100
"""The limit on queued slow reads. Further ones are rejected, since each response may have a hundred megabytes."""
MAX_CACHED_BYTES: Final = 32 * 1024 * 1024
"""The limit for cached responses and their keys."""
MAX_CACHED_RESPONSES: Final = 64

_log = structlog.get_logger("queries")


@attrs.frozen(kw_only=True)
class Sources:
    """What a response depends on, besides the request and its version."""

    client_key: Hashable
    """The client's viewpoint, and its identity if the response depends on it."""
    parts: tuple[object, ...]
    """The parts of the image that were read; compared by identity."""


def sources_of(request: Any, image: MetadataImage, client_key: Hashable) -> Sources | None:
    """What the response to a slow request depends on; None if it must not be cached."""
    match request:
        case MetadataRequest():
            return Sources(client_key=client_key, parts=(image.topics, image.cluster, image.acls))
        case DescribeConfigsRequest():
            parts = (image.topics, image.configs, image.acls, image.cluster.kafka_release)
            return Sources(client_key=client_key, parts=parts)
        case ListConfigResourcesRequest():
            return Sources(client_key=client_key, parts=(image.topics, image.configs, image.cluster))
        case DescribeAclsRequest():
            return Sources(client_key=client_key, parts=(image.acls,))
        case ListPartitionReassignmentsRequest():
            return Sources(client_key=client_key, parts=(image.topics,))
        case _:
            return None


@attrs.frozen
class _Key:
    """The cache key of a response. It is equal for equal requests from the same viewpoint."""

    api_key: int
    api_version: int
    own_tags: bool
    body_digest: bytes
    client_key: Hashable

    @classmethod
    def of(cls, call: Call, sources: Sources) -> _Key:
        body = memoryview(call.frame)[decode_header(call.frame)[1] :]
        return cls(
            call.api_key, call.api_version, call.own_tags, hashlib.sha256(body).digest(), sources.client_key
        )


@attrs.frozen
class _SlowRead:
    call: Call
    work: Callable[[], Any]
    key: _Key | None
    """The cache key, or None if the response is never cached."""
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


class _Cache:
    """A bounded cache of the latest encoded responses, oldest first."""

    def __init__(self) -> None:
        self._entries: dict[_Key, _Entry] = {}

    @property
    def size_bytes(self) -> int:
        return sum(entry.size_bytes for entry in self._entries.values())

    def find(self, read: _SlowRead) -> bytes | None:
        entry = None if read.key is None else self._entries.get(read.key)
        if entry is None or not entry.is_from(read.parts):
            return None
        return with_correlation_id(entry.frame, read.call.correlation_id)

    def add(self, read: _SlowRead, data: bytes) -> None:
        key = read.key
        if key is None:
            return
        self._entries = {
            old: entry for old, entry in self._entries.items() if old != key and not entry.is_stale
        }
        size_bytes = len(data) + len(repr(key))
        if size_bytes > MAX_CACHED_BYTES:
            return
        parts = tuple(map(weakref.ref, read.parts))
        self._entries[key] = _Entry(parts, data, size_bytes)
        while len(self._entries) > MAX_CACHED_RESPONSES or self.size_bytes > MAX_CACHED_BYTES:
            del self._entries[next(iter(self._entries))]


class ReadScheduler:
    """Runs quick reads on the event loop, and queues slow ones, which `run` executes in a worker thread."""

    def __init__(self) -> None:
        self.faults = 0
        """Requests that got UNKNOWN_SERVER_ERROR because of a bug."""
        self._waiting: deque[_SlowRead] = deque()
        self._wakeup = trio.lowlevel.ParkingLot()
        self._cache = _Cache()
        self._cost = 0
        """The cost of the quick reads since `_run_postponed` last ran."""
        self._postponed: dict[Call, tuple[Callable[[Call], Any], int]] = {}
        """The quick reads that wait for a later turn. The listeners' limit on requests in flight bounds them."""
        self._turn_is_full = trio.lowlevel.ParkingLot()

    def submit_quick(self, call: Call, read: Callable[[Call], Any], cost: int) -> None:
        """Responds on the event loop: now, or in a later turn if this one has reached its limit."""
        if self._cost < MAX_COST_PER_TURN:
            self._cost += _COST_OF_ANY_READ + cost
            respond_to_read(call, read)
            return
        self._postponed[call] = read, cost
        call.on_gone = lambda: self._drop_postponed(call)
        self._turn_is_full.unpark()

    def _drop_postponed(self, call: Call) -> None:
        self._postponed.pop(call, None)

    async def _run_postponed(self) -> None:
        while True:
            if self._postponed:
                await trio.lowlevel.checkpoint()
            else:
                await self._turn_is_full.park()
            self._cost = 0
            while self._postponed and self._cost < MAX_COST_PER_TURN:
                call = next(iter(self._postponed))
                self.submit_quick(call, *self._postponed.pop(call))

    def submit_slow(self, call: Call, work: Callable[[], Any], sources: Sources | None = None) -> None:
        """Responds with the result of `work`, which runs in a thread and may raise RequestRejected.

        `sources`: all that the response depends on; None: it is never cached.
        """
        if sources is None:
            read = _SlowRead(call, work, None, ())
        else:
            read = _SlowRead(call, work, _Key.of(call, sources), sources.parts)
        cached = self._cache.find(read)
        if cached is not None:
            call.respond_with_frame(None, cached)
            return
        if len(self._waiting) >= MAX_WAITING:
            call.reject(
                ErrorCode.request_timed_out,
                f"this node has {MAX_WAITING} large reads waiting already; request fewer topics, or retry later",
            )
            return
        self._waiting.append(read)
        call.on_gone = lambda: self._drop_waiting(call)
        self._wakeup.unpark()

    def _drop_waiting(self, call: Call) -> None:
        self._waiting = deque(read for read in self._waiting if read.call is not call)

    async def run(self) -> None:
        """Runs until cancelled; a running thread is then abandoned."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_running, "running postponed reads", self._run_postponed)
            while True:
                if self._waiting:
                    await self._run_next()
                else:
                    await self._wakeup.park()

    async def _run_next(self) -> None:
        read = self._waiting.popleft()
        try:
            await self._run_slow(read)
        except Exception as error:  # noqa: BLE001  also if no thread can be started
            self.faults += 1
            read.call.fail(error)

    async def _run_slow(self, read: _SlowRead) -> None:
        call = read.call
        cached = self._cache.find(read)  # the previous read may have been equal
        if cached is not None:
            call.respond_with_frame(None, cached)
            await trio.lowlevel.checkpoint()
            return
        result = await Worker.READS.run(partial(_build_response, call, read.work))
        if isinstance(result, bytes):
            self._cache.add(read, result)
            call.respond_with_frame(None, result)
            return
        if result.bug is not None:
            self.faults += 1
            _log.error("unexpected error", request=call.summary(), exc_info=result.bug)
        call.reject(result.code, result.message)


@attrs.frozen
class _Failure:
    code: ErrorCode
    message: str | None
    bug: Exception | None = None


def _build_response(call: Call, work: Callable[[], Any]) -> bytes | _Failure:
    """Builds and encodes a response in the worker thread. Errors are returned, not raised."""
    try:
        return call.response_frame(work())
    except RequestRejected as error:
        return _Failure(error.code, error.message)
    except TooLongToWrite as error:
        return _Failure(*too_large(error))
    except Exception as error:  # noqa: BLE001  a request that hits a bug must not end one node after the other
        text = type(error).__name__ if not isinstance(error, UnencodableValue) else str(error)[:200]
        return _Failure(ErrorCode.unknown_server_error, text, bug=error)
