"""A throttled client is not read from for the throttle time, whether it backs off or not (KIP-219)."""

from typing import Any

import pytest
import trio
import trio.testing

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.table import THROTTLED, encode_response, throttle_ms_of
from quorate.metadata.protocol.topics import (
    CreatableTopicResult,
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
)
from quorate.network.call import Call
from tests.network.listener_rig import UNREGISTER, serving, unregister
from tests.network.streams import settled

CREATE = CreateTopicsRequest(topics=(), timeout_ms=1)


def throttled(ms: int) -> CreateTopicsResponse:
    return CreateTopicsResponse(
        throttle_time_ms=ms,
        topics=(CreatableTopicResult(name="t", error_code=ErrorCode.throttling_quota_exceeded),),
    )


def as_value(call: Call, ms: int) -> None:
    call.respond(throttled(ms))


def as_forwarded(call: Call, ms: int) -> None:
    """What a broker passes on: the controller's response, as bytes."""
    call.relay_response(
        encode_response(call.api_key, call.api_version, call.correlation_id, throttled(ms))[4:]
    )


@pytest.mark.parametrize("answered", [as_value, as_forwarded])
async def test_requests_of_a_throttled_client_wait_for_the_throttle_time(
    autojump_clock: trio.testing.MockClock, answered: Any
) -> None:
    async with serving() as served:
        client, other = served.connect(), served.connect()
        await client.send(CREATE, 7, 1)
        await settled(lambda: len(served.service.calls) == 1)
        answered(served.service.calls[0], 5_000)
        began = trio.current_time()
        assert (await client.response(CREATE.api_key, 7))[1].throttle_time_ms == 5_000
        assert trio.current_time() == began, "the answer itself does not wait"

        await client.send(unregister(1), 0, 2)
        await other.send(unregister(2), 0, 1)
        await settled(lambda: len(served.service.calls) == 2)
        assert served.service.calls[1].request == unregister(2), "others are not meant"
        assert trio.current_time() == began
        with trio.fail_after(60):
            while len(served.service.calls) < 3:  # noqa: ASYNC110  the clock jumps
                await trio.sleep(0.1)

        assert trio.current_time() - began == pytest.approx(5, abs=0.2)
        assert served.service.calls[2].request == unregister(1)


async def test_longest_throttle_time_applies_and_then_reading_resumes(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving() as served:
        client = served.connect()
        for number in (1, 2):
            await client.send(CREATE, 7, number)
        await settled(lambda: len(served.service.calls) == 2)
        for call, ms in zip(served.service.calls, (3_000, 1_000), strict=True):
            as_value(call, ms)
        began = trio.current_time()
        for number in (3, 4):
            await client.send(unregister(number), 0, number)
        with trio.fail_after(60):
            while len(served.service.calls) < 4:  # noqa: ASYNC110  the clock jumps
                await trio.sleep(0.1)

        assert trio.current_time() - began == pytest.approx(3, abs=0.2)


async def test_response_without_a_throttle_time_does_not_mute(autojump_clock: trio.testing.MockClock) -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(CREATE, 7, 1)
        await settled(lambda: len(served.service.calls) == 1)
        as_value(served.service.calls[0], 0)
        began = trio.current_time()
        await client.send(unregister(1), 0, 2)
        await settled(lambda: len(served.service.calls) == 2)
        assert trio.current_time() == began


async def test_muted_connection_ends_when_the_node_stops(autojump_clock: trio.testing.MockClock) -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(CREATE, 7, 1)
        await settled(lambda: len(served.service.calls) == 1)
        as_value(served.service.calls[0], 2**31 - 1)
        await client.send(unregister(1), 0, 2)
        with trio.fail_after(60):
            await served.listener.stop(within_ms=1_000)


@pytest.mark.parametrize(
    ("response", "versions"),
    [
        (CreateTopicsResponse(throttle_time_ms=77), range(2, 8)),
        (DeleteTopicsResponse(throttle_time_ms=77), range(1, 7)),
        (CreatePartitionsResponse(throttle_time_ms=77), range(4)),
    ],
)
def test_throttle_time_is_read_from_every_response_version(response: Any, versions: range) -> None:
    assert response.api_key in THROTTLED
    for version in versions:
        frame = encode_response(response.api_key, version, 1, response)
        assert throttle_ms_of(response.api_key, version, frame) == 77


def test_only_apis_with_a_mutation_quota_are_throttled() -> None:
    counted = (CreateTopicsRequest, DeleteTopicsRequest, CreatePartitionsRequest)
    assert {one.api_key for one in counted} == THROTTLED
    assert UNREGISTER not in THROTTLED
