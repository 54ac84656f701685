"""`storage info CONFIG` tells whether the node would start, with the start's own error, and changes no file."""

import contextlib
import json
import os

import pytest

from quorate.controller.config import ControllerConfig
from quorate.server.startup import open_node_directory
from tests.rigs.commands import quorate

_QUORUM = "controller.listener.names=C\ncontroller.quorum.bootstrap.servers=127.0.0.1:1\n"
_NODES = {
    "controller": f"process.roles=controller\nlisteners=C://127.0.0.1:1\n{_QUORUM}",
    "broker": f"process.roles=broker\nlisteners=B://127.0.0.1:2\n{_QUORUM}",
    "zookeeper": "zookeeper.connect=127.0.0.1:1\nlisteners=B://127.0.0.1:2\ninter.broker.listener.name=B\n",
}
_NO_KEYSTORE = "listener.security.protocol.map=B:SSL,C:SSL\nssl.keystore.location=missing.p12"


def _common(tmp_path):
    return f"node.id=1\nmetadata.log.dir={tmp_path}/data\nlistener.security.protocol.map=B:PLAINTEXT,C:PLAINTEXT\n"


@pytest.fixture
def formatted(run, tmp_path):
    def formatted(role, added=""):
        config = tmp_path / "node.properties"
        common = _common(tmp_path)
        config.write_text(common + _NODES["broker" if role == "zookeeper" else role])
        options = ["--standalone"] if role == "controller" else []
        assert (
            run("storage", "format", str(config), "--cluster-id=MkU3OEVBNTcwNTJENDM2Qg", *options).code == 0
        )
        config.write_text(f"{common}{_NODES[role]}{added}\n")
        return config

    return formatted


def _files(directory):
    return {
        path: (path.read_bytes(), path.stat().st_mtime_ns) for path in directory.rglob("*") if path.is_file()
    }


@pytest.mark.parametrize("role", _NODES)
def test_a_node_that_would_start_passes(run, formatted, tmp_path, role):
    config = formatted(role)
    before = _files(tmp_path)
    ran = run("storage", "info", str(config), "--check", "--json")
    assert (ran.code, json.loads(ran.out)["start"]) == (0, {"refused": False, "error": None})
    assert _files(tmp_path) == before


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("role", "added", "cause"),
    [
        ("controller", "ssl.cipher.suites=x\nnum.partitions=none", "num.partitions"),
        ("controller", _NO_KEYSTORE, "missing.p12"),
        ("controller", "authorizer.class.name=no_such_module:Authorizer", "no_such_module"),
        ("controller", "quorate.audit.log.file=/no/such/directory/audit", "The audit log cannot be opened"),
        ("controller", "node.id=2", "This directory belongs to node 1"),
        ("broker", _NO_KEYSTORE, "missing.p12"),
        ("zookeeper", _NO_KEYSTORE, "missing.p12"),
        ("zookeeper", "node.id=2", "This directory belongs to node 1"),
    ],
)
def test_a_refusal_is_reported_and_fails_only_with_check(run, formatted, tmp_path, role, added, cause):
    config = formatted(role, added)
    before = _files(tmp_path)
    ran = run("storage", "info", str(config))
    assert (ran.code, "WOULD BE REFUSED" in ran.out, cause in ran.out) == (0, True, True)
    checked = run("storage", "info", str(config), "--check", "--json")
    assert (checked.code, json.loads(checked.out)["start"]["refused"]) == (10, True)
    if added != "node.id=2":  # a start binds its ports before it opens the directory
        started = quorate("controller" if role == "controller" else "broker", "start", str(config))
        assert (started.code, cause in started.err) == (1, True)
    assert _files(tmp_path) == before


def test_a_running_node_shows_its_process_although_its_next_start_would_be_refused(run, formatted):
    config = formatted("controller")
    with contextlib.closing(open_node_directory(ControllerConfig.load(config, {})[0], is_controller=True)):
        assert run("storage", "info", str(config), "--check").code == 0
        config.write_text(config.read_text() + "num.partitions=none\n")
        info = json.loads(run("storage", "info", str(config), "--json").out)
    assert (info["process"], info["start"]["refused"]) == (str(os.getpid()), True)


def test_a_controller_without_its_quorum_state_would_be_refused(run, formatted, tmp_path):
    config = formatted("controller")
    (tmp_path / "data" / "quorum-state").unlink()
    assert run("storage", "info", str(config), "--check").code == 10


def test_the_environment_counts_as_for_the_start(run, formatted, monkeypatch):
    config = formatted("controller")
    monkeypatch.setenv("QUORATE_NUM_PARTITIONS", "none")
    assert "QUORATE_NUM_PARTITIONS" in run("storage", "info", str(config)).out


def test_check_rejects_a_directory(run, formatted):
    directory = formatted("controller").with_name("data")
    assert run("storage", "info", str(directory), "--check").code == 2


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize(
    ("role", "added", "code"),
    [
        ("controller", "quorate.bootstrap.voters=1@127.0.0.1:1", 0),
        ("broker", "quorate.auto.format=true", 0),
        ("zookeeper", "", 0),
        ("controller", "", 10),
        ("broker", "", 10),
        ("zookeeper", _NO_KEYSTORE, 10),
    ],
)
def test_an_empty_directory_passes_only_if_the_start_formats_it(run, tmp_path, role, added, code, exists):
    if exists:
        (tmp_path / "data" / "lost+found").mkdir(parents=True)
    config = tmp_path / "node.properties"
    config.write_text(f"{_common(tmp_path)}{_NODES[role]}{added}\n")
    before = set(tmp_path.rglob("*"))

    ran = run("storage", "info", str(config), "--check", "--json")

    assert (ran.code, json.loads(ran.out)["start"]["refused"]) == (code, code == 10)
    assert run("storage", "info", str(config)).code == 1
    assert set(tmp_path.rglob("*")) == before
