"""Checks the rack awareness of a reassignment plan: refuses it if only some brokers have a rack, and warns about
unused racks and overloaded brokers in small racks (pure). A missing or unknown rack does not count as a rack.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import Final

from quorate.metadata.command_errors import Refused
from quorate.procedures.replicas.checks import broker_names, partition_names, rack_count
from quorate.procedures.replicas.view import Move, View

_OVERLOAD_RATIO: Final = 1.5
_MIN_OVERLOAD: Final = 3


def require_racks(view: View, brokers: Collection[int]) -> None:
    """Refuses to plan if only some of these brokers have a known rack, as kafka-reassign-partitions does."""
    registered = view.brokers.keys() & brokers
    missing = {id for id in registered if not view.brokers[id].rack}
    if not missing or missing == registered:
        return
    reasons = []
    if unset := missing - view.unlisted:
        reasons.append(f"broker {broker_names(unset)} has no broker.rack")
    if unknown := missing & view.unlisted:
        reasons.append(f"the cluster does not list broker {broker_names(unknown)}, so its rack is unknown")
    raise Refused(
        "Not all brokers have rack information.",
        why="; ".join(reasons),
        remedy="start these brokers with a broker.rack, drain them, or add --disable-rack-aware to ignore all racks",
    )


def expected_racks(move: Move, racks: Mapping[int, str | None]) -> int:
    """Returns how many racks a move should end in: as many as before, and another for each additional replica."""
    growth = max(0, len(move.after) - len(move.before))
    return min(rack_count(move.before, racks) + growth, len(move.after), rack_count(racks, racks))


def unused_rack_warnings(view: View, moves: Iterable[Move]) -> list[str]:
    """Warns if a higher replication factor leaves out a rack, for example because its brokers are down."""
    racks = view.racks
    grown = [move for move in moves if len(move.after) > len(move.before)]
    narrow = [
        move.topic_partition for move in grown if rack_count(move.after, racks) < expected_racks(move, racks)
    ]
    if not narrow:
        return []
    return [
        f"replicas of {partition_names(narrow)} will share a rack: no broker of another rack can take them"
    ]


def overload_warnings(view: View, moves: Sequence[Move]) -> list[str]:
    """Warns of each target that a small rack forces far above the average. A mistyped rack has that effect."""
    racks = view.racks
    rack_sizes = Counter(racks[id] for id in view.receivers)
    if len(rack_sizes) < 2:
        return []
    final = {**view.assignments, **{move.topic_partition: move.after for move in moves}}
    totals = Counter(chain.from_iterable(final.values()))
    average = sum(totals[id] for id in view.receivers) / rack_sizes.total()
    limit = max(_OVERLOAD_RATIO * average, average + _MIN_OVERLOAD)
    return [
        f"broker {id} will have {totals[id]:,} replicas, against an average of {average:,.0f}, because its rack "
        f"{racks[id]!r} has fewer brokers than others. Check its broker.rack and its disk space"
        for id in sorted({id for move in moves for id in move.receivers})
        if totals[id] > limit and rack_sizes[racks[id]] < max(rack_sizes.values())
    ]
