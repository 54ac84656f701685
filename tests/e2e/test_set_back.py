"""The controller's directory returns to an older copy. The broker's does not."""

import random
import shutil

import pytest
import trio

from quorate.local.cluster_files import format_spare
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S, MakeCluster
from tests.e2e.recovering import document_of, kill, settled, topics

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


async def test_a_broker_with_records_that_the_quorum_lost_stops_and_rejoins_as_it_advises(
    make_cluster: MakeCluster, tmp_path_factory: pytest.TempPathFactory
) -> None:
    copy = tmp_path_factory.mktemp("volume") / "snapshot"
    async with make_cluster(controllers=1, brokers=1) as cluster:
        controller, broker = cluster.node(1), cluster.node(101)
        await kill(controller)
        shutil.copytree(controller.files.data, copy)
        await controller.start()
        await document_of(
            "topics", "create", "--topic", "lost", *reach(cluster.files, cluster.files.bootstrap)
        )
        await settled(cluster)
        await kill(controller)
        shutil.rmtree(controller.files.data)
        shutil.copytree(copy, controller.files.data)

        for starting in (controller, broker):  # the broker runs meanwhile, and then is restarted
            broker.files.log.write_text("")
            await starting.start()
            with trio.fail_after(WITHIN_S):
                assert await broker.wait() == 1
            said = broker.files.log.read_text()
            assert "This node stops: its log has records that the quorum does not have" in said
            assert f"where: {broker.files.data}" in said
            assert "Traceback" not in said

        shutil.rmtree(broker.files.data)
        format_spare(broker.files, cluster.files.cluster_id, random.Random())
        await broker.start()
        await settled(cluster)
        assert await topics(cluster) == set()
