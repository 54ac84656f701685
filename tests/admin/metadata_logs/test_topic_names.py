"""Displays of records name the topic, wherever its TopicRecord is."""

import pytest

from quorate.metadata.records import NoOpRecord, RemoveTopicRecord
from tests.admin.disks import BATCHES, Disk, topic


@pytest.mark.parametrize("command", ["tail -n 4 --directory", "tail --from 7 --directory", "dump --from 7"])
def test_deleted_topics_are_named_from_the_log_and_from_any_snapshot(tmp_path, run, command):
    disk = Disk(tmp_path / "node", batches=(*BATCHES, [NoOpRecord()]))
    with disk.opened() as log:
        disk.snapshot(log, 6, [*BATCHES[0], topic("older")])
        disk.snapshot(log, 7, [*BATCHES[0], topic("newer")])
    disk.write(
        [RemoveTopicRecord(topic_id=topic(name).topic_id) for name in ("newer", "a", "older", "unknown")]
    )

    lines = run("log", *command.split(), str(disk.path)).checked().out.splitlines()[-4:]

    fields = [line.partition("v0  ")[2].partition("topicId")[0] for line in lines]
    assert fields == ["topic=newer ", "topic=a ", "topic=older ", ""]
