"""The rules for heartbeats, shutdowns and restarts."""

from typing import Final

from quorate.metadata.image.cluster import BrokerRegistration, RegistrationState
from quorate.metadata.records.features import ELR_SINCE
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import Effect
from tests.e2e.differential.outcomes import RESPONSE
from tests.e2e.differential.rules.rule import (
    EPOCH,
    HEARTBEAT,
    LISTS,
    PartitionRules,
    Rules,
    extra_records_of_kafka,
    is_untouched,
)
from tests.e2e.differential.steps.lifecycle import EARLY_REGISTRATION, EARLY_RETURN, REGISTRATION

_OF_BROKERS: Final = Rules()
_OF_PARTITIONS: Final = PartitionRules()
_LATE_HEARTBEAT: Final = "heartbeat that arrives after its broker has shut down"
_ALL_FAILED: Final = "All log directories of a broker have failed"
_FAILED_AND_CHANGED: Final = "One heartbeat reports a failed directory and changes the broker's state"
_RESTART: Final = "broker killed and restarted"

# ---- heartbeats


def _sender(difference: Difference) -> BrokerRegistration | None:
    """Returns the registration that a heartbeat has met, if the subject is its response, broker or replica."""
    event = difference.event
    if event.name != HEARTBEAT or event.request is None:
        return None
    is_replica = difference.before is not None and event.broker in difference.before.replicas
    is_concerned = is_replica or difference.subject in (RESPONSE, f"broker {event.broker}")
    return difference.image_before.cluster.broker(event.broker) if is_concerned else None


@_OF_BROKERS.add("controlled shutdown", Effect.RESPONSE, Effect.CLUSTER)
def _may_stop_at_another_heartbeat(difference: Difference) -> bool:
    if _sender(difference) is None or not difference.event.request.want_shut_down:
        return False
    is_active = RegistrationState.ACTIVE in (difference.ours.get("state"), difference.theirs.get("state"))
    return not is_active and difference.fields <= {"state", "response.is_fenced", "response.should_shut_down"}


@_OF_BROKERS.add(_LATE_HEARTBEAT, Effect.RESPONSE, Effect.CLUSTER)
def _is_late(difference: Difference) -> bool:
    broker = _sender(difference)
    is_stopped = broker is not None and broker.state is RegistrationState.STOPPED
    return is_stopped and not difference.event.request.want_shut_down


@_OF_PARTITIONS.add(_LATE_HEARTBEAT, only_kafka_leads="A partition that only it could lead stays offline")
def _stopped_broker_leads(difference: Difference) -> bool:
    is_elected = difference.theirs["leader"] == difference.event.broker
    return _is_late(difference) and is_elected and is_untouched(difference.ours, difference)


def _has_lost_all(difference: Difference) -> bool:
    broker = _sender(difference)
    return broker is not None and set(broker.log_dirs) <= set(difference.event.request.offline_log_dirs)


_OF_BROKERS.add(_ALL_FAILED, Effect.RESPONSE, Effect.CLUSTER)(_has_lost_all)


@_OF_PARTITIONS.add(
    _ALL_FAILED,
    Effect.OTHER_LEADER,
    *LISTS,
    Effect.EPOCHS,
    only_kafka_leads="A partition that Kafka leaves on that broker may go offline",
)
def _broker_without_disks_stays(difference: Difference) -> bool:
    return _has_lost_all(difference) and difference.ours["leader"] != difference.event.broker


def _fails_and_changes_state(difference: Difference) -> bool:
    broker, request = _sender(difference), difference.event.request
    if broker is None or set(broker.log_dirs).isdisjoint(request.offline_log_dirs):
        return False
    return request.want_shut_down or request.want_fence != broker.fenced


_OF_BROKERS.add(_FAILED_AND_CHANGED, Effect.RESPONSE, Effect.CLUSTER)(_fails_and_changes_state)
_OF_PARTITIONS.add(_FAILED_AND_CHANGED, *LISTS, Effect.EPOCHS)(_fails_and_changes_state)


@_OF_PARTITIONS.add(
    _FAILED_AND_CHANGED, Effect.OTHER_LEADER, only_kafka_leads="The broker leads one heartbeat later"
)
def _is_unfenced_later(difference: Difference) -> bool:
    return _fails_and_changes_state(difference) and difference.theirs["leader"] == difference.event.broker


# ---- restarts within a session. Kafka's side has waited for its end, so more has happened there.


def _restarts_early(difference: Difference) -> bool:
    event = difference.event
    return event.name in (EARLY_REGISTRATION, EARLY_RETURN) and event.broker in difference.before.replicas


@_OF_PARTITIONS.add(_RESTART, Effect.EPOCHS)
def _early_registration_saves_a_record(difference: Difference) -> bool:
    return (
        _restarts_early(difference)
        and difference.fields == {EPOCH}
        and extra_records_of_kafka(difference) > 0
    )


@_OF_PARTITIONS.add(_RESTART, Effect.ONLY_QUORATE_LEADS, Effect.OTHER_LEADER, *LISTS, Effect.EPOCHS)
def _returns_before_another_is_fenced(difference: Difference) -> bool:
    if difference.event.name != EARLY_RETURN or not _restarts_early(difference):
        return False
    were_active = filter(difference.image_before.cluster.is_active, difference.before.replicas)
    return not all(map(difference.image.cluster.is_active, were_active))


@_OF_PARTITIONS.add(_RESTART, Effect.OTHER_LEADER, Effect.EPOCHS)
def _dead_process_is_preferred(difference: Difference) -> bool:
    """While the session lasts, Kafka's periodic check may hand the partition to the process that has died."""
    if not _restarts_early(difference) or not difference.plan.balances_leaders:
        return False
    broker_id, before = difference.event.broker, difference.before
    return broker_id == before.preferred_replica and broker_id in before.isr


# ---- changes that Kafka writes twice


@_OF_PARTITIONS.add("broker that is unregistered, or registers after a crash", Effect.EPOCHS)
def _removal_takes_two_records(difference: Difference) -> bool:
    """Kafka goes through the broker's ISRs, and then through the partitions where it is or was eligible."""
    event = difference.event
    if event.name not in (REGISTRATION, "UnregisterBroker"):
        return False
    broker_id = event.broker if event.name == REGISTRATION else event.request.broker_id
    has_lists = difference.image.features.metadata_version >= ELR_SINCE
    is_changed = not is_untouched(difference.ours, difference)
    return (
        has_lists
        and is_changed
        and broker_id in difference.before.replicas
        and extra_records_of_kafka(difference) > 0
    )


RULES: Final = _OF_BROKERS + _OF_PARTITIONS
