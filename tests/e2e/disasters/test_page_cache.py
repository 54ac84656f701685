"""The simulated power loss drops new writes, but never the last copy of a message."""

import pathlib

from tests.e2e.disasters.page_cache import drop_unflushed, segment_sizes
from tests.e2e.disasters.servers import METADATA_LOG


def write_segments(log_dir: pathlib.Path, contents: dict[str, str]) -> None:
    for partition, content in contents.items():
        (log_dir / partition).mkdir(parents=True, exist_ok=True)
        (log_dir / partition / "0.log").write_text(content)


def test_power_loss_truncates_only_segments_that_another_broker_has(tmp_path: pathlib.Path) -> None:
    leader, follower = tmp_path / "leader", tmp_path / "follower"
    partitions = ("replicated-0", "lagging-0", "single-0", METADATA_LOG)
    write_segments(leader / "data", dict.fromkeys(partitions, "old"))
    flushed = segment_sizes(leader)
    write_segments(leader / "data", dict.fromkeys(partitions, "old new"))
    write_segments(
        follower / "data-1", {"replicated-0": "old new", "lagging-0": "old", METADATA_LOG: "old new"}
    )

    assert drop_unflushed(flushed, [follower]) == ["replicated-0"]

    contents = {segment.parent.name: segment.read_text() for segment in leader.glob("data/*/0.log")}
    assert contents == dict.fromkeys(partitions, "old new") | {"replicated-0": "old"}
