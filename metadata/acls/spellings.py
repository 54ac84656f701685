"""Represents a TLS client's principal whose name release 0.1.0 formatted differently from Kafka (pure).

Only some certificates have such a principal. A stored DENY ACL in the former spelling must keep matching. That
spelling grants nothing, because it may be another client's principal.
"""

from typing import Self


class RespelledPrincipal(str):
    """A principal that release 0.1.0 spelled differently. Its value is Kafka's spelling, as in logs and responses."""

    former: str

    def __new__(cls, principal: str, former: str) -> Self:
        instance = super().__new__(cls, principal)
        instance.former = former
        return instance


def all_spellings(principal: str) -> tuple[str, ...]:
    """Returns the spellings of the principal that a DENY matches, with Kafka's first."""
    return (str(principal), principal.former) if isinstance(principal, RespelledPrincipal) else (principal,)
