"""Large requests and responses: none is decoded or encoded in the event loop, and their memory is bounded."""

import gc
import threading
import uuid
from collections.abc import Callable
from typing import Any

import pytest
import structlog
import trio
import trio.testing

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import sizes
from quorate.metadata.protocol.brokers import AlterPartitionRequest, AlterPartitionRequestTopicData
from quorate.metadata.protocol.envelope import EnvelopeRequest
from quorate.metadata.protocol.framing import framed
from quorate.metadata.protocol.table import decode_response
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
)
from quorate.network import call as call_module
from quorate.network import intake, listener
from quorate.network.call import Call, envelope_of, handle_envelope, predecode
from tests.metadata.protocol.long_lists import long_request
from tests.network.listener_rig import UNREGISTER, RecordingService, respond, serving, unregister

CREATE = CreateTopicsRequest.api_key


def creating(count: int) -> CreateTopicsRequest:
    topic = CreatableTopic(name="t", num_partitions=1, replication_factor=1)
    return CreateTopicsRequest(topics=(topic,) * count, timeout_ms=1)


def created(count: int) -> CreateTopicsResponse:
    return CreateTopicsResponse(topics=(CreatableTopicResult(name="t" * 200),) * count)


async def settle_until(holds: Callable[[], bool]) -> None:
    """Threads work meanwhile, so no task shows when it is time."""
    with trio.fail_after(60):
        while not holds():
            await trio.testing.wait_all_tasks_blocked(0.001)


def in_the_loop(monkeypatch: pytest.MonkeyPatch, name: str) -> list[Any]:
    """Collects the results of a function of `call`, where the thread of the event loop called it."""
    results, real, loop = [], getattr(call_module, name), threading.current_thread()

    def watched(*arguments: Any) -> Any:
        result = real(*arguments)
        if threading.current_thread() is loop:
            results.append(result)
        return result

    monkeypatch.setattr(call_module, name, watched)
    return results


async def test_client_is_not_read_from_until_its_large_request_has_a_response() -> None:
    async with serving() as served:
        client, other = served.connect(), served.connect()
        await client.send(creating(1_000), 7, 1)
        await client.send(unregister(1), 0, 2)
        await settle_until(lambda: len(served.service.calls) == 1)
        await other.send(unregister(2), 0, 1)
        await trio.testing.wait_all_tasks_blocked()
        assert [call.request for call in served.service.calls] == [creating(1_000), unregister(2)]

        served.service.calls[0].respond(created(1))
        await settle_until(lambda: len(served.service.calls) == 3)
        respond(served.service.calls[2])

        assert [(await client.response(*api))[0] for api in ((CREATE, 7), (UNREGISTER, 0))] == [1, 2]


async def test_large_request_is_decoded_outside_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    threads, real = set(), CreatableTopic.__init__

    def init(self: Any, **fields: Any) -> None:
        threads.add(threading.current_thread())
        real(self, **fields)

    large = creating(1_000)
    monkeypatch.setattr(CreatableTopic, "__init__", init)
    monkeypatch.setattr(RecordingService, "serves", {CREATE, EnvelopeRequest.api_key})
    async with serving() as served:
        await served.connect().send(large, 7, 1)
        await settle_until(lambda: len(served.service.calls) == 1)
        broker, inner = served.connect(), []
        await broker.send(envelope_of(served.service.calls[0]), 0, 1)
        await broker.send(CreateTopicsRequest(topics=(), timeout_ms=1), 7, 2)
        await settle_until(lambda: len(served.service.calls) == 3)  # an envelope does not stop its connection
        handle_envelope(served.service.calls[1], {CREATE}, lambda: 0, inner.append)
        await settle_until(lambda: len(inner) == 1)
        inner[0].respond(created(1_000))

        _, response = await broker.response(EnvelopeRequest.api_key, 0)

    assert inner[0].request == large
    assert decode_response(CREATE, 7, response.response_data) == created(1_000)
    assert threads
    assert threading.current_thread() not in threads


