"""A network in memory, in which a name has several addresses and a link can be slow."""

import errno
import socket
from collections.abc import Callable
from typing import Any

import attrs
import pytest
import trio
import trio.testing

from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.table import API_VERSIONS, APIS, offered
from quorate.network.call import Call
from quorate.network.connection import Plaintext
from quorate.network.listener import Listener
from tests.network.streams import MemorySource

NAME = "all.test"
_PART_S = 0.05


class Stub:
    """A service that responds with what `respond` returns; None: it is silent."""

    serves = frozenset(APIS.keys() - {API_VERSIONS})

    def __init__(self, respond: Callable[[Any], Any] = lambda _: None, **identity: Any) -> None:
        self.respond, self._identity = respond, identity
        self.requests: list[Any] = []

    def api_versions(self, listener_name: str, request: object = None) -> ApiVersionsResponse:
        return ApiVersionsResponse(api_keys=offered({*self.serves, API_VERSIONS}), **self._identity)

    def handle(self, call: Call) -> None:
        self.requests.append(call.request)
        if (response := self.respond(call.request)) is not None:
            call.respond(response)


@attrs.frozen
class SlowHandshake(Plaintext):
    setup_s: float

    async def handshake(self, stream, buffer, address):
        await trio.sleep(self.setup_s)
        return await super().handshake(stream, buffer, address)


class Names(trio.abc.HostnameResolver):
    """Every name has all `hosts`. A host is a service, or "refuses", "drops" (packets), "paused" (it only accepts)."""

    def __init__(self, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch) -> None:
        self.hosts: dict[str, Any] = {}
        self.dialled: list[str] = []
        self.listeners: dict[str, tuple[Listener, MemorySource]] = {}
        self.bytes_per_s: int | None = None
        """Of responses, on each connection."""
        self.lookups = 0
        self.lookup_s = 0.0
        self.lookup_error: OSError | None = None
        self._nursery = nursery
        monkeypatch.setattr("quorate.network.hosts.open_tcp_stream", self._open)

    def serve(self, *hosts: Any) -> None:
        """They get the addresses 10.0.0.1, 10.0.0.2 and so on."""
        trio.socket.set_custom_hostname_resolver(self)
        self.hosts = {f"10.0.0.{number}": one for number, one in enumerate(hosts, 1)}

    async def getaddrinfo(self, host: Any, port: Any, *_: Any, **__: Any) -> Any:
        self.lookups += 1
        await trio.sleep(self.lookup_s)
        if self.lookup_error is not None:
            raise self.lookup_error
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (one, port)) for one in self.hosts]

    async def getnameinfo(self, *_: Any, **__: Any) -> Any:
        await trio.sleep(self.lookup_s)
        return NAME, "0"

    async def _open(self, host: str, port: int) -> Any:
        self.dialled.append(host)
        await trio.sleep_forever() if self.hosts[host] == "drops" else await trio.lowlevel.checkpoint()
        if self.hosts[host] == "refuses":
            raise OSError(errno.ECONNREFUSED, "refused")
        if self.hosts[host] == "paused":
            return trio.testing.memory_stream_pair()[0]
        if host not in self.listeners:
            listener, source = self.listeners[host] = Listener("CONTROLLER", self.hosts[host]), MemorySource()
            self._nursery.start_soon(listener.serve, [source])
        stream = self.listeners[host][1].connect().stream
        return trio.StapledStream(stream.send_stream, _Narrow(stream.receive_stream, self))


class _Narrow(trio.abc.ReceiveStream):
    def __init__(self, stream: trio.abc.ReceiveStream, names: Names) -> None:
        self._stream, self._names = stream, names

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        rate = self._names.bytes_per_s
        if rate is None:
            return await self._stream.receive_some(max_bytes)
        data = await self._stream.receive_some(max(1, int(rate * _PART_S)))
        await trio.sleep(len(data) / rate)
        return data

    async def aclose(self) -> None:
        await self._stream.aclose()


@pytest.fixture
def names(nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch) -> Names:
    return Names(nursery, monkeypatch)
