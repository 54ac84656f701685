"""What the free-space floor leaves to snapshots, and what is deleted for it."""

import pytest

from quorate.raft.disk.free_space import FreeSpace, InsufficientDiskSpace


@pytest.mark.parametrize(("free", "allowed"), [(1_100, 100), (1_000, 0), (999, 687), (400, 88)])
def test_a_snapshot_leaves_the_floor_or_the_reserve_on_a_low_disk(free: int, allowed: int) -> None:
    space = FreeSpace(lambda: free, 1_000)
    space.check()

    space.require(allowed)
    with pytest.raises(InsufficientDiskSpace):
        space.require(allowed + 1)


def test_a_snapshot_that_a_replica_waits_for_may_cross_the_floor() -> None:
    space = FreeSpace(lambda: 1_000, 1_000)

    space.require(688, is_urgent=True)
    with pytest.raises(InsufficientDiskSpace):
        space.require(689, is_urgent=True)
