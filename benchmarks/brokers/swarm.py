"""Simulated brokers that all fetch the log, send heartbeats and listen on their ports, and what they know."""

import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Final

import trio

from benchmarks.brokers.ports import Port
from benchmarks.controllers import requests
from benchmarks.controllers.brokers import HEARTBEAT_INTERVAL_S, Broker
from benchmarks.controllers.channel import Controllers
from benchmarks.controllers.clusters import MIXED, Cluster
from benchmarks.controllers.fetcher import Fetcher
from benchmarks.controllers.partitions import Partitions
from benchmarks.controllers.phases import together, within
from benchmarks.controllers.quorums import Quorate, Quorum
from benchmarks.controllers.writer import Writer
from benchmarks.load import LoadFailed, acknowledged
from quorate.metadata.protocol.brokers import Listener
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.network.ports import LOOPBACK

FIRST_BROKER: Final = 101
EARLY_FENCING: Final = "quorate.early.fencing.enable"
_LISTENER: Final = "SIMULATED"
"""No Kafka broker has a listener of this name, so none refers its clients to a simulated broker."""
_PROBED_WITHIN_S: Final = 60


class Swarm:
    """The brokers fetch and send heartbeats only within `active`. Their logs are empty at first."""

    def __init__(self, quorum: Quorum, controllers: Controllers, ports: Mapping[int, Port]) -> None:
        """`ports` has the port of each broker by its id."""
        self.quorum = quorum
        self.controllers = controllers
        self.ports = ports
        self.cluster = Cluster(MIXED, len(ports))
        self.fetchers = {id: Fetcher(controllers, quorum.voters, quorum.cluster_id, id) for id in ports}
        self.brokers = {
            id: Broker(
                id,
                self.cluster.rack(id),
                quorum.cluster_id,
                controllers,
                self.fetchers[id],
                Listener(name=_LISTENER, host=LOOPBACK, port=port.number, security_protocol=0),
            )
            for id, port in ports.items()
        }
        self.reader, *others = self.fetchers.values()
        """The only fetcher that keeps its records."""
        for fetcher in others:
            fetcher.keeps_records = False
        self.partitions = Partitions(watched=ports)
        self.admin = controllers.channel()
        self.writer = Writer(controllers)
        self.serving: set[int] = set()
        """The brokers that send periodic heartbeats, and must not be fenced."""

    @property
    def leader_pid(self) -> int:
        return self.quorum.pids()[self.controllers.leader]

    @property
    def followers(self) -> list[int]:
        return [id for id in self.quorum.voters if id != self.controllers.leader]

    @property
    def probes(self) -> int:
        """How many connections the brokers' ports have accepted."""
        return sum(port.probes for port in self.ports.values())

    def epochs(self) -> dict[int, int]:
        return {id: broker.epoch for id, broker in self.brokers.items()}

    @contextlib.asynccontextmanager
    async def active(self) -> AsyncIterator[None]:
        """One broker finds the leader before the others begin."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.reader.run)
            await self.reader.until(lambda: self.reader.offset >= 0)
            for number, (id, fetcher) in enumerate(self.fetchers.items()):
                if fetcher is not self.reader:
                    nursery.start_soon(fetcher.run)
                delay_s = HEARTBEAT_INTERVAL_S * number / len(self.brokers)
                nursery.start_soon(self._send_heartbeats, id, delay_s)
            yield
            nursery.cancel_scope.cancel()

    async def _send_heartbeats(self, id: int, delay_s: float) -> None:
        await trio.sleep(delay_s)
        while True:
            if id in self.serving and (await self.brokers[id].heartbeat()).is_fenced:
                raise LoadFailed(f"broker {id} was fenced")
            await trio.sleep(HEARTBEAT_INTERVAL_S)

    async def start_broker(self, id: int) -> None:
        """As a Kafka broker, it opens its port once it is unfenced."""
        self.ports[id].refuse()
        await self.brokers[id].register()
        await self.brokers[id].unfence()
        self.ports[id].open()
        self.serving.add(id)

    async def start_brokers(self) -> None:
        await together(functools.partial(self.start_broker, id) for id in self.brokers)

    async def until_probed(self) -> None:
        """Waits for a probe of every broker. A Quorate controller probes only those that have their proof."""
        if not isinstance(self.quorum.side, Quorate) or self.quorum.settings[EARLY_FENCING] != "true":
            return
        with within(_PROBED_WITHIN_S, "the first probe of every broker"):
            for port in self.ports.values():
                await port.was_probed.wait()

    async def features(self) -> dict[str, int]:
        """Returns the finalized level of each feature."""
        request = ApiVersionsRequest(client_software_name="benchmark", client_software_version="1")
        response = await self.admin.call(request)
        return {feature.name: feature.max_version_level for feature in response.finalized_features}

    async def fence_brokers(self) -> None:
        self.serving.clear()
        await together(broker.fence for broker in self.brokers.values())

    async def create_topics(self, partitions: int) -> None:
        if not acknowledged(response := await self.admin.call(requests.set_min_isr())):
            raise LoadFailed(f"min.insync.replicas was rejected: {response}")
        await self.writer.create_topic(min(self.brokers))
        for request in requests.create_topics(self.cluster.topics("topic", partitions)):
            await self.admin.send(request)
        await self.synchronize()
        if self.partitions.total != partitions:
            raise LoadFailed(f"only {self.partitions.total:,} of {partitions:,} partitions were created")

    async def until_all_have(self, marker: bytes, count: int = 1) -> None:
        """Waits until every broker has so many committed records with this marker since the last `replay`."""
        await self.reader.until_received(marker, count)
        await self._until_offset(list(self.fetchers.values()), self.reader.offset)

    async def delivery_ms(self, write: Callable[[], Awaitable[bytes]]) -> float:
        """Returns the time from a request until all brokers have its record, whose marker `write` returns."""
        start, began = len(self.reader.received), trio.current_time()
        offset = await self.reader.offset_of(await write(), start)
        await self._until_offset(list(self.fetchers.values()), offset)
        return 1e3 * (trio.current_time() - began)

    async def write_config(self) -> bytes:
        """Changes the config of another client's topic. Returns bytes that only this record has."""
        return b"%d" % await self.writer.write()

    async def _until_offset(self, fetchers: Sequence[Fetcher], offset: int) -> None:
        for fetcher in fetchers:
            await fetcher.until(lambda: fetcher.offset >= offset)  # noqa: B023  called within the iteration

    async def flush(self) -> int:
        """Makes a write, and waits until all brokers have the log up to it. Returns the value that was written."""
        value = await self.writer.write()
        await self.until_all_have(b"%d" % value)
        return value

    async def synchronize(self) -> None:
        """Waits until all brokers and controllers have the whole log, and updates `partitions`."""
        value = await self.flush()
        for node in self.quorum.voters:
            await self.writer.until_shown(node, value)
        self.replay()

    def replay(self) -> None:
        """Applies the received records to `partitions`."""
        while self.reader.received:
            received = self.reader.received.popleft()
            if received.is_snapshot:
                self.partitions.clear()
            self.partitions.apply(received.records)


@contextlib.asynccontextmanager
async def open_swarm(quorum: Quorum, ids: Sequence[int]) -> AsyncIterator[Swarm]:
    """Yields brokers that have not registered yet."""
    with contextlib.ExitStack() as stack:
        controllers = stack.enter_context(contextlib.closing(Controllers(quorum.ports, quorum.voters[0])))
        async with trio.open_nursery() as nursery:
            ports = {id: stack.enter_context(contextlib.closing(Port(nursery))) for id in ids}
            yield Swarm(quorum, controllers, ports)
            nursery.cancel_scope.cancel()
