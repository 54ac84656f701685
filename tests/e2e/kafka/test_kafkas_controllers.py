"""The `quorate` command on plain KRaft clusters, running and stopped. With `-s` it prints each command's outcome."""

import json
import pathlib
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from typing import Any, Final

import attrs
import pytest
import trio

from quorate.local.cluster import QUORATE
from tests.e2e.conftest import full, needs
from tests.e2e.kafka.kraft import Kraft, kraft_cluster
from tests.rigs.cluster import JOINING
from tests.rigs.commands import Ran, call_main, environment
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

WITHIN_S: Final = 180.0
_POLL_S: Final = 0.05
SNAPSHOTS: Final = {
    "metadata.log.max.record.bytes.between.snapshots": "2000",
    "metadata.max.idle.interval.ms": "100",
}
NEEDS_BROKER: Final = "(?s)This command needs a broker.*quorate image tree"


@attrs.frozen
class Row:
    """A command line and a pattern of its output. {name} is different in each walk."""

    line: str
    shows: str
    code: int = 0
    needs_broker: bool = False
    at_controller: tuple[str, int] | None = None
    """The pattern and the exit code there, if an earlier row has needed a broker."""


_PLAN: Final = "--reassignment-json-file {dir}/plan.json"
_ACL: Final = "--allow-principal User:{name} --topic {name} --operation Read"
LIVE: Final = (
    Row("topics create --topic {name} --replica-assignment 101", "Created topic {name}"),
    Row("topics alter --topic {name} --partitions 2", "has 2 partitions"),
    Row("topics list", "{name} +2 "),
    Row("topics describe --topic {name}", "0 +101 +101 +101", needs_broker=True),
    Row("configs alter --topic {name} --add-config retention.ms=1234567", "Altered"),
    Row("configs describe --topic {name}", "retention.ms +1234567"),
    Row("configs describe --entity-type topics", "retention.ms +1234567"),
    Row(
        "configs alter --broker 101 --broker 102 --add-config log.retention.ms=7654321", "Altered.*\nAltered"
    ),
    Row("configs describe --broker 102", "log.retention.ms +7654321", needs_broker=True),
    Row(f"acls add {_ACL}", "Added 1 ACL"),
    Row("acls list", "User:{name} .* READ"),
    Row(f"acls remove {_ACL} --yes", "Removed 1 ACL"),
    Row("users create --user {name} --add-config SCRAM-SHA-256=[password=x]", "Created", needs_broker=True),
    Row("users alter --create --user {name} --add-config SCRAM-SHA-512=[password=x]", "Altered"),
    Row("users list", "{name} +SCRAM-SHA-512", needs_broker=True),
    Row("users describe --user {name}", "SCRAM-SHA-256", needs_broker=True),
    Row("users delete --user {name}", "Deleted", needs_broker=True),
    Row("quotas alter --user {name} --add-config producer_byte_rate=123456", "Altered"),
    Row("quotas list", "producer_byte_rate +123456", needs_broker=True),
    Row("quotas describe --user {name}", "123456", needs_broker=True),
    Row("brokers list", "101 .* unfenced .*\n102 .* unfenced"),
    Row("brokers describe --id 101", "101 .* unfenced +[1-9]"),
    Row("topics sizes --broker 101", "on broker 101"),
    Row("brokers unregister --id 177", "BROKER_ID_NOT_REGISTERED", 1),
    Row(
        "partitions reassign generate --topics-to-move-json-file {dir}/topics.json --broker-list 102",
        r"Proposed.*\n.*\[102\]",
        needs_broker=True,
    ),
    Row(f"partitions reassign execute {_PLAN}", "Started reassignment of 1", needs_broker=True),
    Row(f"partitions reassign verify {_PLAN}", "complete", at_controller=("different", 10)),
    Row("partitions reassign list", "No reassignments"),
    Row(f"partitions reassign cancel {_PLAN}", "(?i)cancel"),
    Row("partitions elect-leaders --election-type preferred --topic {name} --partition 1", "1 needed no"),
    Row("features describe", r"metadata.version +\d+ \({release}-IV"),
    Row("features upgrade --feature unknown.version=1", "INVALID_UPDATE_VERSION", 1),
    Row("features downgrade --metadata {release} --dry-run", "metadata.version is already at"),
    Row("features disable --feature metadata.version --dry-run", "INVALID_UPDATE_VERSION", 1),
    Row("quorum status", r"(?s)Cluster {cluster}: controller \d leads.*102 +observer"),
    Row("quorum watch --count 1", "healthy"),
    Row("quorum describe", "ClusterId: +{cluster}"),
    Row("log tail --type TOPIC_RECORD", "name={name} "),
    Row("log tail --from 0 --changes", r"(?s)name=metadata.version.*storedKey=\[redacted\]"),
    Row("image ls /topics/byName", "{name}/"),
    Row("image cat /configs", '"retention.ms": "1234567"'),
    Row("image tree /cluster --depth 2", "102"),
    Row("snapshot save {dir}/{name}.backup", "Cluster +{cluster}(?s:.*)confirmed by a majority"),
    Row("history diff --backup {dir}/{name}.backup --check", "No differences"),
    Row("topics delete --topic {name}", "Deleted topic {name}"),
    Row(
        "history show --topic {name}",
        r"(?s)offset 0, .*ACL removed\n +ALLOW Read on literal topic {name} .*1234567 -> \(none\)",
    ),
    Row("history diff --backup {dir}/{name}.backup --check", "Topic {name} deleted", 10),
    Row("history diff --at 2", r"Quotas of user {name} added\n +producer_byte_rate: \(none\) -> 123456"),
)
ON_DISK: Final = (
    Row("storage info {dir}/kafka-1/data", "Cluster +{cluster}"),
    Row("storage info {dir}/kafka-1/node.properties", r"\ADirectory(?s:.*)Voters +1"),
    Row("log dump {dir}/kafka-1/data --type TOPIC_RECORD", "name=broker "),
    Row("log tail -d {dir}/kafka-1/data/__cluster_metadata-0 --type TOPIC_RECORD", "name=controller "),
    Row("log verify {dir}/kafka-1/data {dir}/broker-101/data", "agrees with the log"),
    Row("log diff {dir}/kafka-1/data {dir}/broker-101/data", "Equal from offset"),
    Row("log export {dir}/kafka-1/data", '"kind": ?"end"'),
    Row("image ls /cluster/brokers -d {dir}/kafka-1/data", "101"),
    Row("image cat /clientQuotas -d {dir}/broker-101/data", "123456"),
    Row("image tree /features -d {dir}/kafka-1/data", "{release}-IV"),
    Row("snapshot verify {dir}/broker.backup", "Topics +1, with 2 partitions"),
)