async def test_large_response_is_encoded_outside_the_event_loop_and_keeps_its_order(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    encoded = in_the_loop(monkeypatch, "encode_response")
    async with serving() as served:
        client = served.connect()
        await client.send(creating(1), 7, 1)
        await client.send(unregister(1), 0, 2)
        await settle_until(lambda: len(served.service.calls) == 2)
        served.service.calls[0].respond(created(6_000))
        respond(served.service.calls[1])

        assert await client.response(CREATE, 7) == (1, created(6_000))
        assert (await client.response(UNREGISTER, 0))[0] == 2
    assert max(map(len, encoded)) < 100


async def test_write_over_its_limit_is_rejected_outside_the_event_loop(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    refusals = in_the_loop(monkeypatch, "error_response")
    async with serving() as served:
        client = served.connect()
        frame = long_request(CREATE, 7, ("topics", "configs"), sizes.MAX_ELEMENTS_OF_WRITE)
        await client.stream.send_all(framed(frame))

        (topic,) = (await client.response(CREATE, 7))[1].topics

    assert topic.error_code is ErrorCode.policy_violation
    assert "Split the request" in topic.error_message
    assert (served.service.calls, refusals) == ([], [])


async def test_request_over_the_limit_of_elements_closes_its_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(sizes, "max_elements", lambda _: 999)
    monkeypatch.setattr(intake, "BUDGET_BYTES", 12_000)
    async with serving() as served:
        client = served.connect()
        with structlog.testing.capture_logs() as logs:
            await client.send(creating(1_000), 7, 1)
            assert await client.is_closed()
            await settle_until(lambda: bool(logs))
        assert "more than 999 list elements" in logs[0]["why"]

        await served.connect().send(creating(999), 7, 1)  # it needs the budget of the first
        await settle_until(lambda: len(served.service.calls) == 1)


@pytest.mark.parametrize("end", ["answered", "disconnected"])
async def test_large_requests_wait_for_the_memory_budget(monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    monkeypatch.setattr(intake, "BUDGET_BYTES", 25_000)
    async with serving() as served:
        clients = [served.connect() for _ in range(4)]
        for number, client in enumerate(clients[:3], 1):
            await client.send(creating(1_000), 7, number)
            await settle_until(lambda: len(served.service.calls) == min(number, 2))  # noqa: B023
        await clients[3].send(unregister(1), 0, 4)
        await trio.testing.wait_all_tasks_blocked(0.05)
        calls: list[Call] = served.service.calls
        assert [call.correlation_id for call in calls] == [1, 2, 4]

        if end == "answered":
            calls[0].respond(created(1))
        else:
            await clients[0].stream.aclose()
        await settle_until(lambda: len(calls) == 4)


async def test_incomplete_requests_share_one_limit_of_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(intake, "MAX_RECEIVED_BYTES", 0)
    async with serving(frame_bytes=10_000) as served:
        clients = [served.connect() for _ in range(5)]
        with structlog.testing.capture_logs() as logs:
            for client, size in zip(clients, (8_500, 9_500, 8_500, 8_500, 8_500), strict=True):
                await client.stream.send_all(framed(bytes(10_000))[:size])
                await trio.testing.wait_all_tasks_blocked()

        assert await clients[1].is_closed()
        assert served.listener.connections == 4
        assert "9500 bytes of incomplete or waiting requests" in logs[0]["why"]


@pytest.mark.parametrize(
    ("version", "topics", "is_inline"), [(3, 3_000, True), (3, 4_000, False), (2, 3_000, False)]
)
async def test_an_isr_change_is_skimmed_in_the_event_loop_up_to_a_turns_bytes(
    monkeypatch: pytest.MonkeyPatch, version: int, topics: int, is_inline: bool
) -> None:
    in_threads = []
    monkeypatch.setattr(listener, "predecode", lambda frame: in_threads.append(frame) or predecode(frame))
    topic = AlterPartitionRequestTopicData(topic_id=uuid.UUID(int=1))
    request = AlterPartitionRequest(broker_id=1, topics=(topic,) * topics)
    async with serving() as served:
        served.service.serves |= {request.api_key}
        client = served.connect()
        await client.send(request, version, 1)
        await client.send(unregister(1), 0, 2)
        await settle_until(lambda: len(served.service.calls) == 1 + is_inline)

        assert served.service.calls[0].request == request
        assert bool(in_threads) is not is_inline


async def test_one_turn_decodes_a_limited_number_of_bytes() -> None:
    shared = intake.Intake(frame_bytes=2**20)

    fitting = sum(shared.try_charge_this_turn(bytes(sizes.LARGE_REQUEST_BYTES)) for _ in range(100))
    await shared.next_turn()

    assert fitting == intake.TURN_BYTES // sizes.LARGE_REQUEST_BYTES
    assert shared.try_charge_this_turn(bytes(sizes.LARGE_REQUEST_BYTES))
    assert not shared.try_charge_this_turn(bytes(sizes.LARGE_REQUEST_BYTES + 1))


async def test_full_garbage_collections_wait_while_a_huge_request_is_in_progress() -> None:
    usual = gc.get_threshold()
    async with serving() as served:
        await served.connect().send(creating(30_000), 7, 1)
        await settle_until(lambda: len(served.service.calls) == 1)
        assert 100 < gc.get_threshold()[2] - gc.get_count()[2] < 1_000

        served.service.calls[0].respond(created(1))

        await settle_until(lambda: gc.get_threshold() == usual)
