"""Implements the controller's state machine in ZooKeeper mode. It queues requests and broker changes, and runs the
KRaft controller's handlers on them in batches, called turns, against an image read from znodes (pure).

    submitted ─▶ queue ──turn──▶ handler(context) ─▶ records ─▶ replay on the newest image ─▶ steps ─▶ writes to znodes
                                                     response ─▶ waits ──written──▶ sent

One turn is in progress at a time. It produces an uncommitted image. Once all of it is written, that image becomes
current and the responses are sent. If a write fails, this object is dropped, and the metadata is read again from
ZooKeeper.

No broker sessions are kept here, and no broker is fenced: a broker is registered while its znode exists, with the czxid
as its broker epoch.
"""

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

import attrs

from quorate.controller.engine.counters import Counters
from quorate.controller.engine.events import Fault
from quorate.controller.engine.faults import Situation
from quorate.controller.engine.operations import Handled, Operations, Outcome
from quorate.controller.engine.requests import OutboundResponse, PendingRequest, RequestQueue
from quorate.controller.engine.sessions import BrokerSessions
from quorate.controller.engine.tasks import Task
from quorate.controller.handlers import isr
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.cost import LONG_REQUEST_COST
from quorate.controller.handlers.policy_checks import NO_POLICIES, Policies
from quorate.controller.handlers.result import ControllerResult
from quorate.controller.handlers.table import HANDLERS
from quorate.metadata.errors import check
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.image.changes import Changes
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.unclean import UncleanElection
from quorate.metadata.protocol.brokers import (
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
    ControllerRegistrationRequest,
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
)
from quorate.metadata.protocol.coordinators import InitProducerIdRequest
from quorate.metadata.protocol.features import UpdateFeaturesRequest
from quorate.metadata.protocol.table import APIS
from quorate.metadata.records import AnyDataRecord, RegisterBrokerRecord
from quorate.zookeeper.kafka_znodes.limits import ZnodeLimits, reject_unwritable
from quorate.zookeeper_mode.controller_config import ZooKeeperControllerConfig

MAX_OPERATIONS_PER_TURN: Final = 128
MAX_RECORDS_PER_TURN: Final = 5_000
"""Requests beyond either limit wait for the next turn: the first caller of a turn waits until all of it is written."""

NOT_IN_ZOOKEEPER: Final = (
    BrokerRegistrationRequest,
    BrokerHeartbeatRequest,
    ControllerRegistrationRequest,
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
    UpdateFeaturesRequest,
    InitProducerIdRequest,
)
"""Requests that only a KRaft controller handles. Here ZooKeeper keeps registrations and sessions, and
inter.broker.protocol.version replaces metadata.version. Brokers hold no messages, so there are no producers."""

WRITE_REQUESTS: Final = frozenset(
    kind
    for kind in HANDLERS
    if kind not in NOT_IN_ZOOKEEPER and APIS[kind.api_key].forwardable  # type: ignore[attr-defined]
)
"""The write requests that this controller handles: those of clients. Brokers that store messages would need more."""


_NEVER_MS: Final = 2**60


@attrs.frozen(kw_only=True)
class Step:
    """The effect of one operation: the image before it, the image after it, and their difference."""

    before: MetadataImage
    after: MetadataImage
    changes: Changes
    unclean_elections: Sequence[UncleanElection] = ()


@attrs.frozen(kw_only=True)
class Turn:
    """A batch of operations, to be written in this order."""

    image: MetadataImage
    """The image that becomes current once the whole turn is written."""
    steps: tuple[Step, ...]
    responses: tuple[OutboundResponse, ...]
    """Sent once the turn is written and this broker is confirmed to be still the controller."""
    waiting: tuple[PendingRequest, ...]
    """The requests of `responses`, in the same order."""
    notes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    faults: tuple[Fault, ...] = ()


