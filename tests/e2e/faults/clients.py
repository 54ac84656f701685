"""Clients that contend for a few topics, and the record of their requests and responses.

The topics' names change now and then, so that each history stays short. Writes, and probes that change nothing
(`validate_only`), go to the active controller. Reads go to any controller, often to one that was just deposed. A read
must be fresh if its response shows that the controller was active:

- a Metadata response in which the controller names itself;
- a response without a controller id (DescribeConfigs, DescribeTopicPartitions), between two DescribeQuorum responses of
  the same connection in which the controller leads the same epoch.

Some writes carry a config value of the largest legal length. `LongWriter` creates many topics with such values at once.
"""

import functools
import random
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import METADATA_TOPIC
from quorate.metadata.protocol import cluster, configs, raft, topics
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, NoResponse, OutcomeUnknown, open_client
from quorate.network.connection import ClientSecurity, ConnectFailed, Connection, Failure, connect
from quorate.sim.history import KINDS_WITH_VALUE, Ending, History, Observed, Operation, OperationKind
from quorate.sim.images import UNIQUE_KEY
from quorate.sim.sessions import ending_of, request_of

SLOTS: Final = 6
"""The number of topic names in use at one time."""
ASKED_OF_A_TOPIC: Final = 300
"""After so many operations a topic name is replaced."""
_KINDS: Final = (
    *[OperationKind.CREATE] * 4,
    *[OperationKind.SET] * 8,
    *[OperationKind.DELETE] * 2,
    OperationKind.GROW,
    *[OperationKind.PROBE] * 3,
    *[OperationKind.READ] * 14,
)
_READS: Final = ("Metadata", "DescribeConfigs", "DescribeTopicPartitions")
_CONNECT_MS: Final = 2_000
_MOST_PARTITIONS: Final = 4
LONG_KEYS: Final = ("follower.replication.throttled.replicas", "leader.replication.throttled.replicas")
_LONGEST_VALUE: Final = 32_767
_MOST_LONG_TOPICS: Final = 120
"""In one request: nearly the largest batch."""
_ABSENT: Final = (ErrorCode.unknown_topic_or_partition, ErrorCode.resource_not_found)


@attrs.frozen(kw_only=True)
class Pace:
    """The clients' request rate and timeouts, in seconds."""

    think_s: float = 0.15
    """The longest pause between a response and the next request; the mean is half of it."""
    patience_s: tuple[float, float] = (0.5, 5.0)
    patient_s: float = 25.0
    """The timeout of one reader in five: longer than any pause of a process."""
    long_share: float = 0.05
    """The share of the writes that carry a long value."""


class Record:
    """The history of all clients. Moments count events in this process; seconds are monotonic."""

    def __init__(self, rng: random.Random) -> None:
        self.history = History()
        self.acknowledged_s: list[float] = []
        """The time of each acknowledged write."""
        self.endings: Counter[tuple[str, str]] = Counter()
        """Counts by kind of request and outcome."""
        self.problems: list[str] = []
        self.began_s = time.monotonic()
        self.topics_used: set[str] = set()
        self.long_writes: set[str] = set()
        """The `Operation.value` of each write that carries long values."""
        self._asked: Counter[str] = Counter()
        self._generation = [0] * SLOTS
        self._moment = 0
        self._rng = rng

    def moment(self) -> int:
        self._moment += 1
        return self._moment

    async def acknowledges(self, more: int, within_s: float) -> bool:
        """Whether this many further writes are acknowledged in time."""
        wanted = len(self.acknowledged_s) + more
        with trio.move_on_after(within_s):
            while len(self.acknowledged_s) < wanted:  # noqa: ASYNC110  others count
                await trio.sleep(0.05)
        return len(self.acknowledged_s) >= wanted

    async def acknowledges_new_write(self, within_s: float) -> bool:
        """Whether a write that begins after this call is acknowledged in time."""
        operations = self.history.operations
        first = len(operations)
        with trio.move_on_after(within_s):
            while not any(new.changes and new.ending is Ending.DONE for new in operations[first:]):
                await self.acknowledges(1, within_s)
            return True
        return False

    def topic(self) -> str:
        """One of the topics currently in use."""
        slot = self._rng.randrange(SLOTS)
        name = f"topic-{slot}-{self._generation[slot]}"
        self._asked[name] += 1
        if self._asked[name] >= ASKED_OF_A_TOPIC:
            self._generation[slot] += 1
        self.topics_used.add(name)
        return name

    def current_topics(self) -> list[str]:
        return [f"topic-{slot}-{generation}" for slot, generation in enumerate(self._generation)]

    def end(self, operation: Operation, ending: Ending, what: str, where: str) -> None:
        """Records an operation's outcome; `what`: the name under which it is counted."""
        operation.ending = ending
        if ending is not Ending.UNKNOWN:
            operation.ended = self.moment()
        now_s = time.monotonic()
        operation.where = f"{where}, {operation.where} to {now_s - self.began_s:.3f} s"
        said = ending.value + (" (may be old)" if operation.stale else "")
        self.endings[what, said] += 1
        if ending is Ending.DONE and operation.changes:
            self.acknowledged_s.append(now_s)


