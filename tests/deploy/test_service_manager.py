"""Nodes keep their side of the systemd unit: its user, the start notification, the journal and the exit codes."""

import contextlib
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
import structlog

from quorate.cli.entry import main
from quorate.cli.terminal.output import warn
from quorate.metadata.files import failing_storage
from quorate.metadata.ownership import Owner
from quorate.network.ports import HeldPorts
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.errors import DirectoryLocked, NotFormatted
from quorate.server.logs import LogFormat, configure_process_logs
from quorate.server.service_manager import configuration_exit_code
from tests import ROOT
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


@pytest.mark.parametrize("role", ["controller", "broker", "zookeeper"])
def test_an_unreadable_configuration_is_explained_and_not_restarted(
    role, tmp_path, monkeypatch, capsys
) -> None:
    config, access, open_path = tmp_path / "node.cfg", os.access, Path.open
    config.touch()

    def open_unless_config(path: Path, *args, **options):
        if path == config:
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return open_path(path, *args, **options)

    # A file's mode does not stop root, who may run this test.
    monkeypatch.setattr(os, "access", lambda path, mode: str(path) != str(config) and access(path, mode))
    monkeypatch.setattr(Path, "open", open_unless_config)
    monkeypatch.setenv(*KEYS["Environment"].split("="))

    assert main([role, "start", str(config)]) == NO_RESTART
    assert "Permission denied" in capsys.readouterr().err


def test_a_mistyped_command_line_of_a_node_is_not_restarted(monkeypatch) -> None:
    args = ["controller", "start", "--no-such-option"]
    assert main(args) == 2

    monkeypatch.setenv(*KEYS["Environment"].split("="))

    assert main(args) == NO_RESTART


@pytest.mark.parametrize("is_journal", [True, False])
def test_only_the_journal_gets_the_priorities_of_warnings_and_errors(
    is_journal, tmp_path, monkeypatch
) -> None:
    output, before = tmp_path / "stderr", structlog.get_config()
    with output.open("w") as stream, contextlib.redirect_stderr(stream):
        # A child process inherits the variable even if its stderr leads elsewhere.
        journal = (output if is_journal else tmp_path).stat()
        monkeypatch.setenv("JOURNAL_STREAM", f"{journal.st_dev}:{journal.st_ino}")
        try:
            configure_process_logs(LogFormat.CONSOLE)
            for level in ("info", "warning", "error"):
                getattr(structlog.get_logger("test"), level)("it happened")
        finally:
            structlog.configure(**before)
        warn(["take care"])
        main(["controller", "start", str(tmp_path / "missing.toml")])

    priorities = re.findall(r"^(?:<(\d)>)?.", output.read_text(), re.MULTILINE)
    assert len(priorities) > 5, "the failure has several lines"
    assert priorities[:4] == (["", "4", "3", "4"] if is_journal else [""] * 4)
    assert set(priorities[4:]) == {"3" if is_journal else ""}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change a file's owner")
@pytest.mark.parametrize("has_run", [True, False])
def test_the_installation_takes_roots_files_and_leaves_kafkas(has_run, tmp_path) -> None:
    kafka, service = 54321, 54322
    owners = {"etc/quorate/ca.pem": (0, 0), "etc/quorate/controller.toml": (kafka, kafka)}
    owners["etc/quorate/shared-key.pem"] = (0, kafka)
    if has_run:
        owners["var/lib/quorate/controller/lock"] = (0, 0)
    for name, owner in owners.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
        os.chown(tmp_path / name, *owner)
    lines = re.findall(
        r"^ +((?:mkdir|chown) .*/quorate)$", (ROOT / "docs/deploy.md").read_text(), re.MULTILINE
    )
    script = "\n".join(lines).replace("quorate:", f"{service}:{service}").replace(" /", f" {tmp_path}/")

    subprocess.run(["sh", "-ec", script], check=True)

    for name, owner in owners.items():
        assert Owner.of(tmp_path / name) == ((service, service) if owner == (0, 0) else owner)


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
