"""Real nodes with a low limit of open files, and more idle connections than it allows."""

import contextlib
import random
import resource
import socket

import pytest
import trio

from quorate.local.cluster import QUORATE, Cluster, NodeProcess, command
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import Address
from quorate.network.connection import CallFailed, ConnectFailed, connect
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.e2e.conftest import WITHIN_S
from tests.e2e.single_process import process_of, serves, single, wait_while_running

__all__ = ["single"]

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

LIMIT = 256
WITHIN_MS = int(WITHIN_S * 1000)


def limited(words, option="-n"):
    return ["sh", "-c", f'ulimit {option} {LIMIT} && exec "$@"', "sh", *words]


class LimitedNode(NodeProcess):
    def _command(self):
        return limited(super()._command())


async def client_of(node, nursery):
    connection = await connect(Address(LOOPBACK, node.port), timeout_ms=WITHIN_MS)
    nursery.start_soon(connection.run)
    return connection


async def fill(node, nursery):
    """Opens clients that send one request and then idle, until the node refuses one."""
    for count in range(LIMIT):
        try:
            await (await client_of(node, nursery)).call(DESCRIBE_QUORUM, WITHIN_MS)
        except CallFailed, ConnectFailed:
            return count
    pytest.fail("no client was refused")


async def test_node_raises_its_soft_limit(single):
    files, _ = single
    with process_of(limited(command(files.controllers[0]), "-Sn")) as process:
        await serves(files, process)

        soft, hard = resource.prlimit(process.pid, resource.RLIMIT_NOFILE)
        assert soft == min(hard, 1024 * 1024) > LIMIT


async def test_full_controller_writes_snapshots_and_admits_a_broker(tmp_path, nursery):
    settings = {"metadata.log.max.record.bytes.between.snapshots": "1", "metadata.log.segment.ms": "1"}
    with HeldPorts() as ports, contextlib.ExitStack() as silent:
        wanted = ClusterSpec(controllers=1, brokers=1, controller_settings=settings)
        files = lay_out(tmp_path / "cluster", ports, random.Random(), wanted)
        cluster = Cluster(files, LimitedNode)
        (controller,), (broker,) = cluster.controllers, cluster.brokers
        try:
            await controller.start()
            await cluster.ready(within_s=WITHIN_S)
            assert LIMIT // 3 < await fill(controller.files, nursery) < LIMIT * 2 // 3
            for _ in range(LIMIT):
                silent.enter_context(socket.create_connection((LOOPBACK, controller.files.port), WITHIN_S))
            before = set(controller.files.data.glob("*.checkpoint"))

            await broker.start()
            await wait_while_running(
                lambda: any("serving" in line for line in broker.lines()), controller._process
            )
            topic = CreatableTopic(name="orders", num_partitions=1, replication_factor=1)
            request = CreateTopicsRequest(topics=(topic,), timeout_ms=WITHIN_MS)
            response = await (await client_of(broker.files, nursery)).call(request, WITHIN_MS)

            assert response.topics[0].error_code is ErrorCode.none
            await wait_while_running(
                lambda: set(controller.files.data.glob("*.checkpoint")) - before, controller._process
            )
            log = "\n".join(controller.lines())
            assert "the limit of open files allows fewer connections" in log
            assert 1 <= log.count("too many connections; new ones are closed") < 20
            assert "Too many open files" not in log
        finally:
            cluster.kill_all()
            with trio.CancelScope(shield=True):
                await cluster.stop()


async def test_zookeeper_responds_with_more_idle_connections_than_open_files(tmp_path):
    log = tmp_path / "log"
    with HeldPorts() as ports, log.open("wb") as output, contextlib.ExitStack() as stack:
        port = ports.reserve(random.Random())
        words = [
            *QUORATE,
            "zookeeper",
            "start",
            "-d",
            str(tmp_path / "data"),
            "--listen",
            f"{LOOPBACK}:{port}",
        ]
        process = stack.enter_context(process_of(limited(words), stdout=output, stderr=output))
        await wait_while_running(lambda: "listens" in log.read_text(), process)
        clients = [
            stack.enter_context(socket.create_connection((LOOPBACK, port), WITHIN_S))
            for _ in range(LIMIT + 50)
        ]

        clients[-1].sendall(b"ruok")

        assert clients[-1].recv(4) == b"imok"
        await wait_while_running(
            lambda: "too many connections; idle ones are closed" in log.read_text(), process
        )
        assert "Too many open files" not in log.read_text()
