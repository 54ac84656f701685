"""Changes the order of a partition's replicas, which decides who wins an election.

ElectLeaders cannot name a leader, so a demotion and a longest-log election both reorder first. That is a reassignment
to the same brokers. It completes at once, so it needs neither the throttle nor the waiting of `run`.

A reassignment has no compare-and-set, and a broker's metadata can be stale. An outdated order would copy or delete
replicas, so each batch is checked before and after its request.
"""

from collections.abc import Callable, Collection, Mapping
from typing import Final

import attrs
import trio

from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.reader import read_partitions
from quorate.admin.client.reassignments import read_reassignments
from quorate.admin.client.results import ItemError, check_items
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.metadata.command_errors import TimedOut
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.procedures.replicas.checks import broker_names, partition_names
from quorate.procedures.replicas.disks import read_cordons
from quorate.procedures.replicas.reading import Replicas, read_replicas
from quorate.procedures.replicas.requests import reassign
from quorate.procedures.replicas.unlisted import BrokerStatus, read_unlisted

REASSIGNING: Final = "it is being reassigned"
_CHANGED: Final = "its replicas have just changed"
_BATCH_SIZE: Final = 1_000
_CORDON_TIMEOUT_MS: Final = 2_000
"""The timeout for reading cordons. It is short, because the broker that is being demoted may hang."""
_FIRST_PAUSE_S: Final = 0.05
_LONGEST_PAUSE_S: Final = 2.0


async def reorder(session: Session, orders: Assignments) -> dict[TopicPartition, str]:
    """Sets these replica orders. Returns the reason for each partition whose order was not set."""
    failures: dict[TopicPartition, str] = {}
    for batch in in_parts(sorted(orders), _BATCH_SIZE):
        current = await read_replicas(session, (topic for topic, _ in batch))
        failures |= {
            topic_partition: reason
            for topic_partition in batch
            if (reason := _conflict(current, topic_partition, orders[topic_partition]))
        }
        targets = {
            topic_partition: orders[topic_partition]
            for topic_partition in batch
            if topic_partition not in failures
        }
        if targets:
            errors = await _reassign_without_resizing(session, targets)
            failures |= {topic_partition: error.text() for topic_partition, error in errors.items()}
            failures |= dict.fromkeys(await _cancel_copying(session, targets), _CHANGED)
    return failures


async def predict_failures(session: Session, orders: Assignments) -> dict[TopicPartition, str]:
    """Returns the failures that `reorder` would report, for a dry run."""
    if not orders:
        return {}
    current = await read_replicas(session, (topic for topic, _ in orders))
    brokers = await read_brokers(session)
    unlisted = await read_unlisted(session, brokers, (id for order in orders.values() for id in order))
    all_unregistered = {id for id, status in unlisted.items() if status is BrokerStatus.UNREGISTERED}
    short_timeout_session = attrs.evolve(session, timeout_ms=min(session.timeout_ms, _CORDON_TIMEOUT_MS))
    disks = await read_cordons(short_timeout_session, brokers.running_with_data)
    all_cordoned = {id for id, directories in disks.items() if directories.is_cordoned}
    failures = {}
    for topic_partition, order in orders.items():
        if reason := _conflict(current, topic_partition, order):
            failures[topic_partition] = reason
        elif unregistered := all_unregistered.intersection(order):
            failures[topic_partition] = f"broker {broker_names(unregistered)} is not registered"
        elif cordoned := all_cordoned.intersection(order):
            failures[topic_partition] = f"broker {broker_names(cordoned)} is cordoned"
    return failures


async def wait_until_visible(
    session: Session,
    topic_partitions: Collection[TopicPartition],
    is_visible: Callable[[TopicPartition, Partition], bool],
) -> Mapping[TopicPartition, Partition]:
    """Waits until Metadata shows an accepted change of these partitions, and returns those that still exist.

    Raises:
        TimedOut: it does not within the session's timeout.
    """
    if not topic_partitions:
        return {}
    deadline_s = trio.current_time() + session.timeout_ms / 1000
    pause_s = _FIRST_PAUSE_S
    while True:
        partitions = await read_partitions(session, (topic for topic, _ in topic_partitions))
        existing = {
            topic_partition: partitions[topic_partition]
            for topic_partition in topic_partitions
            if topic_partition in partitions
        }
        pending = [
            topic_partition
            for topic_partition, partition in existing.items()
            if not is_visible(topic_partition, partition)
        ]
        if not pending:
            return existing
        if trio.current_time() >= deadline_s:
            raise TimedOut(
                "The controller has accepted the change, but the metadata does not show it.",
                where=partition_names(sorted(pending)),
                why="the broker that responds lags behind, or the partitions have changed again",
                remedy="check `quorate topics describe`, and repeat the command",
            )
        await trio.sleep(pause_s)
        pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)


def _conflict(current: Replicas, topic_partition: TopicPartition, order: tuple[int, ...]) -> str | None:
    if topic_partition not in current.partitions:
        return "its topic has just been deleted"
    if topic_partition in current.ongoing:
        return REASSIGNING
    return None if {*current.partitions[topic_partition].replicas} == {*order} else _CHANGED


async def _reassign_without_resizing(
    session: Session, targets: Assignments
) -> dict[TopicPartition, ItemError]:
    """Reassigns partitions, and asks the controller to reject a change of the replication factor (Kafka 4.1+)."""
    try:
        return await reassign(session, targets, may_resize=False)
    except RequestRejected as rejection:
        if rejection.code is not ErrorCode.unsupported_version:
            raise
    return await reassign(session, targets)


async def _cancel_copying(session: Session, targets: Assignments) -> list[TopicPartition]:
    """Cancels the reassignments to these targets that did not complete at once, and returns their partitions."""
    current = Replicas(partitions={}, ongoing=await read_reassignments(session))
    copying = [
        topic_partition
        for topic_partition in current.ongoing
        if current.target(topic_partition) == targets.get(topic_partition)
    ]
    if copying:
        errors = await reassign(session, dict.fromkeys(copying))
        remedy = "the replicas changed during this command: check `quorate partitions reassign list`"
        check_items("kept on the same brokers", [*errors.values()], len(copying), remedy)
    return copying