@attrs.define
class _Unwritten:
    """The steps of the turn in progress, and the image after them."""

    image: MetadataImage
    epoch: int
    steps: list[Step] = attrs.Factory(list)

    @property
    def next_offset(self) -> Offset:
        return Offset(self.image.offset + 1)

    def add(
        self,
        records: Sequence[AnyDataRecord],
        *,
        atomic: bool,
        wall_ms: int,
        validate: Callable[[MetadataImage, MetadataImage, Changes], None] | None = None,
    ) -> Sequence[MetadataDelta]:
        """Makes one step of an operation's records, atomic or not, unless `validate` raises."""
        if not records:
            return ()
        delta = MetadataDelta(self.image)
        delta.replay_all(records)
        end = Provenance(offset=self.image.offset + len(records), epoch=self.epoch, append_time_ms=wall_ms)
        step = Step(
            before=self.image,
            after=delta.apply(end),
            changes=delta.changes(),
            unclean_elections=delta.unclean_elections,
        )
        if validate is not None:
            validate(step.before, step.after, step.changes)
        self.steps.append(step)
        self.image = step.after
        return (delta,)


class ZooKeeperCore(Operations[_Unwritten]):
    """Turns requests into metadata changes, from one load of the metadata to the next. It has no clock and no
    ZooKeeper session.
    """

    def __init__(
        self,
        *,
        config: ZooKeeperControllerConfig,
        cluster_id: str,
        rng: random.Random,
        image: MetadataImage,
        epoch: int,
        now_ms: int,
        policies: Policies = NO_POLICIES,
        counters: Counters | None = None,
    ) -> None:
        """`image`: read from the znodes. `epoch`: the controller epoch."""
        super().__init__(
            _Unwritten(image, epoch),
            BrokerSessions(_NEVER_MS),
            epoch=Epoch(epoch),
            config=attrs.evolve(config, max_idle_interval_ms=0),  # no NoOps: there is no log
            cluster_id=cluster_id,
            rng=rng,
            policies=policies,
            counters=counters or Counters(),
            now_ms=now_ms,
        )
        self.image = image
        """The last image that is written to ZooKeeper."""
        self.limits = ZnodeLimits(config.password_encoder_secret, config.jute_maxbuffer)
        self._validate = partial(reject_unwritable, limits=self.limits, when="In ZooKeeper mode")
        self._live: Mapping[NodeId, RegisterBrokerRecord] | None = None
        self._single_retries = RequestQueue()
        self._turn: Turn | None = None

    @property
    def queue_length(self) -> int:
        return len(self.queue) + len(self._single_retries)

    # ---- events ------------------------------------------------------------------------------------------

    def submit(self, pending: PendingRequest) -> OutboundResponse | None:
        """Queues a request; returns a response if it is rejected at once."""
        if self.queue.is_full(self._config.max_queued_requests):
            self.counters.requests_over_limit += 1
            return pending.reject_for(Situation.TOO_BUSY)
        self.queue.append(pending)
        return None

    def set_live_brokers(self, live: Mapping[NodeId, RegisterBrokerRecord]) -> None:
        """Sets the registrations of the brokers that have a znode now. A later turn applies them."""
        self._live = live

    def retry_singly(self, waiting: Sequence[PendingRequest]) -> None:
        """Retries requests after a turn of which nothing was written. Each gets its own turn, so that the one that
        cannot be written does not fail the others."""
        for pending in waiting:
            self._single_retries.append(pending)

    def next_deadline_ms(self, now_ms: int) -> int:
        """When the next turn is due: now if requests wait."""
        if self.queue or self._single_retries or self._live is not None:
            return now_ms
        return self.tasks.next_deadline_ms(now_ms)

    def turn(self, now_ms: int, wall_ms: int) -> Turn | None:
        """Runs the due tasks and the queued requests, and stops before a long request.

        Returns None if there was nothing to run. Otherwise `written` must be called before the next turn.
        """
        check(self._turn is None, "a turn is already in progress")
        outcome = Outcome(now_ms, wall_ms)
        waiting: list[PendingRequest] = []
        if self._single_retries:
            if self.cost(self._single_retries.first) <= LONG_REQUEST_COST:
                waiting.append(self._run(self._single_retries.popleft(), outcome))
        else:
            self.run_tasks(self._broker_tasks(), outcome)
            self.run_tasks(self.tasks.due(self.uncommitted.image, now_ms), outcome)
            while self.queue and outcome.has_room(MAX_OPERATIONS_PER_TURN, MAX_RECORDS_PER_TURN):
                if (cost := self.cost(self.queue.first)) > LONG_REQUEST_COST:
                    break
                outcome.cost += cost
                waiting.append(self._run(self.queue.popleft(), outcome))
        return self._end_turn(outcome, waiting) if outcome.operations else None

    def long_turn(self, now_ms: int, wall_ms: int) -> Callable[[], Turn] | None:
        """Returns a function that runs the next request, if that is too long for the event loop.

        The function may run in another thread while requests are submitted.
        """
        check(self._turn is None, "a turn is already in progress")
        queue = self._single_retries or self.queue
        if not queue or self.cost(queue.first) <= LONG_REQUEST_COST:
            return None
        pending, outcome = queue.popleft(), Outcome(now_ms, wall_ms)
        return lambda: self._end_turn(outcome, [self._run(pending, outcome)])

    def _end_turn(self, outcome: Outcome, waiting: Sequence[PendingRequest]) -> Turn:
        self.counters.records_appended += outcome.records
        steps, self.uncommitted.steps = self.uncommitted.steps, []
        self._turn = Turn(
            image=self.uncommitted.image,
            steps=tuple(steps),
            responses=tuple(outcome.responses),
            waiting=tuple(waiting),
            notes=tuple(outcome.notes),
            warnings=tuple(outcome.warnings),
            faults=tuple(outcome.faults),
        )
        return self._turn

    def written(self, turn: Turn) -> None:
        """Makes the turn's image current, once all of it is in ZooKeeper."""
        check(turn is self._turn, "another turn is in progress")
        self._turn = None
        self.image = turn.image
        self.counters.batches_appended += bool(turn.steps)

    def leave(self) -> tuple[OutboundResponse, ...]:
        """Rejects all queued requests with NOT_CONTROLLER when the controller resigns, and returns the responses."""
        waiting = (*self._single_retries.take_all(), *self.queue.take_all())
        return tuple(pending.reject_for(Situation.NOT_ACTIVE) for pending in waiting)

    def hand_over(self, successor: ZooKeeperCore) -> None:
        """Moves the queued requests to the new core after a reload in the same controller epoch."""
        successor.retry_singly(self._single_retries.take_all())
        for pending in self.queue.take_all():
            successor.queue.append(pending)

    # ---- operations --------------------------------------------------------------------------------------

    def _run(self, pending: PendingRequest, outcome: Outcome) -> PendingRequest:
        """Runs a request, and returns it."""
        if pending.deadline_ms <= outcome.now_ms:
            outcome.operations += 1
            outcome.responses.append(self.expire(pending))
        else:
            outcome.responses.append(self.run_request(pending, outcome))
        return pending

    def _handle(self, context: Context, request: Any) -> Handled:
        result = HANDLERS[type(request)](context, request)
        return result, self.uncommitted.add(
            result.records, atomic=result.atomic, wall_ms=context.wall_ms, validate=self._validate
        )

    def _broker_tasks(self) -> Iterator[Task]:
        """Makes the registrations match the brokers' znodes. Each task runs before the next is chosen."""
        live, self._live = self._live, None
        if live is None:
            return
        registered = self.uncommitted.image.cluster.brokers
        for broker_id in sorted(registered):
            if broker_id not in live or live[broker_id].broker_epoch != registered[broker_id].epoch:
                yield Task(f"unregistering broker {broker_id}", partial(_change, isr.unregister, broker_id))
        for broker_id in sorted(live):
            if self.uncommitted.image.cluster.broker(broker_id) is None:
                yield Task(f"registering broker {broker_id}", partial(_register, live[broker_id]))
                yield Task(f"unfencing broker {broker_id}", partial(_change, isr.unfence, broker_id))


def _register(record: RegisterBrokerRecord, _: Context) -> ControllerResult[None]:
    return ControllerResult([attrs.evolve(record, fenced=True)], None)


def _change(
    transition: Callable[[Context, BrokerRegistration], isr.BrokerChange], broker_id: NodeId, context: Context
) -> ControllerResult[None]:
    """Changes the state of a broker, and with it the leaders and ISRs of its partitions."""
    broker = context.broker(broker_id)
    change = isr.NO_CHANGE if broker is None else transition(context, broker)
    return ControllerResult(change.records, None, atomic=False, more_partitions_of=change.more_partitions_of)
