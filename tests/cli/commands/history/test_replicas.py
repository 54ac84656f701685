"""`history diff --replicas-of` on a stored log, and the commands that it prints on a running cluster."""

import json
import pathlib
import shlex

import pytest

from quorate.admin.text.partition_files import read_plan
from quorate.cli.commands.history import replicas
from quorate.procedures.backups.backup import write_backup
from tests.cli.commands.documented_json import check_documented
from tests.disks.directories import CLUSTER
from tests.history.logs import Log, central_european_time  # noqa: F401 - a fixture
from tests.rigs.commands import call_main

FILE = pathlib.Path("back.json")


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("QUORATE_BOOTSTRAP", raising=False)


@pytest.fixture
def offset(tmp_path):
    """The offset before three topics changed. The log is in `node`, and the states are in `before` and `after`."""
    log = Log()
    for name in ("grown", "orders", "tmp"):
        log.create(name, 2)
    write_backup(tmp_path / "before", CLUSTER, log.image(), None)
    earlier = log.end - 1
    log.time_ms += 3_600_000
    log.write(log.change("orders", 0, replicas=(102, 101, 103)))
    log.write(log.change("grown", 1, replicas=(102, 103, 104, 105)))
    log.delete("tmp")
    log.save(tmp_path / "node")
    write_backup(tmp_path / "after", CLUSTER, log.image(), None)
    return earlier


def diff(line):
    return call_main("history", "diff", *line.split())


def test_the_diff_writes_the_earlier_replicas_and_names_what_it_leaves_out(offset):
    line = (
        f"--at 2026-03-02T01:30 -d node --replicas-of orders,tmp --replicas-of grown --write-replicas {FILE}"
    )

    lines = diff(line).checked().out.splitlines()

    assert read_plan(FILE).assignments == {("orders", 0): (101, 102, 103)}
    assert "log_dirs" not in FILE.read_text()
    assert lines[lines.index("Partitions of grown moved") :] == [
        "Partitions of grown moved",
        "  grown-1: 102,103,104 -> 102,103,104,105",
        "Partitions of orders moved",
        "  orders-0: 101,102,103 -> 102,101,103",
        "",
        "4 differences.",
        "",
        "back.json has the earlier replicas of 1 partition.",
        "",
        "Left out:",
        "  topic tmp: it was deleted",
        "  grown-1: the number of replicas would fall from 4 to 3",
        "",
        "To move them back, with a throttle in bytes per second:",
        "  quorate partitions reassign execute --reassignment-json-file back.json --throttle 50000000",
        "",
        "Then repeat this until the moves are complete. It removes the throttle:",
        "  quorate partitions reassign verify --reassignment-json-file back.json --remove-throttles",
        "",
        "To give every partition of grown its earlier replication factor:",
        "  quorate topics alter --topic grown --replication-factor 3 --throttle 50000000",
        "",
        "That chooses the brokers itself, so compare again afterwards:",
        f"  quorate history diff --at {offset} --replicas-of grown --write-replicas back-2.json --directory node",
    ]
    document = json.loads(diff(f"{line} --output json").checked().out)
    check_documented("history diff, with --replicas-of", document)
    assert document["replicas"]["partitions"][1] == {
        "topic": "orders", "partition": 0, "before": [101, 102, 103], "after": [102, 101, 103], "left_out": None
    }  # fmt: skip


def test_check_counts_moves_and_two_backups_get_no_command(offset):
    ran = diff("--backup before --to-backup after --replicas-of orders --check")

    assert (ran.code, ran.out.splitlines()[-1]) == (10, "3 differences.")
    assert "3 differences" in ran.err


def test_no_file_is_written_if_nothing_can_return(offset):
    ran = diff(f"--backup before -d node --replicas-of grown --write-replicas {FILE}").checked()

    assert ("was not written" in ran.out, "reassign" in ran.out, FILE.exists()) == (True, False, False)


@pytest.mark.parametrize(
    ("options", "code", "message"),
    [
        (f"--replicas-of orders --write-replicas {FILE}", 1, "exists already"),
        ("--replicas-of orders --write-replicas missing/file", 1, "cannot be written"),
        ("--replicas-of orders,ordres", 1, "Neither state has topic ordres"),
        ("--write-replicas new", 2, "--replicas-of"),
        ("--replicas-of orders --write-replicas new --to-backup after", 2, "omit --to-backup"),
    ],
)
def test_a_mistake_is_refused_and_changes_no_file(offset, options, code, message):
    FILE.write_text("mine")

    ran = diff(f"--at {offset} -d node {options}")

    assert (ran.code, message in ran.err, FILE.read_text()) == (code, True, "mine")


def test_a_file_that_execute_could_not_read_is_refused(offset, monkeypatch):
    monkeypatch.setattr(replicas, "PLAN_LIMITS", replicas.PLAN_LIMITS._replace(size=50))

    ran = diff(f"--at {offset} -d node --replicas-of orders --write-replicas {FILE}")

    assert (ran.code, "name fewer topics" in ran.err, FILE.exists()) == (1, True, False)


def test_the_printed_commands_bring_back_the_replicas_under_a_throttle(ask, settled, topic):
    def shows(*expected):
        settled(
            f"topics describe --topic {topic}",
            lambda listed: [part["replicas"] for part in listed["topics"][0]["partitions"]] == [*expected],
        )

    def follow(command):
        words = shlex.split(command)[1:]
        ran = call_main(*words, *["--yes"] * (words[0] == "topics"), "--output", "json")
        return ran.code, json.loads(ran.out)

    def throttles():
        owners = (f"--topic {topic}", "--broker 101", "--broker 102")
        return {
            f"{owner.split()[1]} {config['name']}": config["value"]
            for owner in owners
            for resource in ask(f"configs describe {owner}")[1]["resources"]
            for config in resource["configs"]
            if "throttled" in config["name"]
        }

    assert ask(f"topics create --topic {topic} --replica-assignment 101,102,101")[0] == 0
    shows([101], [102], [101])
    earlier = ask("history diff --at 0")[1]["to"]["offset"]
    moves = [
        {"topic": topic, "partition": index, "replicas": ids} for index, ids in enumerate([[102], [101, 102]])
    ]
    FILE.write_text(json.dumps({"version": 1, "partitions": moves}))
    assert ask(f"partitions reassign execute --reassignment-json-file {FILE}")[0] == 0
    shows([102], [101, 102], [101])

    compare = f"history diff --at {earlier} --replicas-of {topic}"
    *_, write = ask(compare)[1]["replicas"]["commands"]
    execute, verify, alter, again = follow(write)[1]["replicas"]["commands"]
    assert follow(f"{execute} --dry-run")[0] == 0
    assert throttles() == {}
    assert follow(execute)[0] == 0
    shows([101], [101, 102], [101])
    settled(f"configs describe --topic {topic}", lambda listed: "throttled" in str(listed))
    assert throttles() == {
        f"{topic} leader.replication.throttled.replicas": "0:102",
        f"{topic} follower.replication.throttled.replicas": "0:101",
        **{
            f"{id} {role}.replication.throttled.rate": "50000000"
            for id in (101, 102)
            for role in ("leader", "follower")
        },
    }
    assert follow(verify)[0] == 0
    for owner in (f"--topic {topic}", "--broker 101", "--broker 102"):
        settled(f"configs describe {owner}", lambda listed: "throttled" not in str(listed))

    assert follow(alter)[0] == 0
    shows([101], [102], [101])
    assert follow(again)[1]["replicas"]["commands"] == []
    assert ask(f"{compare} --check")[0] == 0
