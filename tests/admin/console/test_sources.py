import pathlib

import pytest

from quorate.admin.console.sources import StoredSource, stored_sources
from quorate.admin.errors import Refused
from tests.admin.disks import BATCHES, Disk, topic
from tests.rigs.commands import quorate


async def test_a_log_is_shown_up_to_a_record_that_cannot_be_replayed(tmp_path):
    disk = Disk(tmp_path / "node", batches=(*BATCHES, (topic("a"),), (topic("later"),)))
    source = StoredSource(disk.path, 1 << 20)
    await source.run()

    assert not source.status()["loading"]
    assert source.status()["error"]["what"] == "The log cannot be read beyond offset 5."
    assert source.history.window().steps[-1].state.image.topics.names() == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("given", "opened"),
    [
        ("dev", ["controller-2", "controller-10", "broker-101"]),
        ("dev/controller-2", ["controller-2"]),
        ("dev/broker-101 other", ["broker-101", "node"]),
    ],
)
def test_a_directory_of_nodes_opens_its_nodes(tmp_path, given, opened):
    for name in ("dev/broker-101", "dev/controller-10", "dev/controller-2", "other/node"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        Disk(tmp_path / name)
    (tmp_path / "dev" / "security").mkdir()
    (tmp_path / "dev" / "controller-2.log").write_text("a node's own log")

    sources = stored_sources([tmp_path / name for name in given.split()], 1 << 20)

    assert [pathlib.Path(source.name).name for source in sources] == opened


def test_a_directory_with_too_many_nodes_is_refused_with_their_names(tmp_path):
    for number in range(17):
        (tmp_path / f"n{number}").mkdir()
        (tmp_path / f"n{number}" / f"{0:020}.log").touch()

    with pytest.raises(Refused) as refused:
        stored_sources([tmp_path], 1 << 20)

    assert "n8, n9 and 7 more" in refused.value.text()


def test_log_dump_names_the_nodes_in_a_directory_of_nodes(tmp_path):
    Disk(tmp_path / "controller-1")

    assert "it contains some: controller-1" in quorate("log", "dump", str(tmp_path)).err
