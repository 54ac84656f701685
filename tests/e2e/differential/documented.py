"""Recognises the differences that docs/differences.md lists. Each rule names its row, the situation and the fields."""

from typing import Final

from quorate.metadata.errors import ErrorCode
from quorate.metadata.records import NO_LEADER, RECOVERING
from quorate.metadata.records.features import ELR_SINCE, ELR_VERSION, METADATA_VERSION
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.outcomes import RESPONSE, Fields
from tests.e2e.differential.steps.configs import NO_BROKER_ID
from tests.e2e.differential.steps.lifecycle import (
    EARLY_REGISTRATION,
    EARLY_RETURN,
    REGISTRATION,
    TICKS_WAITED,
)
from tests.e2e.differential.steps.placement import TOO_MANY

_ELIGIBLE: Final = "eligible_leader_replicas"
_REGISTRATIONS: Final = (REGISTRATION, EARLY_REGISTRATION, EARLY_RETURN)
_EPOCH: Final = "partition_epoch"
_ERROR: Final = "response.error_code"


def row_of(difference: Difference) -> str | None:
    """The subject of its row in the manual; None if the manual lacks it."""
    rows = {}
    if difference.subject == RESPONSE:
        rows = _OF_RESPONSES
    elif difference.before is not None and _EPOCH in difference.ours and _EPOCH in difference.theirs:
        rows = _OF_PARTITIONS
    return next((row for row, applies in rows.items() if applies(difference)), None)


# ---- partitions


def _target(one: Difference) -> tuple[int, ...] | None:
    """Returns the replicas that the event asks for. None is a cancellation, and other events ask for none."""
    topics = one.event.request.topics if one.event.name == "AlterPartitionReassignments" else ()
    targets = {
        (topic.name, entry.partition_index): entry.replicas for topic in topics for entry in topic.partitions
    }
    return targets.get(one.subject, ())


def _is_offline(one: Difference, replica: int) -> bool:
    directory = dict(zip(one.ours["replicas"], one.ours["directories"], strict=True)).get(replica)
    broker = one.image.cluster.broker(replica)
    return broker is not None and directory is not None and not broker.has_online_directory(directory)


def _was_offline(one: Difference, replica: int) -> bool:
    broker = one.image_before.cluster.broker(replica)
    return broker is not None and not broker.has_online_directory(one.before.directory(replica))


def _eligible_only_at_kafka(one: Difference) -> set[int]:
    """Empty if anything else differs than these replicas, and the epoch of the record that removes them."""
    replicas = one.theirs[_ELIGIBLE] - one.ours[_ELIGIBLE]
    # A replica that has become doubtful is listed as a successor of the last leader.
    listed = {"last_known_elr"} if replicas <= set(one.ours["last_known_elr"]) else set()
    if one.fields <= {_ELIGIBLE, _EPOCH, *listed} and one.ours[_ELIGIBLE] <= one.theirs[_ELIGIBLE]:
        return replicas
    return set()


def _offline_replica_stays_eligible(one: Difference) -> bool:
    replicas = _eligible_only_at_kafka(one)
    return bool(replicas) and all(_is_offline(one, replica) for replica in replicas)


def _removed_replica_stays_eligible(one: Difference) -> bool:
    replicas = _eligible_only_at_kafka(one)
    return bool(replicas) and replicas.isdisjoint(one.ours["replicas"])


def _assignment_takes_two_records(one: Difference) -> bool:
    if one.event.name != "AssignReplicasToDirs" or not _is_offline(one, one.event.broker):
        return False
    return one.fields == {_EPOCH} and one.theirs[_EPOCH] == one.ours[_EPOCH] + 1


def _offline_replica_stays_in_sync(one: Difference) -> bool:
    offline = {replica for replica in one.before.isr if _was_offline(one, replica)}
    kept = offline.intersection(one.theirs["isr"]).difference(one.ours["isr"])
    return bool(kept) and _ERROR not in one.fields


def _unrelated_broker_causes_election(one: Difference) -> bool:
    if one.event.name not in ("BrokerHeartbeat", "UnregisterBroker", REGISTRATION):
        return False
    if one.event.name == "BrokerHeartbeat" and one.event.broker in one.before.replicas:
        return False
    is_unchanged = one.ours[_EPOCH] == one.before.partition_epoch
    return (
        is_unchanged and one.before.leader == NO_LEADER and one.theirs["leader_recovery_state"] == RECOVERING
    )


def _registration_takes_two_records(one: Difference) -> bool:
    if one.event.name != REGISTRATION or one.event.broker not in one.before.eligible_leader_replicas:
        return False
    return one.fields == {_EPOCH} and one.theirs[_EPOCH] == one.ours[_EPOCH] + 1


def _unregistration_takes_two_records(one: Difference) -> bool:
    if one.event.name != "UnregisterBroker" or one.event.request.broker_id not in one.before.isr:
        return False
    if one.plan.level < ELR_SINCE or not one.fields <= {_EPOCH, "leader_epoch"}:
        return False
    return one.theirs[_EPOCH] == one.before.partition_epoch + 2 == one.ours[_EPOCH] + 1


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
    is_cancelled = _target(one) is None and one.before.is_reassigning and _ERROR in one.ours
    return is_cancelled and not _survivors_of_cancellation(one, one.before.isr)


