"""`quorate dev` and `quorate demo` with real processes."""

import json
import os
import re
import signal
import subprocess

import pytest
import trio

from quorate.cli.demos.runs import demo_failure
from quorate.cli.terminal.exit_codes import EXIT_CODES
from quorate.local.cluster import QUORATE
from quorate.metadata.command_errors import TimedOut
from tests.cli.commands.documented_json import check_documented
from tests.e2e.caught_up import until_caught_up
from tests.e2e.conftest import needs
from tests.rigs.commands import Ran, environment, quorate
from tests.rigs.fork_server import NEW_INTERPRETER

pytestmark = pytest.mark.e2e

_STOP_WITHIN_S = 40


class Dev:
    """A running `quorate dev`."""

    def __init__(self, *words):
        self._process = subprocess.Popen(
            [*QUORATE, "dev", *words, "--output", "json"],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=environment(),
            start_new_session=True,
        )
        line = self._process.stdout.readline()
        if not line:
            raise AssertionError(self._process.stderr.read())
        self.ready = json.loads(line)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self._process.poll() is None:
            self.end(signal.SIGTERM)

    @property
    def pids(self):
        return [node["pid"] for node in (*self.ready["controllers"], *self.ready["brokers"])]

    def next_notice(self):
        return self._process.stderr.readline()

    def end(self, number):
        """Sends a signal, and returns the exit code and output."""
        self._process.send_signal(number)
        out, err = self._process.communicate(timeout=_STOP_WITHIN_S)
        return Ran(self._process.returncode, out, err)


