"""Full and failing disks under a writing client lose no acknowledged write."""

import pathlib
import random
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Final

import pytest
import trio

from quorate.cli.demos.failover_parts import Writer, create_topics, replicated_to, values_in_log
from quorate.cluster.node_client import RequestOptions, call_node
from quorate.local.cluster import Cluster, NodeProcess, running
from quorate.local.cluster_files import ClusterFiles, NodeFiles, lay_out
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest, CreateTopicsResponse
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.e2e.commands import quorum
from tests.e2e.conftest import WITHIN_S, MakeCluster, skip
from tests.e2e.disks import MEBIBYTE, FaultyFsync, Impossible, SmallDisks, fill
from tests.e2e.texts import check_golden, last_text
from tests.rigs.fork_server import forking
from tests.rigs.secured import Secured

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_DISK_MIB: Final = 64
_FLOOR_MIB: Final = 8


# --- a disk that is full


@pytest.fixture
def small_disk() -> Iterator[Callable[[NodeFiles], None]]:
    """Puts a node's directory on a file system of its own, before the node is started."""
    disks = SmallDisks(_DISK_MIB)

    def put(node: NodeFiles) -> None:
        try:
            disks.put(node)
        except Impossible as reason:
            skip(str(reason))

    yield put
    disks.unmount()


