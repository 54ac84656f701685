"""Defines the band around the mean fill that a rebalance by size aims at, and the brokers' loads (pure)."""

from collections.abc import Collection, Mapping
from typing import Final

import attrs

from quorate.admin.text.partition_files import TopicPartition
from quorate.procedures.replicas.view import View
from quorate.procedures.replicas.volumes import Storage, combined_space

TOLERANCE: Final = 0.05
"""How far a broker's fill may be from the mean."""


@attrs.define(kw_only=True)
class Load:
    """The bytes on a broker's volumes, including other programs' files."""

    used: int
    total: int
    room: int
    """The bytes that a plan may still send to the broker."""
    is_closed: bool
    """Whether it is cordoned or marked, and so is not meant to be filled."""

    @property
    def fill(self) -> float:
        return self.used / self.total

    def excess(self, mean: float) -> float:
        """The bytes by which the broker misses the band around `mean`, on either side."""
        return (abs(self.fill - mean) - TOLERANCE) * self.total

    def is_outside(self, mean: float) -> bool:
        return self.excess(mean) > 0


def broker_loads(view: View) -> dict[int, Load]:
    """Returns the loads of the brokers whose disks are known. A replica that is catching up counts in full."""
    receivers = view.receivers
    loads = {
        id: Load(used=space.used, total=space.total, room=room(storage), is_closed=id not in receivers)
        for id, storage in sorted(view.storage.items())
        if storage.why_unknown is None and (space := combined_space(storage.directories))
    }
    for partition, isr in view.isr.items():
        for id in view.assignments.get(partition, ()):
            if id not in isr and id in loads:
                missing = partition_size(view, partition) - view.storage[id].sizes.get(partition, 0)
                loads[id].used += missing
                loads[id].room -= missing
    return loads


def partition_size(view: View, partition: TopicPartition) -> int:
    """Returns the size of the largest known replica, which a new replica may reach."""
    holders = (*view.assignments[partition], *view.isr.get(partition, ()))
    return max([view.storage[id].sizes.get(partition, 0) for id in holders if id in view.storage], default=0)


def members(loads: Mapping[int, Load]) -> dict[int, Load]:
    """Returns the brokers that are balanced. One that is kept empty on purpose would put the mean out of reach."""
    floor = mean_fill([load for load in loads.values() if not load.is_closed])
    return {id: load for id, load in loads.items() if not load.is_closed or load.fill > floor}


def mean_fill(loads: Collection[Load]) -> float:
    return sum(load.used for load in loads) / sum(load.total for load in loads) if loads else 0.0


def room(storage: Storage) -> int:
    """The bytes that a plan may send to a broker. They must fit into each directory, as Kafka may choose any."""
    usable = [log_dir for log_dir in storage.directories if log_dir.takes_replicas]
    if any(log_dir.space and log_dir.space.is_high for log_dir in usable):
        return 0
    return min(storage.rooms, default=0)
