"""The loads. Each ends when all brokers have its last record, and raises LoadFailed if a result is wrong.

A storm's responses are decoded after the measurement, because the driver shares the cores with the controllers.
"""

import functools
import random
import re
import statistics
import struct
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, NamedTuple

import attrs
import trio

from benchmarks.brokers.results import Exchanges, check_isr_changes, check_results
from benchmarks.brokers.steady import SteadyChanges, with_leader_first
from benchmarks.brokers.swarm import Swarm
from benchmarks.controllers import requests
from benchmarks.controllers.channel import Prepared
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.partitions import PARTITION_CHANGE, Partition
from benchmarks.controllers.phases import check_partitions, together
from benchmarks.controllers.quorums import Quorate
from benchmarks.load import LoadFailed
from benchmarks.peers.warm_up import CpuMeter, CpuTime
from quorate.metadata.acls.permissions import Operation, Permission, Resource
from quorate.metadata.protocol.acls import AclCreation, CreateAclsRequest
from quorate.metadata.protocol.brokers import AllocateProducerIdsRequest, BrokerHeartbeatRequest
from quorate.metadata.protocol.raft import FetchRequest, FetchSnapshotRequest

COLD_START: Final = "cold-start"
LARGE_STORM: Final = "large-storm"
STORMS: Final = (LARGE_STORM, "small-storm")
FIRST_STORM: Final = "first-storm"
"""The large storm of controllers that have seen none yet. It precedes the warm-up."""
CONFIG_IN_STORM: Final = "config-in-storm"
DELIVERY: Final = "delivery"
_SMALL_STORM_PARTITIONS: Final = 5_000
_SMALL_REQUEST: Final = 5
_CONFIG_PAUSE_S: Final = 0.05
_QUIET_PAUSES_S: Final = (1.5, 0.5, 0.5)
"""Before each write to a quiet cluster. The first lets a Quorate leader forget the preceding changes."""
_BUSY_PAUSE_S: Final = (0.2, 0.6)
"""The range of the pause before a write to a busy cluster, which spans the longest interval of batched responses."""
_SHUTDOWN_HEARTBEAT_S: Final = 0.05
"""The interval of a Kafka broker that waits for the permission to shut down."""
_KAFKA_TIMEOUTS_S: Final = {
    FetchRequest.api_key: 2,
    FetchSnapshotRequest.api_key: 2,
    BrokerHeartbeatRequest.api_key: 2,
}
"""The defaults of controller.quorum.request.timeout.ms and broker.heartbeat.interval.ms, which a broker applies."""
_STEADY_PARTITIONS: Final = 10
_REGISTRATION_CHANGE: Final = re.compile(rb"(?=\x01\x11.(.{12}))", re.DOTALL)
"""The start of a BrokerRegistrationChangeRecord. The group has the broker's id and epoch."""


@attrs.frozen(kw_only=True)
class Sizes:
    brokers: int
    partitions: int
    restarts: int
    seconds: float
    """The duration of the small writes, and of the idle time."""
    write_interval_s: float = 0.1


class Meter:
    """Measures the controllers, from the meter's creation."""

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self._cpu = CpuMeter()
        self._cpu_before = {id: self._cpu.read(pid) for id, pid in swarm.quorum.pids().items()}
        self._epoch = swarm.reader.epoch
        self._began = trio.current_time()
        for fetcher in swarm.fetchers.values():
            fetcher.fetches = fetcher.failed_fetches = 0
        for port in swarm.ports.values():
            port.probes = 0

    def read(self, units: float) -> Figures:
        if self._swarm.reader.epoch != self._epoch:
            raise LoadFailed("the quorum has elected a new leader during the load")
        if failed := sum(fetcher.failed_fetches for fetcher in self._swarm.fetchers.values()):
            raise LoadFailed(f"{failed:,} Fetch requests have failed")
        return _figures(self._swarm, self._used(self._swarm.controllers.leader), self._began, units)

    async def read_followers(self, value: int) -> Figures:
        """Returns the followers' mean CPU time, once they have replayed the write of this value."""
        for id in self._swarm.followers:
            await self._swarm.writer.until_shown(id, value)
        used = map(self._used, self._swarm.followers)
        return {"follower_s": statistics.mean(time.total_s - time.compiling_s for time in used)}

    def _used(self, id: int) -> CpuTime:
        return self._cpu.read(self._swarm.quorum.pids()[id]) - self._cpu_before[id]


