"""A voter whose zookeeper.connect leads to another tree is elected during dual write."""

import trio

from quorate.controller.migration.operations import order_of
from quorate.controller.migration.ownership import ClaimZnodes
from quorate.controller.migration.states import DriverState
from quorate.metadata.records import MigrationOrder
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.znodes import SetData
from tests.controller.migration.stages import copied
from tests.zookeeper.faulty import FaultyServer


async def lead_for_a_minute(made):
    made.quorum.fail_over()
    made.replace_driver()
    with trio.move_on_after(60):
        await made.driver.run()
    return made.driver.document()


async def test_a_rollback_waits_for_a_leader_that_can_release_the_claim(autojump_clock):
    made = await copied()
    right, made.server = made.server, FaultyServer(None)
    made.quorum.order(MigrationOrder.ROLL_BACK)

    status = await lead_for_a_minute(made)

    assert order_of(made.quorum.image) is MigrationOrder.ROLL_BACK
    assert status["problem"] is not None
    assert "zookeeper.connect of controller 3000" in status["last_error"]["text"]
    made.server = right
    await made.recover(DriverState.ROLLED_BACK)
    assert paths.CONTROLLER not in made.znodes()


async def test_another_cluster_is_not_claimed_even_on_an_order(autojump_clock):
    made = await copied()
    made.server = FaultyServer(made.tree)
    await made.server.connect().multi(
        [SetData(paths.CLUSTER_ID, b'{"version":"1","id":"AnotherCluster0000000A"}')]
    )
    before = made.znodes()
    made.quorum.order(MigrationOrder.RUN, replaces=ClaimZnodes.of(before).name)

    status = await lead_for_a_minute(made)

    assert [path for path, znode in made.znodes().items() if znode != before.get(path)] == []
    assert "AnotherCluster0000000A" in status["last_error"]["text"]
    assert status["claim"] is None
