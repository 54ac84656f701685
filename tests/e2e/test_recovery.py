"""After the loss of a majority, a new quorum is created from one node's log or from a backup."""

import pathlib
import random
import shutil
from typing import Any

import pytest
import trio

from quorate.cli.demos.failover_parts import (
    TOPIC,
    TOPICS,
    Writer,
    create_topics,
    replicated_to,
)
from quorate.cluster.client_settings import load_client_settings
from quorate.cluster.node_client import RequestOptions, call_node
from quorate.controller.handlers.recovery import KAFKA_BROKERS_BLOCKED
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.cluster import Cluster, NodeProcess
from quorate.local.cluster_files import format_spare, with_spare_controller
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC_ID
from quorate.metadata.protocol import raft
from quorate.network.addresses import parse_server
from quorate.network.ports import HeldPorts
from tests.cli.commands.documented_json import check_documented
from tests.e2e.commands import directory_id, reach
from tests.e2e.conftest import WITHIN_S, MakeCluster
from tests.e2e.progress import caught_up, progress
from tests.e2e.recovering import document_of, kill, settled, topics
from tests.e2e.voters import quorum, registered, voters
from tests.rigs.waiting import until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


async def check_recovery(
    cluster: Cluster[NodeProcess], node: NodeProcess, code: int | None
) -> dict[str, Any]:
    document = await document_of(
        "quorum", "check-recovery", *reach(cluster.files, node.files.address), code=code
    )
    check_documented("quorum check-recovery", document)
    return document


async def add_back(cluster: Cluster[NodeProcess], node_id: int) -> list[int]:
    """A lost controller with a new disk gets a vote in the recovered quorum."""
    node = cluster.node(node_id)
    shutil.rmtree(node.files.data, ignore_errors=True)
    format_spare(node.files, cluster.files.cluster_id, random.Random())
    await node.start()
    await replicated_to(cluster.files, [node.files.id], within_s=WITHIN_S)
    await registered(cluster, node_id)
    return voters(await quorum(cluster, "add-controller", str(node_id)))


async def test_recover_rebuilds_a_quorum_from_a_broker_that_is_ahead_of_the_last_voter(
    make_cluster: MakeCluster,
) -> None:
    """The third voter was dead while the others went on: the brokers, which run all the time, are ahead of it."""
    async with make_cluster(controllers=3, brokers=2) as cluster:
        await create_topics(cluster.files)
        async with Writer.writing(cluster.files) as writer:
            writer.go()
            await progress(writer)
            await kill(cluster.node(3))
            held = values_on(cluster.node(3).files.data)
            await progress(writer, more=30)
            await writer.stop()
        last_value = writer.acknowledged[-1].value
        third, broker = cluster.node(3).files.data, cluster.node(101).files.data

        login = reach(cluster.files, "")[2:]
        refused = await document_of("storage", "recover", third, broker, "--yes", *login, code=1)
        assert "is running" in refused["error"]["what"]
        await document_of("storage", "recover", third, broker, "--yes", code=1)  # nor if it cannot ask

        await document_of(
            "topics", "create", "--topic", "late", *reach(cluster.files, cluster.files.bootstrap)
        )
        await replicated_to(cluster.files, [node.files.id for node in cluster.brokers], within_s=WITHIN_S)
        await kill(cluster.node(1), cluster.node(2))
        for lost in (1, 2):
            shutil.rmtree(cluster.node(lost).files.data)

        report = await document_of("storage", "recover", third, broker, "--from", third, "--dry-run")
        (against,) = report["comparisons"]
        assert against["surely_acknowledged"]
        assert against["lost"]["types"]["CONFIG_RECORD"] >= 30
        assert set(report["would_be_stray"].values()) == {"late"}
        done = await document_of("storage", "recover", third, broker, "--yes")
        assert values_on(pathlib.Path(done["old_directory"])) == held, "the old directory is kept"
        await cluster.node(3).start()
        await settled(cluster)

        status = await quorum(cluster, "status")
        assert (status["recovery_id"], status["leader_id"]) == (done["recovery_id"], 3)
        assert await topics(cluster) == {*TOPICS, "late"}
        assert LogFiles.at(third).image().configs.of(2, TOPIC)["retention.ms"] == last_value
        unfinished = await check_recovery(cluster, cluster.node(3), code=10)
        assert "1 of 3 voters" in unfinished["problems"][0]
        said = cluster.node(101).files.log.read_text()
        assert "discards its copy" in said
        assert "Traceback" not in said

        await add_voters_and_check_at_every_node(cluster)
        async with Writer.writing(cluster.files) as again:
            again.go()
            await progress(again)
            await kill(cluster.node(3))
            await progress(again)
            await again.stop()


