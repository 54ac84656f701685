"""The rules for the lists of eligible and last known replicas."""

from collections.abc import Callable
from functools import partial
from typing import Final

from quorate.metadata.records import NO_LEADER
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import Effect
from tests.e2e.differential.messages import MIN_ISR
from tests.e2e.differential.rules.rule import (
    ELIGIBLE,
    EPOCH,
    LAST_KNOWN,
    PartitionRules,
    is_offline,
    is_untouched,
)

RULES: Final = PartitionRules()
_FAILED: Final = "The log directory of an eligible replica fails"
_REMOVED: Final = "A reassignment removes an eligible replica or the last known leader"

# ---- replicas that only Kafka lists


def _has_failed(difference: Difference, replica: int) -> bool:
    """A replica that comes from a failed directory is empty."""
    is_replaced = difference.event.name == "AssignReplicasToDirs" and difference.event.broker == replica
    is_unregistered = difference.image.cluster.broker(replica) is None
    return is_offline(difference, replica) or (
        (is_replaced or is_unregistered) and difference.was_offline(replica)
    )


def _is_removed(difference: Difference, replica: int) -> bool:
    return replica not in difference.ours["replicas"] or replica not in difference.before.replicas


def _only_kafka_lists(difference: Difference, reason: Callable[[Difference, int], bool]) -> bool:
    """Tells whether the reason holds for one of these replicas, and some reason for each."""
    ours, theirs = difference.ours[ELIGIBLE], difference.theirs[ELIGIBLE]
    are_explained = all(_has_failed(difference, id) or _is_removed(difference, id) for id in theirs - ours)
    return ours < theirs and are_explained and any(reason(difference, id) for id in theirs - ours)


def _last_resort_leads_sooner(difference: Difference, reason: Callable[[Difference, int], bool]) -> bool:
    """Tells whether Quorate has elected the last leader, because no eligible replica is left."""
    before = difference.before
    listed = (*before.isr, *before.eligible_leader_replicas)
    are_lost = all(_has_failed(difference, id) or _is_removed(difference, id) for id in listed)
    is_elected = difference.has_elr and (difference.ours["leader"],) == before.last_known_elr[:1]
    return is_elected and are_lost and any(reason(difference, id) for id in listed)


for _row, _reason in (_FAILED, _has_failed), (_REMOVED, _is_removed):
    RULES.add(_row, Effect.ELIGIBLE)(partial(_only_kafka_lists, reason=_reason))
    RULES.add(_row, Effect.ONLY_QUORATE_LEADS, Effect.OTHER_LEADER)(
        partial(_last_resort_leads_sooner, reason=_reason)
    )


@RULES.add(_REMOVED, Effect.ELIGIBLE)
def _kafka_drops_removed_replica(difference: Difference) -> bool:
    """Its broker has restarted, which does not concern the partition in Quorate."""
    dropped = difference.ours[ELIGIBLE] ^ difference.theirs[ELIGIBLE]
    return is_untouched(difference.ours, difference) and dropped.isdisjoint(difference.before.replicas)


@RULES.add(_REMOVED, Effect.LAST_KNOWN)
def _removed_replica_stays_last_known(difference: Difference) -> bool:
    """Kafka also writes -1 there."""
    return any(_is_removed(difference, replica) for replica in difference.theirs[LAST_KNOWN][:1])


@RULES.add("An eligible replica is elected, and may commit messages alone", Effect.ELIGIBLE)
def _others_stay_eligible(difference: Difference) -> bool:
    ours = difference.ours
    is_elected = ours["leader"] in difference.before.eligible_leader_replicas and len(ours["isr"]) == 1
    return is_elected and not ours[ELIGIBLE] and _min_isr(difference) == 1


@RULES.add("eligible leader replicas after partition 0 has lost replicas", Effect.ELIGIBLE)
def _one_side_clears_needless_list(difference: Difference) -> bool:
    """The size of partition 0 limits min.insync.replicas for its whole topic."""
    for idle, busy in (difference.ours, difference.theirs), (difference.theirs, difference.ours):
        if is_untouched(idle, difference) and not busy[ELIGIBLE]:
            return difference.has_elr and len(difference.before.isr) >= _min_isr(difference)
    return False


