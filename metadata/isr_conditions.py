"""Defines when a partition is under-replicated or below its minimum ISR, as Kafka brokers do (pure).

The commands, the console and the controller's metrics share these definitions.
"""

from quorate.metadata.configs.java_values import BLANKS, MAX_INT


def parse_min_isr(text: str | None, default: int = 1) -> int:
    """Parses a stored min.insync.replicas as a Kafka broker does. Returns `default` for a missing or invalid one.

    A Kafka controller stores any text that Java can parse. So the text may have a plus sign, digits of other scripts,
    or more leading zeros than Python's `int` accepts.
    """
    digits = (text or "").strip(BLANKS).removeprefix("+")
    is_number = digits.isdecimal() and max(digits) <= "\uffff"
    return int(value) if is_number and 1 <= (value := float(digits)) <= MAX_INT else default


def is_under_replicated(*, in_sync: int, replicas: int, adding: int) -> bool:
    """Tells whether the ISR is smaller than the replication factor, which excludes the replicas that a move adds."""
    return in_sync < replicas - adding


def is_under_min_isr(*, in_sync: int, replicas: int, min_isr: int) -> bool:
    """Tells whether a leader rejects writes with acks=all. It never requires more than all replicas."""
    return in_sync < min(min_isr, replicas)