async def add_voters_and_check_at_every_node(cluster: Cluster[NodeProcess]) -> None:
    assert await add_back(cluster, 1) == [1, 3]
    for node in (cluster.node(1), cluster.node(101)):
        await check_recovery(cluster, node, code=10)
    assert await add_back(cluster, 2) == [1, 2, 3]
    for node_id in (1, 2, 3, 101, 102):
        with trio.fail_after(WITHIN_S):
            while not (await check_recovery(cluster, cluster.node(node_id), code=None))["finished"]:
                pass


def values_on(directory: pathlib.Path) -> set[str]:
    """The writer's values in a directory's log."""
    return {
        record.value
        for batch in LogFiles.at(directory).batches()
        for record in batch.records()
        if getattr(record, "resource_name", None) == TOPIC and getattr(record, "name", "") == "retention.ms"
    }


async def until_replaced(*nodes: NodeProcess) -> None:
    for node in nodes:
        with trio.fail_after(WITHIN_S):
            await node.wait()
        assert "has replaced its quorum" in node.files.log.read_text()[-2000:]


async def test_old_voters_that_return_stay_stopped_until_they_forget_or_join(
    make_cluster: MakeCluster,
) -> None:
    async with make_cluster(controllers=3, brokers=0) as cluster:
        await caught_up(cluster)
        *old, new = (cluster.node(one) for one in (1, 2, 3))
        await kill(*old, new)
        directories = [node.files.data for node in (*old, new)]
        done = await document_of("storage", "recover", *directories, "--from", new.files.data, "--yes")
        assert [one["voter"] for one in done["shown"]] == [True, True, True]
        for node in (new, *old):
            await node.start()
        await until_replaced(*old)

        await kill(new)
        await old[0].start()
        await until_replaced(old[0])

        for node in old:
            forgot = await document_of("storage", "forget-successor", node.files.config)
            await node.start()
        check_documented("storage forget-successor", forgot)
        await cluster.ready(within_s=WITHIN_S)
        await new.start()
        await until_replaced(*old)

        for node in old:
            joined = await document_of("storage", "join", node.files.config)
            await node.start()
        check_documented("storage join", joined)
        with trio.fail_after(WITHIN_S):
            while not (await check_recovery(cluster, new, code=None))["finished"]:
                pass
        assert (await document_of("storage", "join", old[0].files.config))["already_prepared"]


async def test_a_successor_at_a_new_address_stops_the_old_voter_only_on_request(
    make_cluster: MakeCluster, tmp_path: pathlib.Path
) -> None:
    async with make_cluster(controllers=1, brokers=0) as cluster:
        old, backup = cluster.node(1), tmp_path / "backup"
        await document_of("snapshot", "save", backup, *reach(cluster.files, old.files.address))
        with HeldPorts() as ports:
            cluster.files, files = with_spare_controller(cluster.files, ports, random.Random())
            await document_of("storage", "set-aside", files.config)
            done = await document_of("storage", "restore", backup, files.config)
            new = cluster.nodes[files.id] = NodeProcess(files)
            settings = files.config.read_text()

            files.config.write_text(f'"quorate.stop.former.voters" = "of-an-earlier-recovery"\n{settings}')
            await new.start()
            await until(
                lambda: "ignores quorate.stop.former.voters" in files.log.read_text(), within_s=WITHIN_S
            )
            await document_of("quorum", "status", *reach(cluster.files, old.files.address))
            await kill(new)

            files.config.write_text(f'"quorate.stop.former.voters" = "{done["recovery_id"]}"\n{settings}')
            await new.start()
            await until_replaced(old)


