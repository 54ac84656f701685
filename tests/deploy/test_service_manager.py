"""Nodes keep their side of the systemd unit: the start notification, and the exit code of a bad configuration."""

import errno
import os
import random
import re
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from quorate.cli.entry import main
from quorate.metadata.files import failing_storage
from quorate.network.ports import HeldPorts
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.errors import DirectoryLocked, NotFormatted
from quorate.server.service_manager import configuration_exit_code
from tests.deploy.files import UNIT

KEYS = dict(re.findall(r"^(\w+)=(.*)", UNIT, re.MULTILINE))
NO_RESTART = int(KEYS["RestartPreventExitStatus"])
NODE = "node.id=1\nlog.dirs={data}\ncontroller.listener.names=C\ncontroller.quorum.bootstrap.servers={peer}\n"
CONTROLLER = NODE + "process.roles=controller\nlisteners=C://{own}\n"
BROKER = NODE + "process.roles=broker\nlisteners=PLAINTEXT://{own}\n"
MEMBER = "dataDir={data}\nserver.1={own}:1;{client}\nserver.2={peer}:2\n"
ZOOKEEPER_BROKER = "broker.id=1\nlog.dirs={data}\nlisteners=PLAINTEXT://{own}\nzookeeper.connect={peer}\n"
BOOTSTRAP = CONTROLLER + "quorate.bootstrap.voters=1@{own},2@{peer}\n"
FULL = pytest.mark.full


@pytest.mark.parametrize("role", ["controller", "broker", "zookeeper"])
def test_a_bad_configuration_has_its_own_exit_code_only_in_the_unit(role, tmp_path, monkeypatch) -> None:
    (tmp_path / "node.cfg").write_text("node.id=one")
    args = [role, "start", str(tmp_path / "node.cfg")]
    assert main(args) == 1

    monkeypatch.setenv(*KEYS["Environment"].split("="))

    assert main(args) == NO_RESTART


@pytest.mark.parametrize(("error", "code"), [(NotFormatted, NO_RESTART), (DirectoryLocked, None)])
def test_a_failure_that_may_pass_is_restarted(error, code, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv(*KEYS["Environment"].split("="))

    assert configuration_exit_code(error("Refused", where=tmp_path, why="test", remedy="none")) == code


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.parametrize(
    ("role", "template"),
    [
        pytest.param("controller", CONTROLLER, id="formatted"),
        pytest.param("controller", BOOTSTRAP, id="bootstrap"),
        pytest.param("zookeeper", MEMBER, id="member"),
        pytest.param("broker", BROKER, id="broker", marks=FULL),
        pytest.param("broker", BROKER + "quorate.auto.format=true", id="auto-format", marks=FULL),
        pytest.param("broker", ZOOKEEPER_BROKER, id="zookeeper-mode", marks=FULL),
    ],
)
def test_a_node_reports_its_start_while_its_peers_are_down(role: str, template: str, tmp_path: Path) -> None:
    config, data = tmp_path / "node.cfg", tmp_path / "data"
    with (
        HeldPorts() as ports,
        tempfile.TemporaryDirectory() as short_path,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager,
    ):
        addresses = {
            name: f"127.0.0.1:{ports.reserve(random.Random())}" for name in ("own", "peer", "client")
        }
        config.write_text(template.format(data=data, **addresses))
        if template in (CONTROLLER, BROKER):
            options = ["--cluster-id=7n8XvgPdowKSvhuEh8JPiA", "--no-initial-controllers"]
            assert main(["storage", "format", str(config), *options]) == 0
        elif template == MEMBER:
            data.mkdir()
            (data / "myid").write_text("1")
        manager.bind(f"{short_path}/notify")
        manager.settimeout(120)
        command = [sys.executable, "-m", "quorate", role, "start", config]
        with subprocess.Popen(command, env=os.environ | {"NOTIFY_SOCKET": manager.getsockname()}) as node:
            try:
                assert manager.recv(100) == b"READY=1"
            finally:
                node.kill()


@pytest.mark.parametrize(
    ("number", "code"),
    [(errno.EROFS, NO_RESTART), (errno.EACCES, NO_RESTART), (errno.ENOSPC, None), (errno.EIO, None)],
)
def test_a_forbidden_path_is_a_bad_configuration_but_a_bad_disk_is_not(
    number, code, tmp_path, monkeypatch
) -> None:
    monkeypatch.setenv(*KEYS["Environment"].split("="))
    with pytest.raises(StorageFailed) as failure, failing_storage("Writing", tmp_path):
        raise OSError(number, os.strerror(number))

    assert configuration_exit_code(failure.value) == code


@pytest.mark.e2e
@pytest.mark.slow
@pytest.mark.parametrize(
    ("role", "template"),
    [
        pytest.param("controller", BOOTSTRAP + "quorate.audit.log.file={bad}", id="audit-log"),
        pytest.param("controller", BOOTSTRAP + "metadata.log.dir={bad}", id="bootstrap", marks=FULL),
        pytest.param("zookeeper", "dataDir={data}\nclientPort=0\ndataLogDir={bad}", id="member", marks=FULL),
        pytest.param("broker", BROKER + "quorate.auto.format=true\nmetadata.log.dir={bad}", id="auto-format"),
        pytest.param("broker", ZOOKEEPER_BROKER + "metadata.log.dir={bad}", id="zookeeper-mode"),
        pytest.param(
            "broker",
            ZOOKEEPER_BROKER + "zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.location={bad}",
            id="zookeeper-truststore",
        ),
    ],
)
def test_a_bad_path_stops_a_node_before_it_reports_its_start(
    role: str, template: str, tmp_path: Path
) -> None:
    config = tmp_path / "node.cfg"
    with (
        HeldPorts() as ports,
        tempfile.TemporaryDirectory() as short_path,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager,
    ):
        addresses = {name: f"127.0.0.1:{ports.reserve(random.Random())}" for name in ("own", "peer")}
        config.write_text(template.format(data=tmp_path / "data", bad=config / "below-a-file", **addresses))
        manager.bind(f"{short_path}/notify")
        manager.setblocking(False)
        variables = dict([KEYS["Environment"].split("=")], NOTIFY_SOCKET=manager.getsockname())
        command = [sys.executable, "-m", "quorate", role, "start", config]

        node = subprocess.run(
            command, env=os.environ | variables, capture_output=True, text=True, timeout=120, check=False
        )

        assert (node.returncode, "below-a-file" in node.stderr) == (NO_RESTART, True), node.stderr
        with pytest.raises(BlockingIOError):
            manager.recv(100)
