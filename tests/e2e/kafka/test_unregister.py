"""`brokers unregister` at a Kafka broker, which does not forward the configs of another broker."""

import pytest

from tests.e2e.conftest import needs
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.mark.parametrize("kind", [Kind.QUORATE, pytest.param(Kind.KAFKA, marks=pytest.mark.full)])
async def test_a_broker_that_reuses_the_id_of_a_cordoned_one_is_not_cordoned(tmp_path, kind):
    needs("java")
    layout = Layout(controller_kind=kind, controllers=1, brokers=2, level=30, has_acls=False)
    async with Cluster(tmp_path, layout) as cluster:
        await cluster.start()

        async def run(line):
            options = ("--bootstrap", cluster.bootstrap, "--timeout", "120", "--json")
            return (await cluster.try_quorate(*line.split(), *options)).checked()

        async def is_cordoned():
            (broker,) = (await run("configs describe --broker 102")).json()["resources"]
            return any(config["name"] == "cordoned.log.dirs" for config in broker["configs"])

        await run("brokers drain --id 102 --cordon --yes")
        await cluster.until(is_cordoned, "the cordon")
        await cluster.nodes[102].stop(cluster.within_s)

        assert "cordon" not in (await run("brokers unregister --id 102")).err

        await cluster.nodes[102].start()
        await cluster.ready()
        assert not await is_cordoned()
