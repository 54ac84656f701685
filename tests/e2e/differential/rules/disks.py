"""The rules for replicas whose directories have failed, are missing or have changed."""

from typing import Final

from quorate.metadata.records import NO_LEADER, RECOVERING
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import Effect
from tests.e2e.differential.rules.rule import (
    LAST_KNOWN,
    LISTS,
    REGISTRATIONS,
    PartitionRules,
    extra_records_of_kafka,
    is_elected_uncleanly,
    is_reassigning,
    is_untouched,
)
from tests.e2e.differential.steps.lifecycle import EARLY_RETURN

RULES: Final = PartitionRules()
_ASSIGNMENT: Final = "AssignReplicasToDirs"
STRAY_LEADER: Final = "A Kafka controller has left a leader that is not a replica"
_MISSING: Final = "A broker with an eligible replica restarts without one of its disks"


@RULES.add("replica that is assigned to a failed directory", Effect.EPOCHS)
def _assignment_takes_two_records(difference: Difference) -> bool:
    event = difference.event
    if event.name != _ASSIGNMENT:
        return False
    broker = difference.image.cluster.broker(event.broker)
    has_failed = not all(broker.has_online_directory(directory.id) for directory in event.request.directories)
    return has_failed and extra_records_of_kafka(difference) in (1, 2)


@RULES.add("replica that is assigned to a failed directory", Effect.DIRECTORIES)
def _second_record_undoes_assignment(difference: Difference) -> bool:
    has_ended = difference.before.is_reassigning and not is_reassigning(difference.theirs)
    return has_ended and _assignment_takes_two_records(difference)


@RULES.add("A replica of an offline partition moves to a working directory", Effect.ONLY_QUORATE_LEADS)
def _new_directory_ends_outage(difference: Difference) -> bool:
    event = difference.event
    if event.name != _ASSIGNMENT or not difference.was_offline(event.broker):
        return False
    return difference.ours["leader"] == event.broker


@RULES.add(
    "A leader adds a replica to the ISR although its directory has failed",
    Effect.ONLY_QUORATE_LEADS,
    Effect.OTHER_LEADER,
    Effect.ONLY_QUORATE_KEEPS,
    Effect.REASSIGNMENT,
    *LISTS,
)
def _offline_replica_stays_in_sync(difference: Difference) -> bool:
    """Kafka may end a reassignment with it, and elects no eligible replica beside it."""
    removed = set(filter(difference.was_offline, difference.before.isr)).difference(difference.ours["isr"])
    is_kept = not removed.isdisjoint(difference.theirs["isr"])
    return is_kept or (bool(removed) and is_elected_uncleanly(difference.theirs, difference))


@RULES.add(
    "A leader adds a replica to the ISR although its directory has failed",
    Effect.ONLY_QUORATE_LEADS,
    Effect.OTHER_LEADER,
    Effect.ONLY_QUORATE_KEEPS,
)
def _offline_replica_allows_cancellation(difference: Difference) -> bool:
    before = difference.before
    survivors = set(before.isr).difference(before.adding_replicas)
    is_refused = difference.event.target_of(difference.subject) is None and is_untouched(
        difference.ours, difference
    )
    return is_refused and bool(survivors) and all(map(difference.was_offline, survivors))


@RULES.add(
    STRAY_LEADER,
    Effect.ONLY_QUORATE_LEADS,
    Effect.OTHER_LEADER,
    *LISTS,
    Effect.EPOCHS,
    only_kafka_leads="Without another candidate, the partition is then offline",
)
def _leader_is_no_replica(difference: Difference) -> bool:
    return difference.before.leader not in (NO_LEADER, *difference.before.replicas)


@RULES.add(
    "A Kafka controller has elected a leader in a failed directory",
    Effect.ONLY_QUORATE_LEADS,
    Effect.OTHER_LEADER,
    only_kafka_leads="The partition goes offline if no other replica can lead",
)
def _one_side_replaces_failed_leader(difference: Difference) -> bool:
    leader = difference.before.leader
    return difference.was_offline(leader) and leader in (
        difference.ours["leader"],
        difference.theirs["leader"],
    )


@RULES.add("A leader changes the ISR after its own directory has failed", Effect.RECOVERY)
def _successor_recovers_only_if_incomplete(difference: Difference) -> bool:
    before, ours = difference.before, difference.ours
    if difference.event.name != "AlterPartition" or not difference.was_offline(before.leader):
        return False
    is_complete = ours["leader"] in (*before.isr, *before.eligible_leader_replicas)
    is_replaced = ours["leader"] not in (before.leader, NO_LEADER)
    return is_replaced and (ours["leader_recovery_state"] == RECOVERING) != is_complete


@RULES.add(_MISSING, Effect.ONLY_QUORATE_LEADS, Effect.OTHER_LEADER, *LISTS, Effect.EPOCHS)
def _doubtful_replica_stays_eligible(difference: Difference) -> bool:
    event, before = difference.event, difference.before
    if event.name not in REGISTRATIONS or not (difference.has_elr or before.eligible_leader_replicas):
        return False
    former, broker = (
        image.cluster.broker(event.broker) for image in (difference.image_before, difference.image)
    )
    has_all_disks = former is not None and set(former.log_dirs) <= set(broker.log_dirs)
    if has_all_disks or before.directory(broker.id) in broker.log_dirs:
        return False
    return broker.id in (*before.isr, *before.eligible_leader_replicas, *before.last_known_elr)


@RULES.add(_MISSING, only_kafka_leads="The partition may then stay offline")
def _doubtful_replica_leads(difference: Difference) -> bool:
    """This event includes the unfencing."""
    return difference.event.name == EARLY_RETURN and _doubtful_replica_stays_eligible(difference)


@RULES.add("The last known leader returns with an empty disk", Effect.LAST_KNOWN)
def _only_quorate_has_successors(difference: Difference) -> bool:
    """Kafka reads only the first entry, and only while there is no leader."""
    leader, lists = difference.ours["leader"], (difference.ours[LAST_KNOWN], difference.theirs[LAST_KNOWN])
    ours, theirs = (last_known[:1] or (leader,) for last_known in lists)
    return ours == theirs
