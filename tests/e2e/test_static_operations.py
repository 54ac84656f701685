"""The commands on a static quorum of three Quorate controllers. mixed/test_static_quorum.py has real Kafka."""

import pathlib
import re
import shutil
import urllib.request

import attrs
import pytest
import trio

import quorate
from quorate.metadata.files import RealFiles
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.e2e.mixed.writes import Writes
from tests.rigs.cluster import JOINING, Cluster, Layout
from tests.rigs.commands import call_main
from tests.rigs.nodes import Kind, Node
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


class StaticCluster(Cluster):
    """Quorate creates no static quorum, so its directories look as if Kafka voters with empty logs were taken over."""

    def __init__(self, directory: pathlib.Path) -> None:
        stored_by_kafka = {"min.insync.replicas": "1"}
        layout = Layout(
            controller_kind=Kind.QUORATE, fetch_timeout_ms=3_000, controller_settings=stored_by_kafka
        )
        super().__init__(directory, layout)
        self.writes = Writes(self)

    def has_voter_list(self, node: Node) -> bool:
        return node.id in self.places

    async def format(self, node: Node, *options: str) -> None:
        self.new_disk(node)
        state = QuorumStateFile(RealFiles(), node.files.data)
        state.write(attrs.evolve(state.read(), was_voter=True))
        self.nodes[node.id] = node

    def new_disk(self, node: Node) -> None:
        shutil.rmtree(node.files.data, ignore_errors=True)
        formatted = call_main(
            "storage", "format", node.files.config, "--cluster-id", self.cluster_id, JOINING
        )
        assert "cannot start a new cluster" in formatted.checked().out

    def run(self, *args: object, timeout_s: int = 120):
        return call_main(*args, "--bootstrap", self.bootstrap_controllers, "--timeout", timeout_s)

    def status_with(self, text: str) -> str:
        outputs = []

        def has_text() -> bool:
            outputs.append(self.run("quorum", "status", timeout_s=2).output)
            return text in outputs[-1]

        wait_until(has_text, lambda: outputs[-1])
        return outputs[-1]

    def check_writes(self) -> None:
        trio.run(self.writes.settle)
        for voter in self.voters:
            assert trio.run(self.writes.names_at, voter) >= set(self.writes.acknowledged)


@pytest.fixture
def cluster(tmp_path):
    with StaticCluster(tmp_path) as cluster:
        trio.run(cluster.start)
        cluster.check_writes()
        yield cluster


@pytest.mark.parametrize("option", ["--standalone", "--initial-controllers"])
def test_format_creates_no_quorum_for_a_static_voter(tmp_path, option):
    with StaticCluster(tmp_path) as cluster:
        files = cluster.new_node(Kind.QUORATE, cluster.places[1]).files
        value = [] if option == "--standalone" else [cluster.new_voter_list()]
        ran = call_main("storage", "format", files.config, "-t", cluster.cluster_id, option, *value)

    assert f"{option} and controller.quorum.voters exclude each other" in ran.checked(2).err
    assert not files.data.exists()


def test_commands_work_or_say_why_not(cluster, tmp_path):
    first, backup = cluster.voters[0].files, tmp_path / "metadata.backup"
    cluster.run("quorum", "watch", "--until-healthy").checked()
    for command in (
        "add-controller 4",
        "remove-controller 3",
        "replace-controller 3",
        "unregister-controller --id 3",
    ):
        assert (
            "Kafka controller of 4.1 or later leads" in cluster.run("quorum", *command.split()).checked(1).err
        )
    assert "1, 2, 3 (kraft.version 0)" in call_main("storage", "info", first.config).out
    assert cluster.run("snapshot", "save", backup, "--json").checked().json()["leader_confirmed"]

    trio.run(cluster.voters[0].stop)
    assert (
        "A voter of this cluster is running"
        in call_main("storage", "recover", first.data, "--yes").checked(1).err
    )
    for level, voters in enumerate([("--static", "1,2,3"), ("--dynamic", cluster.new_voter_list())]):
        export = tmp_path / f"export-{level}"
        call_main("storage", "export-kraft", first.data, "--into", export, "--node-id", 1, *voters).checked()
        assert call_main("storage", "info", export, "--json").json()["kraft_version"] == level

    # Only the registrations in the backup tell where the other voters are.
    shutil.rmtree(first.data)
    cluster.voters[0].override({"controller.quorum.bootstrap.servers": cluster.places[1].advertised})
    restore = ("storage", "restore", backup, first.config)
    assert cluster.places[2].advertised in call_main(*restore).checked(1).err
    trio.run(cluster.crash_all)
    call_main(*restore).checked()
    trio.run(cluster.voters[0].start)
    trio.run(cluster.writes.settle)
    assert trio.run(cluster.writes.names_at, cluster.voters[0]) >= set(cluster.writes.acknowledged)


