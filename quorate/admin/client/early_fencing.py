"""Works out, for display, whether each broker can be fenced early, and explains why not (pure).

Early fencing means that the controller fences a crashed broker before its session times out.
"""

from collections.abc import Iterable, Mapping

from quorate.admin.client.cluster_values import Partition
from quorate.controller.engine.early_fencing.availability import REASONS, Availability
from quorate.controller.engine.early_fencing.isr_check import is_too_small


def states_by_broker(reported: Mapping[int, str], partitions: Iterable[Partition]) -> dict[int, str]:
    """Completes the active controller's report with the ISRs that would block an early fence now."""
    blocked = {
        broker_id
        for partition in partitions
        if is_too_small(partition.isr, len(partition.replicas), partition.adding)
        for broker_id in partition.isr
    }
    return {
        broker_id: Availability.SMALL_ISR.value
        if state == Availability.AVAILABLE and broker_id in blocked
        else state
        for broker_id, state in reported.items()
    }


def explanations(states: Iterable[str | None]) -> list[str]:
    """Returns one line for each of these states in which early fencing is unavailable."""
    present = set(states)
    return [f"No early fencing ({state}): {reason}." for state, reason in REASONS.items() if state in present]
