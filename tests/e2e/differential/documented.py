"""Recognises the differences that docs/differences.md lists. Each rule names its row, the situation and the fields."""

from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.records import NO_LEADER, RECOVERING
from tests.e2e.differential.comparison import Difference

_ELIGIBLE: Final = "eligible_leader_replicas"
_EPOCH: Final = "partition_epoch"
_ERROR: Final = "response.error_code"


def row_of(difference: Difference) -> str | None:
    """The subject of its row in the manual; None if the manual lacks it."""
    if difference.before is None or _EPOCH not in difference.ours or _EPOCH not in difference.theirs:
        return None  # every row is about a partition that both sides have
    return next((row for row, applies in ROWS.items() if applies(difference)), None)


def _is_offline(one: Difference, replica: int) -> bool:
    directory = dict(zip(one.ours["replicas"], one.ours["directories"], strict=True)).get(replica)
    broker = one.brokers.broker(replica)
    return broker is not None and directory is not None and not broker.has_online_directory(directory)


def _was_offline(one: Difference, replica: int) -> bool:
    broker = one.brokers_before.broker(replica)
    return broker is not None and not broker.has_online_directory(one.before.directory(replica))


def _eligible_only_at_kafka(one: Difference) -> set[int]:
    """Empty if anything else differs than these replicas, and the epoch of the record that removes them."""
    if one.fields <= {_ELIGIBLE, _EPOCH} and one.ours[_ELIGIBLE] <= one.theirs[_ELIGIBLE]:
        return one.theirs[_ELIGIBLE] - one.ours[_ELIGIBLE]
    return set()


def _offline_replica_stays_eligible(one: Difference) -> bool:
    replicas = _eligible_only_at_kafka(one)
    return bool(replicas) and all(_is_offline(one, replica) for replica in replicas)


def _removed_replica_stays_eligible(one: Difference) -> bool:
    replicas = _eligible_only_at_kafka(one)
    return bool(replicas) and replicas.isdisjoint(one.ours["replicas"])


def _assignment_takes_two_records(one: Difference) -> bool:
    if one.request != "assign_directory" or not _is_offline(one, one.arguments[0]):
        return False
    return one.fields == {_EPOCH} and one.theirs[_EPOCH] == one.ours[_EPOCH] + 1


def _offline_replica_stays_in_sync(one: Difference) -> bool:
    offline = {replica for replica in one.before.isr if _was_offline(one, replica)}
    kept = offline.intersection(one.theirs["isr"]).difference(one.ours["isr"])
    return bool(kept) and _ERROR not in one.fields


def _unrelated_broker_causes_election(one: Difference) -> bool:
    if one.request not in ("heartbeat", "unregister"):
        return False
    if one.request == "heartbeat" and one.arguments[0] in one.before.replicas:
        return False
    is_unchanged = one.ours[_EPOCH] == one.before.partition_epoch
    return (
        is_unchanged and one.before.leader == NO_LEADER and one.theirs["leader_recovery_state"] == RECOVERING
    )


def _registration_takes_two_records(one: Difference) -> bool:
    if one.request != "register" or one.arguments[0] not in one.before.eligible_leader_replicas:
        return False
    return one.fields == {_EPOCH} and one.theirs[_EPOCH] == one.ours[_EPOCH] + 1


def _preferred_election_elects_another(one: Difference) -> bool:
    is_refused = one.ours.get(_ERROR) is ErrorCode.preferred_leader_not_available
    return (
        is_refused
        and one.theirs.get(_ERROR) is ErrorCode.none
        and one.theirs["leader"] != one.before.preferred_replica
    )


def _survivors_of_cancellation(one: Difference, replicas: tuple[int, ...]) -> set[int]:
    return set(replicas) - set(one.before.adding_replicas)


def _cancels_without_isr(one: Difference) -> bool:
    is_cancelled = one.request == "cancel" and one.before.is_reassigning and _ERROR in one.ours
    return is_cancelled and not _survivors_of_cancellation(one, one.before.isr)


def _cancels_with_eligible_replica(one: Difference) -> bool:
    has_eligible = bool(_survivors_of_cancellation(one, one.before.eligible_leader_replicas))
    return _cancels_without_isr(one) and has_eligible and one.ours[_ERROR] is ErrorCode.none


def _cancels_without_complete_replica(one: Difference) -> bool:
    return _cancels_without_isr(one) and one.theirs["isr"] == one.theirs["replicas"][:1]


def _replacement_keeps_removing(one: Difference) -> bool:
    if one.request != "reassign" or not one.before.removing_replicas:
        return False
    target = one.arguments[0].get(one.subject, ())
    return set(one.before.replicas) <= set(target) and not one.ours["removing_replicas"]


ROWS: Final = {
    "eligible leader replica whose directory fails or is replaced": _offline_replica_stays_eligible,
    "eligible leader replica that a reassignment removes": _removed_replica_stays_eligible,
    "replica that is assigned to a failed directory": _assignment_takes_two_records,
    "replica that its leader has added to the ISR, although its directory has failed": _offline_replica_stays_in_sync,
    "unclean election that a reassignment has made possible": _unrelated_broker_causes_election,
    "eligible leader replica that registers after an unclean shutdown": _registration_takes_two_records,
    "preferred election, preferred replica not available": _preferred_election_elects_another,
    "cancelled reassignment with an empty ISR and an eligible leader replica": _cancels_with_eligible_replica,
    "cancelled reassignment without a complete replica": _cancels_without_complete_replica,
    "reassignment that replaces another one, and removes no replica": _replacement_keeps_removing,
}
