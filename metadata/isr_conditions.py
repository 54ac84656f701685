"""Defines when a partition is under-replicated or below its minimum ISR, as Kafka brokers do (pure).

The commands, the console and the controller's metrics share these definitions. All arguments are counts of replicas.
"""


def is_under_replicated(*, in_sync: int, replicas: int, adding: int) -> bool:
    """Tells whether the ISR is smaller than the replication factor, which excludes the replicas that a move adds."""
    return in_sync < replicas - adding


def is_under_min_isr(*, in_sync: int, replicas: int, min_isr: int) -> bool:
    """Tells whether a leader rejects writes with acks=all. It never requires more than all replicas."""
    return in_sync < min(min_isr, replicas)