def _cancels_with_eligible_replica(one: Difference) -> bool:
    has_eligible = bool(_survivors_of_cancellation(one, one.before.eligible_leader_replicas))
    return _cancels_without_isr(one) and has_eligible and one.ours[_ERROR] is ErrorCode.none


def _cancels_without_complete_replica(one: Difference) -> bool:
    return _cancels_without_isr(one) and one.theirs["isr"] == one.theirs["replicas"][:1]


def _replacement_keeps_removing(one: Difference) -> bool:
    if not _target(one) or not one.before.removing_replicas:
        return False
    target = _target(one)
    return set(one.before.replicas) <= set(target) and not one.ours["removing_replicas"]


def _early_registration_saves_a_record(one: Difference) -> bool:
    if (
        one.event.name not in (EARLY_REGISTRATION, EARLY_RETURN)
        or one.event.broker not in one.before.replicas
    ):
        return False
    return one.fields == {_EPOCH} and one.ours[_EPOCH] < one.theirs[_EPOCH]


def _returns_before_another_is_fenced(one: Difference) -> bool:
    if one.event.name != EARLY_RETURN or one.event.broker not in one.before.replicas:
        return False
    were_active = filter(one.image_before.cluster.is_active, one.before.replicas)
    return not all(map(one.image.cluster.is_active, were_active))


def _dead_process_is_preferred(one: Difference) -> bool:
    """While the session lasts, Kafka's periodic check may hand the partition to the process that has died."""
    if one.event.name not in (EARLY_REGISTRATION, EARLY_RETURN) or not one.plan.balances_leaders:
        return False
    is_preferred = one.event.broker == one.before.preferred_replica and one.event.broker in one.before.isr
    return is_preferred and one.fields <= {_EPOCH, "leader_epoch", "leader"}


def _restarts_early(one: Difference) -> bool:
    rules = _early_registration_saves_a_record, _returns_before_another_is_fenced, _dead_process_is_preferred
    return any(applies(one) for applies in rules)


def _new_directory_ends_outage(one: Difference) -> bool:
    if one.event.name != "AssignReplicasToDirs" or not _was_offline(one, one.event.broker):
        return False
    return one.before.leader == one.theirs["leader"] == NO_LEADER and one.ours["leader"] == one.event.broker


def _doubtful_replica_stays_eligible(one: Difference) -> bool:
    if one.event.name not in _REGISTRATIONS:
        return False
    former, broker = (image.cluster.broker(one.event.broker) for image in (one.image_before, one.image))
    has_all_disks = former is not None and set(former.log_dirs) <= set(broker.log_dirs)
    if has_all_disks or one.before.directory(broker.id) in broker.log_dirs:
        return False
    if broker.id not in (*one.before.eligible_leader_replicas, *one.before.last_known_elr):
        return False
    return one.event.name == EARLY_RETURN or one.fields <= {_ELIGIBLE, _EPOCH, "last_known_elr"}


def _offline_partition_keeps_list(one: Difference) -> bool:
    return one.has_outdated_eligible_replicas and one.before.leader == NO_LEADER and _ERROR not in one.fields


def _online_partition_drops_list(one: Difference) -> bool:
    if not one.has_outdated_eligible_replicas or one.before.leader == NO_LEADER:
        return False
    return one.fields <= {_ELIGIBLE, _EPOCH, "last_known_elr"}


def _last_known_leader_stays(one: Difference) -> bool:
    if one.image.features.level(ELR_VERSION) or one.fields != {"last_known_elr"}:
        return False
    return one.ours["leader"] != NO_LEADER and not one.ours["last_known_elr"]


def _last_member_leaves(one: Difference) -> bool:
    return _last_member_becomes_eligible(one) or _last_member_takes_two_records(one)


def _last_member_takes_two_records(one: Difference) -> bool:
    if one.event.name != REGISTRATION or one.before.isr != (one.event.broker,) or one.ours["isr"]:
        return False
    is_one_more = one.fields == {_EPOCH} and one.theirs[_EPOCH] == one.ours[_EPOCH] + 1
    return one.before.leader == NO_LEADER and is_one_more


def _last_member_becomes_eligible(one: Difference) -> bool:
    if one.before.leader != NO_LEADER or one.fields != {"isr", _ELIGIBLE, _EPOCH}:
        return False
    return set(one.ours["isr"]) == one.theirs[_ELIGIBLE] == set(one.before.isr)


def _is_reassigning(partition: Fields) -> bool:
    return bool(partition["adding_replicas"] or partition["removing_replicas"])


def _waits_for_dropped_replica(one: Difference) -> bool:
    dropped = set(one.theirs["adding_replicas"]) & set(one.theirs["removing_replicas"])
    return bool(dropped) and not _is_reassigning(one.ours)