def _runs(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def _gone(pids):
    """Waits for the exit of processes that are not children of this one."""
    for pid in pids:
        subprocess.run(["tail", f"--pid={pid}", "-f", "/dev/null"], timeout=_STOP_WITHIN_S, check=True)
    return True


def _status(ready):
    ran = quorate("quorum", "status", "--bootstrap", ready["bootstrap_controllers"], "--output", "json")
    return ran.code, json.loads(ran.out)


def test_dev_prints_one_ready_line_and_stops_all_nodes_on_sigterm(tmp_path):
    with Dev("--dir", str(tmp_path / "c")) as dev:
        pids = dev.pids
        assert len(set(pids)) == 5
        assert all(map(_runs, pids))
        ended = dev.end(signal.SIGTERM)

    assert (ended.code, ended.out) == (0, "")
    assert not any(map(_runs, pids))


@pytest.mark.slow
def test_dev_in_zookeeper_mode_restarts_the_cluster_of_its_directory(tmp_path):
    words = ("--zookeeper", "--dir", str(tmp_path / "c"), "--brokers", "2")
    with Dev(*words) as dev:
        first = dev.ready
        made = quorate("topics", "create", "--topic", "kept", "--bootstrap", first["bootstrap"])
        assert made.code == 0, made.err
        pids = dev.pids
        assert dev.end(signal.SIGTERM).code == 0
    assert not any(map(_runs, pids))
    with Dev(*words[:-2]) as dev:
        second = dev.ready
        found = quorate("topics", "list", "--bootstrap", second["bootstrap"], "--output", "json")
        seat = quorate("zookeeper", "get", "/controller", "--zookeeper", second["zookeeper"], "-o", "json")
        check_documented("dev --zookeeper", second)

    assert (first["bootstrap"], first["zookeeper"]) == (second["bootstrap"], second["zookeeper"])
    assert second["controllers"] == []
    assert [topic["name"] for topic in json.loads(found.out)["topics"]] == ["kept"]
    assert json.loads(json.loads(seat.out)["data"])["brokerid"] in (1, 2)


@pytest.mark.slow
def test_dev_in_zookeeper_mode_keeps_three_members_and_survives_one(tmp_path):
    words = ("--zookeeper", "--dir", str(tmp_path / "c"), "--brokers", "1")
    with Dev(*words, "--members", "3") as dev:
        first = dev.ready
        os.kill(first["members"][0]["pid"], signal.SIGKILL)
        assert "zookeeper-1 was killed by SIGKILL" in dev.next_notice()
        assert quorate("zookeeper", "get", "/cluster/id", "--zookeeper", first["zookeeper"]).code == 0
        assert dev.end(signal.SIGTERM).code == 0
    assert not any(_runs(member["pid"]) for member in first["members"])
    with Dev(*words) as dev:
        assert dev.ready["zookeeper"] == first["zookeeper"]
        assert len(dev.ready["members"]) == 3

    assert "has 3 members, not 1" in quorate("dev", *words, "--members", "1").err
    assert "needs --zookeeper" in quorate("dev", "--dir", str(tmp_path / "d"), "--members", "3").err


@pytest.mark.parametrize("option", ["--controllers=3", "--in-process", "--secure"])
def test_dev_in_zookeeper_mode_refuses_the_options_of_a_quorum(tmp_path, option):
    ran = quorate("dev", "--zookeeper", "--dir", str(tmp_path / "c"), option)

    assert ran.code == 2
    assert "exclude each other" in ran.err


def test_dev_in_zookeeper_mode_refuses_the_directory_of_a_quorum(tmp_path):
    (tmp_path / "cluster.json").write_text('{"cluster_id": "x"}')
    ran = quorate("dev", "--zookeeper", "--dir", str(tmp_path))

    assert ran.code == 1
    assert "This directory has a cluster with a quorum." in ran.err


@pytest.mark.slow
def test_dev_restarts_the_cluster_of_its_directory(tmp_path):
    with Dev("--dir", str(tmp_path / "c"), "--controllers", "1", "--brokers", "1", "--in-process") as dev:
        first = dev.ready
        made = quorate("topics", "create", "--topic", "kept", "--bootstrap", first["bootstrap"])
        assert made.code == 0, made.err
        assert dev.end(signal.SIGINT).code == 0
    with Dev("--dir", str(tmp_path / "c"), "--brokers", "2", "--in-process") as dev:
        second = dev.ready
        found = quorate("topics", "list", "--bootstrap", second["bootstrap"], "--output", "json")

    def places(ready):
        return [
            (node["id"], node["address"], node["config"]) for node in ready["controllers"] + ready["brokers"]
        ]

    assert second["cluster_id"] == first["cluster_id"]
    assert places(second)[:2] == places(first)
    assert [node["id"] for node in second["brokers"]] == [101, 102]
    assert [topic["name"] for topic in json.loads(found.out)["topics"]] == ["kept"]


@pytest.mark.slow
def test_a_killed_node_is_reported_and_can_be_started_by_hand(tmp_path):
    with Dev("--dir", str(tmp_path / "c"), "--brokers", "0") as dev:
        _, before = _status(dev.ready)
        leader = next(node for node in dev.ready["controllers"] if node["id"] == before["leader_id"])
        os.kill(leader["pid"], signal.SIGKILL)
        code, without = _status(dev.ready)
        errors = {node["id"]: node["error"] for node in without["nodes"]}
        assert code == 10
        assert not without["healthy"]
        assert without["leader_epoch"] > before["leader_epoch"]
        assert [id for id, error in errors.items() if error] == [leader["id"]]

        command = [*QUORATE, "controller", "start", leader["config"]]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as again:
            watched = quorate(
                "quorum",
                "watch",
                "--until-healthy",
                "--interval",
                "0.1",
                "--count",
                "200",
                "--bootstrap",
                dev.ready["bootstrap_controllers"],
            )
            assert watched.code == 0, watched.out
            again.send_signal(signal.SIGTERM)
            assert again.wait(timeout=_STOP_WITHIN_S) == 0
        ended = dev.end(signal.SIGTERM)

    assert ended.code == 0
    assert f"controller-{leader['id']} was killed by SIGKILL." in ended.err


def test_dev_reports_a_clean_shutdown_and_refuses_to_secure_an_existing_cluster(tmp_path, run):
    with Dev("--dir", str(tmp_path), "--controllers", "1", "--brokers", "0") as dev:
        os.kill(dev.pids[0], signal.SIGTERM)
        assert dev.next_notice().startswith("controller-1 has shut down cleanly. To restart it: quorate ")

    assert "created without --secure" in run("dev", "--secure", "--dir", str(tmp_path)).err


@pytest.mark.slow
def test_a_secure_cluster_stays_secure_and_its_client_files_work(tmp_path, run):
    needs("kcat")
    directory = tmp_path / "café 1"
    with Dev("--dir", str(directory), "--secure", "--controllers", "1", "--brokers", "0", "--in-process"):
        pass
    with Dev("--dir", str(directory), "--brokers", "1", "--in-process") as dev:
        admin = ("--command-config", dev.ready["client_config"])
        check_documented("dev --secure", dev.ready)
        app = ("--command-config", str(directory / "security/app.properties"))
        create = ("topics", "create", "--topic", "orders")
        assert run(*create, "--bootstrap", dev.ready["bootstrap"], "--timeout", "1").code in (1, 3)
        assert "AUTHORIZATION_FAILED" in run(*create, *app).err
        assert (
            run(
                "acls", "add", "--allow-principal", "User:app", "--producer", "--topic", "orders", *admin
            ).code
            == 0
        )
        assert run(*create, *app).code == 0
        kcat = ["kcat", "-L", "-m", "60", "-F", directory / "security/app.librdkafka.conf"]
        assert "broker 101 at" in subprocess.check_output(kcat, text=True)

    private = [directory / "security", *directory.glob("*.toml")]
    assert {path.stat().st_mode & 0o077 for path in private} == {0}


def test_no_node_outlives_its_launcher(tmp_path):
    with Dev("--dir", str(tmp_path / "c"), "--controllers", "1", "--brokers", "0") as dev:
        pids = dev.pids
        dev.end(signal.SIGKILL)

    assert _gone(pids)


def test_after_dev_stops_every_directory_verifies_and_has_the_acknowledged_write(tmp_path, run):
    with Dev("--dir", str(tmp_path / "c"), "--brokers", "0", "--in-process") as dev:
        defaults = ("configs", "alter", "--broker-defaults", "--bootstrap", dev.ready["bootstrap"])
        assert run(*defaults, "--add-config", "log.cleaner.threads=3").code == 0
        until_caught_up(node["address"] for node in dev.ready["controllers"])
        dev.end(signal.SIGTERM)

    for node in dev.ready["controllers"]:
        directory = node["config"].removesuffix(".toml")
        verified = run("log", "verify", directory, "--output", "json")
        place = "/configs/BROKER:/log.cleaner.threads"
        read = run("image", "cat", place, "--directory", directory, "--output", "json")
        assert verified.code == 0, verified.err
        assert all(one["agrees_with_log"] is not False for one in json.loads(verified.out)["snapshots"])
        assert json.loads(read.out)["entries"][0]["value"] == "3"


@pytest.mark.parametrize(
    "failure",
    [TimedOut("Silence."), ValueError("x"), trio.TooSlowError(), ExceptionGroup("g", [OSError(5, "I/O")])],
)
def test_any_failure_of_the_demo_has_exit_code_1(failure):
    result = demo_failure(failure, 60.0)

    assert EXIT_CODES[result.kind] == 1
    assert result.text().startswith(("The demo failed.", "The demo timed out."))


@pytest.mark.slow
def test_the_demo_succeeds_and_removes_its_processes_and_files(tmp_path):
    ran = quorate("demo", env={"TMPDIR": str(tmp_path), **NEW_INTERPRETER})

    assert ran.code == 0, ran.out + ran.err
    assert ran.err == ""
    assert re.search(r"[1-9]\d* changes acknowledged, 0 lost, same metadata on all five disks", ran.out)
    assert len(set(re.findall(r"digest (\w{16})", ran.out))) == 1
    assert "suspects leader" in ran.out
    assert list(tmp_path.iterdir()) == []
    assert not any(map(_runs, map(int, re.findall(r"process (\d+)", ran.out))))


@pytest.mark.slow
def test_an_interrupted_demo_removes_its_processes_and_files(tmp_path):
    with subprocess.Popen(
        [*QUORATE, "demo"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=environment() | {"TMPDIR": str(tmp_path), "PYTHONUNBUFFERED": "1"},
    ) as demo:
        result = ""
        while "Write to it" not in result:
            line = demo.stdout.readline()
            assert line, f"it ended before:\n{result}{demo.stderr.read()}"
            result += line
        demo.send_signal(signal.SIGINT)
        assert demo.wait(timeout=_STOP_WITHIN_S) == 130

    pids = re.findall(r"process (\d+)", result)
    assert len(pids) == 5
    assert not any(map(_runs, map(int, pids)))
    assert list(tmp_path.iterdir()) == []
