"""The status, the metrics and the findings of a running driver say what holds now."""

from quorate.controller.migration import metrics
from quorate.controller.migration.states import DriverState
from quorate.zookeeper.kafka_znodes import paths
from tests.controller.migration.stages import copied
from tests.controller.stepped_controller import create
from tests.rigs.waiting import until
from tests.zookeeper.faulty import Fault

IN_SYNC = ("the log and ZooKeeper are in sync", False, [])
NOW_MS = 1_700_000_000_000


def reported(made, wall_ms=NOW_MS):
    """Returns the headline, the gauge `stalled`, and whether each finding is an outage."""
    status, image = made.driver.status, made.quorum.image
    values = {sample.family: sample.value for sample in metrics.migration_samples(status, image, wall_ms)}
    outages = [finding.is_outage for finding in metrics.migration_findings(status, image, wall_ms)]
    return status.document(image, wall_ms, ())["why"], values[metrics.STALLED], outages


async def test_an_idle_driver_reports_a_lost_connection_until_it_is_back(autojump_clock):
    made = await copied()
    async with made.running():
        (session,) = made.server.clients.values()
        session.disconnect()
        assert reported(made) == ("ZooKeeper cannot be reached", True, [True])
        session.reconnect()
        assert reported(made) == IN_SYNC


async def test_failing_writes_are_reported_until_zookeeper_has_caught_up(autojump_clock):
    made = await copied()
    async with made.running():
        made.server.fault = lambda call: Fault.LOSS_BEFORE if call.writes else None
        made.quorum.call(create("later"))
        await until(lambda: made.driver.status.failures > 3)
        assert reported(made) == ("writes to ZooKeeper are failing", True, [True])
        assert made.driver.status.lag_records(made.quorum.image) > 0
        made.server.fault = lambda call: None
        await until(lambda: reported(made) == IN_SYNC, every_s=0.1)


async def test_a_lost_claim_is_reported_although_nothing_is_written(autojump_clock):
    made = await copied()
    async with made.running():
        operator = made.server.connect()
        await operator.delete(paths.MIGRATION)
        await operator.delete(paths.CONTROLLER)
        await operator.set(paths.CONTROLLER_EPOCH, b"99")
        await until(lambda: made.state is DriverState.CLAIM_LOST, every_s=0.1)
        assert reported(made)[1:] == (True, [True])


async def test_a_lag_is_named_after_a_second_and_is_a_problem_after_a_minute(autojump_clock):
    made = await copied()
    async with made.running():
        made.driver.status.fall_behind(NOW_MS)
        assert reported(made, NOW_MS + 999) == IN_SYNC
        assert reported(made, NOW_MS + 2_000) == ("ZooKeeper is 2 s behind the log", False, [])
        assert reported(made, NOW_MS + 60_000) == ("ZooKeeper is 60 s behind the log", False, [True])


async def test_zookeeper_may_stop_once_the_migration_is_finalized(autojump_clock):
    made = await copied()
    await made.restart_brokers_in_kraft_mode()
    async with made.running():
        await made.driver.finalize()
        for session in made.server.clients.values():
            session.disconnect()
        assert reported(made) == ("the migration is finalized", False, [])
