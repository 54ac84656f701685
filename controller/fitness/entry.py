"""Decides which addresses a voter may publish in its entry in the voter set (pure).

An untested address never replaces a working one. A Quorate leader tests the address of the first listener
(`raft/core/safeguards/addresses.py`). A Kafka leader tests nothing, and no leader tests additional listeners. In
those cases the voter can only connect to itself, which does not prove that other hosts can. So it keeps the logged
address while that works.

A Kafka broker exits if its leader's entry lacks the listener that it uses. So a listener is removed from the entry
only when no other voter has it.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from quorate.metadata.ids import Endpoint
from quorate.network.addresses import is_loopback

FAILURES_OF_DEAD_ADDRESS: Final = 3


class OwnEntry:
    """Tracks which of this voter's logged and advertised addresses are reachable."""

    def __init__(self, advertised: Sequence[Endpoint]) -> None:
        self.advertised = tuple(advertised)
        self._reached: set[Endpoint] = set()
        self._failures: Counter[Endpoint] = Counter()

    def on_endpoint_probed(self, endpoint: Endpoint, *, is_reached: bool) -> None:
        if is_reached:
            self._reached.add(endpoint)
        else:
            self._failures[endpoint] += 1

    def is_dead(self, endpoint: Endpoint) -> bool:
        return endpoint not in self._reached and self._failures[endpoint] >= FAILURES_OF_DEAD_ADDRESS

    def withheld(self, logged: Sequence[Endpoint], *, is_mixed: bool) -> dict[Endpoint, Endpoint]:
        """Returns the advertised addresses that must wait, each with the logged one that stays in its place."""
        by_name = {endpoint.name: endpoint for endpoint in logged}
        pairs = [(new, by_name.get(new.name, new)) for new in self.advertised]
        return {new: old for new, old in pairs if new != old and not self._may_replace(new, old, is_mixed)}

    def endpoints_to_probe(self, logged: Sequence[Endpoint], *, is_mixed: bool) -> list[Endpoint]:
        pairs = self.withheld(logged, is_mixed=is_mixed).items()
        return [endpoint for pair in pairs for endpoint in pair if endpoint not in self._reached]

    def approved(
        self, logged: Sequence[Endpoint], may_be_in_use: Callable[[str], bool], *, is_mixed: bool
    ) -> tuple[Endpoint, ...]:
        """Returns the endpoints to publish. `may_be_in_use` tells whether another voter has the named listener, or
        has not reported its listeners.
        """
        if not self.advertised:
            return ()
        withheld = self.withheld(logged, is_mixed=is_mixed)
        names = {endpoint.name for endpoint in self.advertised}
        retained = [old for old in logged if old.name not in names and may_be_in_use(old.name)]
        return (*(withheld.get(new, new) for new in self.advertised), *retained)

    def _may_replace(self, new: Endpoint, old: Endpoint, is_mixed: bool) -> bool:
        first = self.advertised[0]
        is_tested_by_leader = new == first or (new.host == first.host and new in self._reached)
        if is_tested_by_leader and not is_mixed:
            return True
        if is_loopback(new.host) and not is_loopback(old.host):
            return False
        # An additional listener may be on a network that this host cannot reach at all.
        return self.is_dead(old) and (new in self._reached or new != first)
