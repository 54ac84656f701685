"""What the free-space floor leaves to snapshots, and what is deleted for it."""

import pytest

from quorate.metadata.raft.disk.free_space import FreeSpace, NoRoom


@pytest.mark.parametrize(("free", "allowed"), [(1_100, 100), (1_000, 0), (999, 499), (600, 100)])
def test_a_snapshot_leaves_the_floor_or_half_of_it_on_a_low_disk(free: int, allowed: int) -> None:
    space = FreeSpace(lambda: free, 1_000)
    space.check()

    space.require(allowed)
    with pytest.raises(NoRoom):
        space.require(allowed + 1)


def test_dispensable_files_are_deleted_before_the_disk_counts_as_low() -> None:
    free = [5_000, 900]
    space = FreeSpace(lambda: free[-1], 1_000, make_room=free.pop)

    assert not space.check()
    assert (space.is_low, space.free_bytes) == (False, 5_000)
