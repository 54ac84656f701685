"""`quorate.testing.cluster`: its faults, its errors, and what it leaves behind."""

import gc
import pathlib
import socket
import threading
from contextlib import closing
from typing import Any

import pytest
import structlog
from kafka.admin import KafkaAdminClient

from quorate.testing import ClusterError, LocalCluster, cluster

pytestmark = pytest.mark.e2e


def listens(running: LocalCluster, node: int) -> bool:
    host, port = running.address(node).split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def test_leader_fails_without_a_majority_and_works_after_a_restart() -> None:
    with cluster(brokers=0) as running:
        first, second = running.kill_leader(), running.kill_leader()
        assert {node for node in running.controllers if not listens(running, node)} == {first, second}
        with pytest.raises(ClusterError, match="no majority"):
            running.leader()
        running.start(first)
        assert running.leader() != second


def test_a_killed_broker_is_fenced_when_the_cluster_is_ready() -> None:
    session = {"broker.session.timeout.ms": 2000}
    heartbeat = {"broker.heartbeat.interval.ms": 100}
    with cluster(controllers=1, brokers=2, controller_config=session, broker_config=heartbeat) as running:
        running.kill(101)
        running.wait_until_ready()
        with closing(KafkaAdminClient(bootstrap_servers=running.address(102))) as admin:
            brokers = admin.describe_cluster()["brokers"]
        assert 101 not in [one["broker_id"] for one in brokers if not one.get("is_fenced")]
        running.start(101)
        assert listens(running, 101)


@pytest.mark.slow
def test_a_paused_leader_is_replaced() -> None:
    with cluster(brokers=0, processes=True) as running:
        paused = running.leader()
        running.pause(paused)
        assert running.leader() != paused
        assert listens(running, paused)
        running.stop(paused)
        assert "stopped" in (running.directory / f"controller-{paused}.log").read_text()


def test_a_failing_block_raises_its_own_error_and_removes_the_cluster() -> None:
    with pytest.raises(ZeroDivisionError), cluster(controllers=1, brokers=0) as running:
        raise ZeroDivisionError

    assert not running.directory.exists()
    assert "quorate-cluster" not in [thread.name for thread in threading.enumerate()]
    assert gc.get_freeze_count() == 0
    with pytest.raises(ClusterError, match="has shut down"):
        running.leader()


def test_each_cluster_and_the_program_have_their_own_log() -> None:
    with (
        structlog.testing.capture_logs() as own,
        cluster(controllers=1, brokers=0) as first,
        cluster(controllers=1, brokers=1) as second,
    ):
        structlog.get_logger().info("mine")
        logs = [(one.directory / "nodes.log").read_text() for one in (first, second)]

    assert [line["event"] for line in own] == ["mine"]
    assert ["who=broker-101" in log for log in logs] == [False, True]


async def test_calls_work_from_trio_and_invalid_calls_raise_explanatory_errors() -> None:
    with cluster(controllers=1, brokers=0) as running:
        assert running.leader() == 1
        with pytest.raises(ValueError, match=r"the ids are \[1\]"):
            running.kill(0)
        with pytest.raises(ClusterError, match="processes=True"):
            running.pause(1)
        with pytest.raises(ClusterError, match="secure=True"):
            running.client_options("app")


@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"controllers": 0}, ValueError, "1 to 9"),
        ({"kafka": True}, TypeError, "a release such as"),
        ({"controller_config": {"num.partitions": "many"}}, ClusterError, "num.partitions"),
        ({"controllers": 1, "broker_config": {"num.partitons": 2}}, ClusterError, "num.partitions"),
        ({"timeout": 0}, ClusterError, "not ready within 0 s"),
    ],
)
def test_invalid_options_raise_explanatory_errors(
    options: dict[str, Any], error: type[Exception], text: str
) -> None:
    with pytest.raises(error, match=text), cluster(**options):
        pass


def test_a_directory_with_files_is_refused(tmp_path: pathlib.Path) -> None:
    (tmp_path / "mine").touch()
    with pytest.raises(ValueError, match="new or empty"), cluster(directory=tmp_path):
        pass
