"""Voter changes by command while a client writes: a quorum grows, shrinks, moves, and replaces a lost disk."""

import random
from typing import Any

import attrs
import pytest

from quorate.cli.demos.failover_parts import Writer, create_topics, replicated_to, values_in_log
from quorate.local.cluster import Cluster, NodeProcess
from quorate.local.cluster_files import with_spare_controller
from quorate.network.ports import HeldPorts
from tests.e2e import commands
from tests.e2e.commands import directory_id, put_new_disk
from tests.e2e.conftest import WITHIN_S, MakeCluster
from tests.e2e.progress import caught_up, progress
from tests.e2e.voters import quorum, registered, voters
from tests.rigs.commands import quorate_async
from tests.rigs.ports import free_port

pytestmark = pytest.mark.e2e


async def spare(cluster: Cluster[NodeProcess], ports: HeldPorts) -> int:
    """Starts one more controller as an observer."""
    cluster.files, files = with_spare_controller(cluster.files, ports, random.Random())
    node = cluster.nodes[files.id] = NodeProcess(files)
    await node.start()
    await replicated_to(cluster.files, [files.id], within_s=WITHIN_S)
    await registered(cluster, files.id)
    return files.id


async def forget(cluster: Cluster[NodeProcess], node_id: int) -> None:
    """Stops a removed controller permanently."""
    node = cluster.node(node_id)
    await node.stop()
    del cluster.nodes[node.files.id]
    left = tuple(one for one in cluster.files.controllers if one.id != node_id)
    cluster.files = attrs.evolve(cluster.files, controllers=left)


@pytest.mark.slow
async def test_a_quorum_of_three_grows_to_five_and_shrinks_to_one_other_node(
    make_cluster: MakeCluster,
) -> None:
    async with make_cluster(controllers=3, brokers=2) as cluster:
        await create_topics(cluster.files)
        with HeldPorts() as ports:
            async with Writer.writing(cluster.files) as writer:
                writer.go()
                await progress(writer)
                for _ in range(2):
                    added = await spare(cluster, ports)
                    planned = await quorum(cluster, "add-controller", str(added), "--dry-run")
                    assert [one["outcome"] for one in planned["changes"]] == ["would be done"]
                    assert added in voters(planned)  # as they would be
                    made = await quorum(cluster, "add-controller", str(added))
                    assert ([one["outcome"] for one in made["changes"]], added in voters(made)) == (
                        ["done"],
                        True,
                    )
                    again = await quorum(cluster, "add-controller", str(added))
                    assert (again["changes"], added in voters(again)) == ([], True)
                    await progress(writer)
                for gone in (1, 2, 3, 4):
                    document = await quorum(cluster, "remove-controller", str(gone))
                    assert gone not in voters(document)
                    await forget(cluster, gone)
                    await progress(writer)
                assert voters(document) == [5]
                refused = await quorum(cluster, "remove-controller", "5", code=1)
                assert "only voter" in refused["error"]["what"]
                await progress(writer)
                await writer.stop()
        await caught_up(cluster)
        assert not {one.value for one in writer.acknowledged} - await values_in_log(cluster.files)


@pytest.mark.slow
async def test_a_controller_with_a_new_disk_is_replaced_by_one_command(make_cluster: MakeCluster) -> None:
    async with make_cluster(controllers=3, brokers=2) as cluster:
        await create_topics(cluster.files)
        async with Writer.writing(cluster.files) as writer:
            writer.go()
            await progress(writer)
            lost = cluster.node(2)
            before = directory_id(lost)
            lost.kill()
            await lost.wait()
            refused = await quorum(cluster, "replace-controller", "2", code=1)
            assert "knows no new directory" in refused["error"]["what"]
            put_new_disk(cluster, lost, random.Random())
            await lost.start()
            await caught_up(cluster)
            # The leader could not add these, so the former voter has to stay.
            for mistake in (("--directory-id", before), ("--address", f"127.0.0.1:{free_port()}")):
                code, refused = await commands.quorum(
                    cluster, "replace-controller", "2", *mistake, timeout_s=5
                )
                assert code == 3
                assert "nothing was changed" in refused["error"]["what"]
            document = await quorum(cluster, "replace-controller", "2")
            assert [(one["change"], one["id"]) for one in document["changes"]] == [("remove", 2), ("add", 2)]
            new = next(one["directory_id"] for one in document["voters"] if one["id"] == 2)
            assert new == directory_id(lost) != before
            # It counts: with another voter gone the quorum needs it.
            other = cluster.node(3)
            other.kill()
            await other.wait()
            await progress(writer)
            await writer.stop()
        assert not {one.value for one in writer.acknowledged} - await values_in_log(cluster.files)


@pytest.mark.slow
@pytest.mark.parametrize("level", ["21", "33"])
async def test_unregister_controller_accepts_only_a_stopped_non_voter(
    make_cluster: MakeCluster, level: str
) -> None:
    lowest = {"quorate.bootstrap.release.version": "3.9"}
    async with make_cluster(controllers=1, brokers=0, controller_settings=lowest) as cluster:
        with HeldPorts() as ports:
            gone = str(await spare(cluster, ports))

            async def refused(node_id: str) -> dict[str, Any]:
                return await quorum(cluster, "unregister-controller", "--id", node_id, code=1)

            assert (await refused("1"))["error"]["what"] == "Controller 1 is a voter."
            assert (await refused(gone))["error"]["what"] == f"Controller {gone} is running."
            await forget(cluster, int(gone))
            where = commands.reach(cluster.files, cluster.files.bootstrap_controllers)
            ran = await quorate_async("features", "upgrade", "--metadata", level, *where, "--timeout", 30)
            assert ran.code == 0, ran.err

            document = await quorum(cluster, "unregister-controller", "--id", gone)

            assert document == {"controllers": [{"id": int(gone), "error": None}]}
            again = await refused(gone)
            assert again["controllers"][0]["error"]["code"] == "CONTROLLER_ID_NOT_REGISTERED"


@pytest.mark.slow
async def test_remove_controller_refuses_to_leave_no_running_majority(make_cluster: MakeCluster) -> None:
    async with make_cluster(controllers=3, brokers=0) as cluster:
        dead = cluster.node(1)
        dead.kill()
        await dead.wait()
        await cluster.ready(within_s=WITHIN_S)
        refused = await quorum(cluster, "remove-controller", "2", code=1)
        assert "no majority" in refused["error"]["what"]
        document = await quorum(cluster, "remove-controller", "1")
        assert voters(document) == [2, 3]
        assert (await quorum(cluster, "remove-controller", "1"))["changes"] == []  # it is still registered
