"""Every command that reads a stored log, and the console, on each kind of damage and on a torn tail.

The log has one topic in each batch. The same batches are stored by Quorate and, after an export, by Kafka.
"""

import re
import shutil

import pytest
import trio

from quorate.console.sources import StoredSource
from quorate.disks.metadata_logs.log_source import DirectorySource
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.history.replay import History, moment_of_step
from quorate.history.stored_log import StoredLog
from quorate.metadata.records import (
    BeginTransactionRecord,
    ConfigRecord,
    EndTransactionRecord,
    NoOpRecord,
)
from quorate.procedures.backups.backup import write_backup
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.layout import FLUSHED, pack_prefix, segment_name
from quorate.server.kafka_brokers.fetch import in_kafka_format
from tests.disks.directories import BATCHES, CLUSTER, Disk, image_at, topic

NAMES = [f"topic-{number}" for number in range(5)]
FIRST = 2
"""The offset of the first topic."""
BAD = FIRST + 2
"""The offset of the damaged batch."""

WITH_HINT = [
    "image ls /topics/byName --directory LOG",
    "image cat /topics --directory LOG",
    "image tree --directory LOG",
    "log dump LOG",
    "log dump LOG --output json",
    "log dump LOG --batches-only",
    "log tail --directory LOG",
    "log tail --directory LOG --from 0",
    "history show --directory LOG",
    "history diff --directory LOG --at 1",
]
READERS = [
    *WITH_HINT,
    "log export LOG",
    "log verify LOG",
    "log diff LOG LOG",
    "storage info LOG",
    "snapshot save NEW --directory LOG",
]
FAILING = {
    "quorate": [
        "log tail --directory LOG --follow",
        "migrate verify --directory LOG --dump NEW",
        "storage downgrade LOG",
        "storage export-kraft LOG --into NEW --node-id 1 --static 1",
    ],
    "kafka": ["log tail --directory LOG --follow", "migrate verify --directory LOG --dump NEW"],
}
"""Commands that need more than this log to succeed."""


@pytest.fixture(scope="module")
def originals(tmp_path_factory):
    home = tmp_path_factory.mktemp("logs")
    disk = Disk(home / "quorate", batches=[BATCHES[0], *([topic(name)] for name in NAMES)])
    with disk.opened():
        pass  # writes the flush mark
    partition = home / "kafka" / "__cluster_metadata-0"
    partition.mkdir(parents=True)
    (partition.parent / "meta.properties").write_text(f"version=1\ncluster.id={CLUSTER}\nnode.id=1\n")
    batches = LogFiles.at(disk.path).batches()
    (partition / segment_name(0)).write_bytes(b"".join(map(in_kafka_format, batches)))
    return home


class Log:
    """A copy of a directory, and ways to damage it."""

    def __init__(self, original, home, run):
        self.path, self._run = shutil.copytree(original, home / "log"), run
        self.pieces = list(LogFiles.at(self.path).pieces())
        self.segment, self.position = self.pieces[BAD].path, self.pieces[BAD].position
        self.data = self.segment.read_bytes()

    def run(self, line):
        paths = {"LOG": self.path, "NEW": self.path.with_name("new"), "SEGMENT": self.segment}
        return self._run(*(str(paths.get(word, word)) for word in line.split()))

    def _write(self, position, new):
        self.segment.write_bytes(self.data[:position] + new + self.data[position + len(new) :])

    def flip(self):
        self._write(self.data.index(NAMES[BAD - FIRST].encode()), b"X")

    def flip_without_mark(self):
        self.flip()
        (self.path / FLUSHED).unlink()

    def cut(self):
        self.segment.write_bytes(self.data[: self.position])

    def zero(self):
        self._write(self.position, bytes(len(self.data) - self.position))

    def raise_offset(self):
        self._write(self.position, (BAD + 64).to_bytes(8))

    def lower_offset(self):
        self._write(self.position, (BAD - 1).to_bytes(8))

    def lose_segment(self):
        self.cut()
        self.segment.with_name(segment_name(BAD + 1)).write_bytes(self.data[self.pieces[BAD + 1].position :])

    def tear(self):
        self.segment.write_bytes(self.data[: self.position + 40])
        (self.path / FLUSHED).unlink(missing_ok=True)