def repeat_command(words: list[str], expected: Callable[[Ran], object]) -> Ran:
    """Repeats a command until it ends as expected: Kafka's nodes learn of a change after it is acknowledged."""
    runs: list[Ran] = []

    def ends_as_expected() -> bool:
        ran = call_main(*words)
        runs.append(ran)
        if expected(ran):
            return True
        assert ran.code != 2, ran.err
        return False

    wait_until(ends_as_expected, lambda: f"{words}: {runs[-1]}", within_s=WITHIN_S, every_s=_POLL_S)
    return runs[-1]


@attrs.frozen
class Walk:
    """Commands that reach the cluster in one way: through a broker, through a controller, or on disk."""

    kraft: Kraft
    name: str
    user: str = "admin"
    timeout_s: int = 60

    @property
    def options(self) -> list[str]:
        servers = {"broker": self.kraft.bootstrap, "controller": self.kraft.bootstrap_controllers}.get(
            self.name
        )
        return (
            ["--bootstrap", servers, "--timeout", str(self.timeout_s), *self.kraft.login(self.user)]
            if servers
            else []
        )

    def check(self, *rows: Row) -> None:
        for row in rows:
            refused = row.needs_broker and self.name == "controller"
            instead = (
                (NEEDS_BROKER, 1) if refused else row.at_controller if self.name == "controller" else None
            )
            self._check(Row(row.line, *instead) if instead else row)
            outcome = "needs a broker" if refused else f"exit {row.code}" if row.code else "works"
            sys.stdout.write(f"{self.kraft.layout.version}  {self.name:10}  {outcome:14}  {row.line[:80]}\n")

    def _check(self, row: Row) -> None:
        kraft = self.kraft
        values = {
            "name": self.name,
            "dir": kraft.directory,
            "cluster": kraft.cluster_id,
            "release": kraft.layout.version[:3],
        }
        repeat_command(
            [*(word.format(**values) for word in row.line.split()), *self.options],
            lambda ran: ran.code == row.code and re.search(row.shows.format(**values), ran.err + ran.out),
        )

    def documents(self, line: str) -> list[Any]:
        ran = repeat_command([*line.split(), *self.options, "--output", "json"], lambda ran: ran.code == 0)
        return [json.loads(text) for text in (ran.out.splitlines() if line.startswith("log") else [ran.out])]