def test_a_standby_the_feed_and_the_metrics_follow_a_rolling_restart(cluster):
    standby = cluster.new_node(Kind.QUORATE, cluster.new_place(4))
    call_main("storage", "format", standby.files.config, "-t", cluster.cluster_id, JOINING).checked()
    cluster.nodes[4] = standby
    addresses = {node: f"127.0.0.1:{cluster.new_port()}" for node in (standby, *cluster.voters)}
    with quorate.Feed(cluster.bootstrap_controllers) as feed:
        for node, address in addresses.items():
            node.override({"quorate.metrics.listener": address})
            trio.run(node.stop)
            trio.run(node.start)
            cluster.check_writes()
        committed = trio.run(cluster.report).high_watermark
        cluster.check_writes()
        wait_until(lambda: (update := feed.poll(timeout=1)) is not None and update.offset >= committed)

    lines = []
    for address in addresses.values():
        with urllib.request.urlopen(f"http://{address}/metrics") as response:
            lines += response.read().decode().splitlines()

    def values(name: str) -> list[float]:
        return sorted(float(line.split()[-1]) for line in lines if re.match(rf"quorate_{name}\b", line))

    assert values("quorum_voter") == [0, 1, 1, 1]
    assert values("quorum_voters") == [0, 3, 3, 3]
    assert values("controller_active") == [0, 0, 0, 1]
    assert values("controller_kafka_voters") == values("controller_follows_kafka") == [0, 0, 0, 0]
    assert len(values('quorum_replica_fetch_age_seconds.*kind="voter')) == 2
    assert not any(values('controller_mixed_quorum_findings.*effect="refused'))


def test_one_lost_disk_catches_up_and_two_need_a_recovery(cluster):
    first, second, third = cluster.voters
    trio.run(cluster.crash_all)
    cluster.new_disk(third)
    for voter in (first, third):
        trio.run(voter.start)
    status = cluster.status_with("1 of 3 voters can vote")
    assert "voter 3 has no vote: it has lost its log" in status
    assert "what to do: start controller" in status
    trio.run(second.start)
    cluster.run("quorum", "watch", "--until-healthy").checked()
    cluster.check_writes()

    for voter in (second, third):
        trio.run(voter.crash)
        cluster.new_disk(voter)
    trio.run(first.crash)
    for voter in cluster.voters:
        trio.run(voter.start)
    assert "1 of 3 voters can vote" in cluster.status_with("quorate storage recover")
    trio.run(cluster.crash_all)
    report = call_main(
        "storage", "recover", *(voter.files.data for voter in cluster.voters), "--yes"
    ).checked()
    assert "Not given: the logs of voters 2, 3" in report.output
    trio.run(first.start)
    trio.run(cluster.leader)
    for voter in (second, third):
        call_main("storage", "join", voter.files.config).checked()
        trio.run(voter.start)
    cluster.run("quorum", "check-recovery", "--wait").checked()
    cluster.check_writes()
    assert call_main("storage", "info", third.files.config, "--json").json()["kraft_version"] == 1


def test_a_format_without_options_rejoins_the_static_quorum(cluster):
    third = cluster.voters[2]
    trio.run(third.crash)
    shutil.rmtree(third.files.data)
    call_main("storage", "format", third.files.config, "-t", cluster.cluster_id).checked()
    trio.run(third.start)
    cluster.run("quorum", "watch", "--until-healthy").checked()
    cluster.check_writes()
    assert "1, 2, 3 (kraft.version 0)" in call_main("storage", "info", third.files.config).out
