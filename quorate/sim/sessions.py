"""Simulates admin clients that create, delete, grow, configure and read topics, one request at a time. It records
their history, and checks it against the committed log and for linearizability.

They contend for a few topics, through controllers or brokers. After a timeout or a broken connection the
outcome is unknown, and the client often retries.
"""

import random
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any, Final

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, check
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol import configs, topics
from quorate.sim.history import Ending, History, Operation, OperationKind
from quorate.sim.images import UNIQUE_KEY, ImageInvariants
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.payloads import ReadTopic, TopicRead, code_of
from quorate.sim.schedule import Schedule
from quorate.sim.trace import Trace
from quorate.sim.wires import NoResponse, RpcConnections

FIRST_CLIENT: Final = 1000
RETRY_PROBABILITY: Final = 0.6
"""The probability of a retry after an unknown outcome or a retriable error."""
KINDS: Final = (
    *[OperationKind.CREATE] * 3,
    *[OperationKind.SET] * 4,
    OperationKind.DELETE,
    OperationKind.GROW,
    *[OperationKind.READ] * 3,
)

_UNKNOWN: Final = frozenset({ErrorCode.request_timed_out})
_NOTHING_DONE: Final = frozenset(
    {
        ErrorCode.not_controller,
        ErrorCode.kafka_storage_error,
        ErrorCode.invalid_replication_factor,
        ErrorCode.policy_violation,
    }
)
_REJECTED: Final = frozenset(
    {
        ErrorCode.topic_already_exists,
        ErrorCode.unknown_topic_or_partition,
        ErrorCode.invalid_partitions,
    }
)


def request_of(operation: Operation) -> Any:
    """Builds the request for an operation."""
    match operation.kind:
        case OperationKind.CREATE:
            value = topics.CreatableTopicConfig(name=UNIQUE_KEY, value=operation.value)
            topic = topics.CreatableTopic(
                name=operation.topic,
                num_partitions=operation.count,
                replication_factor=1,
                configs=(value,),
            )
            return topics.CreateTopicsRequest(topics=(topic,), timeout_ms=10_000)
        case OperationKind.DELETE:
            state = topics.DeleteTopicState(name=operation.topic)
            return topics.DeleteTopicsRequest(topics=(state,), timeout_ms=10_000)
        case OperationKind.GROW:
            growth = topics.CreatePartitionsTopic(name=operation.topic, count=operation.count)
            return topics.CreatePartitionsRequest(topics=(growth,), timeout_ms=10_000)
        case OperationKind.SET:
            change = configs.IncrementalAlterableConfig(
                name=UNIQUE_KEY, config_operation=0, value=operation.value
            )
            resource = configs.IncrementalAlterConfigsResource(
                resource_type=ResourceType.TOPIC, resource_name=operation.topic, configs=(change,)
            )
            return configs.IncrementalAlterConfigsRequest(resources=(resource,))
        case OperationKind.READ:
            return ReadTopic(operation.topic)


def ending_of(response: Any) -> Ending:
    """Classifies a response."""
    if response is NoResponse.LOST:
        return Ending.UNKNOWN
    if response is NoResponse.NOT_WRITTEN:
        return Ending.NOTHING_DONE
    code = code_of(response)
    if code is ErrorCode.none:
        return Ending.DONE
    if code in _UNKNOWN:
        return Ending.UNKNOWN
    if code in _NOTHING_DONE:
        return Ending.NOTHING_DONE
    check(code in _REJECTED, f"a client got {code.name}: {response}")
    return Ending.REJECTED


class Client:
    """A client: a `wires.Party` that never crashes."""

    incarnation = 1

    def __init__(self, number: int, sessions: Sessions, *, at_broker: bool, rng: random.Random) -> None:
        self.id = NodeId(FIRST_CLIENT + number)
        self.pending_operation: Operation | None = None
        self.at_broker = at_broker
        self._sessions, self._rng = sessions, rng
        self._target: SimNode | None = None
        self._retry: Operation | None = None

    def act(self, action: Callable[[], None], what: str) -> None:
        action()

    def ask(self, targets: Sequence[SimNode]) -> None:
        """Sends a random request, or retries the last one at a newly chosen node."""
        sessions, rng = self._sessions, self._rng
        if self._target is None:
            self._target = rng.choice(targets)
        kind, topic, count = rng.choice(KINDS), f"topic-{rng.randrange(sessions.topics)}", rng.randint(1, 2)
        if self._retry is not None:
            kind, topic, count = self._retry.kind, self._retry.topic, self._retry.count
            self._retry = None
        elif kind is OperationKind.GROW:
            count = rng.randint(2, 6)
        operation = sessions.history.begin(self.id, kind, topic, sessions.moment(), count)
        self.pending_operation = operation
        sessions.ask(self, self._target, operation)

    def conclude(self, operation: Operation, ending: Ending) -> None:
        self.pending_operation = None
        if ending in (Ending.UNKNOWN, Ending.NOTHING_DONE):
            self._target = None
            if operation.kind is not OperationKind.READ and self._rng.random() < RETRY_PROBABILITY:
                self._retry = operation


