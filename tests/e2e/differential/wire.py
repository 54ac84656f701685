"""A connection that sends a request in a chosen version, directly or as a broker forwards it."""

import contextlib
import ipaddress
from typing import Any, Final

import attrs
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.envelope import EnvelopeRequest
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.principal import encode_principal
from quorate.metadata.protocol.sizes import MAX_RESPONSE_BYTES
from quorate.metadata.protocol.table import decode_response, encode_request
from quorate.network.ports import LOOPBACK
from tests.e2e.differential.controllers import PATIENCE_S

CLIENT_ID: Final = "differential"
_LENGTH_BYTES: Final = 4


@attrs.frozen(kw_only=True)
class Route:
    version: int
    user: str | None = None
    """The client for whom the request is forwarded. None sends it directly."""
    broker: int | None = None
    """The broker whose connection carries it. None is the administrator."""


class Wire:
    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream, self._buffer = stream, FrameBuffer(MAX_RESPONSE_BYTES)

    async def call(self, request: Any, route: Route) -> Any:
        """Returns the response, or the envelope's response if that has an error."""
        frame = encode_request(request, route.version, 1, CLIENT_ID)
        if route.user is None:
            return decode_response(request.api_key, route.version, await self._exchange(frame))
        envelope = EnvelopeRequest(
            request_data=frame[_LENGTH_BYTES:],
            request_principal=encode_principal(f"User:{route.user}"),
            client_host_address=ipaddress.ip_address(LOOPBACK).packed,
        )
        response = await self.call(envelope, Route(version=0))
        if response.error_code is not ErrorCode.none:
            return response
        return decode_response(request.api_key, route.version, response.response_data)

    async def hang_up(self) -> None:
        """Returns when the controller has noticed it."""
        async with self._stream:
            with contextlib.suppress(trio.BrokenResourceError), trio.fail_after(PATIENCE_S):
                await self._stream.send_eof()
                await self._stream.receive_some()

    async def _exchange(self, frame: bytes) -> bytes:
        with trio.fail_after(PATIENCE_S):
            await self._stream.send_all(frame)
            while (response := self._buffer.next_frame()) is None:
                data = await self._stream.receive_some()
                if not data:
                    raise ConnectionError("the controller has closed the connection")
                self._buffer.feed(data)
        return bytes(response)