@pytest.mark.parametrize("new_id", [pytest.param(False, marks=pytest.mark.full), True])
async def test_a_restored_backup_serves_the_saved_metadata(
    make_cluster: MakeCluster, tmp_path: pathlib.Path, new_id: bool
) -> None:
    async with make_cluster(controllers=1, brokers=2) as cluster:
        await create_topics(cluster.files)
        backup = tmp_path / "backup"
        saved = await document_of("snapshot", "save", backup, *reach(cluster.files, cluster.files.bootstrap))
        assert (await document_of("snapshot", "verify", backup))["image_digest"] == saved["image_digest"]
        await document_of("snapshot", "save", backup, *reach(cluster.files, cluster.files.bootstrap), code=1)
        await document_of(
            "topics", "create", "--topic", "late", *reach(cluster.files, cluster.files.bootstrap)
        )

        controller = cluster.node(1)
        await kill(controller)
        shutil.rmtree(controller.files.data)
        other = ["--cluster-id", (await document_of("storage", "random-uuid"))["uuid"]] if new_id else []
        done = await document_of("storage", "restore", backup, controller.files.config, *other)
        assert done["backup"]["sha256"] == saved["sha256"]
        assert (done["cluster_id"] == cluster.files.cluster_id) is not new_id
        await controller.start()
        if new_id:  # brokers of the old cluster id cannot join
            await kill(*cluster.brokers)
            for node in cluster.brokers:
                shutil.rmtree(node.files.data)
                await document_of("storage", "format", node.files.config, "--cluster-id", done["cluster_id"])
                await node.start()
        await settled(cluster)
        assert await topics(cluster) == set(TOPICS)
        shown = await document_of(
            "image", "cat", "/recoveries", *reach(cluster.files, cluster.files.bootstrap_controllers)
        )
        (recovery,) = shown["entries"][0]["value"].values()
        assert (recovery["kind"], recovery["source"]) == ("restore", saved["sha256"])
        async with Writer.writing(cluster.files) as writer:
            writer.go()
            await progress(writer)
            await writer.stop()


async def test_a_restore_without_inventories_holds_kafkas_broker_back_and_status_says_so(
    make_cluster: MakeCluster, tmp_path: pathlib.Path
) -> None:
    async with make_cluster(controllers=1, brokers=0) as cluster:
        files, controller, backup = cluster.files, cluster.node(1), tmp_path / "backup"
        await document_of("snapshot", "save", backup, *reach(files, files.bootstrap_controllers))
        await kill(controller)
        shutil.rmtree(controller.files.data)
        await document_of("storage", "restore", backup, controller.files.config)
        await controller.start()
        await cluster.ready(within_s=WITHIN_S)
        from_the_start = raft.FetchPartition(
            partition=0, current_leader_epoch=0, fetch_offset=0, last_fetched_epoch=0, partition_max_bytes=0
        )
        fetch = raft.FetchRequest(
            cluster_id=files.cluster_id,
            replica_state=raft.FetchReplicaState(replica_id=201),
            max_wait_ms=0,
            min_bytes=0,
            max_bytes=1 << 20,
            topics=(raft.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(from_the_start,)),),
        )
        options = RequestOptions(
            timeout_ms=30_000, security=load_client_settings(files.client_config).client_security()
        )

        with trio.fail_after(WITHIN_S):
            while True:  # the controller looks for findings only now and then
                response = await call_node(parse_server(str(controller.files.address)), fetch, options)
                assert response.error_code is ErrorCode.broker_not_available
                status = await document_of(
                    "quorum", "status", *reach(files, files.bootstrap_controllers), code=None
                )
                if KAFKA_BROKERS_BLOCKED in status["problems"]:
                    break


async def test_a_broker_of_the_first_restore_discards_its_log_after_the_second(
    make_cluster: MakeCluster, tmp_path: pathlib.Path
) -> None:
    async with make_cluster(controllers=1, brokers=1) as cluster:
        files, controller, backup = cluster.files, cluster.node(1), tmp_path / "backup"
        await document_of("snapshot", "save", backup, *reach(files, files.bootstrap))
        voter = f"1@{controller.files.address}:{directory_id(controller)}"
        recovery_ids = set()
        for topic in ("first", "second"):
            await kill(controller)
            shutil.rmtree(controller.files.data)
            done = await document_of(
                "storage", "restore", backup, controller.files.config, "--initial-controllers", voter
            )
            recovery_ids.add(done["recovery_id"])
            await kill(*cluster.brokers)
            await controller.start()
            await cluster.brokers[0].start()
            await settled(cluster)
            await document_of("topics", "create", "--topic", topic, *reach(files, files.bootstrap))

        assert len(recovery_ids) == 1
        assert await topics(cluster) == {"second"}
        assert "serves history" in cluster.brokers[0].files.log.read_text()
