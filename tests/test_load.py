"""The benchmarks' load generator: its prebuilt requests are valid, and only successful writes count."""

from collections.abc import Callable
from typing import Any

import pytest
import trio
import trio.testing

from benchmarks.load import LoadFailed, Writer, write
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import AlterConfigsResourceResponse, IncrementalAlterConfigsResponse
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.table import RequestFrame, decode_request, encode_response
from tests.metadata.network.streams import socket_pair

Responder = Callable[[RequestFrame], bytes]


def _response(request: RequestFrame, code: ErrorCode = ErrorCode.none, off_by: int = 0) -> bytes:
    resource = AlterConfigsResourceResponse(
        error_code=code, error_message=None, resource_type=4, resource_name=""
    )
    value = IncrementalAlterConfigsResponse(throttle_time_ms=0, responses=(resource,))
    return encode_response(request.api_key, request.api_version, request.correlation_id + off_by, value)


async def _serve(stream: trio.abc.Stream, responders: list[Responder], seen: list[RequestFrame]) -> None:
    """Sends one response for each responder, in two pieces, and closes the stream."""
    frames = FrameBuffer()
    for respond in responders:
        while (frame := frames.next_frame()) is None:
            frames.feed(await stream.receive_some(10_000))
        seen.append(decode_request(frame))
        response = respond(seen[-1])
        await stream.send_all(response[:6])
        await stream.send_all(response[6:])
    await stream.aclose()


async def _written(
    ends: tuple[Any, Any], responders: list[Responder], *, client: int = 0
) -> list[RequestFrame]:
    seen: list[RequestFrame] = []
    ours, theirs = ends
    failure: LoadFailed | None = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_serve, theirs, responders, seen)
        writer = Writer(ours, client)
        try:
            for _ in responders:
                await writer.ask()
        except LoadFailed as problem:
            failure = problem
    await trio.aclose_forcefully(ours)
    if failure is not None:
        raise failure
    return seen


@pytest.mark.parametrize("pair", [trio.testing.memory_stream_pair, socket_pair])
async def test_each_write_has_a_new_value_and_correlation_id(pair: Callable[[], tuple[Any, Any]]) -> None:
    seen = await _written(pair(), [_response] * 3, client=255)

    assert [frame.correlation_id for frame in seen] == [1, 2, 3]
    assert [frame.body for frame in seen] == [write(255_000_000 + number) for number in (1, 2, 3)]


@pytest.mark.parametrize("before", [0, 1], ids=["first", "later"])
async def test_a_rejected_write_ends_the_measurement(before: int) -> None:
    responders: list[Responder] = [
        *[_response] * before,
        lambda request: _response(request, ErrorCode.not_controller),
    ]

    with pytest.raises(LoadFailed, match=rf"request {before + 1} was rejected: .*not_controller"):
        await _written(trio.testing.memory_stream_pair(), responders)


async def test_a_response_with_another_correlation_id_ends_the_measurement() -> None:
    with pytest.raises(LoadFailed, match="request 2 got the response to 1"):
        await _written(
            trio.testing.memory_stream_pair(), [_response, lambda request: _response(request, off_by=-1)]
        )


async def test_a_closed_connection_ends_the_measurement() -> None:
    with pytest.raises(LoadFailed, match="closed the connection instead of responding to request 1"):
        await _written(trio.testing.memory_stream_pair(), [lambda _: b""])


async def test_a_throttled_response_without_an_error_counts_as_a_write() -> None:
    def throttled(request: RequestFrame) -> bytes:
        value = IncrementalAlterConfigsResponse(
            throttle_time_ms=7,
            responses=(
                AlterConfigsResourceResponse(
                    error_code=ErrorCode.none, error_message=None, resource_type=4, resource_name=""
                ),
            ),
        )
        return encode_response(request.api_key, request.api_version, request.correlation_id, value)

    seen = await _written(trio.testing.memory_stream_pair(), [_response, throttled, _response])

    assert len(seen) == 3
