"""Docker runs a standalone ZooKeeper server and ensemble.yaml. Clients on the guest use the published ports."""

import shlex

import pytest

from tests.machine.engine import pages
from tests.machine.engine.docker import Docker

pytestmark = pytest.mark.full

MEMBERS = [f"quorate-ensemble-zk-{number}-1" for number in (1, 2, 3)]
CREATE = "client.create('/greeting', b'hello')"
READ = "client.sync('/greeting'); print(client.get('/greeting')[0].decode())"


def as_client(docker: Docker, port: int, statements: str) -> str:
    """Returns the last line that the statements print."""
    connect = f"client = kazoo.client.KazooClient('127.0.0.1:{port}'); client.start(60)"
    program = f"import kazoo.client; {connect}; {statements}; client.stop()"
    return docker.check(f"PYTHONPATH=/opt/dependencies python3.15 -c {shlex.quote(program)}").split("\n")[-1]


def test_a_server_is_checked_restarted_and_stopped_and_its_volume_outlasts_it(docker, summary) -> None:
    start = pages.standalone_start().replace(" run ", " run -d --name server --restart unless-stopped ")
    docker.check(start)
    docker.until_healthy("server")
    as_client(docker, 2181, CREATE)

    docker.signal_node("server", "STOP")
    docker.until_state("server", "gt .State.Health.FailingStreak 0", "true")
    docker.signal_node("server", "KILL")
    docker.until_state("server", ".RestartCount", "1")
    docker.until_healthy("server")
    assert as_client(docker, 2181, READ) == "hello"

    docker.check("docker stop server")
    stopped = docker.inspect("server")
    assert (stopped["State"]["Status"], stopped["State"]["ExitCode"]) == ("exited", 0)
    assert stopped["RestartCount"] == 1

    docker.check(f"docker rm --volumes server && {start}")
    docker.until_healthy("server")
    assert as_client(docker, 2181, READ) == "hello"
    version = docker.check("docker version -f '{{.Server.Version}}'")
    summary(
        f"Docker {version}: the health check passed, and failed for a frozen server. The engine restarted it after "
        "SIGKILL, `stop` gave exit code 0, and a new container had the znode from the named volume."
    )


def test_the_ensemble_file_keeps_its_tree_when_the_containers_are_replaced(docker, summary) -> None:
    start = pages.ensemble_start()
    docker.check(start)
    docker.until_ready(*MEMBERS)
    docker.until_healthy(*MEMBERS)
    as_client(docker, 2181, CREATE)
    assert as_client(docker, 2182, READ) == "hello"

    docker.check(start.replace("up -d", "stop"))
    assert [docker.inspect(member)["State"]["ExitCode"] for member in MEMBERS] == [0, 0, 0]
    docker.check(f"{start.replace('up -d', 'down')} && {start}")
    docker.until_ready(*MEMBERS)

    assert as_client(docker, 2183, READ) == "hello"
    assert [docker.inspect(member)["RestartCount"] for member in MEMBERS] == [0, 0, 0]
    summary(
        f"{docker.check('docker compose version')}: ensemble.yaml became healthy, served a znode on its three "
        "published ports, stopped with exit code 0, and kept the znode across `down` and `up`."
    )