def _fill(node: NodeFiles) -> pathlib.Path:
    """Down to half of the floor."""
    return fill(node.data, _FLOOR_MIB * MEBIBYTE // 2)


async def test_a_full_disk_rejects_writes_and_loses_no_acknowledged_one(
    tmp_path: pathlib.Path, security: Secured, small_disk: Callable[[NodeFiles], None]
) -> None:
    floor = {"quorate.free.space.floor.bytes": str(_FLOOR_MIB * MEBIBYTE)}
    wanted = security.wanted(controllers=3, brokers=2, controller_settings=floor)
    with HeldPorts() as ports:
        files = lay_out(tmp_path / "cluster", ports, random.Random(), wanted)
        for controller in files.controllers:
            small_disk(controller)
        async with running(files) as cluster:
            await cluster.ready(within_s=WITHIN_S)
            await _use_with_full_disks(cluster)
        assert not [node.name for node in files.nodes if "Traceback" in node.log.read_text()]


async def _use_with_full_disks(cluster: Cluster[NodeProcess]) -> None:
    files = cluster.files
    await create_topics(files)
    async with _writing(files) as writer:
        first = await _leader(cluster)
        fillers = [_fill(first.files)]
        with trio.fail_after(WITHIN_S):
            while (await _leader(cluster)) is first:  # noqa: ASYNC110 - others decide it
                await trio.sleep(0.02)
        await _progress(writer)  # another one has room
    with trio.fail_after(WITHIN_S):
        while f"The disk of node {first.files.id} is almost full" not in str(await quorum(cluster, "status")):
            pass
    fillers += [_fill(controller) for controller in files.controllers if controller is not first.files]

    said = await _refusal(files)
    check_golden(
        "disk-full", said, {f"controller {node.id} ": "controller ID " for node in files.controllers}
    )

    for filler in fillers:
        filler.unlink()
    await cluster.ready(within_s=WITHIN_S)
    async with _writing(files) as later:
        await _progress(later)
    cluster.kill_all()
    for node in cluster.nodes.values():
        await node.wait()
    await cluster.start()
    await cluster.ready(within_s=WITHIN_S)
    assert {one.value for one in (*writer.acknowledged, *later.acknowledged)} <= await values_in_log(files)


async def _refusal(files: ClusterFiles) -> str:
    """The error of a write once every disk is known to be full."""
    request = CreateTopicsRequest(
        topics=(CreatableTopic(name="one-more", num_partitions=1, replication_factor=1),), validate_only=True
    )
    manner = RequestOptions(timeout_ms=5_000, security=files.client_security())
    with trio.fail_after(WITHIN_S):
        while True:
            answers = [
                await call_node(Address(LOOPBACK, node.port), request, manner) for node in files.controllers
            ]
            told = [one.topics[0] for one in answers if isinstance(one, CreateTopicsResponse)]
            full = [one for one in told if one.error_code is ErrorCode.kafka_storage_error]
            others = [one for one in told if one.error_code is ErrorCode.not_controller]
            if full and len(full) + len(others) == len(files.controllers):
                # the others know that one leads, and name it
                return str(full[0].error_message)
            assert not any(isinstance(one, Failure) and one.kind.value == "refused" for one in answers), (
                answers
            )
            await trio.sleep(0.02)


# --- a disk that fails


@pytest.fixture
def fail_fsync(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Callable[[NodeProcess], None]]:
    """Makes every further fsync and fdatasync of a node's process fail. Nodes must be started after this fixture."""
    try:
        faulty = FaultyFsync.build(tmp_path)
    except Impossible as reason:
        skip(str(reason))
    for name, value in faulty.environment.items():
        monkeypatch.setenv(name, value)

    def fail(node: NodeProcess) -> None:
        assert node.pid is not None
        faulty.fail(node.pid)

    with forking():  # a server that has loaded the library
        yield fail


@pytest.mark.parametrize("role", ["leader", pytest.param("follower", marks=pytest.mark.full)])
async def test_a_failed_flush_stops_only_its_own_node(
    role: str, fail_fsync: Callable[[NodeProcess], None], make_cluster: MakeCluster
) -> None:
    async with make_cluster() as cluster:
        await create_topics(cluster.files)
        async with _writing(cluster.files) as writer:
            leader = await _leader(cluster)
            followers = [node for node in cluster.controllers if node is not leader]
            broken = leader if role == "leader" else followers[0]
            fail_fsync(broken)
            with trio.fail_after(WITHIN_S):
                assert await broken.wait() == 1
            await _progress(writer)
            _check_last_words(broken)
            await broken.start()  # a new process has no disk fault
            await cluster.ready(within_s=WITHIN_S)
            await _progress(writer)
        await replicated_to(
            cluster.files, [node.files.id for node in cluster.nodes.values()], within_s=WITHIN_S
        )
        assert {one.value for one in writer.acknowledged} <= await values_in_log(cluster.files)


async def test_a_leader_whose_files_are_removed_exits_and_names_one(make_cluster: MakeCluster) -> None:
    async with make_cluster(controllers=1, brokers=0) as cluster:
        leader = cluster.node(1)
        await trio.Path(leader.files.data).rename(leader.files.data.with_name("moved"))
        with trio.fail_after(WITHIN_S):
            assert await leader.wait() == 1

        assert "was removed while the node was running" in leader.files.log.read_text()


def _check_last_words(node: NodeProcess) -> None:
    said = node.files.log.read_text()
    assert "Traceback" not in said
    check_golden("fsync-failed", last_text(said), {str(node.files.data): "DIR"})


# --- the client


@asynccontextmanager
async def _writing(files: ClusterFiles) -> AsyncIterator[Writer]:
    """A client that writes from the first line of the block to its last."""
    async with Writer.writing(files) as writer:
        writer.go()
        await _progress(writer)
        yield writer
        await writer.stop()


async def _progress(writer: Writer, more: int = 20) -> None:
    """Waits until so many more writes are acknowledged."""
    wanted = len(writer.acknowledged) + more
    with trio.fail_after(WITHIN_S):
        while len(writer.acknowledged) < wanted:
            await writer.acknowledged_after(writer.acknowledged[-1].at if writer.acknowledged else 0.0)


async def _leader(cluster: Cluster[NodeProcess]) -> NodeProcess:
    readiness = await cluster.ready(within_s=WITHIN_S)
    assert readiness.active is not None
    return cluster.node(readiness.active)
