"""Checks a crashed broker's ISRs before it is fenced ahead of its session timeout: finds the other members, and whether
an ISR would become too small. Each step checks a bounded number of partitions.
"""

from collections import Counter
from collections.abc import Collection
from typing import Final, NamedTuple

from quorate.metadata.image.table import BROKER_BYTES, Page, Table

_MIN_REMAINING: Final = 2
_WORK_PER_PAGE: Final = 8
"""Searching a page costs as much as checking this many partitions."""


def is_too_small(isr: Collection[int], replica_count: int, adding: Collection[int]) -> bool:
    """Tells whether an ISR already lacks a replica, and would have fewer than two members after losing another.

    It does not lack the replicas that a reassignment is adding, which `replica_count` includes.
    """
    if len(isr) > _MIN_REMAINING:
        return False
    return len({*isr, *adding}) < replica_count


class _PageSummary(NamedTuple):
    page: Page
    peers: tuple[int, ...]
    small_isrs: int
    work: int


class IsrCheck:
    """An incremental summary of the ISRs that contain one broker.

    ISRs may change between two slices, and the decision must hold for the newest table. Pages are immutable, so each
    slice reads only pages that it has not seen, and the summary is exact when none is left.
    """

    def __init__(self, broker_id: int) -> None:
        self.small_isrs = 0
        """The number of ISRs that are too small to lose the broker."""
        self._broker_id = broker_id
        self._summaries: dict[int, _PageSummary] = {}
        self._pages_by_peer: Counter[int] = Counter()
        self._checked: Table | None = None

    @property
    def peers(self) -> Collection[int]:
        """The other members of the broker's ISRs."""
        return [peer for peer, pages in self._pages_by_peer.items() if pages > 0]

    def advance(self, table: Table, partitions: int) -> bool:
        """Checks about this many partitions. Returns whether the summary now describes the whole table."""
        if table is self._checked:
            return True
        self._checked = None
        work = 0
        while len(self._summaries) > len(table.pages):
            if work >= partitions:
                return False
            self._forget(len(self._summaries) - 1)
            work += _WORK_PER_PAGE
        for number, page in enumerate(table.pages):
            previous = self._summaries.get(number)
            if previous is not None and previous.page is page:
                continue
            if work >= partitions:
                return False
            if previous is not None:
                self._forget(number)
            summary = self._summaries[number] = self._summarize(page)
            self._pages_by_peer.update(summary.peers)
            self.small_isrs += summary.small_isrs
            work += summary.work
        self._checked = table
        return True

    def _forget(self, page_number: int) -> None:
        summary = self._summaries.pop(page_number)
        self._pages_by_peer.subtract(summary.peers)
        self.small_isrs -= summary.small_isrs

    def _summarize(self, page: Page) -> _PageSummary:
        peers: set[int] = set()
        small_isrs = 0
        replicas = page.replicas_on(self._broker_id)
        for slot, pattern, position in replicas:
            if position in pattern.isr:
                members = (
                    pattern.read_replicas(page.brokers, BROKER_BYTES * page.starts[slot]) + pattern.others
                )
                pick_isr = pattern.pickers[0]
                peers.update(pick_isr(members))
                small_isrs += is_too_small(pattern.isr, pattern.size, pattern.positions.adding)
        peers.discard(self._broker_id)
        return _PageSummary(page, tuple(peers), small_isrs, len(replicas) + _WORK_PER_PAGE)
