"""Tells whether a topic's replicas and preferred leaders are already as evenly spread as the controller would place
a new topic's, so that a reassignment plan can leave the topic alone (pure).
"""

from collections import Counter
from math import isqrt

from quorate.procedures.replicas.planner.balance import is_even
from quorate.procedures.replicas.planner.choosing import crowded_replicas
from quorate.procedures.replicas.planner.layout import Layout


def is_well_placed(layout: Layout, topic: range, running: set[int]) -> bool:
    """Tells whether the topic is as even as the controller makes a new one."""
    if any(crowded_replicas(layout, partition) for partition in topic):
        return False
    leaders = Counter(layout.replicas[partition][0] for partition in topic)
    if not is_even(leaders, [running]):
        return False
    # The controller fills the racks in turn, so it evens out the brokers of unequal racks only within each rack.
    racks = layout.racks.split(running)
    zones = [running] if running == layout.brokers and len(set(map(len, racks))) == 1 else racks
    counts = layout.counts(topic)
    factor = len(layout.replicas[topic.start])
    # The last, incomplete round can favour a broker once for each replica of a partition.
    tolerance = factor
    # Where replicas share a rack, chance decides who gets the second one.
    shares_racks = 1 < len(racks) < factor
    if shares_racks:
        tolerance += isqrt(max(counts.values())) - 1
    for zone in zones:
        zone_counts = [counts[broker] for broker in zone]
        if max(zone_counts) - min(zone_counts) > tolerance:
            return False
        most_followed = max(counts[broker] - leaders[broker] for broker in zone)
        if min(zone_counts) == 0 and most_followed > (2 if shares_racks else 1):
            return False
    return True
