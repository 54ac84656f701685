"""Computes the readiness checks that a broker reports at its HTTP endpoint /readyz (pure).

A running broker stays ready without a quorum: it still serves its image, and a load balancer would otherwise drop
all brokers at once.
"""

from quorate.broker.lifecycle import BrokerState
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.raft.disk.disk_speed import overdue
from quorate.server.metrics.health import Checks


def broker_checks(
    state: BrokerState, registration: BrokerRegistration | None, flush_overdue_ms: int | None = None
) -> Checks:
    """Returns the results of the readiness checks. `registration` is this broker's registration in its own image."""
    return {
        "state": None if state is BrokerState.RUNNING else f"the broker's state is {state.name.lower()}",
        "registration": _registration(registration),
        "disk": None if flush_overdue_ms is None else overdue(flush_overdue_ms),
    }


def _registration(registration: BrokerRegistration | None) -> str | None:
    if registration is None:
        return "the broker is not registered with the controllers"
    return "the broker is fenced" if registration.fenced else None
