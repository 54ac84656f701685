"""A cluster on a real ZooKeeper migrates, rolls back, and migrates to another quorum, while a client writes.

It also runs beside a second quorum that keeps restarting and has no order. Each order is given before its preconditions
hold: it is accepted, reports what it waits for, and the leader that accepted it is killed. This takes minutes, so it
runs only in the full matrix.
"""

import contextlib
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import attrs
import pytest
import trio

from quorate.cli.demos import migration_parts as parts
from quorate.cli.demos.migration_parts import Deployment
from quorate.controller.migration.checks import Facts
from quorate.controller.migration.verify import Phase, VerifyOptions
from quorate.controller.migration.verify import verify as compare
from quorate.local.cluster import QUORATE, Cluster, NodeProcess
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Offset
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.cluster_client import NoResponse, open_client
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.nodes import decode_cluster_id, decode_migration
from tests.e2e.conftest import full
from tests.e2e.zookeeper.real_zookeeper import on_a_real_zookeeper

pytestmark = [pytest.mark.e2e, pytest.mark.usefixtures("in_the_clear"), pytest.mark.slow]

_WITHIN_S = 240.0
_DONE = (ErrorCode.none, ErrorCode.topic_already_exists)


@attrs.define(eq=False)
class TopicCreator:
    """Creates one topic after the other, and retries each until a controller confirms that it exists."""

    deployment: Deployment
    acknowledged: list[str] = attrs.Factory(list)
    longest_s: float = 0.0

    @contextlib.asynccontextmanager
    async def working(self) -> AsyncIterator[None]:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run)
            yield
            nursery.cancel_scope.cancel()

    async def _run(self) -> None:
        async with open_client(self.deployment.addresses) as client:
            while True:
                name, began = f"made-{len(self.acknowledged)}", time.monotonic()
                request = CreateTopicsRequest(
                    topics=(CreatableTopic(name=name, num_partitions=1, replication_factor=1),)
                )
                while True:
                    with contextlib.suppress(NoResponse):
                        response = await client.call_controller(request, 5_000)
                        if response.topics[0].error_code in _DONE:
                            break
                    await trio.sleep(0.05)
                self.acknowledged.append(name)
                self.longest_s = max(self.longest_s, time.monotonic() - began)
                await trio.sleep(0.05)

    async def some_more(self, count: int = 5) -> None:
        wanted = len(self.acknowledged) + count
        with trio.fail_after(_WITHIN_S):
            while len(self.acknowledged) < wanted:  # noqa: ASYNC110  real time
                await trio.sleep(0.05)


@contextlib.asynccontextmanager
async def second_quorum(deployment: Deployment, is_there: bool) -> AsyncIterator[list[str]]:
    """Keeps starting and killing a one-voter quorum with the migration flag. Yields the cluster's owner as each run saw
    it.
    """
    lives: list[str] = []
    if not is_there:
        yield lives
        return
    wanted = ClusterSpec(
        controllers=1,
        brokers=0,
        controller_settings={
            "zookeeper.metadata.migration.enable": "true",
            "zookeeper.connect": deployment.zookeeper,
        },
        cluster_id=decode_cluster_id((await deployment.tree())[paths.CLUSTER_ID].data),
        first_controller_id=3100,
    )
    files = lay_out(deployment.directory / "intruder", deployment.ports, random.SystemRandom(), wanted)

    async def come_and_go() -> None:
        while True:
            cluster = Cluster(files, NodeProcess)
            try:
                await cluster.start()
                await cluster.ready(within_s=_WITHIN_S)
                found = await attrs.evolve(deployment, controllers=cluster).until(
                    "WAIT_FOR_BROKERS", "WAIT_FOR_ORDER", within_s=_WITHIN_S
                )
                lives.append(found["claim"]["standing"])
            finally:
                cluster.kill_all()
                with trio.CancelScope(shield=True):
                    await cluster.stop()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(come_and_go)
        yield lives
        nursery.cancel_scope.cancel()


@contextlib.asynccontextmanager
async def leader_killed(deployment: Deployment) -> AsyncIterator[None]:
    """Kills the leader for the time of the block."""
    assert deployment.controllers is not None
    leader = (await deployment.controllers.ready(within_s=_WITHIN_S)).active
    assert leader is not None
    active = deployment.controllers.node(leader)
    active.kill()
    yield
    await active.wait()
    await active.start()
    await deployment.controllers.ready(within_s=_WITHIN_S)


