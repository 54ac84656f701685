"""A second quorum beside a migration. It writes nothing without an order to replace the claim, and after such an order
the first quorum writes nothing. Both hold after a crash at any write."""

import itertools
import uuid
from collections.abc import Awaitable, Callable, Mapping

import pytest

from quorate.controller.handlers.result import ControllerResult
from quorate.controller.migration import operations
from quorate.controller.migration.ownership import ClaimZnodes
from quorate.controller.migration.states import DriverState
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.zookeeper.kafka_znodes import paths
from tests.controller.migration.rig import Crashes, Migration
from tests.controller.migration.stages import both_sides_are_equal, copied, migrate, migration, roll_back
from tests.controller.stepped_controller import create

S = DriverState
WAIT, RUN = MigrationOrder.WAIT, MigrationOrder.RUN


def second(first: Migration) -> Migration:
    """Formatted for the same cluster, with the same node id, and a few elections ahead."""
    made = Migration(beside=first)
    made.quorum.attempt = uuid.UUID(int=0xB0B << 64)
    for _ in range(3):
        made.quorum.fail_over()
    made.quorum.register(1, 2, 3)
    return made


def touched(first: Migration) -> Mapping[str, int]:
    return {path: node.stat.mzxid for path, node in first.znodes().items()}


async def assert_second_quorum_writes_nothing(first: Migration) -> None:
    """Without an order, and with one that is not meant to replace anything."""
    before = touched(first)
    other = second(first)
    await other.until(S.WAIT_FOR_ORDER)
    if other.driver.document()["claim"]["standing"] != "free":
        other.quorum.order(RUN)
        await other.until_blocked()
        assert [one["code"] for one in other.driver.document()["blockers"]] == ["leftover"]
        await other.until(S.WAIT_FOR_ORDER)
        assert "--replace" in other.driver.document()["what_to_do"]
    assert touched(first) == before


async def end(made: Migration) -> None:
    await made.restart_brokers_in_kraft_mode()
    await made.finalize()


@pytest.mark.slow
async def test_second_quorum_writes_nothing_after_a_crash_during_the_copy(autojump_clock: object) -> None:
    for moment in itertools.count(1):
        made = migration(crashes=Crashes(at=moment))
        if await made.completes(migrate):
            break
        made.crashes.at = None
        await assert_second_quorum_writes_nothing(made)
        await made.recover(S.DUAL_WRITE)
        both_sides_are_equal(made)
    assert moment > 20


@pytest.mark.slow
async def test_crash_during_finalize_recovers_and_a_second_quorum_writes_nothing(
    autojump_clock: object,
) -> None:
    """The log says that it is over before /migration does."""
    for moment in itertools.count(1):
        made = await copied()
        await made.restart_brokers_in_kraft_mode()
        made.crashes.at = made.crashes.moments + moment
        if await made.completes(lambda one: one.finalize()):
            break
        made.crashes.at = None
        await assert_second_quorum_writes_nothing(made)
        over = made.quorum.image.migration is MigrationState.POST_MIGRATION
        await made.recover(S.FINISHED if over else S.DUAL_WRITE)
        assert (b"finished" in (made.znodes()["/migration"].data or b"")) is over
        await assert_second_quorum_writes_nothing(made)
    assert moment > 6
    await assert_second_quorum_writes_nothing(made)


@pytest.mark.slow
async def test_crash_during_rollback_releases_the_claim_only_once(autojump_clock: object) -> None:
    for moment in itertools.count(1):
        made = await copied()
        made.crashes.at = made.crashes.moments + moment
        if await made.completes(roll_back):
            break
        made.crashes.at = None
        await assert_second_quorum_writes_nothing(made)
        is_free = paths.CONTROLLER not in made.znodes()
        before = touched(made)
        await made.recover(S.ROLLED_BACK)
        assert not is_free or touched(made) == before
        assert paths.CONTROLLER not in made.znodes()
    assert moment > 6


