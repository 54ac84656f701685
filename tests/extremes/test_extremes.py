"""Whatever a controller acknowledges arrives whole on every route, or ZooKeeper's limits reject it beforehand."""

import pathlib
import tempfile

import attrs
import pytest
import trio
import trio.testing
from hypothesis import Phase, given, settings

from quorate.controller.handlers.table import HANDLERS
from quorate.controller.migration import operations
from quorate.controller.migration.states import DriverState
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import digest, packed_snapshot_records
from quorate.metadata.records import MigrationOrder
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from tests.controller.migration.rig import SECRETS
from tests.controller.migration.stages import both_sides_are_equal, copied
from tests.extremes import routes
from tests.extremes.client import SETTINGS, Client
from tests.extremes.scenarios import SCENARIOS, SHAPES
from tests.rigs.sizes import size

each_scenario = pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
few_examples = settings(max_examples=size(1, full=15), phases=(Phase.explicit, Phase.generate))
"""Without shrinking: an example has many megabytes, and only three parameters.

The first one is exactly at the limits, with characters of four bytes.
"""


def test_every_api_that_writes_has_a_scenario():
    assert {request for requests in SCENARIOS.values() for request in requests} == set(HANDLERS)


@pytest.mark.slow
@each_scenario
@few_examples
@given(shape=SHAPES)
def test_acknowledged_extremes_arrive_on_every_route(scenario, shape):
    client = Client.of_new_cluster()
    scenario(client, shape)
    assert client.wrote >= set(SCENARIOS[scenario])
    image, log = client.image, client.node.log

    with tempfile.TemporaryDirectory() as name:
        scratch = pathlib.Path(name)
        node, packed = scratch / "node", scratch / "packed"
        routes.restart_from_log(packed, log)
        arrived = {
            "log": digest(routes.restart_from_log(node, log)),
            "Kafka's log": digest(routes.kafkas_log(log)),
            "log, exported and imported": digest(routes.export_and_import(scratch, node, static=False)),
            "snapshot": digest(routes.restart_from_snapshot(node, image)),
            "Kafka's snapshot": digest(routes.kafkas_snapshot(node)),
            "snapshot, exported and imported": digest(routes.export_and_import(scratch, node, static=True)),
            "format 3": digest(routes.restart_from_snapshot(packed, image, packed_snapshot_records)),
            "format 3, for Kafka": digest(routes.kafkas_snapshot(packed)),
            "format 3, in format 1": digest(routes.snapshot_in_format_1(packed)),
            "backup, restored": digest(routes.backup_and_restore(scratch, image)),
        }

    assert arrived == dict.fromkeys(arrived, digest(image))


@pytest.mark.slow
@each_scenario
@few_examples
@given(shape=SHAPES)
def test_extremes_acknowledged_in_dual_write_reach_zookeeper(scenario, shape):
    """Also through a rollback and a second copy. `test_zookeeper_limits.py` has the limits that need many values."""
    shape = attrs.evolve(shape, many=size(16, full=shape.many))
    trio.run(dual_write, scenario, shape, clock=trio.testing.MockClock(autojump_threshold=0))


async def dual_write(scenario, shape):
    made = await copied(settings={**SETTINGS, "password_encoder_secret": SECRETS[0]})
    async with made.running():
        scenario(Client(made.quorum.node), shape)
        made.quorum.notify()
        status = made.driver.status
        with trio.fail_after(300):
            while status.written_offset < made.quorum.image.offset and not status.failures:  # noqa: ASYNC110
                await trio.sleep(0.05)
        assert status.last_failure is None
    both_sides_are_equal(made)

    made.quorum.order(MigrationOrder.ROLL_BACK, forced=True)
    made.replace_driver()
    await made.until(DriverState.ROLLED_BACK)
    assert made.driver.status.verified["equal"]

    reading = read(made.znodes(), ReadOptions(secrets=SECRETS))
    again, refused = operations.try_copy(reading.batches, MetadataImage.EMPTY)
    assert refused == []
    assert settings_of(again) == settings_of(made.quorum.image)


def settings_of(image):
    """What ZooKeeper keeps exactly. The ids of ACLs, and partition epochs, are not kept."""
    replicas = {topic.name: [one.replicas for _, one in topic.partitions()] for topic in image.topics}
    return replicas, image.configs, image.quotas, set(image.acls.ids), image.credentials, image.tokens
