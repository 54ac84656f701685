"""Checks a quorum recovery with --brokers-running: each serving Kafka broker must be able to follow the chosen
metadata log. It also lists the risks to their partitions for the report (pure).

The command changes no partition. The first controller does, once it knows who really runs (`handlers.absence`).
"""

from collections.abc import Iterator, Mapping

import attrs

from quorate.controller.handlers import absence, migration_guard, recovery
from quorate.controller.handlers.partition_change import awaits_any_member
from quorate.controller.wording import listed
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import NO_LEADER
from quorate.procedures.recovery.attempts import OFFSETS_SKIPPED, abandoned_at, is_later
from quorate.procedures.recovery.missing_brokers import check_named_once
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind
from quorate.raft.core.safeguards.recovery_ids import EPOCHS_SKIPPED

_STOP_BROKERS_REMEDY = "stop the brokers, and recover with an --inventory of each instead (docs/recovery.md)"
_WHILE_LEADERS_ARE_ALONE = {
    "acks=all": "producers get NOT_ENOUGH_REPLICAS and retry. With min.insync.replicas=1, one disk acknowledges",
    "duplicates": "a retry can store a message twice outside transactions, even with librdkafka's idempotence",
    "restarts": "stop no broker until `quorum check-recovery` passes",
    "a leader that crashes": "its partitions stay offline until `partitions recover` has compared the logs",
    "a broker that does not answer": "it counts as absent, and its partitions stay offline",
}


@attrs.frozen(kw_only=True)
class Running:
    """The inputs of a recovery with running brokers: their metadata log ends, and which are absent or lost."""

    chosen_start: int
    """The first offset of the chosen log."""
    log_ends: Mapping[int, OffsetAndEpoch]
    """Where each broker's metadata log ends, by the broker's id."""
    absent_brokers: frozenset[int] = frozenset()
    lost_brokers: frozenset[int] = frozenset()

    def checked_brokers(self, copy: MetadataImage, end: OffsetAndEpoch) -> tuple[int, ...]:
        """Returns the Kafka brokers that keep serving.

        Raises:
            Refused: the copy, which ends at `end`, may lack what one of them has acted on.
        """
        check_named_once(copy, self.absent_brokers, self.lost_brokers)
        _check_may_be_served(copy)
        running = sorted(_serving_brokers(copy) - self.absent_brokers - self.lost_brokers)
        if missing := [broker for broker in running if broker not in self.log_ends]:
            raise Refused(
                f"There is no readable metadata log of broker {listed(missing)}.",
                why="it was serving, and may have acted on records that the given logs lack",
                remedy="copy its meta.properties and __cluster_metadata-0 into an empty directory, and name that too.\n"
                f"If you cannot reach it, add --absent-broker {missing[0]}.\n"
                f"If it has stopped and its disks are permanently lost, add --lost-broker {missing[0]}",
            )
        if not running:
            raise _no_running_broker_error(copy)
        for broker_id in running:
            self._check_can_follow(broker_id, copy, end)
        return tuple(running)

    def _check_can_follow(self, broker_id: int, copy: MetadataImage, end: OffsetAndEpoch) -> None:
        broker_end = self.log_ends[broker_id]
        if is_later(broker_end, end):
            raise Refused(
                f"Broker {broker_id} is ahead of the chosen log.",
                why=f"its metadata log ends at {broker_end}, and the chosen one at {end}",
                remedy=f"recover from its log. To go back to older metadata, {_STOP_BROKERS_REMEDY}",
            )
        if abandoned_at(copy, broker_end) is not None or self._ends_in_gap(broker_end, end):
            raise Refused(
                f"Broker {broker_id} has records that an earlier recovery has left behind.",
                why="other brokers have followed that recovery, so no log has all that the brokers have acted on",
                remedy=f"{_STOP_BROKERS_REMEDY}.\nTo keep those records, name its log with --from",
            )
        if copy.cluster.broker(broker_id) is None:
            raise Refused(
                f"Broker {broker_id} is not registered in the chosen log, so it cannot go on serving.",
                remedy=f"choose a broker's log with --from, or add --absent-broker {broker_id} and restart it",
            )

    def _ends_in_gap(self, broker_end: OffsetAndEpoch, end: OffsetAndEpoch) -> bool:
        """Detects a log that ends in the offsets that an earlier recovery skipped.

        A log in Kafka's record format has no record of that recovery.
        """
        source_end = self.chosen_start - OFFSETS_SKIPPED
        return (
            end.epoch - broker_end.epoch >= EPOCHS_SKIPPED
            and 0 < source_end < broker_end.offset < self.chosen_start
        )


def _no_running_broker_error(copy: MetadataImage) -> Refused:
    registered = copy.cluster.brokers.values()
    if registered and all(broker.is_lightweight for broker in registered):
        return Refused(
            "--brokers-running is only for Kafka brokers.",
            why="this cluster has only lightweight brokers, which follow a recovered quorum by themselves",
            remedy="leave them running, and repeat the command without --brokers-running "
            "(docs/recovery.md#recover-with-lightweight-brokers)",
        )
    return Refused(
        "No Kafka broker is left running.",
        why="the log shows none as serving, apart from those that you have named as absent or lost",
        remedy="stop the Kafka brokers, and take an inventory of each with `quorate storage inspect`. Then repeat "
        "the command with the inventories instead of --brokers-running (docs/recovery.md#recover-with-stopped-brokers)",
    )


def _check_may_be_served(copy: MetadataImage) -> None:
    if recovery.holds_kafka_brokers(copy) or absence.holds_absent_brokers(copy):
        why = "it comes from a backup that was not compared with the disks of all brokers"
    elif migration_guard.is_migrating(copy) or migration_guard.is_handed_back(copy):
        why = "it is in a migration from ZooKeeper, which has the partitions' epochs too"
    else:
        return
    raise Refused("This log cannot be served to running brokers.", why=why, remedy=_STOP_BROKERS_REMEDY)


def _serving_brokers(copy: MetadataImage) -> set[int]:
    """Returns the Kafka brokers that are unfenced, still lead a partition, or were absent in an earlier recovery."""
    registered = copy.cluster.brokers.values()
    serving = {*copy.absent_brokers, *(broker.id for broker in registered if not broker.fenced)}
    for topic in copy.topics:
        for _, partition in topic.partitions():
            if partition.leader != NO_LEADER or awaits_any_member(partition):
                serving.add(absence.last_leader(partition))
    return serving - {broker.id for broker in registered if broker.is_lightweight}


def running_remarks(image: MetadataImage, running: Running) -> Iterator[RecoveryRisk]:
    """Yields remarks on how the first controller will change the partitions while the brokers keep running."""
    for subject, text in _WHILE_LEADERS_ARE_ALONE.items():
        yield RecoveryRisk(RemarkKind.LEADER_ALONE, subject, text)
    for topic in sorted(image.topics, key=lambda topic: topic.name):
        for index, before in topic.partitions():
            name = f"{topic.name}-{index}"
            complete = absence.complete_replicas(before)
            if complete and running.lost_brokers.issuperset(complete):
                text = (
                    "only lost brokers were in sync, so its newest messages may be LOST. If it stays without a "
                    "leader, run `quorate partitions elect-leaders --election-type unclean --longest-log`"
                )
                yield RecoveryRisk(RemarkKind.LOST_BROKER, name, text)
            elif absence.last_leader(before) in running.lost_brokers:
                former = absence.with_safe_isr(image, before).isr
                yield RecoveryRisk(RemarkKind.FORMER_ISR, name, f"one of {list(former)} will lead")
