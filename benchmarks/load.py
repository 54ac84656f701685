"""Clients that write or read in closed loops over Kafka's protocol.

The load shares its processors with the cluster, so a request must cost it very little. Each connection has one task and
one prebuilt frame, in which the correlation id and the value are patched. Only the first response is decoded; later
ones are compared with it. A single client has no task: it blocks in its socket, in a thread of its own.
"""

import os
import socket
import statistics
import struct
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import CallFailed, ClientSecurity, ConnectFailed, Plaintext, connect
from quorate.metadata.network.direct_socket import DirectSocket
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.table import APIS, correlation_id_of, decode_response, encode_request

_BROKER: Final = 4
_KEY: Final = "log.retention.ms"
_TIMEOUT_S: Final = 10
_READ_BYTES: Final = 64 * 1024
_FIRST_VALUE: Final = 1_000_000_000
"""Ten digits, like all later values, so that each fits into the prebuilt frame."""
_WRITES_OF_A_CLIENT: Final = 1_000_000
_ID: Final = struct.Struct(">i")
_ID_AT: Final = 8  # after the length, the API's key and its version
_BODY_AT: Final = 4  # in a response without its length: after the correlation id


@attrs.frozen(kw_only=True)
class Result:
    """The throughput and latency of one load."""

    clients: int
    per_s: float
    p50_ms: float
    p99_ms: float

    def summary(self, what: str) -> dict[str, float]:
        """The result as JSON; `what` names the operation."""
        return {
            "clients": self.clients,
            f"{what}_per_s": self.per_s,
            "p50_ms": self.p50_ms,
            "p99_ms": self.p99_ms,
        }


def write(number: int) -> IncrementalAlterConfigsRequest:
    """A durable write: one cluster-wide config gets a value that it did not have."""
    change = IncrementalAlterableConfig(name=_KEY, config_operation=0, value=str(_FIRST_VALUE + number))
    resource = IncrementalAlterConfigsResource(resource_type=_BROKER, resource_name="", configs=(change,))
    return IncrementalAlterConfigsRequest(resources=(resource,), validate_only=False)


def read() -> DescribeConfigsRequest:
    """A read of the config that `write` changes."""
    resource = DescribeConfigsResource(resource_type=_BROKER, resource_name="", configuration_keys=(_KEY,))
    return DescribeConfigsRequest(resources=(resource,))


async def find_writer(
    addresses: Sequence[Address], *, within_s: float, login: ClientSecurity | None = None
) -> Address:
    """The address that accepts a write now.

    Raises:
        trio.TooSlowError: none does in time.
    """
    with trio.fail_after(within_s):
        while True:
            for address in addresses:
                if await _accepts_write(address, login):
                    return address
            await trio.sleep(0.005)


async def _accepts_write(address: Address, login: ClientSecurity | None) -> bool:
    try:
        connection = await connect(address, timeout_ms=500, security=login)
    except ConnectFailed:
        return False
    async with trio.open_nursery() as nursery:
        nursery.start_soon(connection.run)
        try:
            return acknowledged(await connection.call(write(0), 2_000))
        except CallFailed:
            return False
        finally:
            connection.close()


def acknowledged(response: object) -> bool:
    return response.responses[0].error_code is ErrorCode.none  # type: ignore[attr-defined]


class LoadFailed(Exception):
    """A request failed, or a measurement is invalid. The message says why."""


