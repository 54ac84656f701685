"""The rules for elections that the two controllers run at different events."""

from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.records import NO_LEADER
from tests.e2e.differential.comparison import FAILOVER, UNCLEAN_CHECK, Difference
from tests.e2e.differential.effects import Effect
from tests.e2e.differential.messages import UNCLEAN
from tests.e2e.differential.outcomes import ERROR, Fields
from tests.e2e.differential.rules.rule import PartitionRules

RULES: Final = PartitionRules()


_PENDING: Final = "An election becomes possible while a partition is offline"


def _was_pending(difference: Difference, side: Fields) -> bool:
    """Tells whether this side's leader could have been elected before the event."""
    before, leader = difference.before, side["leader"]
    if before.leader != NO_LEADER or not difference.image_before.cluster.is_active(leader):
        return False
    candidates = before.isr or before.eligible_leader_replicas or before.last_known_elr[:1]
    is_allowed = leader in candidates or (difference.topic_config(UNCLEAN) or "").lower() == "true"
    return is_allowed and not difference.was_offline(leader)


@RULES.add(_PENDING, only_kafka_leads="The partition can stay offline until that check")
def _kafka_elects_sooner(difference: Difference) -> bool:
    event = difference.event
    was_active, is_active = (image.cluster.is_active for image in (difference.image_before, difference.image))
    has_own_unfencing = any(is_active(id) and not was_active(id) for id in difference.before.replicas)
    if has_own_unfencing or event.name in (UNCLEAN_CHECK, FAILOVER):
        return False
    return _was_pending(difference, difference.theirs)


@RULES.add(_PENDING, Effect.ONLY_QUORATE_LEADS)
def _quorate_elects_sooner(difference: Difference) -> bool:
    is_config = difference.event.name in ("AlterConfigs", "IncrementalAlterConfigs")
    return not is_config and _was_pending(difference, difference.ours)


@RULES.add(
    "A cancellation leaves an inactive broker in the ISR of an offline partition",
    Effect.ONLY_QUORATE_KEEPS,
    Effect.REASSIGNMENT,
    Effect.ISR,
    Effect.ELIGIBLE,
)
def _inactive_member_becomes_eligible(difference: Difference) -> bool:
    before = difference.before
    if before.leader != NO_LEADER or len(before.isr) != 1 or difference.theirs["isr"] != before.isr:
        return False
    is_inactive = not difference.image.cluster.is_active(before.isr[0])
    return difference.has_elr and is_inactive and not difference.ours["isr"]


@RULES.add("preferred election while the preferred replica cannot lead", Effect.ELIGIBLE, Effect.EPOCHS)
def _preferred_election_changes_something_else(difference: Difference) -> bool:
    is_refused = difference.ours.get(ERROR) is ErrorCode.preferred_leader_not_available
    has_succeeded = difference.theirs.get(ERROR) is ErrorCode.none
    return is_refused and has_succeeded and difference.theirs["leader"] != difference.before.preferred_replica
