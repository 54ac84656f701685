from quorate.admin.console.sources import StoredSource
from tests.admin.disks import BATCHES, Disk, topic


async def test_a_log_is_shown_up_to_a_record_that_cannot_be_replayed(tmp_path):
    disk = Disk(tmp_path / "node", batches=(*BATCHES, (topic("a"),), (topic("later"),)))
    source = StoredSource(disk.path, 1 << 20)
    await source.run()

    assert not source.status()["loading"]
    assert source.status()["error"]["what"] == "The log cannot be read beyond offset 5."
    assert source.history.window().steps[-1].state.image.topics.names() == ["a", "b", "c"]
