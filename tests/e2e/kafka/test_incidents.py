"""`cluster health` names the one cause of each incident with Kafka brokers, and its remedy repairs the cluster."""

import pytest

from tests.e2e.kafka.cluster import NEWEST, OLDEST
from tests.e2e.kafka.incidents import INCIDENTS, IncidentCluster, layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.mark.parametrize(
    ("version", "controllers", "names"),
    [
        pytest.param(NEWEST, Kind.QUORATE, ["stuck move", "no majority"], id="sample"),
        pytest.param(NEWEST, Kind.QUORATE, INCIDENTS, id="newest", marks=pytest.mark.full),
        pytest.param(OLDEST, Kind.QUORATE, INCIDENTS, id="oldest", marks=pytest.mark.full),
        pytest.param(NEWEST, Kind.KAFKA, INCIDENTS, id="kafka-controllers", marks=pytest.mark.full),
    ],
)
async def test_the_printed_remedy_repairs_each_incident(tmp_path, version, controllers, names):
    async with IncidentCluster(tmp_path, layout(version, controllers)) as cluster:
        await cluster.prepare()
        broker, voters = cluster.routes
        for incident in map(INCIDENTS.get, names):
            ids = ", ".join(map(str, await incident.fault(cluster)))
            verdict = incident.verdict.format(ids=ids)
            screen = await cluster.verdict(voters, incident.code, verdict, causes=1)
            await cluster.verdict(broker, incident.code, incident.through_broker or verdict, causes=1)
            await cluster.follow(screen)
            await cluster.healthy()
