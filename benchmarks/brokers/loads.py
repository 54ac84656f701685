"""The loads. Each ends when all brokers have its last record, and raises LoadFailed if a result is wrong.

A storm's responses are decoded after the measurement, because the driver shares the cores with the controllers.
"""

import functools
import re
import struct
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs
import trio

from benchmarks.brokers.swarm import Swarm
from benchmarks.controllers import requests
from benchmarks.controllers.channel import Prepared
from benchmarks.controllers.clock import Figures
from benchmarks.controllers.partitions import PARTITION_CHANGE, Partition
from benchmarks.controllers.phases import check_partitions, together
from benchmarks.controllers.quorums import Quorate
from benchmarks.load import LoadFailed
from benchmarks.peers.warm_up import CpuMeter, CpuTime
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import AllocateProducerIdsRequest, BrokerHeartbeatRequest
from quorate.metadata.protocol.raft import FetchRequest, FetchSnapshotRequest

COLD_START: Final = "cold-start"
IDLE: Final = "idle"
_SMALL_STORM_PARTITIONS: Final = 5_000
_SMALL_REQUEST: Final = 5
_SHUTDOWN_HEARTBEAT_S: Final = 0.05
"""The interval of a Kafka broker that waits for the permission to shut down."""
_KAFKA_TIMEOUTS_S: Final = {
    FetchRequest.api_key: 2,
    FetchSnapshotRequest.api_key: 2,
    BrokerHeartbeatRequest.api_key: 2,
}
"""The defaults of controller.quorum.request.timeout.ms and broker.heartbeat.interval.ms, which a broker applies."""
_REGISTRATION_CHANGE: Final = re.compile(rb"(?=\x01\x11.(.{12}))", re.DOTALL)
"""The start of a BrokerRegistrationChangeRecord. The group has the broker's id and epoch."""

Exchanges = list[tuple[Prepared, bytes]]
"""Requests with their responses."""


@attrs.frozen(kw_only=True)
class Sizes:
    brokers: int
    partitions: int
    restarts: int
    seconds: float
    """The duration of the small writes, and of the idle time."""
    write_interval_s: float = 0.1


class Meter:
    """Measures the leader, from the meter's creation."""

    def __init__(self, swarm: Swarm) -> None:
        self._swarm = swarm
        self._cpu = CpuMeter()
        self._cpu_before = self._cpu.read(swarm.leader_pid)
        self._epoch = swarm.reader.epoch
        self._began = trio.current_time()
        for fetcher in swarm.fetchers.values():
            fetcher.fetches = fetcher.failed_fetches = 0

    def read(self, units: float) -> Figures:
        if self._swarm.reader.epoch != self._epoch:
            raise LoadFailed("the quorum has elected a new leader during the load")
        if failed := sum(fetcher.failed_fetches for fetcher in self._swarm.fetchers.values()):
            raise LoadFailed(f"{failed:,} Fetch requests have failed")
        return _figures(
            self._swarm, self._cpu.read(self._swarm.leader_pid) - self._cpu_before, self._began, units
        )


def _figures(swarm: Swarm, used: CpuTime, began: float, units: float) -> Figures:
    return {
        "cpu_s": used.total_s - used.compiling_s,
        "compiling_s": used.compiling_s,
        "units": units,
        "fetches": sum(fetcher.fetches for fetcher in swarm.fetchers.values()),
        "seconds": trio.current_time() - began,
    }


async def large_storm(swarm: Swarm, sizes: Sizes) -> Figures:
    return await _storm(swarm, list(swarm.partitions), requests.ISR_CHANGES_PER_REQUEST)


async def small_storm(swarm: Swarm, sizes: Sizes) -> Figures:
    return await _storm(swarm, list(swarm.partitions)[:_SMALL_STORM_PARTITIONS], _SMALL_REQUEST)


