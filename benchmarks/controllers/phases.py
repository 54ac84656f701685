"""The phases of one run on three fresh controllers.

A phase that changes partitions ends when the fetching broker has its last record, and knows that it is committed. While
the clock runs, the driver only counts records. Afterwards it replays them and checks the partitions. Before each phase,
all controllers have replayed the log.

A broker has returned when it is in all its ISRs, and leads its preferred partitions. One client creates up to 5,000
partitions in a request, and another changes a config every 50 ms. Both sides run at metadata.version 25, without
automatic leader balancing, and warm up with 10,000 partitions. Kafka has the JVM options of its scripts.
"""

import contextlib
import functools
import pathlib
import random
from collections import deque
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from typing import Final

import trio

from benchmarks.controllers import requests
from benchmarks.controllers.brokers import HEARTBEAT_INTERVAL_S, Broker
from benchmarks.controllers.channel import Channel, Controllers, Prepared, back_off
from benchmarks.controllers.clock import Clock, Figures
from benchmarks.controllers.clusters import MIN_ISR, Cluster, Topic
from benchmarks.controllers.fetcher import Fetcher
from benchmarks.controllers.partitions import (
    PARTITION,
    PARTITION_CHANGE,
    REMOVE_TOPIC,
    Partition,
    Partitions,
    State,
)
from benchmarks.controllers.quorums import NEW_CONTROLLER, VOTERS, Quorum, Side
from benchmarks.controllers.writer import Writer
from benchmarks.load import LoadFailed, acknowledged
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.table import has_error
from quorate.metadata.protocol.topics import CreateTopicsRequest

MIN_BROKERS: Final = 3
_FETCHING: Final = 101
_FENCED: Final = 102
_STOPPING: Final = 103
"""Where there are racks, each of the three is in another one."""
_WARM_UP: Final = ("create", "fence", "shutdown", "return", "rack", "delete")
_ISR_ROUNDS: Final = 3
_PROTECTED_TOPICS: Final = 10_000
_WRITES: Final = 600
_IDLE_S: Final = 2
_IDLE_INTERVALS: Final = 2
_IDLE_CPU_S: Final = 0.5
_CLIENTS: Final = 64
_WRITES_PER_CLIENT: Final = 100
_SINGLE_TOPICS: Final = 1_000
_SNAPSHOT_WITHIN_S: Final = 120
_FEATURE_WITHIN_S: Final = 60
_START_WITHIN_S: Final = 300
_PHASE_WITHIN_S: Final = 1_800
_RECORDS_WITHIN_S: Final = 300
"""After the last response."""

# All sides and rounds send the same requests, so they are encoded once.
_creations: Final = functools.lru_cache(maxsize=6)(requests.create_topics)
_deletions: Final = functools.lru_cache(maxsize=6)(requests.delete_topics)


@contextlib.asynccontextmanager
async def started(
    side: Side,
    cluster: Cluster,
    directory: pathlib.Path,
    settings: Mapping[str, str],
    voters: Sequence[int] = VOTERS,
) -> AsyncIterator[Run]:
    """Starts the voters, with three unfenced brokers. They are killed at the end of the block."""
    quorum = Quorum(side, directory, settings, voters)
    with contextlib.closing(Controllers(quorum.ports, voters[0])) as controllers:
        async with quorum.watched() as nursery:
            run = Run(cluster, quorum, controllers, nursery)
            with within(_START_WITHIN_S, "the start"):
                await run.start()
            yield run


