"""A listener over streams in memory, with a service and a sink that record what they get."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import trio
import trio.testing

from quorate.metadata.protocol.brokers import UnregisterBrokerRequest, UnregisterBrokerResponse
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.table import API_VERSIONS, offered
from quorate.metadata.protocol.topics import CreateTopicsRequest
from quorate.network.authentication import Security
from quorate.network.call import Call
from quorate.network.connection_limits import ConnectionLimiter, Limits
from quorate.network.listener import Listener
from tests.network.streams import Client, MemorySource

UNREGISTER = UnregisterBrokerRequest.api_key


class RecordingService:
    """A service that keeps the calls until the test responds to them."""

    serves = frozenset({UNREGISTER, CreateTopicsRequest.api_key})

    def __init__(self, at_once: bool = False) -> None:
        self.calls: list[Call] = []
        self.at_once = at_once

    def api_versions(self, listener_name: str, request: object = None) -> ApiVersionsResponse:
        return ApiVersionsResponse(api_keys=offered({API_VERSIONS, *self.serves}))

    def handle(self, call: Call) -> None:
        self.calls.append(call)
        if self.at_once:
            respond(call)


def respond(call: Call) -> None:
    call.respond(UnregisterBrokerResponse(error_message=f"broker {call.request.broker_id}"))


def unregister(broker_id: int) -> UnregisterBrokerRequest:
    return UnregisterBrokerRequest(broker_id=broker_id)


class RunningListener:
    """A listener under test, with what it serves and where it accepts."""

    def __init__(
        self, listener: Listener, service: RecordingService, source: MemorySource, limiter: ConnectionLimiter
    ) -> None:
        self.listener = listener
        self.limiter = limiter
        self.service = service
        self.source = source

    def connect(self) -> Client:
        return self.source.connect()

    def connect_over_socket(self, buffer_bytes: int | None = None) -> Client:
        return self.source.connect_over_socket(buffer_bytes)


@asynccontextmanager
async def serving(
    *, at_once: bool = False, security: Security | None = None, **limits: int
) -> AsyncIterator[RunningListener]:
    service = RecordingService(at_once)
    source = MemorySource()
    limiter = ConnectionLimiter(Limits(**limits))
    listener = Listener("CONTROLLER", service, security=security, limiter=limiter)
    async with trio.open_nursery() as nursery:
        await nursery.start(listener.serve, [source])
        yield RunningListener(listener, service, source, limiter)
        nursery.cancel_scope.cancel()


class RecordingSink:
    """A sink that keeps what is delivered."""

    def __init__(self) -> None:
        self.responses: list[Any] = []
        self.frames: list[bytes] = []

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        self.responses.append(response)
        self.frames.append(data[4:])
