"""The metrics of a broker, besides those of every node (pure)."""

from collections.abc import Iterator
from typing import Final

from quorate.broker.lifecycle import BrokerLifecycle, BrokerState
from quorate.server.metrics.families import Sample, counter, gauge, state_set

STATE: Final = state_set(
    "broker_state",
    "Broker state. It serves clients in the state running.",
    (state.name.lower() for state in BrokerState),
    kafka="BrokerState",
)
EPOCH: Final = gauge("broker_epoch", "The broker epoch; -1 while the broker is not registered.")
REGISTRATIONS: Final = counter("broker_registrations_sent", "Registration requests sent.")
HEARTBEATS: Final = counter("broker_heartbeats_sent", "Heartbeats sent to the active controller.")
HEARTBEATS_ACCEPTED: Final = counter("broker_heartbeats_accepted", "Heartbeats that the controller accepted.")
FAILURES: Final = counter(
    "broker_controller_failures",
    "Registrations and heartbeats that were rejected, timed out, or had no known controller.",
)
HEARTBEAT_AGE: Final = gauge(
    "broker_heartbeat_age_seconds",
    "Time since the last accepted heartbeat; absent before the first. After the session timeout the broker is fenced.",
    unit="seconds",
)


def broker_samples(lifecycle: BrokerLifecycle, now_ms: int) -> Iterator[Sample]:
    requests = lifecycle.requests
    yield STATE.of(lifecycle.state.name.lower())
    yield EPOCH.of(-1 if lifecycle.broker_epoch is None else lifecycle.broker_epoch)
    yield REGISTRATIONS.of(requests.registrations)
    yield HEARTBEATS.of(requests.heartbeats)
    yield HEARTBEATS_ACCEPTED.of(requests.heartbeats_accepted)
    yield FAILURES.of(requests.failures)
    if requests.last_accepted_ms is not None:
        yield HEARTBEAT_AGE.of(max(0, now_ms - requests.last_accepted_ms) / 1000)