class Sessions:
    """All clients and their shared history."""

    def __init__(
        self,
        options: WorldOptions,
        *,
        images: ImageInvariants,
        rpcs: RpcConnections,
        schedule: Schedule,
        trace: Trace,
        marks: Counter[str],
        rng: random.Random,
    ) -> None:
        self.history = History()
        self.active = True
        self.think_ms = options.think_ms
        self.topics = options.topics
        self.other_topics: set[str] = set()
        """Topics that a scenario creates. They are not part of the clients' history."""
        self.acknowledged: list[Operation] = []
        self._options, self._images, self._rpcs = options, images, rpcs
        self._schedule, self._trace, self._marks, self._rng = schedule, trace, marks, rng
        self._controllers: list[SimNode] = []
        self._brokers: list[SimNode] = []
        self._last_moment = 0
        self.clients = [
            Client(number, self, at_broker=rng.random() < 0.5, rng=random.Random(rng.getrandbits(64)))
            for number in range(options.clients)
        ]

    def begin(self, controllers: Sequence[SimNode], brokers: Sequence[SimNode]) -> None:
        self._controllers, self._brokers = list(controllers), list(brokers)
        for client in self.clients:
            self._schedule_request(client)

    @property
    def idle(self) -> bool:
        return all(client.pending_operation is None for client in self.clients)

    def moment(self) -> int:
        """Advances the logical clock, which orders events within a millisecond."""
        self._last_moment += 1
        return self._last_moment

    def _schedule_request(self, client: Client) -> None:
        targets = self._brokers if client.at_broker else self._controllers

        def ask() -> None:
            if self.active:
                client.ask(targets)

        self._schedule.after(self._rng.randint(1, 2 * self.think_ms), ask)

    def ask(self, client: Client, target: SimNode, operation: Operation) -> None:
        self._trace.act(f"c{client.id}", f"asks {target.name}: {operation}")

        def give_up() -> None:
            if client.pending_operation is operation:
                self._marks["client gives up"] += 1
                self._conclude(client, operation, Ending.UNKNOWN)

        self._schedule.after(self._rng.randint(*self._options.patience_ms), give_up)
        self._rpcs.ask(
            client,
            target,
            request_of(operation),
            lambda response: self._on_response(client, operation, response),
        )

    def _on_response(self, client: Client, operation: Operation, response: Any) -> None:
        if client.pending_operation is not operation:
            self._marks["response comes too late"] += 1
            return
        if isinstance(response, TopicRead):
            operation.seen, operation.stale = response.state, not response.confirmed
            self._conclude(client, operation, Ending.DONE)
        else:
            self._conclude(client, operation, ending_of(response))

    def _conclude(self, client: Client, operation: Operation, ending: Ending) -> None:
        operation.ending = ending
        if ending is not Ending.UNKNOWN:
            operation.ended = self.moment()
        self._trace.act(f"c{client.id}", f"learns: {operation}")
        self._marks[f"{operation.kind.value}: {ending.value}"] += 1
        if ending is Ending.DONE and operation.kind is not OperationKind.READ:
            self.acknowledged.append(operation)
            if not self._images.by_consequences_only:
                self.check_acknowledged(operation)
        client.conclude(operation, ending)
        self._schedule_request(client)

    # ---- checks ------------------------------------------------------------------------------------------

    def check_acknowledged(self, operation: Operation) -> None:
        """Checks that an acknowledged change is in the committed log."""
        if operation.kind in (OperationKind.CREATE, OperationKind.SET):
            check(
                self._images.changes.written[operation.value] == 1,
                f"{operation}: acknowledged, and not in the committed log",
            )

    def check_all(self) -> None:
        """Checks that the log has all acknowledged and no rejected writes, and checks linearizability."""
        for operation in self.acknowledged:
            self.check_acknowledged(operation)
        for operation in self.history.operations:
            if operation.ending in (Ending.NOTHING_DONE, Ending.REJECTED):
                check(
                    self._images.changes.written[operation.value] == 0,
                    f"{operation}: rejected, but in the committed log",
                )
        effects = self._images.changes.effects
        problem = self.history.problem(
            {topic: effects[topic] for topic in effects if topic not in self.other_topics}
        )
        check(problem is None, f"the history is not linearizable: {problem}")
