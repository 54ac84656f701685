"""A voter of a dynamic Quorate quorum is handed back to Kafka with the leader's admission, and taken over again."""

import pytest

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.server.voter_kinds import is_returning_to_kafka
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.mark.parametrize("starts_kafka", [False, pytest.param(True, marks=pytest.mark.full)])
async def test_the_admission_is_in_the_log_until_a_controller_starts(tmp_path, starts_kafka):
    async with Cluster(tmp_path, Layout(controller_kind=Kind.QUORATE, level=21)) as cluster:
        await cluster.start()
        voter = await cluster.leader()
        await voter.stop()
        leader, kafka = await cluster.leader(), cluster.new_node(Kind.KAFKA, voter.place)

        def is_announced():
            return is_returning_to_kafka(LogFiles.at(leader.files.data).image().cluster, voter.id)

        # The stopped voter's log lacks this upgrade, so only the leader can refuse.
        await cluster.quorate(
            "features", "upgrade", "--feature", "metadata.version=22", "--bootstrap", leader.place.advertised
        )
        hand_back = ("storage", "hand-back", voter.files.data, "--into", kafka.files.data)
        assert "does not support metadata.version 22" in (await cluster.try_quorate(*hand_back)).err
        assert not is_announced()
        await cluster.quorate(*hand_back, "--kafka-release", cluster.layout.version)
        assert is_announced()
        if starts_kafka:
            await kafka.start()
            await cluster.until(lambda: not is_announced(), "Kafka registers")
            await kafka.crash()

        await cluster.quorate("storage", "take-over", kafka.files.data, "--config", voter.files.config)
        await voter.start()
        await cluster.ready()
        await cluster.until(lambda: not is_announced(), "Quorate registers")


async def test_a_new_cluster_is_handed_back_once_it_stores_a_min_isr(tmp_path):
    async with Cluster(tmp_path, Layout(controller_kind=Kind.QUORATE)) as cluster:
        await cluster.start()
        voter = await cluster.leader()
        await voter.stop()
        kafka = cluster.new_node(Kind.KAFKA, voter.place)
        hand_back = (
            "storage",
            "hand-back",
            voter.files.data,
            "--into",
            kafka.files.data,
            "--kafka-release",
            "4.4",
        )
        store = "configs alter --broker-defaults --add-config min.insync.replicas="
        assert store in (await cluster.try_quorate(*hand_back)).checked(1).err

        await voter.start()
        await cluster.quorate(*f"{store}2".split(), "--bootstrap", cluster.bootstrap_controllers)
        await cluster.until(
            lambda: LogFiles.at(voter.files.data).image().configs.of(4, ""), "the voter has it"
        )
        await voter.stop()
        await cluster.quorate(*hand_back)


@pytest.mark.full
@pytest.mark.parametrize("version", ["3.9.2", "4.4.0"])
async def test_a_kafka_leader_admits_a_hand_back(tmp_path, version):
    async with Cluster(tmp_path, Layout(version=version)) as cluster:
        await cluster.start()
        kafka = await cluster.leader()
        await kafka.crash()
        leader, voter = await cluster.leader(), cluster.new_node(Kind.QUORATE, kafka.place)

        def registered():
            return LogFiles.at(leader.files.data).image().cluster

        await cluster.quorate("storage", "take-over", kafka.files.data, "--config", voter.files.config)
        await voter.start()
        await cluster.until(
            lambda: registered().registered_controllers[voter.id].is_quorate, "Quorate registers"
        )
        await voter.crash()
        await cluster.quorate("storage", "hand-back", voter.files.data, "--into", kafka.files.data)
        assert is_returning_to_kafka(registered(), voter.id)
        await kafka.start()
        await cluster.until(lambda: not is_returning_to_kafka(registered(), voter.id), "Kafka registers")
