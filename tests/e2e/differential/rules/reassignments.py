"""The rules for the start, the end and the cancellation of reassignments."""

from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.records import NO_LEADER, RECOVERING
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import Effect
from tests.e2e.differential.outcomes import ERROR
from tests.e2e.differential.rules.rule import LISTS, REGISTRATIONS, PartitionRules, is_offline, is_reassigning

RULES: Final = PartitionRules()

# ---- starts


@RULES.add(
    "A new reassignment replaces another one, and removes no replica",
    Effect.REASSIGNMENT,
    Effect.ONLY_QUORATE_KEEPS,
    Effect.OTHER_LEADER,
)
def _replacement_keeps_removing(difference: Difference) -> bool:
    target, before = difference.event.target_of(difference.subject), difference.before
    if not target or not before.removing_replicas:
        return False
    return set(before.replicas) <= set(target) and not difference.ours["removing_replicas"]


@RULES.add(
    "reassignment request that names a partition twice",
    Effect.OTHER_LEADER,
    Effect.ONLY_QUORATE_KEEPS,
    Effect.REASSIGNMENT,
    *LISTS,
    Effect.EPOCHS,
    Effect.RESPONSE,
    only_kafka_keeps="Replicas that only the second entry names are not added or kept",
)
def _is_named_twice(difference: Difference) -> bool:
    is_rejected = difference.ours.get(ERROR) is ErrorCode.invalid_request
    return is_rejected and len(difference.event.targets_of(difference.subject)) > 1


# ---- ends


@RULES.add(
    "A new reassignment drops a replica that is still being added",
    Effect.OTHER_LEADER,
    only_kafka_keeps="The replicas that the new target omits are removed sooner",
)
def _waits_for_dropped_replica(difference: Difference) -> bool:
    theirs = difference.theirs
    is_waiting = not set(theirs["adding_replicas"]).isdisjoint(theirs["removing_replicas"])
    target = set(theirs["replicas"]).difference(theirs["removing_replicas"])
    return is_waiting and not is_reassigning(difference.ours) and set(difference.ours["replicas"]) == target


@RULES.add("An election has completed a reassignment", Effect.ONLY_QUORATE_KEEPS, Effect.REASSIGNMENT)
def _ends_at_another_event(difference: Difference) -> bool:
    event, before = difference.event, difference.before
    if event.name in ("AlterPartition", "AlterPartitionReassignments"):
        return False
    waiting = [side for side in (difference.ours, difference.theirs) if is_reassigning(side)]
    if len(waiting) != 1:
        return False
    # An election from outside the ISR leaves the leader alone in it.
    alone = [isr[0] for isr in (before.isr, waiting[0]["isr"]) if len(isr) == 1]
    if event.name in REGISTRATIONS and waiting[0]["leader_recovery_state"] == RECOVERING:
        # Several sessions may end meanwhile, so the new replica may have been elected and fenced.
        were_active = filter(difference.image_before.cluster.is_active, before.adding_replicas)
        alone += [id for id in were_active if not difference.image.cluster.is_active(id)]
    return any(set(before.adding_replicas) <= {id} and id not in before.removing_replicas for id in alone)


@RULES.add(
    "An election has completed a reassignment",
    only_kafka_keeps="so the old replicas can be removed sooner",
)
def _ends_sooner_under_a_leader(difference: Difference) -> bool:
    return _ends_at_another_event(difference) and difference.ours["leader"] != NO_LEADER


@RULES.add("An election has completed a reassignment", Effect.ONLY_QUORATE_LEADS)
def _kafka_removes_the_live_replica(difference: Difference) -> bool:
    return (
        _ends_at_another_event(difference) and difference.ours["leader"] not in difference.theirs["replicas"]
    )


@RULES.add(
    "The ISR members that a reassignment would keep cannot lead",
    Effect.ONLY_QUORATE_LEADS,
    Effect.OTHER_LEADER,
    Effect.ONLY_QUORATE_KEEPS,
    Effect.REASSIGNMENT,
)
def _waits_for_a_member_that_can_lead(difference: Difference) -> bool:
    ours = difference.ours
    remaining = set(ours["isr"]).difference(ours["removing_replicas"])
    is_waiting = is_reassigning(ours) and not is_reassigning(difference.theirs)
    return is_waiting and bool(remaining) and all(is_offline(difference, id) for id in remaining)


@RULES.add(
    "end of a reassignment",
    Effect.OTHER_LEADER,
    Effect.REASSIGNMENT,
    only_kafka_keeps="So the old replicas are removed sooner",
)
def _kafka_3_waits_for_more_replicas(difference: Difference) -> bool:
    ours, theirs = difference.ours, difference.theirs
    if not difference.is_kafka_3 or is_reassigning(ours) or not is_reassigning(theirs):
        return False
    return set(theirs["adding_replicas"]) <= set(ours["isr"]) < set(ours["replicas"])


# ---- cancellations


def _survivors(difference: Difference, replicas: tuple[int, ...]) -> set[int]:
    return set(replicas).difference(difference.before.adding_replicas)


def _cancels_without_isr(difference: Difference) -> bool:
    is_cancelled = difference.event.target_of(difference.subject) is None and difference.before.is_reassigning
    return is_cancelled and not _survivors(difference, difference.before.isr)


@RULES.add(
    "A reassignment is cancelled while an old replica is only eligible",
    Effect.REASSIGNMENT,
    *LISTS,
    Effect.OTHER_LEADER,
    only_kafka_leads="The partition then waits for an eligible replica, or for the periodic unclean election",
    only_kafka_keeps="The replicas that were being added are removed",
)
def _cancels_with_eligible_replica(difference: Difference) -> bool:
    has_eligible = _survivors(difference, difference.before.eligible_leader_replicas)
    return (
        _cancels_without_isr(difference) and bool(has_eligible) and difference.ours[ERROR] is ErrorCode.none
    )


@RULES.add("A reassignment is cancelled while no old replica is complete", *LISTS)
def _cancels_without_complete_replica(difference: Difference) -> bool:
    return _cancels_without_isr(difference) and difference.theirs["isr"] == difference.theirs["replicas"][:1]