async def _storm(swarm: Swarm, partitions: Sequence[Partition], per_request: int) -> Figures:
    """All leaders at once remove a follower from the ISRs of these partitions, and then add it again."""
    epochs = swarm.epochs()
    # With the leader first, the ISR's last member is a follower.
    before = [
        partition._replace(state=partition.state._replace(isr=partition.state.replicas))
        for partition in partitions
    ]
    shrunk = [partition._replace(partition_epoch=partition.partition_epoch + 1) for partition in before]
    shrinks = requests.alter_isrs(before, lambda isr: isr[:-1], epochs, per_request)
    expansions = requests.alter_isrs(shrunk, lambda isr: isr, epochs, per_request)
    changes = 2 * len(partitions)
    epochs_before = _sum_of_epochs(swarm)
    await swarm.flush()  # the brokers could not fetch during the encoding

    meter = Meter(swarm)
    exchanges = await _send_as_leaders(swarm, shrinks) + await _send_as_leaders(swarm, expansions)
    await swarm.flush()
    figures = meter.read(changes)

    _check_isr_changes(exchanges, changes)
    swarm.replay()
    if (recorded := _sum_of_epochs(swarm) - epochs_before) != changes:
        raise LoadFailed(f"the log has {recorded:,} of {changes:,} ISR changes")
    _check_healthy(swarm)
    return figures


def _sum_of_epochs(swarm: Swarm) -> int:
    return sum(partition.partition_epoch for partition in swarm.partitions)


async def _send_as_leaders(swarm: Swarm, prepared: Mapping[int, Sequence[Prepared]]) -> Exchanges:
    exchanges: Exchanges = []

    async def send(leader: int) -> None:
        for request in prepared[leader]:
            exchanges.append((request, await swarm.brokers[leader].isr_channel.send(request)))

    await together(functools.partial(send, leader) for leader in prepared)
    return exchanges


def _check_isr_changes(exchanges: Exchanges, expected: int) -> None:
    responses = [request.decode(response) for request, response in exchanges]
    results = [result for response in responses for topic in response.topics for result in topic.partitions]
    _check_results("ISR changes", responses, results, expected)


def _check_results(what: str, responses: Sequence[Any], results: Sequence[Any], expected: int) -> None:
    if errors := {outcome.error_code for outcome in (*responses, *results)} - {ErrorCode.none}:
        raise LoadFailed(f"{what} were rejected: {', '.join(sorted(error.name for error in errors))}")
    if len(results) != expected:
        raise LoadFailed(f"the responses have {len(results):,} of {expected:,} {what}")


def _check_healthy(swarm: Swarm) -> None:
    states = swarm.partitions.states()
    check_partitions(states, swarm.cluster, down=set())
    if any(state.leader != state.replicas[0] for state in states):
        raise LoadFailed("a partition is not led by its preferred replica")


async def config_changes(swarm: Swarm, sizes: Sizes) -> Figures:
    async def write() -> bytes:
        return b"%d" % await swarm.writer.write()

    return await _small_writes(swarm, sizes, write)


async def producer_ids(swarm: Swarm, sizes: Sizes) -> Figures:
    broker = swarm.brokers[min(swarm.brokers)]

    async def write() -> bytes:
        block = await swarm.admin.call(
            AllocateProducerIdsRequest(broker_id=broker.id, broker_epoch=broker.epoch)
        )
        _check_results("producer ids", [], [block], 1)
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

    own = [partition for partition in swarm.partitions if id in partition.state.replicas]
    if any(id in partition.state.isr for partition in own):
        raise LoadFailed(f"broker {id} is still in an ISR after its shutdown")
    expansions = requests.alter_isrs(own, lambda isr: (*isr, id), swarm.epochs(), _SMALL_REQUEST)
    _check_isr_changes(await _send_as_leaders(swarm, expansions), len(own))

    preferred = [partition for partition in own if partition.state.replicas[0] == id]
    elections = requests.elect_preferred(preferred, swarm.partitions)
    responses = [request.decode(await swarm.admin.send(request)) for request in elections]
    topics = [topic for response in responses for topic in response.replica_election_results]
    results = [result for topic in topics for result in topic.partition_result]
    _check_results("elections", responses, results, len(preferred))
    await swarm.until_all_have(PARTITION_CHANGE, len(own) + len(preferred))
    swarm.replay()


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
    unit: str
    scale: float
    """Converts CPU seconds to the unit."""


LOADS: Final = {
    "large-storm": Load(large_storm, "µs for an ISR change", 1e6),
    "small-storm": Load(small_storm, "µs for an ISR change", 1e6),
    "config": Load(config_changes, "ms for a write", 1e3),
    "producer-ids": Load(producer_ids, "ms for a write", 1e3),
    "rolling-restart": Load(rolling_restart, "ms for a broker", 1e3),
    IDLE: Load(idle, "ms in a second", 1e3),
    COLD_START: Load(cold_start, "s", 1),
}
"""In their order."""