def _walk_live(walk: Walk) -> None:
    directory, topic = walk.kraft.directory, {"topic": walk.name}
    (directory / "topics.json").write_text(json.dumps({"version": 1, "topics": [topic]}))
    moved = {**topic, "partition": 0, "replicas": [101, 102]}
    (directory / "plan.json").write_text(json.dumps({"version": 1, "partitions": [moved]}))
    walk.check(*LIVE)
    hmac = walk.documents("tokens create")[0]["token"]["hmac"]
    walk.check(
        Row("tokens describe", "User:admin", needs_broker=True),
        Row(f"tokens renew --hmac {hmac}", "is renewed until"),
        Row(f"tokens expire --hmac {hmac}", "The token"),
    )


def _snapshots(kraft: Kraft, expected: Callable[[list[int]], bool]) -> list[int]:
    """The end offsets of controller 1's snapshots, once they are as expected."""

    def offsets(ran: Ran) -> list[int]:
        return [int(id.partition("@")[0]) for id in json.loads(ran.out).get("snapshots", ())]

    words = ["storage", "info", str(kraft.nodes[1].files.data), "--output", "json"]
    return offsets(repeat_command(words, lambda ran: offsets(ran) and expected(offsets(ran))))


def _check_history(walk: Walk) -> None:
    """A deleted topic is still there at an offset before the leader's newest snapshot."""
    removed = walk.documents("log tail --type REMOVE_TOPIC_RECORD")[0]["base_offset"]
    _snapshots(walk.kraft, lambda offsets: offsets[-1] > removed)
    walk.check(Row(f"image ls /topics/byName --offset {removed - 1}", r"\Abroker/\n\Z"))
    walk.check(Row(f"history diff --at {removed - 1}", "Topic broker deleted"))


def _check_acls_for_the_log(admin: Walk) -> None:
    guest = attrs.evolve(admin, user="guest")
    for operation in ("Describe", "ClusterAction"):
        guest.check(Row("image ls", f"quorate acls add .* --operation {operation}", 1))
        admin.check(Row(f"acls add --allow-principal User:guest --cluster --operation {operation}", "Added"))
    guest.check(Row("image ls", "topics/"))


def _check_against_kafkas_dump(walk: Walk) -> None:
    directory = walk.kraft.nodes[1].files.data
    ours = [
        (one["offset"], one["type"]) for one in walk.documents(f"log dump {directory}") if not one["control"]
    ]
    (segment,) = directory.glob("*/*.log")
    dumped = walk.kraft.jvm.run("kafka-dump-log", ["--cluster-metadata-decoder", "--files", str(segment)])
    theirs = re.findall(r'\| offset: (\d+) .* payload: \{"type":"(\w+)"', dumped.out)
    assert len(ours) > len(LIVE)
    assert ours == [(int(offset), type) for offset, type in theirs[: len(ours)]]


