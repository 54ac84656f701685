"""A broker's log directories, and the space on the volumes that hold them (pure)."""

from collections.abc import Iterable
from typing import Final

import attrs

HIGH_FILL: Final = 0.85
"""Above this share of a volume, health warns."""
_DRIFT: Final = 100_000
"""Two readings of one volume may differ by this fraction of its size, 10 MB per TB, as writes go on between them."""


@attrs.frozen(kw_only=True)
class Space:
    """The bytes of one volume, or of several together. Other programs' files count as used."""

    total: int
    usable: int

    @property
    def used(self) -> int:
        return self.total - self.usable

    @property
    def fill(self) -> float:
        """The used share, from 0 to 1."""
        return self.used / self.total

    @property
    def is_high(self) -> bool:
        return self.fill > HIGH_FILL


@attrs.frozen(kw_only=True)
class LogDir:
    path: str
    space: Space | None = None
    """That of the whole volume. It is unknown for an offline directory, and before Kafka 3.3."""
    is_offline: bool = False
    is_cordoned: bool = False

    @property
    def takes_replicas(self) -> bool:
        return not (self.is_offline or self.is_cordoned)


def reported_space(total: int, usable: int) -> Space | None:
    """The numbers of DescribeLogDirs, which are -1 if the broker does not know them."""
    return Space(total=total, usable=min(usable, total)) if total > 0 and usable >= 0 else None


def distinct_volumes(directories: Iterable[LogDir]) -> list[Space] | None:
    """The volumes of the directories that are online, or None if the space of one is unknown.

    Directories on one volume each report all of it, and nothing identifies a volume. So equal readings count once.
    That underestimates a broker with several identical, empty disks, which is the safe error.
    """
    volumes: list[Space] = []
    for directory in directories:
        if directory.is_offline:
            continue
        if (space := directory.space) is None:
            return None
        if not any(is_same_volume(space, volume) for volume in volumes):
            volumes.append(space)
    return volumes


def combined_space(directories: Iterable[LogDir]) -> Space | None:
    """The sum of the directories' volumes, or None if it is unknown or no directory is online."""
    if not (volumes := distinct_volumes(directories)):
        return None
    return Space(
        total=sum(volume.total for volume in volumes), usable=sum(volume.usable for volume in volumes)
    )


def is_same_volume(first: Space, second: Space) -> bool:
    return first.total == second.total and abs(first.usable - second.usable) <= first.total // _DRIFT
