import uuid

import pytest

from quorate.metadata import records as r
from quorate.metadata.image.configs import BROKER
from quorate.procedures.backups.backup import write_backup
from tests.cli.commands.documented_json import check_documented
from tests.completeness.sample_log import ADDITIONS
from tests.disks.directories import CLUSTER
from tests.history.logs import Log, central_european_time, config  # noqa: F401 - a fixture
from tests.rigs.commands import call_main
from tests.rigs.planted_secrets import assert_no_secret, secret


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("QUORATE_BOOTSTRAP", raising=False)
    made = Log()
    for name in ("again", "orders", "same"):
        made.create(name, 2)
    made.write(config("orders", "retention.ms", "1000"))
    made.user("alice", b"old")
    made.user("bob", b"old")
    made.acl("orders", "User:alice")
    made.acl("same", "User:alice")
    return made


def back_up(log, path, cluster_id=CLUSTER):
    write_backup(path, cluster_id, log.image(), None)


def diff(line):
    return call_main("history", "diff", *line.split())


@pytest.mark.parametrize(
    "line",
    [
        "--at {offset} -d node",
        "--at 2026-03-02T01:30 -d node",
        "--backup before -d node",
        "--backup before --to-backup after",
        "--at {offset} --to-backup after -d node",
    ],
)
def test_every_kind_of_difference_and_nothing_else(log, tmp_path, line):
    back_up(log, tmp_path / "before")
    offset, old_id = log.end - 1, log.topic_id("again")
    log.time_ms += 3_600_000
    log.write(r.FeatureLevelRecord(name="group.version", feature_level=1))
    log.write(r.RemoveTopicRecord(topic_id=old_id), r.TopicRecord(name="again", topic_id=uuid.UUID(int=77)))
    log.write(log.change("orders", 0, replicas=(101, 102), isr=(101, 102)))
    log.write(config("orders", "retention.ms", None), config("orders", "flush.ms", "7"))
    log.write(*(r.RemoveAccessControlEntryRecord(id=id) for id in log.image().acls.by_id))
    log.quota("bob", 1024.0)
    log.user("carol", b"new")
    log.write(r.RemoveUserScramCredentialRecord(name="bob", mechanism=2))
    # None of these is a difference.
    log.acl("same", "User:alice")
    log.user("alice", b"new")
    log.write(log.change("same", 0, replicas=(101, 102, 103, 104), adding_replicas=(104,), leader=102))
    log.fence(105)
    log.save(tmp_path / "node")
    back_up(log, tmp_path / "after")
    line = line.format(offset=offset)

    assert [text for text in diff(line).checked().out.splitlines()[2:] if "  id: " not in text] == [
        "",
        "Feature group.version added",
        "  level: (none) -> 1",
        "Topic again deleted and created again",
        "  partitions: 2 -> 0",
        "  replicas: 3 -> (none)",
        "Topic orders changed",
        "  replicas: 3 -> 2 in 1 partition, 3 in 1 partition",
        "Configs of topic orders changed",
        "  flush.ms: (none) -> 7",
        "  retention.ms: 1000 -> (none)",
        "ACL removed",
        "  ALLOW Write on prefixed topic orders for User:alice from host *",
        "Quotas of user bob added",
        "  producer_byte_rate: (none) -> 1024",
        "User bob removed",
        "User carol added",
        "",
        "8 differences.",
    ]
    check_documented("history diff", diff(f"{line} --check --json").checked(10).json())


def test_the_output_has_the_time_of_the_state_that_was_found(log, tmp_path):
    offset = log.end - 1
    log.time_ms += 3_600_000
    log.write(r.NoOpRecord())
    log.save(tmp_path / "node")

    assert diff("--at 2026-03-02T01:30 -d node --check").checked().out.splitlines() == [
        f"From  offset {offset}, 2026-03-02 01:00:00+01:00",
        f"To    offset {offset + 1}, 2026-03-02 02:00:00+01:00",
        "",
        "No differences.",
    ]


@pytest.mark.parametrize("output", ["", "--json"])
def test_a_changed_secret_is_a_difference_and_is_not_shown(log, tmp_path, output):
    back_up(log, tmp_path / "empty")
    log.write(*ADDITIONS)
    back_up(log, tmp_path / "before")
    log.write(config("1", "ssl.key.password", secret("other"), BROKER))
    back_up(log, tmp_path / "after")

    for first, second in [("before", "after"), ("empty", "after"), ("after", "empty")]:
        ran = diff(f"--backup {first} --to-backup {second} --check {output}").checked(10)
        assert "ssl.key.password" in ran.out
        assert_no_secret(ran.output, "see history/entries.py")


def test_another_clusters_backup_is_compared_with_a_warning(log, tmp_path):
    back_up(log, tmp_path / "other", "q1Sh-9_ISia_zwGINzRvyQ")
    log.save(tmp_path / "node")

    assert "two clusters, q1Sh-9_ISia_zwGINzRvyQ and" in diff("--backup other -d node").checked().err


@pytest.mark.parametrize("line", ["", "--at 5 --backup file"])
def test_exactly_one_earlier_state_is_needed(log, line):
    assert "either --at or --backup" in diff(line).checked(2).err
