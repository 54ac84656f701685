"""The benchmark of `storage take-over` and `hand-back`, at a small size."""

import pytest

from benchmarks import swap
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.image.writer import digest


@pytest.mark.slow
async def test_the_round_trip_through_a_packed_snapshot_keeps_the_image(tmp_path):
    await swap.run(tmp_path, 500)

    before, after = (
        LogFiles.at(path).image() for path in (*tmp_path.glob("kafka/.retired-*"), tmp_path / "kafka")
    )
    assert (after.topics.partition_count, digest(after)) == (500, digest(before))