class Client:
    """One client: a connection with one outstanding request, which `patch` changes before each send."""

    def __init__(self, stream: trio.abc.Stream, request: Any) -> None:
        self._stream = stream
        self._direct = DirectSocket(stream)
        self._responses = FrameBuffer()
        self._api, self._version = request.api_key, APIS[request.api_key].last
        self._id = 0
        self._frame = bytearray(encode_request(request, self._version, self._id, "benchmark"))
        self._expected: bytes | None = None

    async def ask(self) -> None:
        """Sends the request once more, and waits for the response.

        Raises:
            LoadFailed: the response is an error.
        """
        frame = self._next_request()
        taken = self._direct.write(frame)
        if taken < len(frame):
            await self._stream.send_all(frame[taken:])
        while (response := self._responses.next_frame()) is None:
            self._feed(await self._direct.read())
        self._check(response)

    def call_blocking(self, plain: socket.socket) -> None:
        """As `ask`, on the connection's own socket, which blocks.

        Raises:
            LoadFailed: as `ask`. BlockingIOError: there is no response in time.
        """
        plain.sendall(self._next_request())
        while (response := self._responses.next_frame()) is None:
            self._feed(plain.recv(_READ_BYTES))
        self._check(response)

    def _next_request(self) -> bytes:
        self._id += 1
        _ID.pack_into(self._frame, _ID_AT, self._id)
        self.patch()
        return bytes(self._frame)

    def _feed(self, data: bytes | bytearray) -> None:
        if not data:
            raise LoadFailed(f"the node closed the connection instead of responding to request {self._id}")
        self._responses.feed(data)

    def _check(self, response: bytes) -> None:
        if correlation_id_of(response) != self._id:
            raise LoadFailed(f"request {self._id} got the response to {correlation_id_of(response)}")
        if response[_BODY_AT:] != self._expected:
            value = decode_response(self._api, self._version, response)
            if not self.is_success(value):
                raise LoadFailed(f"request {self._id} was rejected: {value}")
            self._expected = response[_BODY_AT:]

    def patch(self) -> None:
        """Changes the prebuilt frame before each request."""

    def is_success(self, response: Any) -> bool:
        """Whether a response that differs from the previous one is a success."""
        raise NotImplementedError


class Writer(Client):
    """Writes; the numbers count up from that of the client."""

    def __init__(self, stream: trio.abc.Stream, client: int) -> None:
        self._number = client * _WRITES_OF_A_CLIENT
        super().__init__(stream, write(self._number))
        digits = str(_FIRST_VALUE + self._number).encode()
        self._value_at = self._frame.index(digits)
        self._value_ends = self._value_at + len(digits)

    def patch(self) -> None:
        self._number += 1
        self._frame[self._value_at : self._value_ends] = b"%d" % (_FIRST_VALUE + self._number)

    def is_success(self, response: Any) -> bool:
        return acknowledged(response)


class Reader(Client):
    """Reads a config that does not change."""

    def __init__(self, stream: trio.abc.Stream, client: int) -> None:
        super().__init__(stream, read())

    def is_success(self, response: Any) -> bool:
        found = response.results[0]
        return found.error_code is ErrorCode.none and len(found.configs) == 1


async def closed_loop(
    address: Address,
    *,
    clients: int,
    seconds: float,
    make: Callable[[trio.abc.Stream, int], Client] = Writer,
    login: ClientSecurity | None = None,
) -> Result:
    """Runs this many connections, each with one outstanding request.

    Raises:
        LoadFailed: a request failed.
        trio.TooSlowError: the last responses do not come in time.
    """
    times: list[float] = []

    async def one(caller: Client) -> None:
        began = time.perf_counter()
        while began < end:
            await caller.ask()
            done = time.perf_counter()
            times.append(done - began)
            began = done

    sockets = [await trio.open_tcp_stream(address.host, address.port) for _ in range(clients)]
    way = login or Plaintext()
    streams = [(await way.handshake(one, FrameBuffer(), address)).stream for one in sockets]
    callers = [make(stream, client) for client, stream in enumerate(streams)]
    try:
        with trio.fail_after(seconds + _TIMEOUT_S):
            await callers[0].ask()
            start = time.perf_counter()
            end = start + seconds
            if clients == 1 and login is None:
                times += await trio.to_thread.run_sync(
                    _blocking_loop, callers[0], sockets[0].socket.fileno(), end
                )
            else:
                async with trio.open_nursery() as loops:
                    for caller in callers:
                        loops.start_soon(one, caller)
            spent = time.perf_counter() - start
    finally:
        for one_socket in sockets:
            await trio.aclose_forcefully(one_socket)
    times.sort()
    return Result(
        clients=clients,
        per_s=len(times) / spent,
        p50_ms=statistics.median(times) * 1000,
        p99_ms=times[int(len(times) * 0.99)] * 1000,
    )


def _blocking_loop(caller: Client, descriptor: int, end: float) -> list[float]:
    """The latency of each request until `end`."""
    times: list[float] = []
    with socket.socket(fileno=os.dup(descriptor)) as plain:
        plain.setblocking(True)
        plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("@ll", _TIMEOUT_S, 0))
        began = time.perf_counter()
        while began < end:
            caller.call_blocking(plain)
            done = time.perf_counter()
            times.append(done - began)
            began = done
    return times