@pytest.fixture
def copy(originals, tmp_path, run):
    return lambda product: Log(originals / product, tmp_path, run)


DAMAGE = [
    ("quorate", Log.flip),
    ("quorate", Log.flip_without_mark),
    ("quorate", Log.cut),
    ("quorate", Log.zero),
    ("kafka", Log.flip),
    ("kafka", Log.raise_offset),
    ("kafka", Log.lower_offset),
    ("kafka", Log.lose_segment),
]


def _console(path):
    source = StoredSource(path, 1 << 20)
    trio.run(source.run)
    return source.status()


def _topics(ran):
    return sorted(set(re.findall(r"topic-\d", ran.checked().out)))


@pytest.mark.parametrize(("product", "damage"), DAMAGE)
def test_every_reader_reports_damage_and_can_read_the_part_before_it(copy, product, damage):
    log = copy(product)
    damage(log)

    for line in (*READERS, *FAILING[product]):
        ran = log.run(line)
        assert ran.code == 1, line
        assert re.search("damaged|records of this log are lost", ran.err + ran.out), (line, ran)
        if line in WITH_HINT:
            assert f"`quorate image ls --offset {BAD - 1} --directory {log.path}" in ran.err + ran.out, line
    status = _console(log.path)
    assert "damaged" in status["error"]["what"]
    assert status["end"]["offset"] == BAD - 1
    for line in (
        f"image ls /topics/byName --directory LOG --offset {BAD - 1}",
        f"log dump LOG --to {BAD - 1}",
        f"history show --directory LOG --until {BAD - 1}",
    ):
        assert _topics(log.run(line)) == NAMES[:2], line
    assert log.run(f"image ls --directory LOG --offset {BAD}").code == 1
    assert log.run("storage recover LOG --from LOG --dry-run").code == 0


@pytest.mark.parametrize("product", ["quorate", "kafka"])
def test_a_read_between_two_damaged_places_names_the_one_at_which_it_stops(copy, product):
    log = copy(product)
    first, second = log.pieces[FIRST], log.pieces[BAD]
    log.segment.write_bytes(
        log.data.replace(NAMES[0].encode(), b"topic-x").replace(NAMES[BAD - FIRST].encode(), b"topic-y")
    )

    for start, stop in ((0, first), (FIRST + 1, second)):
        ran = log.run(f"log dump LOG --from {start}")
        assert (ran.code, f"byte {stop.position}" in ran.err) == (1, True), ran


@pytest.mark.parametrize("product", ["quorate", "kafka"])
def test_a_torn_tail_is_no_damage(copy, product):
    log = copy(product)
    log.tear()

    for line in READERS:
        assert log.run(line).code == 0, line
    assert _topics(log.run(READERS[0])) == _topics(log.run("log dump SEGMENT")) == NAMES[:2]
    assert _console(log.path)["error"] is None


@pytest.mark.parametrize(
    ("product", "damage"), [entry for entry in DAMAGE if entry[1] is not Log.lose_segment]
)
def test_damage_is_reported_in_a_single_segment_and_without_an_identity(copy, product, damage):
    log = copy(product)
    damage(log)
    (log.path / "meta.properties").unlink()

    for line in WITH_HINT:
        for path in ("LOG", "SEGMENT"):
            ran = log.run(line.replace("LOG", path))
            assert (ran.code, "damaged" in ran.err + ran.out) == (1, True), (line, path)


@pytest.mark.parametrize("product", ["quorate", "kafka"])
def test_the_records_after_damage_are_shown_with_a_warning(copy, product):
    log = copy(product)
    log.flip()

    for line in (f"log dump LOG --from {BAD + 1}", f"log tail --directory LOG --from {BAD + 1}"):
        ran = log.run(line)
        assert _topics(ran) == NAMES[3:]
        assert "damaged" in ran.err


