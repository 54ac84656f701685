"""Remembers which CA of each voter needs no proof that the brokers trust it (pure).

Brokers connect only to the leader, so nothing shows whether they trust a follower's CA. Voters may have different CAs
by design, and therefore only a CA that is *new* for a voter is doubted: one that this controller has seen it change to,
or that of a voter which has joined later. The doubt ends when that voter reports that it has served all brokers.
"""

from collections.abc import Mapping, Set
from typing import NamedTuple

from quorate.network.certificate_reports import CertificateReport, ListenerReport


class _Known(NamedTuple):
    current: str
    established: frozenset[str]


class EstablishedCas:
    """Has entries only for the voters, and only for the CAs that each can still present."""

    def __init__(self) -> None:
        self._first_voters: Set[int] | None = None
        self._known: dict[tuple[int, str], _Known] = {}
        """By voter and listener."""

    def update(self, voters: Set[int], reports: Mapping[int, CertificateReport]) -> None:
        """Takes the voters, and the latest report of each. Call it only while this controller is a voter."""
        self._first_voters = voters if self._first_voters is None else self._first_voters & voters
        known = {key: entry for key, entry in self._known.items() if key[0] in voters}
        for id in reports.keys() & voters:
            for name, listener in reports[id].listeners.items():
                established = self._carried_over(id, name, listener) | (
                    reports[id].tried & {listener.current.ca}
                )
                known[id, name] = _Known(listener.current.ca, established)
        self._known = known

    def pairs(self) -> set[tuple[int, str]]:
        """Returns each voter with each of its established CAs."""
        return {(id, ca) for (id, _), known in self._known.items() for ca in known.established}

    def _carried_over(self, voter_id: int, name: str, listener: ListenerReport) -> frozenset[str]:
        cas = [certificate.ca for certificate in (listener.current, *listener.former)]
        before = self._known.get((voter_id, name))
        if before is None:
            return frozenset(cas[-1:] if voter_id in (self._first_voters or ()) else ())
        # A CA to which a voter returns is new again, because the brokers may have dropped it meanwhile.
        return before.established.intersection(cas if before.current == cas[0] else cas[1:])
