"""A listener that authenticates its clients, over streams in memory."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import trio
import trio.testing

from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.listener import Listener
from quorate.network.security.listener_security import ListenerSecurity
from quorate.network.security.settings import ListenerSettings, SaslServerSettings
from tests.network.listener_rig import RecordingService, unregister
from tests.network.security.fake_credentials import FakeCredentials
from tests.network.streams import Client, MemorySource, settled

HERE = Address("localhost", 9092)
ALL = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")


def sasl(protocol: SecurityProtocol = SecurityProtocol.SASL_PLAINTEXT, **own: Any) -> ListenerSettings:
    return ListenerSettings(
        name="EXTERNAL",
        protocol=protocol,
        sasl=SaslServerSettings(mechanisms=ALL, **own),
        failure_delay_ms=100,
    )


class RunningListener:
    def __init__(
        self,
        service: RecordingService,
        source: MemorySource,
        listener: Listener,
        credentials: FakeCredentials,
    ) -> None:
        self.service = service
        self.source = source
        self.listener = listener
        self.credentials = credentials

    def connect(self) -> Client:
        return self.source.connect()

    async def principal(self, client: Client) -> str:
        """The principal that the service gets for this client."""
        before = len(self.service.calls)
        await client.send(unregister(1), 0, 1)
        await settled(lambda: len(self.service.calls) > before)
        return self.service.calls[-1].principal


@asynccontextmanager
async def serving(asks: ListenerSettings) -> AsyncIterator[RunningListener]:
    service, source, credentials = RecordingService(at_once=True), MemorySource(), FakeCredentials()
    security = ListenerSecurity(asks, credentials, wall_ms=lambda: int(trio.current_time() * 1000))
    listener = Listener("EXTERNAL", service, security=security)
    async with trio.open_nursery() as nursery:
        await nursery.start(listener.serve, [source])
        yield RunningListener(service, source, listener, credentials)
        nursery.cancel_scope.cancel()
