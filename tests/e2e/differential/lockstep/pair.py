"""Lets both controllers decide a step, notes their differences, and continues both from one side's records."""

import random
from collections.abc import Callable, Sequence
from functools import partial
from itertools import takewhile
from typing import Any, Final

import attrs

from quorate.controller.engine.events import PortState
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import topics
from quorate.metadata.records import NO_LEADER
from tests.e2e.differential.comparison import (
    BALANCE_CHECK,
    EXPIRY,
    FAILOVER,
    UNCLEAN_CHECK,
    Difference,
    Event,
)
from tests.e2e.differential.lockstep import marks
from tests.e2e.differential.lockstep.decision import (
    Decision,
    State,
    differences,
    kafkas_decision,
    quorates_decision,
)
from tests.e2e.differential.lockstep.oracle import Answer, Command, Oracle
from tests.e2e.differential.lockstep.stepped import Leader, Quorum
from tests.e2e.differential.lockstep.tally import Tally
from tests.e2e.differential.outcomes import RESPONSE
from tests.e2e.differential.side import by_topic
from tests.e2e.differential.steps.lifecycle import REGISTRATION

_TASKS: Final = {
    EXPIRY: Command.EXPIRE,
    BALANCE_CHECK: Command.BALANCE,
    UNCLEAN_CHECK: Command.ELECT_UNCLEANLY,
    FAILOVER: Command.ELECT_UNCLEANLY,  # a new Quorate leader runs that check at once, and Kafka's does it later
}


