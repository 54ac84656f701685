"""Principals that have two spellings: Kafka's, and that of release 0.1.0 (pure).

Only some certificates give one. Whatever matches a principal against stored or configured text tries `spellings`.
"""

from typing import Self


class RespelledPrincipal(str):
    """Kafka's spelling, which is what logs and responses show."""

    former: str

    def __new__(cls, principal: str, former: str) -> Self:
        made = super().__new__(cls, principal)
        made.former = former
        return made


def spellings(principal: str) -> tuple[str, ...]:
    """Kafka's spelling first."""
    return (str(principal), principal.former) if isinstance(principal, RespelledPrincipal) else (principal,)
