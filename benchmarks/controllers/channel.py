"""Connections to the controllers, for requests that are encoded in advance and responses that need no decoding."""

import math
from collections.abc import Callable, Mapping
from typing import Any, Final

import attrs
import trio

from benchmarks.load import LoadFailed
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.table import APIS, decode_response, encode_request, has_error
from quorate.network.ports import LOOPBACK

_READ_BYTES: Final = 1024 * 1024
"""A large response must not need many turns of the driver, each of which serves all its brokers."""
_RETRIABLE: Final = (ErrorCode.not_controller, ErrorCode.request_timed_out)


@attrs.frozen
class Prepared:
    """A request in the newest version of its API."""

    api_key: int
    frame: bytes
    is_accepted: Callable[[bytes], bool] | None = None
    """Recognizes a response that needs no retry by its bytes. Other responses are decoded."""

    def decode(self, response: bytes) -> Any:
        return decode_response(self.api_key, APIS[self.api_key].last, response)


def prepare(request: Any, is_accepted: Callable[[bytes], bool] | None = None) -> Prepared:
    frame = encode_request(request, APIS[request.api_key].last, 0, "benchmark")
    return Prepared(request.api_key, frame, is_accepted)


async def back_off(began: float) -> None:
    """Pauses for 10 ms and a fiftieth of the time so far: retries share the processors with the controllers."""
    await trio.sleep(0.01 + (trio.current_time() - began) / 50)


@attrs.define
class Controllers:
    """What all clients know of the quorum. The fetching broker keeps `leader` current."""

    ports: Mapping[int, int]
    leader: int
    timeouts_s: Mapping[int, float] = attrs.field(factory=dict, init=False)
    """By API key: the time after which a request without a response fails the load."""
    _channels: list[Channel] = attrs.field(factory=list, init=False)

    def channel(self) -> Channel:
        self._channels.append(Channel(self))
        return self._channels[-1]

    def close(self) -> None:
        for channel in self._channels:
            channel.close()


class Channel:
    """One connection with one outstanding request. It reconnects when needed."""

    def __init__(self, controllers: Controllers) -> None:
        self._controllers = controllers
        self._connected: tuple[int, trio.SocketStream] | None = None
        self._lock = trio.Lock()

    async def call(self, request: Any) -> Any:
        """The active controller's response."""
        prepared = prepare(request)
        return prepared.decode(await self.send(prepared))

    async def send(self, request: Prepared, node: int | None = None) -> bytes:
        """Repeats a request until the active controller responds. `node`: only this one is asked."""
        began = trio.current_time()
        while True:
            response = await self.attempt(request, node)
            if response is not None and not _is_retriable(request, response):
                return response
            await back_off(began)

    async def attempt(self, request: Prepared, node: int | None = None) -> bytes | None:
        """The response of a node, by default of the leader; None: the connection failed."""
        async with self._lock:
            response, timeout_s = None, self._controllers.timeouts_s.get(request.api_key, math.inf)
            try:
                with trio.fail_after(timeout_s):
                    response = await self._exchange(request.frame, node or self._controllers.leader)
            except trio.TooSlowError:
                raise LoadFailed(
                    f"a {APIS[request.api_key].name} request took more than {timeout_s} s"
                ) from None
            except OSError, trio.BrokenResourceError:
                return None
            finally:
                if response is None:
                    self.close()
            return response

    def close(self) -> None:
        if self._connected is not None:
            self._connected[1].socket.close()
            self._connected = None

    async def _exchange(self, frame: bytes, node: int) -> bytes | None:
        if self._connected is None or self._connected[0] != node:
            self.close()
            self._connected = node, trio.SocketStream(trio.socket.socket())
            await self._connected[1].socket.connect((LOOPBACK, self._controllers.ports[node]))
        stream, frames = self._connected[1], FrameBuffer()
        await stream.send_all(frame)
        while data := await stream.receive_some(_READ_BYTES):
            frames.feed(data)
            if (response := frames.next_frame()) is not None:
                return response
        return None


def _is_retriable(request: Prepared, response: bytes) -> bool:
    if request.is_accepted is not None and request.is_accepted(response):
        return False
    decoded = request.decode(response)
    return any(has_error(decoded, code) for code in _RETRIABLE)
