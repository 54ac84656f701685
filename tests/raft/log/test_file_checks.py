"""A running node notices when a file that its next start needs is removed or replaced."""

import random
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory, open_directory
from quorate.raft.log.errors import DirectoryLocked
from quorate.raft.log.file_checks import FileLost
from quorate.raft.log.layout import segment_name, snapshot_name
from quorate.raft.log.segments import LogConfig
from tests.raft.log.building import point, row, snapshot_batches, write_snapshot

CONFIG = LogConfig(segment_bytes=2_000, preallocate_bytes=2_000, reserve_bytes=4_096)
SNAPSHOT, OLD_SNAPSHOT = snapshot_name(point(8, 1)), snapshot_name(point(4, 1))


def opened(path: Path):
    return open_directory(path, node_id=NodeId(1), is_controller=True, log_config=CONFIG)


@pytest.fixture
def directory(tmp_path: Path):
    """Open, with two segments and two snapshots. The folder `copy` beside it is a little older."""
    plan = FormatPlan(
        directory=tmp_path / "log",
        cluster_id="rL1h-Ohc1bcN9mL6TscHFQ",
        node_id=NodeId(1),
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.STANDALONE,
        endpoint=Endpoint("CONTROLLER", "host", 9093),
    )
    format_directory(plan, random.Random(1))
    with closing(opened(plan.directory)) as found:
        found.elections.write(ElectionState(Epoch(1)))
        found.log.append(row(25), Offset(0))
        found.log.flush()
        write_snapshot(found.log, point(4, 1))
        write_snapshot(found.log, point(8, 1))
        shutil.copytree(plan.directory, tmp_path / "copy")
        found.elections.write(ElectionState(Epoch(2)))
        found.log.append(row(2, base=50), Offset(50))
        found.log.flush()
        assert len(list(plan.directory.glob("*.log"))) == 2
        found.check_files()
        yield found


def active(path: Path) -> Path:
    return max(path.glob("*.log"))


def replace_by_equal_copy(file: Path) -> None:
    Path(shutil.copy(file, file.with_name("aside"))).rename(file)


def replace_directory(path: Path) -> None:
    shutil.copytree(path.rename(path.with_name("moved")), path)


LOSSES = {
    "all files removed": (lambda path: [one.unlink() for one in path.iterdir()], "removed"),
    "directory removed": (shutil.rmtree, "removed"),
    "directory moved": (lambda path: path.rename(path.with_name("moved")), "removed"),
    "directory replaced by an equal copy": (replace_directory, "replaced"),
    "active segment removed": (lambda path: active(path).unlink(), "removed"),
    "active segment replaced": (lambda path: replace_by_equal_copy(active(path)), "replaced"),
    "active segment emptied": (lambda path: active(path).write_bytes(b""), "truncated"),
    "active segment overwritten": (
        lambda path: shutil.copy(active(path.parent / "copy"), path),
        "overwritten",
    ),
    "older segment removed": (lambda path: (path / segment_name(Offset(0))).unlink(), "removed"),
    "newest snapshot removed": (lambda path: (path / SNAPSHOT).unlink(), "removed"),
    "meta.properties removed": (lambda path: (path / "meta.properties").unlink(), "removed"),
    "meta.properties changed": (
        lambda path: (path / "meta.properties").write_text("version=1\n"),
        "replaced",
    ),
    "quorum-state removed": (lambda path: (path / "quorum-state").unlink(), "removed"),
    "quorum-state restored": (lambda path: shutil.copy(path.parent / "copy/quorum-state", path), "replaced"),
}


@pytest.mark.parametrize("loss", LOSSES)
def test_check_files_names_a_removed_or_replaced_file(directory, loss: str) -> None:
    change, how = LOSSES[loss]
    change(directory.path)

    with pytest.raises(FileLost, match=f"was {how} while the node was running") as raised:
        directory.check_files()
    assert raised.value.path.parent == directory.path
    assert "what to do" in str(raised.value)


def test_check_files_passes_after_harmless_changes(directory) -> None:
    for name in ("flushed", "reserve", "bootstrap.checkpoint", OLD_SNAPSHOT):
        (directory.path / name).unlink()
    replace_by_equal_copy(directory.path / "meta.properties")
    directory.check_files()

    directory.log.truncate_to(Offset(52))
    directory.log.append(row(2, base=52, epoch=2, fill=5), Offset(52))
    directory.log.drop_prefix(Offset(8), [point(4, 1)])
    directory.check_files()


def test_a_removed_lock_file_is_taken_again(directory) -> None:
    (directory.path / ".lock").unlink()
    directory.check_files()

    with pytest.raises(DirectoryLocked):
        opened(directory.path)


def test_a_copy_of_the_directory_is_noticed_after_a_snapshot_has_replaced_all_segments(directory):
    replace_directory(directory.path)
    content = b"".join(batch.data for batch in snapshot_batches(point(90, 2)))
    directory.log.write_snapshot_chunk(point(90, 2), 0, content)
    directory.log.install_snapshot(point(90, 2))

    with pytest.raises(FileLost, match="flushed was replaced"):
        directory.check_files()