class Run:
    """The clients of one quorum. Each phase raises LoadFailed if its result is wrong or late."""

    def __init__(
        self, cluster: Cluster, quorum: Quorum, controllers: Controllers, nursery: trio.Nursery
    ) -> None:
        self.quorum, self.controllers, self._nursery = quorum, controllers, nursery
        self._cluster = cluster
        self._fetcher = Fetcher(controllers, quorum.voters, quorum.cluster_id, _FETCHING)
        self._brokers: dict[int, Broker] = {}
        self._admin = controllers.channel()
        self._writer = Writer(controllers)
        self._partitions = Partitions(watched=(_FENCED, _STOPPING))
        self._down: set[int] = set()
        self._topics: list[Topic] = []
        self._responses: deque[tuple[Prepared, bytes]] = deque(maxlen=20)

    async def start(self) -> None:
        await self.quorum.format(self.quorum.voters)
        await self.quorum.start(self.quorum.voters)
        self._nursery.start_soon(self._fetcher.run)
        self._nursery.start_soon(self._writer.run)
        await self._fetcher.until(lambda: self._fetcher.epoch > 0)
        await self.add_brokers(up_to=MIN_BROKERS)
        await self._writer.create_topic(_FETCHING)
        if self._cluster.is_mixed:
            await self._enable_eligible_leaders()

    async def _enable_eligible_leaders(self) -> None:
        began = trio.current_time()
        # The upgrade is rejected until all controllers have registered.
        while (response := await self._admin.call(requests.enable_eligible_leaders())).error_code:
            if trio.current_time() - began > _FEATURE_WITHIN_S:
                raise LoadFailed(f"eligible leader replicas were rejected: {response}")
            await back_off(began)
        if not acknowledged(response := await self._admin.call(requests.set_min_isr())):
            raise LoadFailed(f"min.insync.replicas was rejected: {response}")

    async def add_brokers(self, *, up_to: int) -> None:
        ids = range(_FETCHING + len(self._brokers), _FETCHING + up_to)
        added = [
            Broker(id, self._cluster.rack(id), self.quorum.cluster_id, self.controllers, self._fetcher)
            for id in ids
        ]
        with within(_START_WITHIN_S, "the start of the brokers"):
            await together(broker.register for broker in added)
            await together(broker.unfence for broker in added)
        for number, broker in enumerate(added):
            self._brokers[broker.id] = broker
            self._nursery.start_soon(broker.run, HEARTBEAT_INTERVAL_S * number / len(added))

    async def warm_up(self, partitions: int) -> None:
        """Runs the phases that change partitions, and leaves no topic and no fenced broker behind.

        With the first three brokers every phase changes every partition, however many brokers follow.
        """
        self.plan_topics("warm-up", partitions)
        for phase in possible(_WARM_UP, self._cluster):
            await self.measure(phase)
        with within(_PHASE_WITHIN_S, "the warm-up"):
            await together(self._brokers[id].unfence for id in self._down)
        self._down.clear()

    def plan_topics(self, label: str, partitions: int) -> None:
        """Sets the topics of the following phases."""
        self._topics = self._cluster.topics(label, partitions)

    async def set_guardrails(self) -> None:
        """Protects the first planned topics, and marks the fetching broker to lead last."""
        for request in requests.set_guardrails(self._topics[:_PROTECTED_TOPICS], _FETCHING):
            if not acknowledged(response := await self._admin.call(request)):
                raise LoadFailed(f"the guardrails were rejected: {response}")

    def check_mark(self) -> None:
        if self._partitions.leaderships[_FETCHING]:
            raise LoadFailed(f"broker {_FETCHING} leads partitions, although it is marked to lead last")

    async def mix_epochs(self) -> None:
        """Gives different epochs and ISR orders to the partitions of the two brokers that will leave alone.

        An epoch costs a record, so for all partitions this would take several times as long as their creation.
        """
        rng = random.Random(0)
        with within(_PHASE_WITHIN_S, "mixing the epochs"):
            for id in (_FENCED, _STOPPING):
                await self._leave({id}, Broker.fence)
                await self._rejoin(id)
            for _ in range(_ISR_ROUNDS):
                known = list(self._partitions)
                await self._rotate_isrs(rng.sample(known, 1 + len(known) // 3))

    async def _rotate_isrs(self, partitions: Sequence[Partition]) -> None:
        def sum_of_epochs() -> int:
            return sum(partition.partition_epoch for partition in self._partitions)

        wanted = sum_of_epochs() + len(partitions)
        changes = requests.alter_isrs(partitions, lambda isr: (*isr[1:], isr[0]), self._broker_epochs())
        work = functools.partial(self._send_as_leaders, changes)
        await self._change(work, PARTITION_CHANGE, lambda: wanted - sum_of_epochs())

    async def measure(self, phase: str) -> Figures:
        with within(_PHASE_WITHIN_S, f"the phase {phase}"):
            await self._synchronize()
            epoch = self._fetcher.epoch
            figures = await PHASES[phase](self)
            return figures | {"new_epochs": self._fetcher.epoch - epoch}

    # --- phases that change partitions

    async def create(self) -> Figures:
        """One client creates the topics, one request at a time."""
        prepared = _creations(tuple(self._topics))
        wanted = sum(topic.partitions for topic in self._topics)
        work = functools.partial(self._send, self._admin, prepared)
        return await self._change(work, PARTITION, lambda: wanted - self._partitions.total)

    async def fence(self) -> Figures:
        """Begins with a heartbeat that asks to be fenced, so it includes no session timeout."""
        return await self._leave({_FENCED}, Broker.fence)

    async def shut_down(self) -> Figures:
        """Begins with another broker's heartbeat that asks to shut down. The permission follows after the clock."""
        figures = await self._leave({_STOPPING}, Broker.begin_shutdown)
        began = trio.current_time()
        while not await self._brokers[_STOPPING].stop_if_permitted():
            await together(broker.heartbeat for broker in self._brokers.values())
            await back_off(began)
        return figures

    async def come_back(self) -> Figures:
        """The stopped broker has registered again. It is unfenced, all leaders add it to their ISRs at once, and a
        client asks for a preferred election."""
        await self._brokers[_STOPPING].register()
        await (
            self._synchronize()
        )  # the new process is no eligible leader replica, which raises partition epochs
        return await self._rejoin(_STOPPING)

    async def fail_rack(self) -> Figures:
        """All brokers of a rack ask to be fenced at once, and stay down. The broker of `fence` is in another rack, so
        its partitions fall below min.insync.replicas."""
        rack = {id for id, broker in self._brokers.items() if broker.rack == self._cluster.rack(_STOPPING)}
        self._partitions.watch({_FENCED, *rack})
        return await self._leave(rack - self._down, Broker.fence)

    async def delete(self) -> Figures:
        """One client deletes the topics, one request at a time."""
        work = functools.partial(self._send, self._admin, _deletions(tuple(self._topics)))
        return await self._change(work, REMOVE_TOPIC, lambda: len(self._partitions.names))

    async def _leave(self, ids: set[int], leave: Callable[[Broker], Awaitable[None]]) -> Figures:
        self._down |= ids

        async def work() -> None:
            await together(functools.partial(leave, self._brokers[id]) for id in ids)

        def missing() -> int:
            return sum(
                count for state, count in self._partitions.states().items() if not ids.isdisjoint(state.isr)
            )

        return await self._change(work, PARTITION_CHANGE, missing, leaving=ids)

    async def _rejoin(self, id: int) -> Figures:
        self._down.remove(id)
        own = [partition for partition in self._partitions if id in partition.state.replicas]
        expansions = requests.alter_isrs(own, lambda isr: (*isr, id), self._broker_epochs())
        preferred = [partition for partition in own if partition.state.replicas[0] == id]
        elections = requests.elect_preferred(preferred, self._partitions)

        async def work() -> None:
            await self._brokers[id].unfence()
            await self._send_as_leaders(expansions)
            await self._send(self._admin, elections)

        def missing() -> int:
            return sum(
                count * ((id not in isr) + (replicas[0] == id != leader))
                for (replicas, isr, leader, _), count in self._partitions.states().items()
                if id in replicas
            )

        return await self._change(work, PARTITION_CHANGE, missing)

    async def _change(
        self,
        work: Callable[[], Awaitable[None]],
        marker: bytes,
        missing: Callable[[], int],
        leaving: Collection[int] = (),
    ) -> Figures:
        """Times the work. `missing`: how many records that begin with `marker` the replayed partitions still lack."""
        records = expected = missing()
        if not records:
            raise LoadFailed("the phase has nothing to change; use more partitions or fewer brokers")
        self._responses.clear()
        figures: Figures = {}
        snapshots, waiting = 0, trio.CancelScope()

        async def work_and_set_deadline() -> None:
            await work()
            waiting.deadline = trio.current_time() + _RECORDS_WITHIN_S

        async with trio.open_nursery() as nursery:
            clock = Clock(self.quorum, self._writer)
            nursery.start_soon(work_and_set_deadline)
            with waiting:
                while expected:
                    self._writer.resume()
                    snapshots += await self._fetcher.until_received(marker, expected)
                    figures |= await clock.read()
                    if (moved := self._replay(leaving)) is not None:
                        figures["leaders_moved_s"] = moved - clock.began
                    expected = missing()
        if expected:
            raise LoadFailed(f"records are missing; errors in the responses: {self._errors() or 'none'}")
        check_partitions(self._partitions.states(), self._cluster, self._down)
        return figures | {"records": records, "snapshots_fetched": snapshots}

    def _replay(self, leaving: Collection[int] = ()) -> float | None:
        """Applies what the broker has received. Returns the time at which `leaving` lost their last leadership."""
        moved = None
        while self._fetcher.received:
            at, records, _, is_snapshot = self._fetcher.received.popleft()
            led = any(self._partitions.leaderships[id] for id in leaving)
            if is_snapshot:
                self._partitions.clear()
            self._partitions.apply(records)
            if led and not any(self._partitions.leaderships[id] for id in leaving):
                moved = at
        return moved

    def _broker_epochs(self) -> dict[int, int]:
        return {id: broker.epoch for id, broker in self._brokers.items()}

    async def _send_as_leaders(self, prepared: Mapping[int, Sequence[Prepared]]) -> None:
        await together(
            functools.partial(self._send, self._brokers[id].isr_channel, sent)
            for id, sent in prepared.items()
        )

    async def _send(self, channel: Channel, prepared: Sequence[Prepared]) -> None:
        for request in prepared:
            self._responses.append((request, await channel.send(request)))

    def _errors(self) -> list[str]:
        decoded = [request.decode(response) for request, response in self._responses]
        return [
            code.name
            for code in ErrorCode
            if code.value and any(has_error(response, code) for response in decoded)
        ]

    # --- phases that change no partition

    async def write(self) -> Figures:
        """One client changes a config, one request at a time. `concurrent_s`: then many clients do so."""
        began_idle = await self._until_idle()
        alone = await self.write_from(1, _WRITES)
        together = await self.write_from(_CLIENTS, _WRITES_PER_CLIENT)
        return alone | {"began_idle": int(began_idle), "concurrent_s": together["seconds"]}

    async def _until_idle(self) -> bool:
        """Waits for the snapshots that follow the last phase. They begin only when the log has been quiet for a while,
        so one idle interval may lie before them. False: the controllers stayed busy."""
        idle = 0
        for _ in range(_SNAPSHOT_WITHIN_S // _IDLE_S):
            clock = Clock(self.quorum, self._writer)
            await trio.sleep(_IDLE_S)
            idle = idle + 1 if (await clock.read())["cpu_s"] < _IDLE_CPU_S else 0
            if idle == _IDLE_INTERVALS:
                return True
        return False

    async def write_from(self, clients: int, each: int) -> Figures:
        """So many clients change a config at once, each one request at a time."""
        prepared = await self._writer.prepare_writes(clients * (each + 1))
        channels = [self.controllers.channel() for _ in range(clients)]
        responses: set[bytes] = set()

        async def write(channel: Channel, count: int) -> None:
            for _ in range(count):
                responses.add(await channel.send(prepared.pop()))

        decode = prepared[0].decode
        await together(functools.partial(write, channel, 1) for channel in channels)  # connects
        clock = Clock(self.quorum, self._writer)
        await together(functools.partial(write, channel, each) for channel in channels)
        figures = await clock.read()
        for channel in channels:
            channel.close()
        for response in map(decode, responses):
            if not acknowledged(response):
                raise LoadFailed(f"a write was rejected: {response}")
        return figures

    async def read_metadata(self) -> Figures:
        """The active controller describes all topics. `single_topics_s`: before that, topics one by one.

        No request is sent twice, so no response comes from the cache.
        """
        topics = random.Random(0).sample(self._topics, min(len(self._topics), _SINGLE_TOPICS))
        single_topics_s = await self._seconds_to_read_singly(topics)
        of_all = requests.metadata(None)
        clock = Clock(self.quorum, self._writer)
        self._writer.resume()
        response = await self._admin.send(of_all)
        figures = await clock.read()
        if (listed := response.count(b"benchmark-")) != len(self._topics):
            raise LoadFailed(f"the Metadata response has {listed:,} of {len(self._topics):,} topics")
        return figures | {"single_topics_s": single_topics_s, "response_bytes": len(response)}

    async def _seconds_to_read_singly(self, topics: Sequence[Topic]) -> float:
        prepared = [requests.metadata(topic) for topic in topics]
        clock = Clock(self.quorum, self._writer)
        responses = [await self._admin.send(request) for request in prepared]
        figures = await clock.read()
        for topic, response in zip(topics, map(prepared[0].decode, responses), strict=True):
            listed = [(described.name, len(described.partitions)) for described in response.topics]
            if listed != [(topic.name, topic.partitions)]:
                raise LoadFailed(f"the Metadata response for {topic.name} is wrong: {response}")
        return figures["seconds"]

    # --- phases that start or kill controllers

    async def add_controller(self) -> Figures:
        """From the start of a fourth controller with an empty disk, until it shows the last write before its start."""
        await self.quorum.format([NEW_CONTROLLER])
        value = await self._writer.write()
        clock = Clock(self.quorum, self._writer)
        self._writer.resume()
        await self.quorum.start([NEW_CONTROLLER])
        await self._writer.until_shown(NEW_CONTROLLER, value)
        figures = await clock.read()
        await self.quorum.kill([NEW_CONTROLLER])
        return figures

    async def fail_over(self) -> Figures:
        """From SIGKILL of the leader to the next acknowledged write."""
        leader = self.controllers.leader
        clock = Clock(self.quorum, self._writer)
        self.quorum.nodes[leader].kill()
        figures = await self._until_write(clock, [id for id in VOTERS if id != leader])
        await self.quorum.kill([leader])
        return figures

    async def restart(self) -> Figures:
        """All controllers are killed. From their start to the next acknowledged write."""
        await self.quorum.kill(VOTERS)
        clock = Clock(self.quorum, self._writer)
        await self.quorum.start(VOTERS)
        return await self._until_write(clock, VOTERS)

    async def _until_write(self, clock: Clock, nodes: Sequence[int]) -> Figures:
        epoch = self._fetcher.epoch
        await self._writer.write_at_any(nodes)
        figures = await clock.read()
        await self._fetcher.until(lambda: self._fetcher.epoch > epoch)
        request = CreateTopicsRequest(topics=(requests.new_topic(self._topics[-1]),), validate_only=True)
        if not has_error(await self._admin.call(request), ErrorCode.topic_already_exists):
            raise LoadFailed(f"the new leader does not know the topic {self._topics[-1].name}")
        return figures | {"longest_wait_s": figures["seconds"]}

    async def until_current(self, nodes: Iterable[int]) -> int:
        """Makes a write, and waits until these controllers have replayed it. Returns the value that was written."""
        value = await self._writer.write()
        for node in nodes:
            await self._writer.until_shown(node, value)
        return value

    async def _synchronize(self) -> None:
        """Waits until the running controllers and the fetching broker have the whole log."""
        value = await self.until_current(self.quorum.pids())
        await self._fetcher.until_received(b"%d" % value, 1)
        self._replay()


PHASES: Final[dict[str, Callable[[Run], Awaitable[Figures]]]] = {
    "create": Run.create,
    "fence": Run.fence,
    "shutdown": Run.shut_down,
    "return": Run.come_back,
    "rack": Run.fail_rack,
    "writes": Run.write,
    "metadata": Run.read_metadata,
    "new-controller": Run.add_controller,
    "failover": Run.fail_over,
    "restart": Run.restart,
    "delete": Run.delete,
}
"""In their order."""


def possible(phases: Iterable[str], cluster: Cluster) -> list[str]:
    """Only a mixed cluster has a rack that can fail."""
    return [phase for phase in phases if phase != "rack" or cluster.is_mixed]


def check_partitions(states: Iterable[State], cluster: Cluster, down: set[int]) -> None:
    """Raises: LoadFailed: a placement, a leader, an ISR or the eligible leader replicas are wrong."""
    rack = functools.cache(cluster.rack)
    for state in states:
        replicas, isr, eligible = set(state.replicas), set(state.isr), set()
        if cluster.is_mixed and len(set(map(rack, replicas))) < len(replicas):
            raise LoadFailed(f"a partition has two replicas in one rack: {state}")
        if cluster.is_mixed and len(isr) < MIN_ISR:
            eligible = (
                replicas - isr - {_FENCED}
            )  # that broker left first, while the others could still commit
        if isr != replicas - down or state.leader not in isr or set(state.eligible) != eligible:
            raise LoadFailed(f"a partition has {state}, and the brokers {sorted(down)} are down")


async def together(tasks: Iterable[Callable[[], Awaitable[object]]]) -> None:
    async with trio.open_nursery() as nursery:
        for task in tasks:
            nursery.start_soon(task)


@contextlib.contextmanager
def within(seconds: float, what: str) -> Iterator[None]:
    with trio.move_on_after(seconds) as scope:
        yield
    if scope.cancelled_caught:
        raise LoadFailed(f"{what} took more than {seconds:,} s")