class Client:
    """Sends one request after the other until `stopping` is set."""

    def __init__(
        self,
        number: int,
        record: Record,
        controllers: Mapping[int, Address],
        brokers: Mapping[int, Address],
        *,
        pace: Pace,
        rng: random.Random,
        security: ClientSecurity,
    ) -> None:
        self._security = security
        self.stopping = False
        self._number = number
        self._name = f"fault-client-{number}"
        self._record, self._pace, self._rng = record, pace, rng
        self._controllers, self._brokers = controllers, brokers
        self._connections: dict[Address, Connection] = {}
        self._active = rng.choice(sorted(controllers))
        """The leader that this client last heard of."""

    async def run(self) -> None:
        rng = self._rng
        # Every third writes through brokers, if there are any: they forward.
        forwarded = bool(self._brokers) and self._number % 3 == 0
        servers = list((self._brokers if forwarded else self._controllers).values())
        rng.shuffle(servers)
        async with trio.open_nursery() as nursery:
            async with open_client(
                servers, client_id=self._name, rng=random.Random(rng.random()), security=self._security
            ) as client:
                while not self.stopping:
                    await self._ask_something(client, "a broker" if forwarded else "the controllers", nursery)
                    await trio.sleep(rng.uniform(0, self._pace.think_s))
            nursery.cancel_scope.cancel()

    async def _ask_something(self, client: ClusterClient, whom: str, nursery: trio.Nursery) -> None:
        rng, record = self._rng, self._record
        kind = rng.choice(_KINDS)
        operation = self._begin(kind, record.topic(), rng.randint(1, _MOST_PARTITIONS))
        patience_s = rng.uniform(*self._pace.patience_s)
        if kind is OperationKind.READ:
            patience_s = self._pace.patient_s if rng.random() < 0.2 else patience_s
            await self.read(
                operation, self._choose_node(), rng.choice(_READS), int(patience_s * 1000), nursery
            )
        else:
            await self._write(client, whom, operation, int(patience_s * 1000))

    def _begin(self, kind: OperationKind, topic: str, count: int = 1) -> Operation:
        record = self._record
        operation = record.history.begin(self._number, kind, topic, record.moment(), count)
        operation.where = f"{time.monotonic() - record.began_s:.3f}"
        return operation

    def _choose_node(self) -> int:
        """Usually the leader; otherwise any controller, which may be a deposed leader."""
        everybody = sorted(self._controllers) + sorted(self._brokers)
        return self._active if self._rng.random() < 0.6 else self._rng.choice(everybody)

    # ---- writes and probes

    async def _write(self, client: ClusterClient, whom: str, operation: Operation, timeout_ms: int) -> None:
        request = _request_of(operation)
        if operation.kind in KINDS_WITH_VALUE and self._rng.random() < self._pace.long_share:
            self._record.long_writes.add(operation.value)
            request = _with_long_values(request, operation, [self._rng.choice(LONG_KEYS)])
        (ending,) = await self._endings(client, request, [operation], timeout_ms)
        self._record.end(operation, ending, operation.kind.value, whom)

    async def _endings(
        self, client: ClusterClient, request: Any, operations: Sequence[Operation], timeout_ms: int
    ) -> list[Ending]:
        """Sends one request. Only CreateTopics may hold several operations."""
        try:
            response = await client.call_controller(request, timeout_ms)
        except OutcomeUnknown:
            return [Ending.UNKNOWN] * len(operations)
        except NoResponse:
            return [Ending.NOTHING_DONE] * len(operations)
        except RequestRejected as error:
            self._record.problems.append(f"{operations[0]} was rejected: {error.message}")
            return [Ending.UNKNOWN] * len(operations)
        try:
            if len(operations) == 1:
                return [ending_of(response)]
            results = {one.name: attrs.evolve(response, topics=(one,)) for one in response.topics}
            return [ending_of(results[one.topic]) for one in operations]
        except Exception as error:  # noqa: BLE001  a response that no client can understand is what is looked for
            self._record.problems.append(f"{operations[0]}: {error}")
            return [Ending.UNKNOWN] * len(operations)

    # ---- reads

    async def final_reads(self, names: Sequence[str], nursery: trio.Nursery) -> bool:
        """Reads each topic at the active controller. Returns whether it served all reads."""
        for name in names:
            for way in _READS:
                operation = self._begin(OperationKind.READ, name)
                await self.read(operation, self._active, way, 5_000, nursery)
                if operation.ending is not Ending.DONE or operation.stale:
                    return False
        return True

    async def read(
        self, operation: Operation, node: int, way: str, timeout_ms: int, nursery: trio.Nursery
    ) -> None:
        """Reads once at one node. A missing response is not recorded as a result."""
        name = f"{way} at {'a broker' if node in self._brokers else 'a controller'}"
        where = f"node {node}"
        address = self._brokers[node] if node in self._brokers else self._controllers[node]
        with trio.move_on_after(timeout_ms / 1000):
            connection = await self._connection(address, nursery)
            if connection is not None:
                answers = await _pipelined(connection, _read_requests(way, operation.topic), timeout_ms)
                self._conclude(operation, node, answers, name, where)
                return
        self._active = self._rng.choice(sorted(self._controllers))
        self._record.end(operation, Ending.UNKNOWN, name, where)

    def _conclude(self, operation: Operation, node: int, answers: list[Any], name: str, where: str) -> None:
        before, response, after = answers
        if isinstance(before, cluster.MetadataResponse) and before.controller_id in self._controllers:
            self._active = before.controller_id
        seen = None if isinstance(response, Failure) else seen_in(response)
        if seen is None:
            self._record.end(operation, Ending.UNKNOWN, name, where)
            return
        operation.seen, operation.observed = seen.state, seen.observed
        if isinstance(response, cluster.MetadataResponse):
            operation.stale = response.controller_id != node or node in self._brokers
        else:
            epoch = led_epoch(before, node)
            operation.stale = epoch is None or epoch != led_epoch(after, node)
            where += f" (epoch {epoch}, then {led_epoch(after, node)})"
        self._record.end(operation, Ending.DONE, name, where)

    async def _connection(self, address: Address, nursery: trio.Nursery) -> Connection | None:
        held = self._connections.get(address)
        if held is not None and held.is_open:
            return held
        try:
            made = await connect(
                address, timeout_ms=_CONNECT_MS, client_id=self._name, security=self._security
            )
        except ConnectFailed:
            return None
        self._connections[address] = made
        nursery.start_soon(made.run)
        return made


