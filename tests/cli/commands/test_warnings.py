"""`quorum status` shows what a running controller finds."""

import contextlib
import json
import socket
import time

import attrs
import pytest
import trio

from quorate.cluster.node_client import RequestOptions, call_node
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.network.addresses import parse_server
from tests.cli.command import dev_cluster
from tests.controller.stepped_controller import registration
from tests.rigs.waiting import wait_until


def _start_broker(ready, broker_id):
    """A broker that sends one heartbeat. All have the same address."""
    address, options = parse_server(ready["bootstrap_controllers"]), RequestOptions(timeout_ms=60_000)
    request = attrs.evolve(registration(broker_id), cluster_id=ready["cluster_id"])
    epoch = trio.run(call_node, address, request, options).broker_epoch
    heartbeat = BrokerHeartbeatRequest(broker_id=broker_id, broker_epoch=epoch, current_metadata_offset=epoch)
    while trio.run(call_node, address, heartbeat, options).error_code is ErrorCode.request_timed_out:
        pass
    return heartbeat


@pytest.mark.e2e
@pytest.mark.slow
def test_quorum_status_warns_of_a_shared_address_and_stays_healthy(tmp_path, run):
    # The brokers do not own the port that they register, so it must not be probed.
    settings = {"broker.session.timeout.ms": "600000", "quorate.early.fencing.enable": "false"}
    spec = ClusterSpec(controllers=1, brokers=0, controller_settings=settings, metadata_version=21)
    with dev_cluster(tmp_path / "cluster", spec) as ready:
        status = ("quorum", "status", "--bootstrap", ready["bootstrap_controllers"])
        empty = run(*status)
        _start_broker(ready, 7)
        _start_broker(ready, 8)
        shared = run(*status, "--output", "json")
        watched = run("quorum", "watch", "--until-healthy", *status[2:])

    assert (empty.code, empty.err) == (0, "")
    document = json.loads(shared.out)
    (warning,) = document["warnings"]
    assert warning.startswith("Brokers 7, 8 advertise the same address, here:9092")
    assert (shared.code, shared.err, document["healthy"]) == (0, f"warning: {warning}\n", True)
    assert "healthy (1 warning" in watched.out


@pytest.mark.e2e
@pytest.mark.slow
def test_quorum_status_fails_when_the_sessions_of_all_brokers_have_expired(tmp_path, run):
    spec = ClusterSpec(
        controllers=1,
        brokers=0,
        controller_settings={"broker.session.timeout.ms": "500"},
        metadata_version=21,
    )
    with dev_cluster(tmp_path / "cluster", spec) as ready:
        _start_broker(ready, 7)
        deadline = time.monotonic() + 60
        while True:
            ran = run("quorum", "status", "--bootstrap", ready["bootstrap_controllers"])
            if "no heartbeat from broker 7" in ran.err or time.monotonic() > deadline:
                break

    assert ran.code == 10
    assert "All brokers are fenced (id 7)" in ran.err


@pytest.mark.e2e
@pytest.mark.slow
def test_a_broker_that_only_sends_heartbeats_is_named_with_its_last_failure(tmp_path, run):
    settings = {"broker.session.timeout.ms": "600000", "quorate.early.fencing.enable": "false"}
    spec = ClusterSpec(controllers=1, brokers=0, controller_settings=settings, metadata_version=21)
    with dev_cluster(tmp_path / "cluster", spec) as ready:
        address = parse_server(ready["bootstrap_controllers"])
        heartbeat = _start_broker(ready, 7)

        def failing_status():
            trio.run(call_node, address, heartbeat, RequestOptions(timeout_ms=60_000))
            with socket.create_connection((address.host, address.port), timeout=60) as connection:
                connection.sendall(b"\xff" * 8)  # a negative length
                with contextlib.suppress(ConnectionError):
                    connection.recv(1)
            ran = run("quorum", "status", "--json", "--bootstrap", str(address))
            problems = json.loads(ran.out)["problems"] if ran.code == 10 else []
            return [problem for problem in problems if "Broker 7" in problem]

        (problem,) = wait_until(failing_status, "the status fails", within_s=90, every_s=1)

    assert problem.startswith("Broker 7 sends heartbeats, but does not fetch the metadata log")
    assert "The last failure from the address of broker 7: " in problem
