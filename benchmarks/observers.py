"""What brokers and other observers cost a write.

One cluster of three controllers is measured beside three lightweight brokers, then beside observers that only fetch,
all in one further process. The machine's speed changes within seconds, so a round alternates between a third of a
second with these processes stopped (SIGSTOP) and one with them running. They catch up under load, which is not
measured. A figure is the median over the rounds of the writes beside them, relative to those without them.
"""

import os
import pathlib
import selectors
import signal
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, ClassVar, Final

import attrs
import trio

from benchmarks import load, machine
from benchmarks.clusters import fresh_cluster, leader_of
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.network.addresses import Address
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.table import APIS
from quorate.metadata.raft.core.messages import FetchRequest, FetchResponse
from quorate.metadata.raft.fetch_codec import FETCH, FetchCodec
from quorate.metadata.raft.messages_codec import response_from_wire

CLIENTS: Final = (1, 16, 64)
OBSERVERS: Final = (1, 10, 30, 100)
_RATES: Final = (50, 100, 400)
_SLICE_S: Final = 1 / 3
_LISTENER: Final = "CONTROLLER"
_VERSION: Final = APIS[FETCH].last


async def run(directory: pathlib.Path, *, seconds: float, times: int) -> dict[str, Any]:
    baseline = await machine.measure(directory)
    async with fresh_cluster(directory, controllers=3, brokers=3) as cluster:
        leader = await leader_of(cluster)

        async def medians(pids: Sequence[int]) -> dict[str, float]:
            rounds = [{n: await _ratio(leader, pids, n, seconds) for n in CLIENTS} for _ in range(times)]
            return {f"{n} clients": statistics.median(one[n] for one in rounds) for n in CLIENTS}

        watched = Address("127.0.0.1", cluster.brokers[0].files.port)
        seen = {
            f"{rate} commits/s": await _seen_ms(leader, watched, rate, 2 * seconds * times) for rate in _RATES
        }
        found = {"3 brokers": await medians([one.pid for one in cluster.brokers if one.pid])}
        for broker in cluster.brokers:
            await broker.stop(30)
        for count in OBSERVERS:
            async with _fetching(leader, cluster.files.cluster_id, count) as pid:
                found[f"{count} observers"] = await medians([pid])
    return {"machine": attrs.asdict(baseline), **found, "seen at a broker, p99 ms": seen}


async def _ratio(leader: Address, pids: Sequence[int], clients: int, seconds: float) -> float:
    write = partial(load.closed_loop, leader, clients=clients)
    alone = beside = 0.0
    for _ in range(max(1, round(seconds / _SLICE_S))):
        try:
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)
            alone += (await write(seconds=_SLICE_S)).per_s
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)
        await write(seconds=_SLICE_S / 2)
        beside += (await write(seconds=_SLICE_S)).per_s
    return beside / alone


async def _seen_ms(leader: Address, broker: Address, rate: int, seconds: float) -> float:
    """From a write's acknowledgement to the first response of the broker that has it; it is asked every millisecond."""
    acknowledged: list[float] = []
    seen: list[float] = []
    first = int(load.write(0).resources[0].configs[0].value or 0)

    class Reader(load.Reader):
        def is_success(self, response: Any) -> bool:
            seen.extend(
                [time.perf_counter()] * (int(response.results[0].configs[0].value) - first - len(seen))
            )
            return True

    async def read(reader: Reader) -> None:
        while len(seen) < count:
            await reader.ask()
            await trio.sleep(0.001)

    count = int(rate * seconds)
    await load.find_writer([leader], within_s=10)  # writes the first value
    await trio.sleep(1)
    async with (
        await trio.open_tcp_stream(leader.host, leader.port) as writes,
        await trio.open_tcp_stream(broker.host, broker.port) as reads,
        trio.open_nursery() as nursery,
    ):
        reader = Reader(reads, 0)
        await reader.ask()  # builds the codecs
        nursery.start_soon(read, reader)
        writer, began = load.Writer(writes, 0), trio.current_time()
        for number in range(count):
            await trio.sleep_until(began + number / rate)
            await writer.ask()
            acknowledged.append(time.perf_counter())
    delays = sorted(shown - done for done, shown in zip(acknowledged, seen, strict=True))
    return delays[count * 99 // 100] * 1000


@asynccontextmanager
async def _fetching(leader: Address, cluster_id: str, count: int) -> AsyncIterator[int]:
    command = [sys.executable, "-m", "benchmarks.observers", str(leader.port), cluster_id, str(count)]
    async with trio.open_nursery() as nursery:
        process = await nursery.start(partial(trio.run_process, command, stdout=subprocess.PIPE))
        await process.stdout.receive_some()
        yield process.pid
        nursery.cancel_scope.cancel()


class _Observer:
    """A blocking socket that fetches from the high watermark on. The observers share the cluster's processors, so a
    response that several of them get is decoded once."""

    _last: ClassVar[tuple[bytes, Any]] = b"", None

    def __init__(self, port: int, cluster_id: str, node_id: NodeId) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._codec = FetchCodec(cluster_id=cluster_id, client_id="benchmark", listener=_LISTENER)
        self._frames = FrameBuffer()
        self._replica, self._epoch = ReplicaKey(node_id), Epoch(0)
        self._fetch(Offset(0))
        self._epoch = self._receive().leader.epoch
        self._fetch(Offset(0))

    def go_on(self) -> None:
        response = self._receive()
        if response.error is not ErrorCode.none:
            raise load.LoadFailed(str(response))
        self._fetch(response.high_watermark)

    def _fetch(self, offset: Offset) -> None:
        request = FetchRequest(
            replica=self._replica,
            epoch=self._epoch,
            offset=offset,
            last_fetched_epoch=self._epoch if offset else Epoch(0),
            max_wait_ms=500,
            max_bytes=2**23 if offset else 1,
            high_watermark=offset,
        )
        self.socket.sendall(self._codec.write(request, _VERSION, 0))

    def _receive(self) -> Any:
        while (frame := self._frames.next_frame()) is None:
            if not (data := self.socket.recv(65536)):
                raise load.LoadFailed("the leader closed the connection")
            self._frames.feed(data)
        if frame != _Observer._last[0]:
            read = self._codec.read(_VERSION, frame)
            _Observer._last = (
                frame,
                read if isinstance(read, FetchResponse) else response_from_wire(read, _LISTENER),
            )
        return _Observer._last[1]


def _observe(port: int, cluster_id: str, count: int) -> None:
    selector = selectors.DefaultSelector()
    for number in range(count):
        observer = _Observer(port, cluster_id, NodeId(1000 + number))
        observer.go_on()
        selector.register(observer.socket, selectors.EVENT_READ, observer)
    print("fetching", flush=True)
    while True:
        for key, _ in selector.select():
            key.data.go_on()


if __name__ == "__main__":
    _observe(int(sys.argv[1]), sys.argv[2], int(sys.argv[3]))
