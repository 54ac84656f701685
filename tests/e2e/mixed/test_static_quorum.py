"""Quorate voters in a static quorum of Apache Kafka, by docs/static-quorums.md."""

import pathlib
import shutil
from typing import Any

import pytest

from quorate.disks.metadata_logs.offline_log import describe_any_directory
from quorate.metadata.ids import uuid_to_text
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import Cell, MixedCluster, mixed_cluster
from tests.e2e.mixed.elections import hand_over
from tests.e2e.mixed.journey import Journey, journey_in
from tests.e2e.mixed.security import with_jks, with_kerberos
from tests.e2e.mixed.traffic import Traffic
from tests.e2e.mixed.writes import Writes
from tests.ensemble.kdc import running_realm
from tests.rigs.nodes import Kind, Node

pytestmark = pytest.mark.e2e

UPGRADE = ("features", "upgrade", "--feature", "kraft.version=1")


async def swap_all_and_hand_back(directory: pathlib.Path, **options: Any) -> None:
    async with journey_in(directory, Cell(is_static=True, brokers=2, **options)) as journey:
        cluster = journey.cluster
        directory_ids = [voter.directory_id for voter in cluster.voters]
        await journey.check("Kafka runs alone")
        await journey.swap_all(Kind.KAFKA)
        await journey.restart_voters()
        await journey.swap_all(Kind.QUORATE)
        assert [voter.directory_id for voter in cluster.voters] == directory_ids
    assert {describe_any_directory(node.files.data).kraft_version for node in cluster.nodes.values()} == {0}


@pytest.mark.full
async def test_all_voters_are_swapped_and_handed_back_on_3_9(tmp_path: pathlib.Path) -> None:
    await swap_all_and_hand_back(tmp_path, version="3.9.2")


@pytest.mark.full
async def test_all_voters_are_swapped_and_handed_back_on_4_1_with_jks(tmp_path: pathlib.Path) -> None:
    await swap_all_and_hand_back(tmp_path, version="4.1.1", security=with_jks(tmp_path / "stores"))


@pytest.mark.full
async def test_all_voters_are_swapped_and_handed_back_on_4_4_with_kerberos(tmp_path: pathlib.Path) -> None:
    with running_realm(tmp_path) as realm:
        options = (f"-Djava.security.krb5.conf={realm.krb5_conf}",)
        await swap_all_and_hand_back(tmp_path, security=with_kerberos(realm), jvm_options=options)


async def replace_disk(cluster: MixedCluster, voter: Node) -> None:
    await voter.crash()
    shutil.rmtree(voter.files.data)
    await cluster.launch(voter)
    await manual.wait_until_healthy(cluster)


async def upgrade(journey: Journey) -> None:
    cluster = journey.cluster
    await manual.wait_until_healthy(cluster)
    await cluster.quorate(*UPGRADE, *manual.reach(cluster))
    await journey.check("the quorum is dynamic")
    listed = {
        voter.replica_id: uuid_to_text(voter.replica_directory_id)
        for voter in (await cluster.report()).current_voters
    }
    assert listed == {voter.id: voter.directory_id for voter in cluster.voters}
    cluster.is_static = False


@pytest.mark.full
@pytest.mark.parametrize("version", ["4.1.1", "4.4.0"])
async def test_a_kafka_leader_refills_a_lost_disk_and_upgrades_beside_quorate_voters(
    tmp_path: pathlib.Path, version: str
) -> None:
    async with journey_in(tmp_path, Cell(is_static=True, version=version)) as journey:
        cluster, writes = journey.cluster, journey.writes
        for voter in cluster.voters[:2]:
            await manual.swap(cluster, voter)
            await writes.settle()
        first, second, kafka = cluster.voters
        await hand_over(cluster, writes, kafka)
        await replace_disk(cluster, second)
        await hand_over(cluster, writes, second)  # it kills the process that knew the predecessors
        await journey.check("the new disk leads")
        refusal = await cluster.try_quorate(*UPGRADE, *manual.reach(cluster))
        assert "4.1" in refusal.checked(1).output

        await journey.move_leader(kafka)
        await upgrade(journey)
        for voter in (first, kafka):  # the other one keeps controller.quorum.voters
            servers = {"controller.quorum.bootstrap.servers": cluster.bootstrap_controllers}
            voter.override({"controller.quorum.voters": "", **servers})
        await journey.restart_voters()
        await hand_over(cluster, writes, first)
        await journey.swap_all(Kind.QUORATE)


async def recover_beside_running_brokers(cluster: MixedCluster) -> None:
    first, *others = cluster.voters
    for voter in cluster.voters:
        await voter.crash()
        shutil.rmtree(voter.files.data)
    copies = [cluster.directory / f"copy-{broker.id}" for broker in cluster.brokers]
    for broker, copy in zip(cluster.brokers, copies, strict=True):
        shutil.copytree(broker.files.data / "__cluster_metadata-0", copy / "__cluster_metadata-0")
        shutil.copy(broker.files.data / "meta.properties", copy)
    options = ("--config", first.files.config, "--brokers-running", "--yes")
    assert "the old quorum was static" in await cluster.quorate("storage", "recover", *copies, *options)
    await first.start()
    await cluster.leader()
    for voter in others:
        await cluster.quorate("storage", "join", voter.files.config)
        await voter.start()
    await cluster.quorate("quorum", "check-recovery", "--wait", *manual.reach(cluster))


async def crash_and_restart(cluster: MixedCluster, broker: Node) -> None:
    async def is_available() -> bool:
        return (await cluster.quorate("brokers", "describe", *manual.reach(cluster))).count("available") == 2

    await cluster.until(is_available, "early fencing is available")
    leader = await cluster.leader()
    await broker.crash()
    await cluster.until(lambda: leader.has_logged(f"fence broker {broker.id} early"), "an early fence")
    await broker.start()
    await cluster.quorate("brokers", "wait", "--id", broker.id, *manual.reach(cluster))


@pytest.mark.full
@pytest.mark.parametrize("version", ["3.9.2", "4.4.0"])
async def test_quorate_voters_fence_early_and_are_recovered_while_brokers_serve(
    tmp_path: pathlib.Path, version: str
) -> None:
    cell = Cell(is_static=True, version=version, brokers=2, settings={"broker.session.timeout.ms": "30000"})
    async with mixed_cluster(tmp_path, cell) as cluster:
        writes, traffic = Writes(cluster), Traffic(cluster)
        async with traffic.streaming():
            leader = await cluster.leader()
            for voter in sorted(cluster.voters, key=lambda voter: voter is leader):
                successor = await manual.swap(cluster, voter)
                await writes.settle()
                if len(cluster.of_kind(Kind.QUORATE)) == 1:
                    await replace_disk(cluster, successor)
            for broker in cluster.brokers:  # they registered under Kafka, so they lack proof of their ports
                await broker.stop()
                await broker.start()
                await cluster.quorate("brokers", "wait", "--id", broker.id, *manual.reach(cluster))
            await crash_and_restart(cluster, cluster.brokers[1])
            await writes.settle()

            await recover_beside_running_brokers(cluster)
            await hand_over(cluster, writes, cluster.voters[1])
            await traffic.exercise()
            await crash_and_restart(cluster, cluster.brokers[1])  # it still has controller.quorum.voters
        await writes.settle()
        for node in cluster.nodes.values():
            assert await writes.names_at(node) >= set(writes.acknowledged)
    assert {describe_any_directory(node.files.data).kraft_version for node in cluster.nodes.values()} == {1}
