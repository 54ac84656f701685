"""A cordon in a broker's configuration file, which DescribeLogDirs does not report."""

import pytest

from quorate.metadata.acls.permissions import Operation
from quorate.metadata.configs.codes import ResourceType
from quorate.procedures.replicas.reading import read_cluster
from tests.controller.cluster_state import ClusterState
from tests.procedures.replicas.rig import LaggingCluster


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    async def has_cordons(session):
        return True

    monkeypatch.setattr("quorate.procedures.replicas.disks.has_cordons", has_cordons)
    state = ClusterState()
    for broker in (1, 2):
        state.add_broker(broker)
    return LaggingCluster(state, tmp_path, empty_directories=["/more"])


@pytest.mark.parametrize(
    ("cordoned", "log_dirs", "receivers"),
    [
        ("*", None, {1}),
        ("/data, /more/", None, {1}),
        ("data,more", "data,more", {1}),
        ("/data", "/data,/more", {1, 2}),
        ("", None, {1, 2}),
    ],
)
async def test_a_broker_gets_no_replicas_if_its_configs_cordon_every_directory(
    cluster, cordoned, log_dirs, receivers
):
    cluster.set_config(ResourceType.BROKER, "2", "cordoned.log.dirs", cordoned)
    cluster.set_config(ResourceType.BROKER, "2", "log.dirs", log_dirs)

    reading = await read_cluster(cluster)

    assert (reading.view.receivers, reading.doubts) == (receivers, [])


async def test_a_principal_that_may_not_read_the_configs_gets_a_warning_and_a_plan(cluster):
    cluster.cluster_operations = 1 << Operation.DESCRIBE

    reading = await read_cluster(cluster)

    assert reading.view.receivers == {1, 2}
    assert ["cordoned.log.dirs could not be read" in doubt for doubt in reading.doubts] == [True, True]
