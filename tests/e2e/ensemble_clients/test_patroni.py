"""Patroni, with its default timeouts, elects the primary of two PostgreSQL servers."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

import attrs
import pytest

from quorate.network.ports import LOOPBACK
from tests.e2e.conftest import skip
from tests.e2e.ensemble_clients import software, web
from tests.e2e.ensemble_clients.members import Members
from tests.e2e.ensemble_clients.program import Program
from tests.rigs.waiting import wait_until
from tests.rigs.zookeeper_servers import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.full]

REQUIREMENTS = ("patroni[zookeeper]==4.1.5", "kazoo==2.11.0", "psycopg2-binary==2.9.10")
POSTGRES = max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
# PostgreSQL refuses to run as root. Its own user can read neither root's cache nor an interpreter in root's home.
USER, PYTHON = ("postgres", "/usr/bin/python3") if os.geteuid() == 0 else (None, sys.executable)


@attrs.frozen
class Database:
    patroni: Program
    home: pathlib.Path
    api_port: int
    sql_port: int

    def status(self) -> dict[str, Any]:
        """Empty while Patroni does not answer."""
        with contextlib.suppress(OSError):
            return json.loads(web.request(self.api_port, "patroni"))
        return {}

    def sql(self, text: str) -> str | None:
        """None: the statement failed."""
        psql = [
            POSTGRES.with_name("psql"),
            "-XAtq",
            "-h",
            LOOPBACK,
            "-p",
            str(self.sql_port),
            "-U",
            "postgres",
        ]
        done = subprocess.run(
            [*psql, "-c", text], capture_output=True, text=True, timeout=WITHIN_S, check=False
        )
        return None if done.returncode else done.stdout.strip()

    def has_logged(self, text: str) -> bool:
        return text in self.patroni.log.read_text().lower()

    def kill(self) -> None:
        """PostgreSQL is in a process group of its own. It deletes its pid file when it ends."""
        self.patroni.kill()
        pid_file = self.home / "data" / "postmaster.pid"
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            os.kill(int(pid_file.read_text().split()[0]), signal.SIGQUIT)
            wait_until(lambda: not pid_file.exists(), "PostgreSQL does not end")


def _config(home: pathlib.Path, hosts: str, api_port: int, sql_port: int) -> dict[str, object]:
    api, sql = f"{LOOPBACK}:{api_port}", f"{LOOPBACK}:{sql_port}"
    return {
        "scope": "shop",
        "name": home.name,
        "zookeeper": {"hosts": hosts.split(",")},
        "restapi": {"listen": api, "connect_address": api},
        "watchdog": {"mode": "off"},
        "bootstrap": {"dcs": {}, "initdb": ["no-sync"]},
        "postgresql": {
            "listen": sql,
            "connect_address": sql,
            "data_dir": str(home / "data"),
            "bin_dir": str(POSTGRES.parent),
            "pgpass": str(home / "pgpass"),
            "authentication": {
                "superuser": {"username": "postgres"},
                "replication": {"username": "replicator"},
            },
            "parameters": {"unix_socket_directories": str(home), "shared_buffers": "16MB"},
            "pg_hba": ["local all all trust", f"host all,replication all {LOOPBACK}/32 trust"],
            "basebackup": {"checkpoint": "fast"},
        },
    }


@pytest.fixture
def start_database(
    members: Members, start: Callable[..., Program], free_port: Callable[[], int]
) -> Iterator[Callable[[str], Database]]:
    if POSTGRES is None:
        skip("Debian's postgresql is not installed")
    with contextlib.ExitStack() as stack:
        shared = pathlib.Path(
            stack.enter_context(tempfile.TemporaryDirectory())
        )  # only we can enter tmp_path
        shared.chmod(0o755)
        shutil.copytree(software.python_packages(*REQUIREMENTS, interpreter=PYTHON), shared / "packages")

        def start_one(name: str) -> Database:
            home, ports = shared / name, (free_port(), free_port())
            home.mkdir()
            if USER:
                shutil.chown(home, USER)
            (home / "patroni.yml").write_text(json.dumps(_config(home, members.hosts, *ports)))
            environment = {"PYTHONPATH": str(shared / "packages"), "PATH": os.defpath, "LANG": "C.UTF-8"}
            patroni = start([PYTHON, "-m", "patroni", "patroni.yml"], home, env=environment, user=USER)
            database = Database(patroni, home, *ports)
            stack.callback(lambda: sys.stderr.write(patroni.log.read_text()))  # shown if the test fails
            stack.callback(database.kill)
            return database

        yield start_one


def test_patroni_promotes_the_replica_only_when_the_primary_is_lost(
    members: Members, start_database: Callable[[str], Database]
) -> None:
    primary = start_database("first")
    wait_until(lambda: primary.has_logged("the leader with the lock"), "there is no primary")
    assert primary.sql("create table faults (number int)") is not None
    replica = start_database("second")
    wait_until(lambda: replica.status().get("replication_state") == "streaming", "there is no replica")

    faults = [*[members.fail_over] * 3, lambda: members.hang_leader(20)]
    for number, fault in enumerate(faults):
        fault()
        assert primary.sql(f"insert into faults values ({number})") is not None

    wait_until(lambda: replica.sql("select count(*) from faults") == "4", "the replica lacks rows")
    assert not primary.has_logged("demot")
    assert not replica.has_logged("promot")

    primary.kill()
    members.fail_over()

    wait_until(
        lambda: replica.sql("insert into faults values (4)") is not None, "the replica is not promoted"
    )
