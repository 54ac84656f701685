"""A second quorum with the migration's flag beside a migration: whoever dies when, it changes nothing without an order,
and after one the first quorum changes nothing any more."""

import itertools
import uuid
from collections.abc import Awaitable, Callable, Mapping

import pytest

from quorate.controller.handlers.result import ControllerResult
from quorate.controller.migration import operations
from quorate.controller.migration.ownership import ClaimZnodes
from quorate.controller.migration.states import DriverState
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.metadata.zookeeper.kafka_znodes import paths
from tests.controller.migration.rig import Crashes, Migration
from tests.controller.migration.test_driver import back, both_sides_are_equal, copied, forth, migration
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


async def started_in_vain(first: Migration) -> None:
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
    await made.move_brokers_to_the_quorum()
    await made.ask_for_the_end()


async def test_second_quorum_writes_nothing_after_a_crash_during_the_copy(autojump_clock: object) -> None:
    for moment in itertools.count(1):
        made = migration(crashes=Crashes(at=moment))
        if await made.completes(forth):
            break
        made.crashes.at = None
        await started_in_vain(made)
        await made.recover(S.DUAL_WRITE)
        both_sides_are_equal(made)
    assert moment > 20


async def test_crash_during_finalize_recovers_and_a_second_quorum_writes_nothing(
    autojump_clock: object,
) -> None:
    """The log says that it is over before /migration does."""
    for moment in itertools.count(1):
        made = await copied()
        await made.move_brokers_to_the_quorum()
        made.crashes.at = made.crashes.moments + moment
        if await made.completes(lambda one: one.ask_for_the_end()):
            break
        made.crashes.at = None
        await started_in_vain(made)
        over = made.quorum.image.migration is MigrationState.POST_MIGRATION
        await made.recover(S.FINISHED if over else S.DUAL_WRITE)
        assert (b"finished" in (made.znodes()["/migration"].data or b"")) is over
        await started_in_vain(made)
    assert moment > 6
    await started_in_vain(made)


async def test_crash_during_rollback_releases_the_claim_only_once(autojump_clock: object) -> None:
    for moment in itertools.count(1):
        made = await copied()
        made.crashes.at = made.crashes.moments + moment
        if await made.completes(back):
            break
        made.crashes.at = None
        await started_in_vain(made)
        is_free = paths.CONTROLLER not in made.znodes()
        before = touched(made)
        await made.recover(S.ROLLED_BACK)
        assert not is_free or touched(made) == before
        assert paths.CONTROLLER not in made.znodes()
    assert moment > 6


async def replaced_by(first: Migration, *, run: bool = True) -> Migration:
    """An operator takes the first quorum for lost."""
    other = second(first)
    other.quorum.order(RUN, replaces=ClaimZnodes.of(first.znodes()).name)
    if run:
        await other.until(S.DUAL_WRITE)
    return other


async def test_a_quorum_that_was_replaced_at_any_moment_writes_nothing_more(autojump_clock: object) -> None:
    """Also where its successor has given the cluster back since, and ZooKeeper looks as if nobody had come."""
    for moment in itertools.count(1):
        made = migration(crashes=Crashes(at=moment))
        if await made.completes(forth):
            break
        made.crashes.at = None
        had_claimed = "/migration" in made.znodes()
        other = await replaced_by(made)
        both_sides_are_equal(other)
        if moment % 2:
            await back(other)
        before = touched(made)
        made.quorum.fail_over()
        made.replace_driver()
        is_copied = made.quorum.image.migration is MigrationState.MIGRATION
        if not had_claimed:
            continue  # it was only about to, and may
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
        made.quorum.ask(create("too-late"))
        await made.until(S.CLAIM_LOST)
        assert touched(made) == before
    told = made.driver.document()
    assert told["claim"]["standing"] == "held"
    assert "what others have written there since is lost" in told["what_to_do"]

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
    made.quorum.ask(create("alive"))
    await made.level()
    before = touched(made)
    await other.until_blocked()
    assert touched(made) == before


def _noted_nothing(attempt: uuid.UUID, over: uuid.UUID) -> operations.Operation:
    return lambda context: ControllerResult([context.image.migration_order], None)  # type: ignore[list-item]


@pytest.mark.parametrize("way", [back, end])
async def test_migration_begun_by_an_earlier_release_can_be_finalized_or_rolled_back(
    way: Callable[[Migration], Awaitable[None]], autojump_clock: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It noted no claim in the log, and signed /migration as it is signed now."""
    with monkeypatch.context() as before:
        before.setattr(operations, "note_claim", _noted_nothing)
        made = await copied()
    assert not made.quorum.image.migration_claims
    made.quorum.fail_over()
    made.replace_driver()
    await made.until(S.DUAL_WRITE)
    both_sides_are_equal(made)
    await way(made)