async def replaced_by(first: Migration, *, run: bool = True) -> Migration:
    """Orders a second quorum to replace the claim of the first."""
    other = second(first)
    other.quorum.order(RUN, replaces=ClaimZnodes.of(first.znodes()).name)
    if run:
        await other.until(S.DUAL_WRITE)
    return other


@pytest.mark.slow
async def test_a_quorum_that_was_replaced_at_any_moment_writes_nothing_more(autojump_clock: object) -> None:
    """Also if its successor has rolled back since, so that ZooKeeper shows no claim."""
    for moment in itertools.count(1):
        made = migration(crashes=Crashes(at=moment))
        if await made.completes(migrate):
            break
        made.crashes.at = None
        had_claimed = "/migration" in made.znodes()
        other = await replaced_by(made)
        both_sides_are_equal(other)
        if moment % 2:
            await roll_back(other)
        before = touched(made)
        made.quorum.fail_over()
        made.replace_driver()
        is_copied = made.quorum.image.migration is MigrationState.MIGRATION
        if not had_claimed:
            continue  # it had not claimed yet, and still may
        await made.until(S.CLAIM_LOST if is_copied else S.WAIT_FOR_ORDER)
        assert touched(made) == before, moment
    assert moment > 20


async def test_replaced_quorum_stops_writing_and_can_claim_the_cluster_again(
    autojump_clock: object,
) -> None:
    made = await copied()
    async with made.running():
        other = await replaced_by(made)
        before = touched(made)
        made.quorum.call(create("too-late"))
        await made.until(S.CLAIM_LOST)
        assert touched(made) == before
    reported = made.driver.document()
    assert reported["claim"]["standing"] == "held"
    assert "changes that others wrote there are lost" in reported["what_to_do"]

    made.quorum.attempt = uuid.UUID(int=0xCAFE << 64)
    made.quorum.order(RUN, replaces=ClaimZnodes.of(made.znodes()).name)
    await made.until(S.DUAL_WRITE)
    both_sides_are_equal(made)
    other.replace_driver()
    await other.until(S.CLAIM_LOST)
    both_sides_are_equal(made)


async def test_replaced_quorum_rolls_back_without_writing_to_zookeeper(autojump_clock: object) -> None:
    made = await copied()
    await replaced_by(made)
    before = touched(made)
    made.quorum.register(1, migrating=False, life=1)
    made.quorum.order(MigrationOrder.ROLL_BACK)
    made.replace_driver()
    await made.until(S.CLAIM_LOST)
    assert made.driver.document()["waiting_for"] == ["broker 1 runs in KRaft mode"]
    made.quorum.order(MigrationOrder.ROLL_BACK, forced=True)
    await made.until(S.ROLLED_BACK)
    assert touched(made) == before


async def test_order_to_replace_an_outdated_claim_writes_nothing(autojump_clock: object) -> None:
    made = await copied()
    other = second(made)
    other.quorum.order(RUN, replaces=ClaimZnodes.of(made.znodes()).name)
    made.quorum.call(create("alive"))
    await made.until_in_sync()
    before = touched(made)
    await other.until_blocked()
    assert touched(made) == before


def _without_claim_record(attempt: uuid.UUID, over: uuid.UUID) -> operations.Operation:
    return lambda context: ControllerResult([context.image.migration_order], None)  # type: ignore[list-item]


@pytest.mark.parametrize("way", [roll_back, end])
async def test_migration_begun_by_an_earlier_release_can_be_finalized_or_rolled_back(
    way: Callable[[Migration], Awaitable[None]], autojump_clock: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    """That release wrote no record of the claim, and signed /migration in the same form."""
    with monkeypatch.context() as before:
        before.setattr(operations, "record_claim", _without_claim_record)
        made = await copied()
    assert not made.quorum.image.migration_claims
    made.quorum.fail_over()
    made.replace_driver()
    await made.until(S.DUAL_WRITE)
    both_sides_are_equal(made)
    await way(made)