@pytest.mark.parametrize(
    ("version", "voters"), [("4.4.0", "dynamic"), *([("3.9.2", "static")] if full() else [])]
)
def test_every_command_works_on_a_running_and_a_stopped_kafka_cluster(
    tmp_path: pathlib.Path, version: str, voters: str
) -> None:
    needs("java")
    needs("mvn")
    static = voters == "static"
    with kraft_cluster(
        tmp_path, version, brokers=2, is_static=static, logins=True, settings=SNAPSHOTS
    ) as kraft:
        broker, running = Walk(kraft, "broker"), Walk(kraft, "running")
        _walk_live(broker)
        _walk_live(Walk(kraft, "controller"))
        broker.check(Row("quorum add-controller 101", "static voters" if static else "101 is a broker", 1))
        _check_acls_for_the_log(broker)
        running.check(*ON_DISK, Row("storage info {dir}/kafka-1/data", r"Running +process \d+"))
        _check_against_kafkas_dump(running)
        _check_history(broker)
    Walk(kraft, "stopped").check(*ON_DISK)


def _follow_through_a_failover(walk: Walk, leader: int) -> None:
    command = [*QUORATE, "log", "tail", "-f", "--output", "json", *walk.options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment()) as tail:
        try:
            assert tail.stdout is not None
            seen = [json.loads(tail.stdout.readline())]
            trio.run(walk.kraft.nodes[leader].crash)
            while seen[-1]["data"].get("leaderId", leader) == leader:
                seen.append(json.loads(tail.stdout.readline()))
        finally:
            tail.kill()
    assert [one["offset"] for one in seen] == list(range(seen[0]["offset"], seen[-1]["offset"] + 1))


if full():

    @pytest.mark.parametrize("version", ["4.4.0", "3.9.2"])
    def test_quorum_commands_report_and_replace_failed_kafka_voters(
        tmp_path: pathlib.Path, version: str
    ) -> None:
        needs("java")
        needs("mvn")
        with kraft_cluster(tmp_path, version, controllers=3, apart=True, settings=SNAPSHOTS) as kraft:
            walk, broker = Walk(kraft, "controller"), Walk(kraft, "broker")
            lost = walk.documents("quorum status")[0]["leader_id"]
            _follow_through_a_failover(walk, lost)
            walk.check(Row("quorum status", f"voter {lost} does not respond", 10))
            shutil.rmtree(kraft.nodes[lost].files.data)
            trio.run(kraft.launch, kraft.nodes[lost], JOINING)
            walk.check(Row(f"quorum replace-controller {lost}", "Voters: 1, 2, 3"))
            remove = Row(f"quorum remove-controller {lost}", "Done: remove")
            broker.check(remove, Row(f"quorum add-controller {lost}", "Voters: 1, 2, 3"))
            walk.check(remove)
            trio.run(kraft.nodes[lost].crash)
            outcome = ("upgrade the cluster", 1) if version == "3.9.2" else ("no longer registered", 0)
            walk.check(Row(f"quorum unregister-controller --id {lost}", *outcome))
            left, last = {1, 2, 3} - {lost}
            trio.run(kraft.nodes[last].crash)
            report = f"(?s)controller {last} does not respond.*{{cluster}} has no active.*{left} +unknown +reachable"
            attrs.evolve(walk, timeout_s=4).check(Row("quorum status", report, 10))

    def test_history_begins_at_the_oldest_snapshot_that_is_retained(tmp_path: pathlib.Path) -> None:
        needs("java")
        needs("mvn")
        settings = {**SNAPSHOTS, "metadata.max.retention.ms": "30000", "metadata.log.segment.ms": "1000"}
        with kraft_cluster(tmp_path, "4.4.0", brokers=0, is_static=True, settings=settings) as kraft:
            first = _snapshots(kraft, bool)[0]
            _snapshots(kraft, lambda offsets: offsets[0] > first)  # Kafka applies the retention once a minute
            walk = Walk(kraft, "controller")
            start = walk.documents("log tail --from 0")[0]["offset"]
            assert len(_snapshots(kraft, lambda offsets: offsets[0] == start)) > 1
            walk.check(
                Row(f"image ls --offset {first}", f"oldest available one is that of snapshot {start}@", 1),
                Row(f"history diff --at {first}", f"it begins at offset {start - 1}, ", 1),
                Row(f"history diff --at {start - 1}", "No differences"),
                Row("history show", f"begins at offset {start - 1}, "),
            )
        Walk(kraft, "stopped").check(Row("log verify {dir}/kafka-1/data", "agrees with the log"))
