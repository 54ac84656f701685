"""Draws clusters with unevenly filled disks, and measures plans by size on them without the planner's own code.

Topics are placed in stripes over three racks. A topic's size is log-normal, and its partitions differ less.
"""

import random
from collections.abc import Mapping, Sequence
from typing import Final, Self

import attrs

from quorate.admin.text.partition_files import TopicPartition
from quorate.procedures.replicas.view import Broker, Move, View
from quorate.procedures.replicas.volumes import HIGH_FILL, LogDir, Space, Storage

SHAPES: Final = (
    "log-normal",
    "giant-partitions",
    "unequal-disks",
    "new-broker",
    "nearly-full",
    "mixed-factors",
    "other-files",
    "two-directories",
)
BAND: Final = 0.05
_RACKS: Final = 3
_DISK_BYTES: Final = 2 * 10**12


@attrs.frozen(kw_only=True)
class DrawnCluster:
    racks: Mapping[int, str | None]
    assignments: Mapping[TopicPartition, tuple[int, ...]]
    sizes: Mapping[TopicPartition, int]
    capacity: Mapping[int, int]
    other_bytes: Mapping[int, int] = attrs.field(factory=dict)
    directories: int = 1

    def used(self) -> dict[int, int]:
        used = {id: self.other_bytes.get(id, 0) for id in self.capacity}
        for partition, replicas in self.assignments.items():
            for id in replicas:
                used[id] += self.sizes[partition]
        return used

    def fills(self) -> dict[int, float]:
        return {id: used / self.capacity[id] for id, used in self.used().items()}

    def view(self) -> View:
        held: dict[int, dict[TopicPartition, int]] = {id: {} for id in self.capacity}
        for partition, replicas in self.assignments.items():
            for id in replicas:
                held[id][partition] = self.sizes[partition]
        return View(
            brokers={id: Broker(rack=rack) for id, rack in self.racks.items()},
            assignments=self.assignments,
            isr=self.assignments,
            storage={
                id: Storage(directories=self._log_dirs(self.capacity[id], used), sizes=held[id])
                for id, used in self.used().items()
            },
        )

    def after(self, moves: Sequence[Move]) -> Self:
        changed = {move.topic_partition: move.after for move in moves}
        return attrs.evolve(self, assignments={**self.assignments, **changed})

    def copied_bytes(self, moves: Sequence[Move]) -> int:
        return sum(self.sizes[move.topic_partition] * len(move.receivers) for move in moves)

    def lower_bound(self) -> float:
        """The bytes above the band or those below it, whichever are more. It is 0 if all brokers are in the band.

        If every partition has a replica in each rack, no bytes can change racks, so the racks' bounds add up.
        """
        used = self.used()
        mean = sum(used.values()) / sum(self.capacity.values())

        def beyond(group: Sequence[int], sign: int) -> float:
            return sum(max(0, sign * used[id] - (sign * mean + BAND) * self.capacity[id]) for id in group)

        return sum(max(beyond(group, 1), beyond(group, -1)) for group in self._groups())

    def is_hopeless(self) -> bool:
        """Tells whether a rack has too many or too few bytes for the band, even if replicas could be divided."""
        used, fills = self.used(), self.fills()
        mean = sum(used.values()) / sum(self.capacity.values())
        highest = {id: min(mean + BAND, fill if fill > HIGH_FILL else 1) for id, fill in fills.items()}
        return any(
            sum(used[id] - highest[id] * self.capacity[id] for id in group) > 0
            or sum(used[id] - (mean - BAND) * self.capacity[id] for id in group) < 0
            for group in self._groups()
        )

    def _groups(self) -> list[list[int]]:
        """The groups of brokers that no bytes can leave."""
        racks = set(self.racks.values())
        if all(
            len(ids) == len(racks) == len({*map(self.racks.get, ids)}) for ids in self.assignments.values()
        ):
            return [[id for id in self.capacity if self.racks[id] == rack] for rack in racks]
        return [[*self.capacity]]

    def _log_dirs(self, total: int, used: int) -> list[LogDir]:
        """Equally full directories, whose sizes differ a little, so that they count as separate volumes."""
        count = self.directories
        return [
            LogDir(
                path=f"/data/{index}",
                space=Space(total=total // count + index, usable=(total - used) // count),
            )
            for index in range(count)
        ]


def draw(shape: str, *, brokers: int, partitions: int, seed: int) -> DrawnCluster:
    """The mean fill is 60%, or less if a broker would be above 95%. A nearly full cluster has about 88%."""
    rng = random.Random(f"{shape} {brokers} {seed}")
    assignments, weights = _topics(rng, brokers - (shape == "new-broker"), partitions, shape)
    share = _RACKS * sum(weights.values()) / brokers
    weights = {partition: min(weight, 0.1 * share) for partition, weight in weights.items()}
    if shape in ("giant-partitions", "nearly-full", "mixed-factors", "two-directories"):
        for partition in rng.sample(sorted(weights), max(3, brokers // 6)):
            weights[partition] = share * rng.uniform(0.1, 0.35)
    capacity = {
        id: _DISK_BYTES * (2 if shape == "unequal-disks" and id // _RACKS % 2 else 1) for id in range(brokers)
    }
    cluster = DrawnCluster(
        racks={id: f"rack-{id % _RACKS}" for id in capacity},
        assignments=assignments,
        sizes={partition: int(weight * 10**6) for partition, weight in weights.items()},
        capacity=capacity,
        directories=2 if shape == "two-directories" else 1,
    )
    scale = min(
        0.6 * sum(capacity.values()) / sum(cluster.used().values()), 0.95 / max(cluster.fills().values())
    )
    cluster = attrs.evolve(cluster, sizes={key: int(size * scale) for key, size in cluster.sizes.items()})
    used = cluster.used()
    if shape == "nearly-full":
        mean = sum(used.values()) / brokers
        return attrs.evolve(cluster, capacity={id: int(max(mean / 0.9, used[id] / 0.99)) for id in used})
    if shape == "other-files":
        other = {id: int((capacity[id] - used[id]) * rng.uniform(0, 0.5)) for id in used}
        return attrs.evolve(cluster, other_bytes=other)
    return cluster


def _topics(
    rng: random.Random, holders: int, partitions: int, shape: str
) -> tuple[dict[TopicPartition, tuple[int, ...]], dict[TopicPartition, float]]:
    racks = [[*range(rack, holders, _RACKS)] for rack in range(_RACKS)]
    turns = [0] * _RACKS
    assignments: dict[TopicPartition, tuple[int, ...]] = {}
    weights: dict[TopicPartition, float] = {}
    while len(weights) < partitions:
        topic, base = f"topic-{len(weights)}", rng.lognormvariate(0, 2)
        factor = rng.choice((1, 2, 2, 3, 3, 3, 3)) if shape == "mixed-factors" else _RACKS
        for members in racks:
            rng.shuffle(members)
        for index in range(min(rng.choice((1, 1, 3, 6, 6, 12, 24, 50)), partitions - len(weights))):
            order = [(len(weights) + step) % _RACKS for step in range(factor)]
            for rack in order:
                turns[rack] += 1
            assignments[topic, index] = tuple(racks[rack][turns[rack] % len(racks[rack])] for rack in order)
            weights[topic, index] = base * rng.lognormvariate(0, 0.5)
    return assignments, weights