def _with_snapshot(path):
    disk = Disk(path)
    with disk.opened() as log:
        disk.snapshot(log, 5, [*BATCHES[0], topic("a"), topic("b")])
    return disk, next(path.glob("*5-*.checkpoint"))


@pytest.mark.parametrize("kind", ["snapshot", "snapshot without footer", "backup"])
def test_every_reader_reports_a_damaged_file(tmp_path, run, kind):
    disk, file = _with_snapshot(tmp_path / "data")
    if kind == "backup":
        write_backup(file := tmp_path / "backup", CLUSTER, LogFiles.at(disk.path).image(), None)
    size = list(LogFiles.at(file).pieces())[-1].position if "footer" in kind else -1
    file.write_bytes(file.read_bytes()[:size])

    for line in WITH_HINT:
        assert run(*line.replace("LOG", str(file)).split()).code == 1, line


def test_the_state_before_a_damaged_snapshot_can_be_read(tmp_path, run):
    disk, file = _with_snapshot(tmp_path / "data")
    file.write_bytes(file.read_bytes()[:-1])
    line = "image", "ls", "/topics/byName", "--directory", str(disk.path)

    assert "--offset 3 " in run(*line).checked(1).err
    assert run(*line, "--offset", "3").checked().out == "a/\nb/\n"


async def test_following_a_torn_log_checks_it_once_and_reports_later_damage(
    copy, monkeypatch, autojump_clock
):
    log = copy("quorate")
    log.tear()
    files, checks = LogFiles.at(log.path), []
    check_log = files.format.check_log
    monkeypatch.setattr(files.format, "check_log", lambda path: checks.append(path) or check_log(path))
    source, offsets = DirectorySource(log.path), []

    async def follow():
        with trio.move_on_after(5):
            while True:
                offsets.append((await source.next(wait=True)).base_offset)

    await follow()
    assert (offsets, len(checks)) == ([*range(BAD)], 1)
    log.flip()
    with pytest.raises(StorageRefused, match="damaged"):
        await follow()


def test_a_read_goes_on_from_a_snapshot_if_the_running_node_deletes_the_log(tmp_path):
    disk = Disk(tmp_path / "data")
    with disk.opened() as log:
        stored = StoredLog.at(disk.path)
        disk.snapshot(log, 6, [*BATCHES[0], topic("z")])
        disk.append(log, [topic("later")])
        *_, last = LogFiles.at(disk.path).batches()
        disk.segment.unlink()
        (disk.path / segment_name(6)).write_bytes(pack_prefix(6, 0, 6, last.data) + last.data)

        snapshot, batch = stored.history()

    assert (snapshot.id.offset, batch.records()) == (6, (topic("later"),))


def test_the_commands_and_the_console_agree_on_the_state_at_every_offset(tmp_path):
    def config(value):
        return ConfigRecord(resource_type=2, resource_name="a", name="retention.ms", value=value)

    batches = [
        *BATCHES,
        (config("1"), config("2"), NoOpRecord()),
        (BeginTransactionRecord(name="t"), topic("d")),
        (topic("e"), EndTransactionRecord()),
    ]
    disk, history = Disk(tmp_path / "data", batches=batches), History(1 << 20)
    for batch in LogFiles.at(disk.path).batches():
        history.add(batch)
    window = history.window()

    def shown(moment):
        return window.steps[window.index_at(str(moment))].state.image

    for offset in range(-1, window.end_offset + 1):
        assert shown(offset).same_metadata(image_at(disk.path, offset)), offset
    assert [shown(offset).configs.of(2, "a").get("retention.ms") for offset in (6, 7, 8)] == [None, None, "2"]
    for step in window.steps:
        assert shown(moment_of_step(window.steps, step.last)) is step.state.image