def _ends_at_another_event(one: Difference) -> bool:
    if one.event.name in ("AlterPartition", "AlterPartitionReassignments"):
        return False
    waiting = [side for side in (one.ours, one.theirs) if _is_reassigning(side)]
    if len(waiting) != 1:
        return False
    # An election from outside the ISR leaves the leader alone in it.
    alone = [isr[0] for isr in (one.before.isr, waiting[0]["isr"]) if len(isr) == 1]
    if one.event.name in _REGISTRATIONS and waiting[0]["leader_recovery_state"] == RECOVERING:
        # Several sessions may end meanwhile, so the new replica may have been elected and fenced.
        were_active = filter(one.image_before.cluster.is_active, one.before.adding_replicas)
        alone += [id for id in were_active if not one.image.cluster.is_active(id)]
    return any(
        set(one.before.adding_replicas) <= {id} and id not in one.before.removing_replicas for id in alone
    )


def _kafka_3_waits_for_more_replicas(one: Difference) -> bool:
    if not one.plan.is_kafka_3 or _is_reassigning(one.ours) or not _is_reassigning(one.theirs):
        return False
    return set(one.theirs["adding_replicas"]) <= set(one.ours["isr"]) < set(one.ours["replicas"])


_MISSING_DISK: Final = (
    "eligible leader replica whose directory is missing after a clean restart, "
    "or is unassigned while one is missing"
)
_OF_PARTITIONS: Final = {
    "broker killed and restarted": _restarts_early,
    "leaderless partition whose replica gets an online directory": _new_directory_ends_outage,
    _MISSING_DISK: _doubtful_replica_stays_eligible,
    "eligible leader replica whose directory fails": _offline_replica_stays_eligible,
    "eligible leader replicas of an offline partition when the feature is disabled": _offline_partition_keeps_list,
    "eligible leader replicas of an online partition when the feature is disabled": _online_partition_drops_list,
    "last ISR member of an offline partition when the feature is enabled": _last_member_leaves,
    "last known leader after an election while the feature is disabled": _last_known_leader_stays,
    "ISR member that is unregistered, with eligible leader replicas": _unregistration_takes_two_records,
    "reassignment that drops a replica which is still being added": _waits_for_dropped_replica,
    "reassignment that an election has completed": _ends_at_another_event,
    "end of a reassignment": _kafka_3_waits_for_more_replicas,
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


# ---- responses


def _registers_earlier(one: Difference) -> bool:
    return one.fields == {TICKS_WAITED} and one.ours[TICKS_WAITED] < one.theirs[TICKS_WAITED]


def _registers_after_stop(one: Difference) -> bool:
    return (
        _registers_earlier(one) and one.image_before.cluster.broker(one.event.broker).in_controlled_shutdown
    )


def _registers_with_same_disks(one: Difference) -> bool:
    return _registers_earlier(one) and _has_same_disks(one)


def _has_same_disks(one: Difference) -> bool:
    former, broker = (image.cluster.broker(one.event.broker) for image in (one.image_before, one.image))
    return set(former.log_dirs) == set(broker.log_dirs)


def _checks_resource_first(one: Difference) -> bool:
    if one.event.name not in ("AlterConfigs", "IncrementalAlterConfigs"):
        return False
    return all(
        _is_about_missing_resource(name, one.ours.get(name))
        and one.theirs.get(name) is ErrorCode.invalid_config
        for name in one.fields
    )


def _is_about_missing_resource(field: str, error: ErrorCode | None) -> bool:
    if error is ErrorCode.invalid_request:
        return "''" in field or repr(NO_BROKER_ID) in field
    return error in (ErrorCode.unknown_topic_or_partition, ErrorCode.broker_id_not_registered)


def _kafka_3_replaces_fenced_process(one: Difference) -> bool:
    if not one.plan.is_kafka_3 or one.fields != {TICKS_WAITED}:
        return False
    return one.image_before.cluster.broker(one.event.broker).fenced and not _has_same_disks(one)


def _kafka_3_assumes_oldest_level(one: Difference) -> bool:
    if not one.plan.is_kafka_3 or one.event.name != "BrokerRegistration":
        return False
    lacks_level = all(feature.name != METADATA_VERSION for feature in one.event.request.features)
    return lacks_level and one.ours[_ERROR] is ErrorCode.invalid_registration


def _checks_size_last(one: Difference) -> bool:
    if one.event.name != "CreateTopics" or one.event.request.topics[0].num_partitions != TOO_MANY:
        return False
    return [*one.ours.values()] == [ErrorCode.invalid_replication_factor]


_OF_RESPONSES: Final = {
    "new topic with too many partitions and an invalid replication factor": _checks_size_last,
    "fenced broker that restarts with other directories": _kafka_3_replaces_fenced_process,
    "registration without metadata.version": _kafka_3_assumes_oldest_level,
    "broker restarted after a clean stop": _registers_after_stop,
    "broker killed and restarted": _registers_with_same_disks,
    "wrong config of a resource that does not exist": _checks_resource_first,
}
ROWS: Final = {*_OF_PARTITIONS, *_OF_RESPONSES}
