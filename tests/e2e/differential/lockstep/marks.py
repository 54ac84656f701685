"""Puts the replicas into an order in which Kafka must choose the leaders that Quorate chose because of a mark.

Kafka ignores `leads.last`, and follows the order of the replicas. So a mark may change which candidate leads, and
nothing else.
"""

from collections.abc import Mapping, Sequence

import attrs

from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.writer import image_records
from quorate.metadata.records import PartitionRecord
from tests.e2e.differential.comparison import Event
from tests.e2e.differential.lockstep.decision import State
from tests.e2e.differential.side import Key

Orders = Mapping[Key, Sequence[int]]


def marked_last(replicas: Sequence[int], state: State) -> tuple[int, ...]:
    return tuple(sorted(replicas, key=state.image.configs.guardrails.leads_last.__contains__))


def orders_for(event: Event, before: State, after: State) -> Orders:
    """Returns an order for each partition on a marked broker: a new leader first, and marked brokers last.

    A reassignment brings its own order.
    """
    marked = before.image.configs.guardrails.leads_last | after.image.configs.guardrails.leads_last
    return {
        key: _new_leader_first(marked_last(old.replicas, after), old, after.partitions[key])
        for key, old in before.partitions.items()
        if key in after.partitions and marked.intersection(old.replicas) and not event.target_of(key)
    }


def _new_leader_first(
    replicas: Sequence[int], old: PartitionRegistration, new: PartitionRegistration
) -> list[int]:
    return sorted(replicas, key=lambda replica: replica != new.leader or replica == old.leader)


def reordered(state: State, orders: Orders) -> State:
    records = []
    for record in image_records(state.image):
        if isinstance(record, PartitionRecord):
            order = orders.get(Key(state.topic_name(record.topic_id), record.partition_id))
            if order is not None:
                records.append(_in_order(record, order))
    return state.after(records, state.image.offset + 1 - len(records))


def _in_order(record: PartitionRecord, order: Sequence[int]) -> PartitionRecord:
    directories = dict(zip(record.replicas, record.directories, strict=True))
    replicas = tuple(replica for replica in order if replica in directories)
    return attrs.evolve(record, replicas=replicas, directories=tuple(map(directories.get, replicas)))
