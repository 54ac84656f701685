"""Decides which replication throttle rate a broker keeps while several reassignment commands overlap (pure).

Each command records a claim in its state file: the rate that it set, and the original one. A command that finds the
value of another claim copies that claim's original rate, so whichever ends last can restore it. Until then, the
lowest rate of the unfinished commands applies.
"""

from collections.abc import Iterable, Mapping

from quorate.procedures.replicas.state import MoveState, OwnRate


def claims(states: Iterable[MoveState], broker: int, key: str) -> list[OwnRate]:
    return [rate for state in states for rate in state.rates if (rate.broker, rate.key) == (broker, key)]


def claim_of(value: str | None, rates: Iterable[OwnRate]) -> OwnRate | None:
    """Returns the first claim that has set this value, or None if an operator or an unknown move has set it."""
    return next((rate for rate in rates if value in rate.values), None)


def sharing(own: OwnRate, peers: Iterable[MoveState]) -> list[OwnRate]:
    """Returns the claims with the same original rate. It differs if an operator changed the rate between two starts."""
    return [
        rate
        for rate in claims(peers, own.broker, own.key)
        if (rate.previous, rate.ceiling) == (own.previous, own.ceiling)
    ]


def needed_by_peers(own: OwnRate, peers: Iterable[MoveState]) -> str | None:
    """Returns the lowest rate of the other unfinished moves, including interrupted ones."""
    unfinished = sharing(own, (state for state in peers if not state.has_ended))
    return min((rate.values[-1] for rate in unfinished), key=int, default=None)


def alter_command(broker: int, values: Mapping[str, str | None]) -> str:
    """Returns the command that sets these rates, and deletes those whose value is None."""
    options = (
        f"--delete-config {key}" if value is None else f"--add-config {key}={value}"
        for key, value in values.items()
    )
    return f"quorate configs alter --broker {broker} {' '.join(options)}"