def _figures(swarm: Swarm, used: CpuTime, began: float, units: float) -> Figures:
    return {
        "cpu_s": used.total_s - used.compiling_s,
        "compiling_s": used.compiling_s,
        "units": units,
        "fetches": sum(fetcher.fetches for fetcher in swarm.fetchers.values()),
        "probes": swarm.probes,
        "seconds": trio.current_time() - began,
    }


async def large_storm(swarm: Swarm, sizes: Sizes) -> Figures:
    return await _measure_storm(
        swarm, _Storm(swarm, list(swarm.partitions), requests.ISR_CHANGES_PER_REQUEST)
    )


async def small_storm(swarm: Swarm, sizes: Sizes) -> Figures:
    partitions = list(swarm.partitions)[:_SMALL_STORM_PARTITIONS]
    return await _measure_storm(swarm, _Storm(swarm, partitions, _SMALL_REQUEST))


class _Storm:
    """All leaders at once remove a follower from the ISRs of these partitions, and then add it again."""

    def __init__(self, swarm: Swarm, partitions: Sequence[Partition], per_request: int) -> None:
        epochs = swarm.epochs()
        before = list(map(with_leader_first, partitions))
        shrunk = [partition._replace(partition_epoch=partition.partition_epoch + 1) for partition in before]
        self._swarm = swarm
        self._shrinks = requests.alter_isrs(before, lambda isr: isr[:-1], epochs, per_request)
        self._expansions = requests.alter_isrs(shrunk, lambda isr: isr, epochs, per_request)
        self._epochs_before = _sum_of_epochs(swarm)
        self._exchanges: Exchanges = []
        self.changes = 2 * len(partitions)
        self.latencies_s: list[float] = []

    async def send(self) -> None:
        for prepared in (self._shrinks, self._expansions):
            self._exchanges += await _send_as_leaders(self._swarm, prepared, self.latencies_s.append)

    def check(self) -> None:
        """Checks the responses and the log, which the brokers must have by now."""
        check_isr_changes(self._exchanges, self.changes)
        self._swarm.replay()
        if (recorded := _sum_of_epochs(self._swarm) - self._epochs_before) != self.changes:
            raise LoadFailed(f"the log has {recorded:,} of {self.changes:,} ISR changes")
        _check_healthy(self._swarm)


async def _measure_storm(swarm: Swarm, storm: _Storm) -> Figures:
    await swarm.flush()  # the brokers could not fetch during the encoding
    meter = Meter(swarm)
    await storm.send()
    value = await swarm.flush()
    figures = {**meter.read(storm.changes), **await meter.read_followers(value)}
    storm.check()
    percentiles = statistics.quantiles(storm.latencies_s, n=100, method="inclusive")
    return {**figures, "median_ms": 1e3 * percentiles[49], "p99_ms": 1e3 * percentiles[98]}


async def config_in_storm(swarm: Swarm, sizes: Sizes) -> Figures:
    """Another client changes a config again and again during a large storm.

    Its writes and their Fetches would count as the storm's CPU time, so this is a load of its own.
    """
    storm = _Storm(swarm, list(swarm.partitions), requests.ISR_CHANGES_PER_REQUEST)
    await swarm.flush()
    delays_ms: list[float] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(storm.send)
        await trio.sleep(_CONFIG_PAUSE_S)
        while nursery.child_tasks or not delays_ms:
            delays_ms.append(await swarm.delivery_ms(swarm.write_config))
            await trio.sleep(_CONFIG_PAUSE_S)
    await swarm.flush()
    storm.check()
    return {"config_median_ms": statistics.median(delays_ms), "config_worst_ms": max(delays_ms)}


def _sum_of_epochs(swarm: Swarm) -> int:
    return sum(partition.partition_epoch for partition in swarm.partitions)


async def _send_as_leaders(
    swarm: Swarm,
    prepared: Mapping[int, Sequence[Prepared]],
    add_latency: Callable[[float], None] = lambda _: None,
) -> Exchanges:
    exchanges: Exchanges = []

    async def send(leader: int) -> None:
        for request in prepared[leader]:
            began = trio.current_time()
            exchanges.append((request, await swarm.brokers[leader].isr_channel.send(request)))
            add_latency(trio.current_time() - began)

    await together(functools.partial(send, leader) for leader in prepared)
    return exchanges