@attrs.define(kw_only=True)
class Pair:
    quorum: Quorum
    oracle: Oracle
    tally: Tally
    rng: random.Random
    kafkas_share: float
    """How often Kafka's records count if the two differ."""
    port_state: Callable[[int], PortState]
    state: State
    leader: Leader = attrs.field(init=False)

    def fail_over(self, *, from_snapshot: bool) -> None:
        """Starts a new leadership on both sides. Quorate's always loads an image."""
        if from_snapshot:
            self.oracle.load(self.state.image, self.quorum.settings)
        self.oracle.activate()
        self.leader = Leader(self.quorum, self.state.image, self.port_state)
        self.state = State(self.leader.image)
        self.tally.counts.update(failovers=1, snapshots=int(from_snapshot))
        self.step(Event(FAILOVER), lambda: None, may_follow_kafka=False)

    def step(self, event: Event, act: Callable[[], int | None], *, may_follow_kafka: bool = True) -> None:
        """`act` makes the event happen to Quorate's leader, and returns the token of a request."""
        offset = self.leader.log_end
        self._ask_kafka(event, offset)
        self._compare(event, self._ask_quorate(act), offset, may_follow_kafka=may_follow_kafka)

    def step_together(self, events: Sequence[Event], submit: Callable[[Event], int]) -> None:
        """Quorate gets the AlterPartition requests of several leaders in one turn, and Kafka gets them one by one."""
        leader = self.leader
        leader.now_ms += 1
        offset, batch_count, tokens = leader.log_end, len(leader.log), [*map(submit, events)]
        leader.settle()
        left = leader.records_since(batch_count)
        self.tally.counts["requests that were queued together"] += len(events)
        for event, token in zip(events, tokens, strict=True):
            records = left if token == tokens[-1] else [*takewhile(partial(_is_named, event.request), left)]
            left = left[len(records) :]
            ours = quorates_decision(records, self.state.after(records, offset), leader.responses.pop(token))
            self._ask_kafka(event, offset)
            self._compare(event, ours, offset, may_follow_kafka=False)
            offset += len(records)

    def _compare(self, event: Event, ours: Decision, offset: int, *, may_follow_kafka: bool) -> None:
        before = self.state
        theirs = kafkas_decision(self._kafkas_answer(event, ours, offset), before, offset, ours)
        unequal = differences(self.quorum.settings, event, before, ours, theirs)
        orders = marks.orders_for(event, before, ours.state) if unequal else {}
        is_marked = any(difference.subject in orders for difference in unequal)
        if is_marked:
            unequal = self._compare_in_orders(event, ours, offset, orders)
        self.tally.note_step(event, before, ours.state, unequal)
        if is_marked or theirs.exception is not None:
            self._continue_from(ours, offset, from_snapshot=True)
        elif may_follow_kafka and _has_other_state(unequal, theirs) and self.rng.random() < self.kafkas_share:
            self.tally.counts["steps that continued from Kafka's records"] += 1
            self._continue_from(theirs, offset)
            self.fail_over(from_snapshot=False)
        else:
            self._continue_from(ours, offset)

    def _ask_quorate(self, act: Callable[[], int | None]) -> Decision:
        leader = self.leader
        leader.now_ms += 1
        batch_count, token = len(leader.log), act()
        leader.settle()
        records = leader.records_since(batch_count)
        state = State(leader.image) if records else self.state
        return quorates_decision(records, state, None if token is None else leader.responses.pop(token))

    def _ask_kafka(self, event: Event, offset: int) -> None:
        if event.request is None:
            self.oracle.start_task(_TASKS[event.name], event.broker)
        else:
            self.oracle.ask(event.request, offset)

    def _kafkas_answer(self, event: Event, ours: Decision, offset: int) -> Answer:
        answer = self.oracle.answer(event.request)
        is_duplicate = answer.error_code is ErrorCode.duplicate_broker_registration
        if event.name == REGISTRATION and is_duplicate and ours.error_code is ErrorCode.none:
            # Quorate does not wait for the session. It must then decide as Kafka does after that wait.
            self.tally.counts["registrations within a session"] += 1
            self.oracle.forget_session(event.broker)
            self._ask_kafka(event, offset)
            return self.oracle.answer(event.request)
        return answer

    def _compare_in_orders(
        self, event: Event, ours: Decision, offset: int, orders: marks.Orders
    ) -> list[Difference]:
        """Asks Kafka again, with the replicas in these orders."""
        self.tally.counts["decisions that a mark may have changed"] += 1
        before = marks.reordered(self.state, orders)
        self.oracle.load(before.image, self.quorum.settings)
        self.oracle.activate()
        self._ask_kafka(event, offset)
        answer = self._kafkas_answer(event, ours, offset)
        if event.name in (FAILOVER, "IncrementalAlterConfigs"):  # Quorate follows the marks at once
            self.oracle.replay(answer.values, offset)
            elections = _preferred_elections(before, ours.state, orders)
            self.oracle.ask(elections, offset)
            answer = answer._replace(values=answer.values + self.oracle.answer(elections).values)
        ours = attrs.evolve(ours, state=marks.reordered(ours.state, orders))
        return differences(
            self.quorum.settings, event, before, ours, kafkas_decision(answer, before, offset, ours)
        )

    def _continue_from(self, decision: Decision, offset: int, *, from_snapshot: bool = False) -> None:
        self.state = decision.state
        if from_snapshot:
            self.oracle.load(self.state.image, self.quorum.settings)
            self.oracle.activate()
            self.leader.expire_session(None)  # Kafka's new managers know no sessions of fenced brokers
        else:
            self.oracle.replay(decision.values, offset)


def _is_named(request: Any, record: Any) -> bool:
    """Tells whether an AlterPartition request names the record's partition."""
    return any(
        (topic.topic_id, partition.partition_index) == (record.topic_id, record.partition_id)
        for topic in request.topics
        for partition in topic.partitions
    )


def _has_other_state(unequal: list[Difference], theirs: Decision) -> bool:
    """Without records, Kafka's decision only leaves a repair undone, which Quorate would offer again and again."""
    return bool(theirs.values) and any(difference.subject != RESPONSE for difference in unequal)


def _preferred_elections(before: State, after: State, orders: marks.Orders) -> Any:
    leaders = {key: (before.partitions[key].leader, after.partitions[key].leader) for key in orders}
    moved = [key for key, (old, new) in leaders.items() if old != new and NO_LEADER not in (old, new)]
    entries = tuple(
        topics.TopicPartitions(topic=name, partitions=tuple(key.partition for key in keys))
        for name, keys in by_topic(moved)
    )
    return topics.ElectLeadersRequest(election_type=0, topic_partitions=entries, timeout_ms=60_000)
