"""What brokers and other observers cost a write.

One cluster of three controllers; each round measures it alone, beside three lightweight brokers, and beside observers
that only fetch, all in one further process. A figure is the median over the rounds of writes relative to those alone.
"""

import pathlib
import statistics
import subprocess
import sys
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

import attrs
import trio

from benchmarks import load, machine
from benchmarks.clusters import fresh_cluster, leader_of
from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import Connection, connect
from quorate.metadata.raft.core.messages import FetchRequest, FetchResponse
from quorate.metadata.raft.fetch_codec import FetchCodec
from quorate.metadata.raft.messages_codec import request_to_wire, response_from_wire

CLIENTS: Final = (1, 16, 64)
OBSERVERS: Final = (1, 10, 30, 100)
_LISTENER: Final = "CONTROLLER"
_TIMEOUT_MS: Final = 60_000


async def run(directory: pathlib.Path, *, seconds: float, times: int) -> dict[str, Any]:
    yardstick = await machine.measure(directory)
    ratios: dict[str, dict[int, list[float]]] = defaultdict(lambda: defaultdict(list))
    async with fresh_cluster(directory, controllers=3, brokers=3) as cluster:
        leader = await leader_of(cluster)

        async def rates() -> list[float]:
            return [(await load.closed_loop(leader, clients=n, seconds=seconds)).per_s for n in CLIENTS]

        for _ in range(times):
            for broker in cluster.brokers:
                if not broker.running:
                    await broker.start()
            await cluster.ready(within_s=120)
            beside = {"3 brokers": await rates()}
            for broker in cluster.brokers:
                await broker.stop(30)
            alone = await rates()
            for count in OBSERVERS:
                async with _fetching(leader, cluster.files.cluster_id, count):
                    beside[f"{count} observers"] = await rates()
            for name, found in beside.items():
                for clients, rate, base in zip(CLIENTS, found, alone, strict=True):
                    ratios[name][clients].append(rate / base)
    medians = {
        name: {f"{n} clients": statistics.median(row[n]) for n in CLIENTS} for name, row in ratios.items()
    }
    return {"machine": attrs.asdict(yardstick), **medians}


@asynccontextmanager
async def _fetching(leader: Address, cluster_id: str, count: int) -> AsyncIterator[None]:
    command = [sys.executable, "-m", "benchmarks.observers", str(leader.port), cluster_id, str(count)]
    async with trio.open_nursery() as nursery:
        process = await nursery.start(partial(trio.run_process, command, stdout=subprocess.PIPE))
        await process.stdout.receive_some()
        yield
        nursery.cancel_scope.cancel()


async def _observe(leader: Address, cluster_id: str, count: int) -> None:
    async with trio.open_nursery() as nursery:
        for number in range(count):
            connection = await connect(leader, timeout_ms=_TIMEOUT_MS)
            nursery.start_soon(connection.run)
            await _follow(connection, cluster_id, NodeId(1000 + number))
        print("fetching", flush=True)


async def _follow(connection: Connection, cluster_id: str, node_id: NodeId) -> None:
    """Starts to fetch from the high watermark on."""
    codec = FetchCodec(cluster_id=cluster_id, client_id="benchmark", listener=_LISTENER)
    request = partial(FetchRequest, replica=ReplicaKey(node_id), max_wait_ms=500)

    async def probe(epoch: Epoch) -> Any:
        first = request(epoch=epoch, offset=Offset(0), last_fetched_epoch=Epoch(0), max_bytes=1)
        return response_from_wire(
            await connection.call(request_to_wire(first, cluster_id), _TIMEOUT_MS), _LISTENER
        )

    def fetch_after(reply: Any) -> None:
        response: Any = reply if isinstance(reply, FetchResponse) else response_from_wire(reply, _LISTENER)
        end = response.high_watermark
        following = request(
            epoch=epoch, offset=end, last_fetched_epoch=epoch, max_bytes=2**23, high_watermark=end
        )
        connection.send(following, fetch_after, timeout_ms=_TIMEOUT_MS, codec=codec)

    epoch = (await probe(Epoch(0))).leader.epoch
    fetch_after(await probe(epoch))


if __name__ == "__main__":
    trio.run(_observe, Address("127.0.0.1", int(sys.argv[1])), sys.argv[2], int(sys.argv[3]))