def _check_healthy(swarm: Swarm) -> None:
    states = swarm.partitions.states()
    check_partitions(states, swarm.cluster, down=set())
    if any(state.leader != state.replicas[0] for state in states):
        raise LoadFailed("a partition is not led by its preferred replica")


async def config_changes(swarm: Swarm, sizes: Sizes) -> Figures:
    return await _small_writes(swarm, sizes, swarm.write_config)


async def producer_ids(swarm: Swarm, sizes: Sizes) -> Figures:
    broker = swarm.brokers[min(swarm.brokers)]

    async def write() -> bytes:
        block = await swarm.admin.call(
            AllocateProducerIdsRequest(broker_id=broker.id, broker_epoch=broker.epoch)
        )
        check_results("producer ids", [], [block], 1)
        return struct.pack(">iqq", broker.id, broker.epoch, block.producer_id_start + block.producer_id_len)

    return await _small_writes(swarm, sizes, write)


async def _small_writes(swarm: Swarm, sizes: Sizes, write: Callable[[], Awaitable[bytes]]) -> Figures:
    """`write` returns bytes that only its own record has."""
    count = max(1, round(sizes.seconds / sizes.write_interval_s))
    marker = b""
    meter = Meter(swarm)
    for _ in range(count):
        due = trio.current_time() + sizes.write_interval_s
        marker = await write()
        await trio.sleep_until(due)
    await swarm.until_all_have(marker)
    return meter.read(count)


async def idle(swarm: Swarm, sizes: Sizes) -> Figures:
    meter = Meter(swarm)
    await trio.sleep(sizes.seconds)
    return meter.read(sizes.seconds)


async def rolling_restart(swarm: Swarm, sizes: Sizes) -> Figures:
    """The first broker stays, because it has the only replica of the writer's topic."""
    meter = Meter(swarm)
    for id in list(swarm.brokers)[1 : 1 + sizes.restarts]:
        await _restart(swarm, id)
    figures = meter.read(sizes.restarts)
    _check_healthy(swarm)
    return figures


async def _restart(swarm: Swarm, id: int) -> None:
    """A broker shuts down, registers again, rejoins its ISRs, and gets its leaderships back."""
    broker = swarm.brokers[id]
    swarm.serving.remove(id)
    await broker.begin_shutdown()
    while not await broker.stop_if_permitted():  # noqa: ASYNC110  only a response can tell
        await trio.sleep(_SHUTDOWN_HEARTBEAT_S)
    await swarm.start_broker(id)
    await swarm.reader.until(lambda: swarm.reader.offset >= broker.epoch)  # the shutdown precedes it
    swarm.replay()
    await _rejoin(swarm, id)


async def _rejoin(swarm: Swarm, id: int) -> None:
    """An unfenced broker rejoins its ISRs, and gets its leaderships back. `swarm.partitions` must be current."""
    own = [partition for partition in swarm.partitions if id in partition.state.replicas]
    if any(id in partition.state.isr for partition in own):
        raise LoadFailed(f"broker {id} is still in an ISR after it has left")
    expansions = requests.alter_isrs(own, lambda isr: (*isr, id), swarm.epochs(), _SMALL_REQUEST)
    check_isr_changes(await _send_as_leaders(swarm, expansions), len(own))

    preferred = [partition for partition in own if partition.state.replicas[0] == id]
    elections = requests.elect_preferred(preferred, swarm.partitions)
    responses = [request.decode(await swarm.admin.send(request)) for request in elections]
    topics = [topic for response in responses for topic in response.replica_election_results]
    results = [result for topic in topics for result in topic.partition_result]
    check_results("elections", responses, results, len(preferred))
    await swarm.until_all_have(PARTITION_CHANGE, len(own) + len(preferred))
    swarm.replay()


