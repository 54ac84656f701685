"""Handles missing brokers in an offline migration (pure). It removes those named in --lost-broker from replica
assignments and ISRs, reports the resulting data loss, and reports other brokers that are offline.

A partition without a leader cannot be reassigned in either mode, so the migration itself must remove them.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final

import attrs

from quorate.disks.kafka_disks.coordinator_logs import OFFSETS, TRANSACTIONS
from quorate.metadata.findings import Category
from quorate.metadata.records import PartitionRecord, TopicRecord
from quorate.procedures.offline_migration.leaders import Copy
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.issues import FindingCollector
from quorate.zookeeper.kafka_znodes.reading import Reading

_CONTENTS: Final = {OFFSETS: "offsets of groups", TRANSACTIONS: "states of transactions"}


def lost_broker_advice(id: int) -> str:
    return f"If its disks are permanently lost, add --lost-broker {id}, which lists what that costs"


def check_lost(
    reading: Reading, lost: Collection[int], alive: Collection[int], issues: FindingCollector
) -> None:
    """Validates the lost brokers, and warns about their data. `alive` has the brokers that run or have an
    inventory.
    """
    for id in sorted(lost):
        if id in alive or id not in reading.assigned:
            message = f"It is declared lost, but it {'is there' if id in alive else 'has no replicas'}"
            issues.block(Category.BROKERS, f"broker {id}", "not-lost", message, "Check --lost-broker")
        else:
            message = f"Its replicas ({reading.assigned[id]:,} in total) are removed, so each partition has one fewer"
            remedy = "Add replicas after the move: below min.insync.replicas, producers fail. Never start that broker"
            issues.warn(Category.BROKERS, f"broker {id}", "lost-broker", message, remedy)
    for topic, state in _partitions(reading) if lost else ():
        where, what = paths.state(topic, state.partition_id), _CONTENTS.get(topic, "messages")
        if all(id in lost for id in state.replicas):
            message = f"All its {what} are lost: it begins again at offset 0, on another broker"
            issues.warn(
                Category.PARTITIONS, where, "lost-partition", message, "Reset the offsets of its consumers"
            )
        elif all(id in lost for id in state.isr):
            message = f"Its newest {what} are lost: it continues from the best replica that was out of sync"
            issues.warn(
                Category.PARTITIONS, where, "lost-tail", message, "Reset the offsets of its consumers"
            )


def check_absent(reading: Reading, lost: Collection[int], issues: FindingCollector) -> None:
    """Reports the offline brokers of a running cluster. It is a blocker if a partition has no live in-sync replica."""
    absent = reading.assigned.keys() - reading.brokers.keys() - set(lost) if reading.brokers else set[int]()
    needed: Counter[int] = Counter()
    for _, state in _partitions(reading) if absent else ():
        if reading.brokers.keys().isdisjoint(state.isr):
            needed.update(state.isr)
    for id in sorted(absent):
        path = f"{paths.BROKER_IDS}/{id}"
        if needed[id]:
            message = f"Broker {id} does not run, and no running broker is in sync for {needed[id]:,} of its partitions"
            remedy = (
                f"Start it, or make sure before the stop that `inspect` can read its disks. "
                f"{lost_broker_advice(id)}"
            )
            issues.block(Category.BROKERS, path, "missing-broker", message, remedy)
        else:
            message = f"Broker {id} has replicas and does not run: `convert` needs its inventory too"
            issues.warn(Category.BROKERS, path, "missing-broker", message, lost_broker_advice(id))


def without_lost(
    state: PartitionRecord, lost: Collection[int], copies: Mapping[int, Copy], others: list[int]
) -> PartitionRecord:
    """Returns a partition's state without the lost brokers.

    `copies` includes unassigned replicas on any disk. `others` lists the remaining brokers, and must not be empty.

    If a replica is lost, any reassignment ends and keeps the surviving replicas, because its target may be lost.
    """
    replicas = tuple(id for id in state.replicas if id not in lost)
    if replicas == state.replicas:
        return state
    isr = tuple(id for id in state.isr if id not in lost)
    if not isr:
        holders = [id for id in replicas or others if id in copies]
        fallback = replicas[0] if replicas else others[state.partition_id % len(others)]
        isr = (max(holders, key=lambda id: copies[id].position, default=fallback),)
    replicas = replicas or isr
    return attrs.evolve(
        state,
        replicas=replicas,
        isr=isr,
        adding_replicas=(),
        removing_replicas=(),
        directories=state.directories[: len(replicas)],
    )


def _partitions(reading: Reading) -> list[tuple[str, PartitionRecord]]:
    return [
        (first.name, record)
        for batch in reading.batches
        if isinstance(first := batch.records[0], TopicRecord)
        for record in batch.records
        if isinstance(record, PartitionRecord)
    ]
