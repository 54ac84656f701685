"""Apache Kafka's brokers in ZooKeeper mode: the quorum cannot lead them, so it never takes their controller away."""

import attrs
import pytest
import trio

from quorate.controller.migration.plan import plan
from quorate.controller.migration.states import DriverState as S
from quorate.metadata.errors import ErrorCode
from quorate.metadata.findings import Severity
from quorate.metadata.protocol.migration import ROLL_BACK, RUN, STATUS
from quorate.metadata.records import MigrationOrder, MigrationState
from tests.controller.migration.rig import Migration, kafka_tree
from tests.controller.migration.stages import OPTIONS
from tests.controller.migration.steering import copied, driven, ready, steer

KAFKA = kafka_tree("small.jsonl")


def blocked_by(status):
    return [(one["code"], one["path"]) for one in status["blockers"]]


async def start_kafka_broker(made, broker_id):
    await made.server.connect().create(
        f"/brokers/ids/{broker_id}", KAFKA["/brokers/ids/1"].data, ephemeral=True
    )


@pytest.mark.parametrize("forced", [False, True])
@pytest.mark.parametrize("registered", [(), (1, 2, 3)])
async def test_run_gives_no_order_and_reports_kafka_brokers(registered, forced, autojump_clock):
    made = Migration(tree=KAFKA)
    made.quorum.register(*registered, lightweight=False)
    async with driven(made) as until:
        await until(S.WAIT_FOR_BROKERS)
        status = await steer(made, RUN, forced=forced)

    assert made.quorum.image.migration_order is None
    assert blocked_by(status) == [("kafka-broker", f"/brokers/ids/{one}") for one in (1, 2, 3)]
    assert status["why"] == "Apache Kafka brokers cannot be migrated"
    assert "import-kraft" in status["what_to_do"]


@pytest.mark.parametrize("forced", [False, True])
async def test_a_waiting_order_is_withdrawn_when_a_kafka_broker_starts(forced, autojump_clock):
    made = ready()
    made.quorum.order(MigrationOrder.RUN, forced=forced)
    await start_kafka_broker(made, 4)
    before = made.znodes()

    await made.until(S.WAIT_FOR_BROKERS)

    status = made.driver.document()
    assert (status["log"]["order"], blocked_by(status)) == ("WAIT", [("kafka-broker", "/brokers/ids/4")])
    assert made.znodes() == before


async def test_a_kafka_broker_that_starts_just_before_the_claim_stops_the_copy(autojump_clock):
    made = ready()
    made.quorum.order(MigrationOrder.RUN)
    write = made.quorum.write

    class Late:
        def __getattr__(self, name):
            return getattr(made.quorum, name)

        async def write(self, epoch, name, operation, **options):
            if name == "claim ZooKeeper":
                await start_kafka_broker(made, 4)
            await write(epoch, name, operation, **options)

    made.view.quorum = Late()
    await made.until_failure()

    assert made.quorum.image.migration is MigrationState.PRE_MIGRATION
    assert "/controller" not in made.znodes()
    assert blocked_by(made.driver.document()) == [("kafka-broker", "/brokers/ids/4")]


@pytest.mark.parametrize("is_copied", [False, True])
async def test_a_kafka_broker_cannot_register_once_run_was_accepted(is_copied, autojump_clock):
    made = await copied() if is_copied else ready()
    if not is_copied:
        made.quorum.order(MigrationOrder.RUN)

    response = made.quorum.call(made.quorum.registration(4, lightweight=False))

    assert response.error_code is ErrorCode.broker_id_not_registered
    assert made.quorum.image.cluster.broker(4) is None
    made.quorum.register(4)


async def test_a_kafka_broker_that_starts_in_dual_write_is_reported_and_rollback_works(autojump_clock):
    made = await copied()
    async with driven(made) as until:
        await until(S.DUAL_WRITE)
        await start_kafka_broker(made, 4)
        await trio.sleep(10)
        made.quorum.notify()  # as the next NoOpRecord does
        await trio.sleep(1)
        status = await steer(made, STATUS)
        await steer(made, ROLL_BACK)
        await until(S.ROLLED_BACK)

    assert blocked_by(status) == [("kafka-broker", "/brokers/ids/4")]
    assert "`quorate migrate rollback`" in status["what_to_do"]
    assert made.driver.document()["blockers"] == []


async def test_a_kafka_broker_in_kraft_mode_may_join_in_dual_write(autojump_clock):
    made = await copied()
    made.quorum.register(4, migrating=False, lightweight=False)

    assert made.driver.document()["blockers"] == []


@pytest.mark.parametrize(("is_live", "severity"), [(True, Severity.BLOCKER), (False, Severity.WARNING)])
def test_plan_names_kafka_brokers(is_live, severity):
    found = plan(KAFKA, attrs.evolve(OPTIONS, is_live=is_live))

    assert [one.code for one in found.of(severity)] == ["kafka-broker"] * 3
    assert found.can_run is not is_live
