"""The metrics of a controller, besides those of every node (pure). Kafka's names are those of `KafkaController`.

There is a metric for every field of `Counters`; a test checks it.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.counters import Counters
from quorate.controller.engine.early_fencing.availability import Availability
from quorate.server.metrics.families import Family, Sample, counter, gauge

ACTIVE: Final = gauge(
    "controller_active",
    "1 on the active controller, 0 on the other controllers.",
    kafka="ActiveControllerCount",
)
QUEUE: Final = gauge(
    "controller_queue_length", "Requests in the event queue; 0 unless this controller is active."
)
PARKED: Final = gauge(
    "controller_parked_answers", "Responses in the purgatory, waiting for their records to be committed."
)
EARLY_FENCING: Final = gauge(
    "controller_early_fencing_brokers",
    "Registered brokers by the availability of early fencing; 0 unless this controller is active.",
    labels=("state",),
)
GUARDRAILS: Final = gauge("controller_guardrails", "Valid guardrails that are set.")

COUNTERS: Final[Mapping[str, Family]] = {
    "operations_started": counter(
        "controller_operations_started",
        "Requests and tasks processed.",
        kafka="EventQueueOperationsStartedCount",
    ),
    "operations_timed_out": counter(
        "controller_operations_timed_out",
        "Requests that timed out in the queue.",
        kafka="EventQueueOperationsTimedOutCount",
    ),
    "heartbeats_timed_out": counter(
        "controller_heartbeats_timed_out",
        "Heartbeats that timed out in the queue: a sign of overload.",
        kafka="TimedOutBrokerHeartbeatCount",
    ),
    "heartbeats_without_records": counter(
        "controller_heartbeats_answered_at_once",
        "Heartbeats that got an immediate response because they changed nothing.",
    ),
    "requests_over_limit": counter(
        "controller_requests_turned_away", "Requests rejected because the queue was full."
    ),
    "requests_rejected": counter("controller_requests_rejected", "Requests rejected as invalid."),
    "guardrail_refusals": counter(
        "controller_guardrail_refusals",
        "Changes of a topic, partition or broker that a guardrail refused, without dry runs.",
    ),
    "faults": counter(
        "controller_faults",
        "Unexpected errors; any value above 0 is a bug.",
        kafka="MetadataErrorCount",
    ),
    "records_appended": counter("controller_records_appended", "Records that this controller appended."),
    "batches_appended": counter("controller_batches_appended", "Batches that this controller appended."),
    "times_active": counter(
        "controller_times_active",
        "How often this node became the active controller.",
        kafka="NewActiveControllersCount",
    ),
    "sessions_expired": counter(
        "controller_sessions_expired", "Brokers fenced because their session expired."
    ),
    "early_fences": counter(
        "controller_early_fences", "Crashed brokers fenced before their session expired."
    ),
    "false_early_fences": counter(
        "controller_false_early_fences", "Early fences of a broker that then proved to be alive."
    ),
    "leaders_replaced": counter(
        "controller_unreachable_leaders_replaced",
        "Partition leaders that were replaced because they dropped all their followers, which were alive.",
    ),
    "sessions_extended_ms": counter(
        "controller_silence_forgiven_seconds",
        "Time in which this process was paused or overloaded; it does not count toward broker session timeouts.",
        unit="seconds",
    ),
    "unclean_elections": counter(
        "controller_unclean_elections",
        "Committed unclean leader elections, which may lose messages. Every controller counts each one.",
        kafka="UncleanLeaderElectionsPerSec",
    ),
    "min_isr_lowered": counter(
        "controller_min_isr_lowered",
        "Feature upgrades that lowered min.insync.replicas, or replaced the brokers' unknown values by the default.",
    ),
}
"""By field of `Counters`. Fields in milliseconds become metrics in seconds."""


def controller_samples(active: ActiveController) -> Iterator[Sample]:
    yield ACTIVE.of(active.active_epoch is not None)
    yield QUEUE.of(active.queue_length)
    yield PARKED.of(active.parked_responses)
    yield GUARDRAILS.of(len(active.committed_image.configs.guardrails))
    brokers = Counter(active.early_fencing().values())
    for state in Availability:
        if state is not Availability.SMALL_ISR:
            yield EARLY_FENCING.of(brokers[state], state.value)
    yield from _counter_samples(active.counters)


def active_controller_samples(*, holds: bool, queue_length: int, counters: Counters) -> Iterator[Sample]:
    """Yields the controller metrics of a broker in ZooKeeper mode, which has no purgatory."""
    yield ACTIVE.of(holds)
    yield QUEUE.of(queue_length)
    yield from _counter_samples(counters)


def _counter_samples(counters: Counters) -> Iterator[Sample]:
    for field, family in COUNTERS.items():
        value: int = getattr(counters, field)
        yield family.of(value / 1000 if field.endswith("_ms") else value)