@RULES.add("eligible leader replicas after partition 0 has lost replicas", Effect.ELIGIBLE)
def _later_slice_sees_smaller_partition_0(difference: Difference) -> bool:
    name = difference.subject.topic
    before, after = (
        len(image.topics.by_name(name).partition(0).replicas)
        for image in (difference.image_before, difference.image)
    )
    return not difference.ours[ELIGIBLE] and after < before and after <= len(difference.ours["isr"])


def _min_isr(difference: Difference) -> int:
    topic = difference.image_before.topics.by_name(difference.subject.topic)
    return min(int(difference.topic_config(MIN_ISR) or 1), len(topic.partition(0).replicas))


@RULES.add("order of the eligible leader replicas", Effect.EPOCHS)
def _one_side_sorts(difference: Difference) -> bool:
    is_one_untouched = is_untouched(difference.ours, difference) or is_untouched(
        difference.theirs, difference
    )
    has_order = len(difference.before.eligible_leader_replicas) > 1
    return has_order and is_one_untouched


# ---- after the feature was switched


@RULES.add(
    "eligible leader replicas of an offline partition when the feature is disabled",
    Effect.ELIGIBLE,
    Effect.EPOCHS,
)
def _offline_partition_keeps_list(difference: Difference) -> bool:
    return difference.has_outdated_eligible_replicas and difference.before.leader == NO_LEADER


@RULES.add(
    "eligible leader replicas of an online partition when the feature is disabled",
    Effect.ELIGIBLE,
    Effect.EPOCHS,
)
def _online_partition_drops_list(difference: Difference) -> bool:
    return difference.has_outdated_eligible_replicas and difference.before.leader != NO_LEADER


@RULES.add("eligible leader replicas of an online partition when the feature is disabled", Effect.ISR)
def _kafka_leaves_listed_leader_alone(difference: Difference) -> bool:
    leader = difference.ours["leader"]
    is_listed = leader in difference.before.eligible_leader_replicas and leader in difference.ours["isr"]
    return _online_partition_drops_list(difference) and is_listed and difference.theirs["isr"] == (leader,)


@RULES.add(
    "change of `min.insync.replicas` while the feature is disabled", Effect.ELIGIBLE, Effect.LAST_KNOWN
)
def _config_clears_lists(difference: Difference) -> bool:
    is_cleared = not difference.ours[ELIGIBLE] and not difference.ours[LAST_KNOWN]
    return (
        difference.event.name in ("AlterConfigs", "IncrementalAlterConfigs")
        and not difference.has_elr
        and is_cleared
    )


@RULES.add("last known leader after an election while the feature is disabled", Effect.LAST_KNOWN)
def _last_known_leader_stays(difference: Difference) -> bool:
    had_leader = difference.ours["leader"] != NO_LEADER or difference.before.leader != NO_LEADER
    return not difference.has_elr and had_leader and not difference.ours[LAST_KNOWN]


@RULES.add("last known leader after an election while the feature is disabled", Effect.LAST_KNOWN)
def _outdated_leader_outlasts_the_switch(difference: Difference) -> bool:
    before = difference.before
    is_outdated = before.leader != NO_LEADER and before.last_known_elr[:1] not in ((), (before.leader,))
    return is_outdated and difference.theirs[LAST_KNOWN] == before.last_known_elr


@RULES.add("last ISR member of an offline partition when the feature is enabled", Effect.ISR, Effect.ELIGIBLE)
def _last_member_becomes_eligible(difference: Difference) -> bool:
    before = difference.before
    if before.leader != NO_LEADER or not difference.fields <= {"isr", ELIGIBLE, EPOCH}:
        return False
    return set(difference.ours["isr"]) == difference.theirs[ELIGIBLE] == set(before.isr)