class LongWriter(Client):
    """Creates `wanted` topics with two long values each, as many in one request as the cluster takes."""

    def __init__(self, *arguments: Any, wanted: int, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._missing = [f"long-{number:04}" for number in range(wanted)]
        self._at_once = _MOST_LONG_TOPICS

    async def _ask_something(self, client: ClusterClient, whom: str, nursery: trio.Nursery) -> None:
        operations = [self._begin(OperationKind.CREATE, name) for name in self._missing[: self._at_once]]
        if not operations:
            self.stopping = True
            return
        self._record.long_writes.update(one.value for one in operations)
        requests = [_with_long_values(_request_of(one), one, LONG_KEYS) for one in operations]
        request = attrs.evolve(requests[0], topics=tuple(one.topics[0] for one in requests))
        endings = await self._endings(client, request, operations, int(self._pace.patient_s * 1000))
        for operation, ending in zip(operations, endings, strict=True):
            self._record.end(operation, ending, "create with long values", whom)
            if ending in (Ending.DONE, Ending.REJECTED):
                self._missing.remove(operation.topic)
        more = self._at_once + 1 if Ending.DONE in endings else self._at_once // 2
        self._at_once = max(1, min(more, _MOST_LONG_TOPICS))


def long_value(value: str) -> str:
    """The list of replicas, about as long as a value may be, that goes with an `Operation.value`."""
    count = _LONGEST_VALUE // len(f"{value}:1000,")
    return ",".join(f"{value}:{broker}" for broker in range(1000, 1000 + count))


def _with_long_values(request: Any, operation: Operation, keys: Sequence[str]) -> Any:
    field = "topics" if operation.kind is OperationKind.CREATE else "resources"
    (item,) = getattr(request, field)
    more = [attrs.evolve(item.configs[0], name=key, value=long_value(operation.value)) for key in keys]
    return attrs.evolve(request, **{field: (attrs.evolve(item, configs=(*item.configs, *more)),)})


@attrs.frozen
class Seen:
    """The state of a topic in a response."""

    state: tuple[int, str] | None
    observed: Observed


def _request_of(operation: Operation) -> Any:
    if operation.kind is not OperationKind.PROBE:
        return request_of(operation)
    return attrs.evolve(request_of(attrs.evolve(operation, kind=OperationKind.CREATE)), validate_only=True)


_QUORUM: Final = raft.DescribeQuorumRequest(
    topics=(
        raft.DescribeQuorumRequestTopicData(
            topic_name=METADATA_TOPIC,
            partitions=(raft.DescribeQuorumRequestPartitionData(partition_index=0),),
        ),
    )
)


def _read_requests(way: str, topic: str) -> list[Any]:
    """Pipelined requests; the middle one is the read."""
    match way:
        case "Metadata":
            asked = cluster.MetadataRequestTopic(name=topic)
            whole = cluster.MetadataRequest(topics=(asked,), allow_auto_topic_creation=False)
            return [cluster.MetadataRequest(topics=(), allow_auto_topic_creation=False), whole, _QUORUM]
        case "DescribeConfigs":
            resource = configs.DescribeConfigsResource(
                resource_type=ResourceType.TOPIC, resource_name=topic, configuration_keys=(UNIQUE_KEY,)
            )
            return [_QUORUM, configs.DescribeConfigsRequest(resources=(resource,)), _QUORUM]
        case _:
            named = topics.DescribeTopicPartitionsRequest(topics=(topics.TopicRequest(name=topic),))
            return [_QUORUM, named, _QUORUM]


async def _pipelined(connection: Connection, questions: Sequence[Any], timeout_ms: int) -> list[Any]:
    """The responses, or a `Failure` in place of each that is missing."""
    answers: dict[int, Any] = {}
    done = trio.Event()

    def take(number: int, response: Any) -> None:
        answers[number] = response
        if len(answers) == len(questions):
            done.set()

    for number, question in enumerate(questions):
        connection.send(question, functools.partial(take, number), timeout_ms=timeout_ms)
    await done.wait()
    return [answers[number] for number in range(len(questions))]


def led_epoch(response: Any, node: int) -> int | None:
    """The epoch that this node reports to lead, or None."""
    if not isinstance(response, raft.DescribeQuorumResponse) or response.error_code is not ErrorCode.none:
        return None
    partition = response.topics[0].partitions[0]
    leads = partition.error_code is ErrorCode.none and partition.leader_id == node
    return partition.leader_epoch if leads else None


def seen_in(response: Any) -> Seen | None:
    """None for an error that says nothing about the topic."""
    match response:
        case cluster.MetadataResponse(topics=(one,)) | topics.DescribeTopicPartitionsResponse(topics=(one,)):
            return _seen(one.error_code, (len(one.partitions), ""), Observed.PARTITIONS)
        case configs.DescribeConfigsResponse(results=(one,)):
            values = [config.value or "" for config in one.configs]
            return _seen(one.error_code, (0, values[0] if values else ""), Observed.VALUE)
        case _:
            return None


def _seen(code: ErrorCode, state: tuple[int, str], observed: Observed) -> Seen | None:
    if code is ErrorCode.none:
        return Seen(state, observed)
    return Seen(None, observed) if code in _ABSENT else None
