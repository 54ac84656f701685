"""An empty controller with bootstrap voters, whose peer leads a static quorum."""

import random

import pytest

from quorate.metadata.files import RealFiles
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.bootstrap import DescribeBootstrapRequest
from quorate.metadata.records.features import DEFAULT_METADATA_VERSION, format_records
from quorate.network.addresses import Address
from quorate.raft.bootstrap.reports import State
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.controller.bootstrap.controllers import controllers
from tests.controller.recorded_kafka import CLUSTER_ID
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, replica
from tests.rigs.ports import free_port


def list_as_voter(kafka, cluster):
    kafka.make_static()
    kafka.voters += [replica(5, ZERO_UUID), replica(6, ZERO_UUID)]
    kafka.listeners[5] = [("C0", cluster.addresses[5].port)]
    cluster.addresses[70] = Address("127.0.0.1", kafka.port)


async def test_an_empty_voter_rejoins_as_a_static_voter_also_after_a_restart(tmp_path):
    kafka = DescribedKafka()
    settings = {"quorate.bootstrap.cluster.id": CLUSTER_ID}
    async with kafka.serving(), controllers(tmp_path, (5, 6, 70), settings) as cluster:
        list_as_voter(kafka, cluster)
        for _ in range(2):
            cluster.start(5)
            await cluster.until_listening(5)
            report = await cluster.call(5, DescribeBootstrapRequest(node_id=6))
            await cluster.stop(5)

            assert (report.state, "is in a static quorum" in report.reason) == (State.VETO, True)
        assert (cluster.meta(5).cluster_id, cluster.meta(5).static_voters) == (CLUSTER_ID, (5, 6, 70))


@pytest.mark.slow
async def test_an_empty_voter_waits_until_the_quorate_voters_have_a_leader(tmp_path):
    async with controllers(tmp_path, settings={"quorate.bootstrap.cluster.id": CLUSTER_ID}) as cluster:
        for node_id in (2, 3):
            plan = FormatPlan(
                directory=cluster.directory(node_id),
                cluster_id=CLUSTER_ID,
                node_id=node_id,
                listener="CONTROLLER",
                is_controller=True,
                quorum=Quorum.NONE,
                static_voters=(1, 2, 3),
                first_records=format_records(DEFAULT_METADATA_VERSION),
            )
            format_directory(plan, random.Random(node_id))
            QuorumStateFile(RealFiles(), plan.directory).write(ElectionState(1, was_voter=True))
        cluster.start(1, 2)
        await cluster.logged(1, "is in a static quorum")
        assert not cluster.is_formatted(1)

        cluster.start(3)
        await cluster.logged(1, "rejoins the static quorum")

        assert cluster.meta(1).static_voters == (1, 2, 3)


@pytest.mark.parametrize("mistake", ["the same list", "this controller requires", "is not at the address"])
async def test_an_empty_controller_that_may_not_be_the_voter_waits(tmp_path, mistake):
    kafka = DescribedKafka()
    voters = (5, 70) if mistake == "the same list" else (5, 6, 70)
    settings = {"cluster.id": "AbcdefghijklmnopqrstuA"} if "requires" in mistake else {}
    async with kafka.serving(), controllers(tmp_path, voters, settings) as cluster:
        list_as_voter(kafka, cluster)
        if "address" in mistake:
            kafka.listeners[5] = [("C0", free_port())]
        cluster.start(5)

        await cluster.logged(5, mistake)

        assert not cluster.is_formatted(5)