@contextlib.asynccontextmanager
async def ordered(deployment: Deployment, *words: str, waits_for: str, until: str) -> AsyncIterator[None]:
    """Gives an order. The block begins when the command reports what it waits for; the order outlasts failovers."""
    assert deployment.controllers is not None
    where = ("--bootstrap", deployment.controllers.files.bootstrap_controllers)
    command = [*QUORATE, "migrate", *words, *where]
    run = partial(trio.run_process, command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    said = b""
    with trio.fail_after(_WITHIN_S):
        async with trio.open_nursery() as nursery:
            process: trio.Process = await nursery.start(run)
            assert process.stdout is not None
            while waits_for.encode() not in said:
                some = await process.stdout.receive_some()
                assert some, f"{words}: {said.decode()}"
                said += some
            yield
            async for some in process.stdout:
                said += some
    text = said.decode()
    sys.stdout.write(f"\n$ quorate migrate {' '.join(words)}\n{text}")
    assert process.returncode == 0, text
    assert f"\n{until}: " in text


async def migrate(deployment: Deployment, name: str) -> None:
    """Migrates to a newly formatted quorum. The order is given before any broker has registered."""
    await parts.start_quorum(deployment, name)
    assert deployment.controllers is not None
    bootstrap = deployment.controllers.files.bootstrap_controllers
    waits_for = "broker 3 is in ZooKeeper and has not registered with the quorum"
    async with ordered(deployment, "run", waits_for=waits_for, until="DUAL_WRITE"), leader_killed(deployment):
        for node in deployment.brokers.brokers:
            await parts.restart(
                deployment, node, parts.zookeeper_mode(deployment, node.files, controllers=bootstrap)
            )


async def to_kraft_mode(deployment: Deployment, node: NodeProcess) -> None:
    assert deployment.controllers is not None
    bootstrap = deployment.controllers.files.bootstrap_controllers
    await parts.restart(deployment, node, parts.kraft_mode(node.files, bootstrap))


async def roll_back(deployment: Deployment) -> None:
    """Rolls back. The order is given while a broker still needs the quorum."""
    assert deployment.controllers is not None
    one = deployment.brokers.brokers[0]
    await to_kraft_mode(deployment, one)
    waits_for = "broker 1 runs in KRaft mode"
    async with (
        ordered(deployment, "rollback", "--yes", waits_for=waits_for, until="ROLLED_BACK"),
        leader_killed(deployment),
    ):
        await parts.restart(deployment, one, parts.zookeeper_mode(deployment, one.files, controllers=None))
    await deployment.controllers.stop()


async def finalize(deployment: Deployment) -> None:
    """Finalizes. The order is given while the quorum has no leader."""
    for node in deployment.brokers.brokers:
        await to_kraft_mode(deployment, node)
    waits_for = "until ZooKeeper has the whole log"
    async with (
        leader_killed(deployment),
        ordered(deployment, "finalize", "--yes", waits_for=waits_for, until="FINISHED"),
    ):
        pass


def topics(image: MetadataImage) -> set[str]:
    return {topic.name for topic in image.topics}


if full():

    @pytest.mark.parametrize("beside", [False, True], ids=["alone", "beside-a-second-quorum"])
    async def test_writes_survive_a_migration_a_rollback_and_a_final_migration(
        tmp_path: Path, beside: bool
    ) -> None:
        async with on_a_real_zookeeper(tmp_path) as deployment:
            await parts.create_metadata(deployment)
            creator = TopicCreator(deployment)
            async with creator.working(), second_quorum(deployment, beside) as lives:
                await migrate(deployment, "first")
                await creator.some_more()
                await roll_back(deployment)
                await creator.some_more()
                await migrate(deployment, "second")
                await creator.some_more()
                await finalize(deployment)
                await creator.some_more()
            assert bool(lives) is beside

            acknowledged = set(creator.acknowledged)
            assert acknowledged <= topics(await deployment.image()), "the log has all that was acknowledged"
            tree = await deployment.tree()
            note = decode_migration(tree[paths.MIGRATION].data)
            assert "finished" in note.extra
            at_the_end = await deployment.image(Offset(note.offset))
            sides = compare(tree, at_the_end, VerifyOptions(phase=Phase.DUAL_WRITE, facts=Facts()))
            assert sides.is_equal, sides.differences
            written = len(acknowledged & topics(at_the_end))
            sys.stdout.write(
                f"\n{len(acknowledged)} topics acknowledged, {written} of them at offset {note.offset}, where "
                f"ZooKeeper is equal to the log\nnobody waited longer than {creator.longest_s:.1f} s\n"
                f"a second quorum was started {len(lives)} times, and found: {dict(Counter(lives))}\n"
            )