async def delivery(swarm: Swarm, sizes: Sizes) -> Figures:
    """Times a config, an ACL and a fence on their way to all brokers: in a quiet cluster, and during ISR changes."""
    fenced = max(swarm.brokers)
    figures = await _deliver(swarm, fenced, "quiet", _QUIET_PAUSES_S)
    await _return_after_fence(swarm, fenced)
    others = [partition for partition in swarm.partitions if fenced not in partition.state.replicas]
    if not others:
        raise LoadFailed(f"{DELIVERY} needs partitions without broker {fenced}: use more brokers")
    async with SteadyChanges(swarm, others[:_STEADY_PARTITIONS], per_request=1).running():
        pauses_s = [random.Random().uniform(*_BUSY_PAUSE_S) for _ in _QUIET_PAUSES_S]
        figures |= await _deliver(swarm, fenced, "busy", pauses_s)
    await _return_after_fence(swarm, fenced)
    return figures


async def _deliver(swarm: Swarm, fenced: int, state: str, pauses_s: Sequence[float]) -> dict[str, float]:
    async def create_acl() -> bytes:
        acl = AclCreation(
            resource_type=Resource.TOPIC,
            resource_name=uuid.uuid4().hex,
            principal="User:other-client",
            host="*",
            operation=Operation.READ,
            permission_type=Permission.ALLOW,
        )
        check_results("ACLs", [], (await swarm.admin.call(CreateAclsRequest(creations=(acl,)))).results, 1)
        return acl.resource_name.encode()

    async def fence() -> bytes:
        swarm.serving.remove(fenced)
        await swarm.brokers[fenced].fence()
        return struct.pack(">iq", fenced, swarm.brokers[fenced].epoch)

    figures = {}
    writes = {"config": swarm.write_config, "acl": create_acl, "fence": fence}
    for (name, write), pause_s in zip(writes.items(), pauses_s, strict=True):
        await trio.sleep(pause_s)
        figures[f"{state}_{name}_ms"] = await swarm.delivery_ms(write)
    return figures


async def _return_after_fence(swarm: Swarm, id: int) -> None:
    await swarm.brokers[id].unfence()
    swarm.serving.add(id)
    await swarm.synchronize()
    await _rejoin(swarm, id)
    _check_healthy(swarm)


async def cold_start(swarm: Swarm, sizes: Sizes) -> Figures:
    """Starts the controllers of a stopped cluster, and then all brokers. It counts the leader's whole process.

    With Quorate's controllers, it fails if a Kafka broker would time out or is fenced. Kafka's are only measured.
    """
    is_judged = isinstance(swarm.quorum.side, Quorate)
    began = trio.current_time()
    await swarm.quorum.start(swarm.quorum.voters)
    async with swarm.active():
        swarm.controllers.timeouts_s = _KAFKA_TIMEOUTS_S if is_judged else {}
        await swarm.start_brokers()
        await swarm.flush()
        figures = _figures(swarm, CpuMeter().read(swarm.leader_pid), began, 1)
        await swarm.until_probed()
    if is_judged:
        _check_unfenced_once(swarm)
    swarm.replay()
    if (led := sum(swarm.partitions.leaderships[id] for id in swarm.brokers)) != sizes.partitions:
        raise LoadFailed(f"only {led:,} of {sizes.partitions:,} partitions have a leader")
    return figures


def _check_unfenced_once(swarm: Swarm) -> None:
    """Reads the log, because a heartbeat ends a fence, and its response then does not show it."""
    changes = Counter(
        _REGISTRATION_CHANGE.findall(b"".join(received.records for received in swarm.reader.received))
    )
    for id, epoch in swarm.epochs().items():
        if (count := changes[struct.pack(">iq", id, epoch)]) != 1:
            raise LoadFailed(f"broker {id} was fenced: its registration has changed {count} times")


class Load(NamedTuple):
    run: Callable[[Swarm, Sizes], Awaitable[Figures]]
    unit: str = ""
    scale: float = 1
    """Converts CPU seconds to the unit."""


LOADS: Final = {
    LARGE_STORM: Load(large_storm, "µs for an ISR change", 1e6),
    "small-storm": Load(small_storm, "µs for an ISR change", 1e6),
    CONFIG_IN_STORM: Load(config_in_storm),
    "config": Load(config_changes, "ms for a write", 1e3),
    "producer-ids": Load(producer_ids, "ms for a write", 1e3),
    "rolling-restart": Load(rolling_restart, "ms for a broker", 1e3),
    "idle": Load(idle, "ms in a second", 1e3),
    DELIVERY: Load(delivery),
    COLD_START: Load(cold_start, "s", 1),
}
"""In their order."""
