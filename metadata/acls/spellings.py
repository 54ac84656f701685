"""Represents a TLS client's principal whose name release 0.1.0 formatted differently from Kafka, and says which of
the two spellings apply to ACLs, quotas and tokens (pure).

Only some certificates have such a principal. The former spelling may be another client's principal, so it grants
nothing unless the authorizing node enables `FORMER_SPELLING_KEY`. A DENY always matches both spellings.
"""

from typing import Final, Self

FORMER_SPELLING_KEY: Final = "quorate.former.principal.spelling.enable"


class RespelledPrincipal(str):
    """A principal that release 0.1.0 spelled differently. Its value is Kafka's spelling, as in logs and responses."""

    former: str
    former_grants: bool

    def __new__(cls, principal: str, former: str, former_grants: bool = False) -> Self:
        instance = super().__new__(cls, principal)
        instance.former, instance.former_grants = former, former_grants
        return instance


def spellings(principal: str) -> tuple[str, ...]:
    """Returns the spellings whose permissions, quotas and tokens the client has, with Kafka's first."""
    if isinstance(principal, RespelledPrincipal):
        return all_spellings(principal) if principal.former_grants else (str(principal),)
    return (principal,)


def all_spellings(principal: str) -> tuple[str, ...]:
    """Returns the spellings of the principal that a DENY matches, with Kafka's first."""
    return (str(principal), principal.former) if isinstance(principal, RespelledPrincipal) else (principal,)
