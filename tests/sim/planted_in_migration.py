"""Bugs put in on purpose in the move from ZooKeeper: see `planted_bugs`.

Each seed is a migration of a real tree, with the real driver, controller and znode tree
(`tests.controller.migration.rig`): something fails or is killed at a moment that the seed chooses, another leader
goes on, and clients change the metadata in between. In the end both sides say the same, nothing is missing, and
whoever gets the cluster back can lead it.
"""

import random
import uuid
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any
from unittest.mock import patch

import attrs
import trio
from trio.testing import MockClock

from quorate.controller.handlers.result import ControllerResult
from quorate.controller.migration import claim, driver, operations, ownership, reconciler
from quorate.controller.migration.checks import Facts
from quorate.controller.migration.states import DriverState
from quorate.controller.migration.verify import Phase, VerifyOptions, verify
from quorate.metadata.records import MigrationOrder, MigrationState
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from quorate.zookeeper.znodes import Op, Result, ZooKeeperError
from tests.controller.migration.rig import SECRETS, Crashes, Migration, real_tree
from tests.controller.stepped_controller import create, set_config
from tests.sim.planted_bugs import planted
from tests.zookeeper.faulty import Fault

_TREE = real_tree("small.jsonl")
_WRITTEN = "orders"
_FAULTS = (None, *Fault)


class Unequal(Exception):
    """ZooKeeper was said to be level with the log, and is not."""


def migrations(seed: int) -> str | None:
    """One migration, there and perhaps back; what is wrong with it."""
    try:
        return trio.run(_migrate, random.Random(seed), clock=MockClock(autojump_threshold=0))
    except Unequal as unequal:
        return str(unequal)
    except BaseExceptionGroup as group:
        if group.split(trio.TooSlowError)[1] is None:
            return "the migration never came to its end"
        raise


async def _migrate(rng: random.Random) -> str | None:
    made = Migration(tree=_TREE, crashes=Crashes(at=rng.choice([None, rng.randint(1, 30)])))
    made.quorum.register(1, 2, 3)
    made.quorum.order(MigrationOrder.RUN)
    fault = rng.choice(_FAULTS)
    if fault is not None:
        made.fail(rng.randint(1, 12), fault)
    goes_back = rng.random() < 0.5
    created: list[str] = []

    async def there(world: Migration) -> None:
        await world.until(DriverState.DUAL_WRITE)
        for number in range(rng.randint(1, 3)):
            created.append(f"made-{number}")
            world.quorum.call(create(created[-1], partitions=2))
            world.quorum.call(set_config(created[-1], "retention.ms", str(number)))
            if rng.random() < 0.5:
                world.quorum.fail_over()
                world.replace_driver()
            await world.until_in_sync()
            differs = _difference(world)
            if differs is not None:
                raise Unequal(differs)
        if rng.random() < 0.6:
            await _wakes_up_late(world)
        if goes_back:
            world.quorum.order(MigrationOrder.ROLL_BACK)
            await world.until(DriverState.ROLLED_BACK)

    end = DriverState.ROLLED_BACK if goes_back else DriverState.DUAL_WRITE
    if not await made.completes(there):
        given = made.quorum.image.migration_order
        back_ordered = given is not None and given.order != MigrationOrder.RUN
        await made.recover(end if back_ordered else DriverState.DUAL_WRITE)
        end = made.state
    return _wrong(made, created, end)


def beside_another_quorum(seed: int) -> str | None:
    """One migration, perhaps to its end, its leaders killed at any moment, while a second quorum comes and goes: that
    has no order, and must change nothing."""
    try:
        return trio.run(_migrate_beside, random.Random(seed), clock=MockClock(autojump_threshold=0))
    except BaseExceptionGroup as group:
        if group.split(trio.TooSlowError)[1] is None:
            return "the migration never came to its end"
        raise


async def _migrate_beside(rng: random.Random) -> str | None:
    made = Migration(tree=_TREE)
    made.quorum.register(1, 2, 3)
    made.quorum.order(MigrationOrder.RUN)
    other = Migration(beside=made)
    other.quorum.attempt = uuid.UUID(int=rng.getrandbits(128))
    other.quorum.register(1, 2, 3)
    created: list[str] = []

    async def on(world: Migration) -> None:
        await world.until(DriverState.DUAL_WRITE)
        created.append(f"made-{len(created)}")
        world.quorum.call(create(created[-1], partitions=2))
        await world.until_in_sync()

    async def comes(way: Callable[[Migration], Awaitable[None]]) -> bool:
        """The other one, when the leader was killed on a way, or was not; whether it wrote something."""
        made.crashes.at = made.crashes.moments + rng.randint(1, 40)
        if not await made.completes(way):
            made.quorum.fail_over()
        made.crashes.at = None
        made.replace_driver()
        for _ in range(rng.randint(0, 3)):
            other.quorum.fail_over()
        before = {path: node.stat.mzxid for path, node in made.znodes().items()}
        other.replace_driver()
        await other.until(DriverState.WAIT_FOR_ORDER)
        return {path: node.stat.mzxid for path, node in made.znodes().items()} != before

    wrote = "a second quorum, which nobody gave an order, wrote to ZooKeeper"
    for _ in range(rng.randint(1, 4)):
        if await comes(on):
            return wrote
    await made.until(DriverState.DUAL_WRITE)
    if rng.random() < 0.5:
        await made.restart_brokers_in_kraft_mode()
        if await comes(Migration.finalize):
            return wrote
        is_over = made.quorum.image.migration is MigrationState.POST_MIGRATION
        await made.until(DriverState.FINISHED if is_over else DriverState.DUAL_WRITE)
    return _wrong(made, created, made.state)


async def _wakes_up_late(world: Migration) -> None:
    """A leader stands still just before it writes; another one leads by then, and has written something else."""

    def change() -> object:
        return world.quorum.call(set_config(_WRITTEN, "retention.ms", "33"))

    async with world.paused_while_writing(change) as wake:
        world.quorum.fail_over()
        newer = world.another_driver()
        world.quorum.call(set_config(_WRITTEN, "retention.ms", "77"))
        await world.until(DriverState.DUAL_WRITE, driver=newer)
        await wake()
    world.driver = newer


def _wrong(made: Migration, created: Sequence[str], end: DriverState) -> str | None:
    nodes = made.znodes()
    there = {
        paths.name(path) for path in nodes if path.startswith(f"{paths.TOPICS}/") and path.count("/") == 3
    }
    asked = {name for name in created if made.quorum.image.topics.by_name(name) is not None}
    before = {
        paths.name(path) for path in _TREE if path.startswith(f"{paths.TOPICS}/") and path.count("/") == 3
    }
    missing = (before | asked) - there
    if missing:
        return f"ZooKeeper lost the topics {sorted(missing)}"
    lost = [name for name in before if made.quorum.image.topics.by_name(name) is None]
    if lost:
        return f"the quorum lost the topics {lost}"
    differs = _difference(made)
    if differs is not None:
        return differs
    if end is not DriverState.ROLLED_BACK:
        return None
    if paths.CONTROLLER in nodes or paths.MIGRATION in nodes:
        return "nobody can take the cluster back: /controller or /migration is still there"
    reading = read(nodes, ReadOptions(secrets=SECRETS))
    epoch = reading.controller_epoch or 0
    if epoch <= max(reading.highest_controller_epoch, made.quorum.node.log[-1].epoch):
        return f"whoever leads in ZooKeeper begins at epoch {epoch}, below what states of partitions carry"
    return None


def _difference(made: Migration) -> str | None:
    options = VerifyOptions(phase=Phase.DUAL_WRITE, secrets=SECRETS, facts=Facts(brokers_registered=False))
    found = verify(made.znodes(), made.quorum.image, options)
    return f"both sides differ: {found.differences[0]}" if found.differences else None


# ---- the bugs --------------------------------------------------------------------------------------------


@planted(
    "The copy is not a transaction, so a failover leaves half of it (KAFKA-14538).",
    within=40,
    trial=migrations,
)
def copy_without_a_transaction() -> Iterator[None]:
    begin, end = operations.begin_copy, operations.end_copy

    def nothing(*arguments: Any) -> Any:
        run = begin(*arguments)
        return lambda context: ControllerResult(run(context).records[1:], None)

    def state_only(*arguments: Any) -> Any:
        run = end(*arguments)
        return lambda context: ControllerResult(run(context).records[:1], None)

    with patch.object(operations, "begin_copy", nothing), patch.object(operations, "end_copy", state_only):
        yield


@planted(
    "A write to ZooKeeper that failed is forgotten, and the next one stores a newer offset over it (KAFKA-15010).",
    within=20,
    trial=migrations,
)
def failed_dual_write_forgotten() -> Iterator[None]:
    transact = driver.MigrationDriver._transact

    async def forgetful(self: driver.MigrationDriver, held: claim.Claim, ops: list[Op]) -> None:
        try:
            await transact(self, held, ops)
        except ZooKeeperError:
            return

    with patch.object(driver.MigrationDriver, "_transact", forgetful):
        yield


@planted(
    "A paused leader overwrites its successor's znodes (KAFKA-16667).",
    within=20,
    trial=migrations,
)
def writes_without_a_fence() -> Iterator[None]:
    async def unfenced(self: claim.Claim, ops: Sequence[Op]) -> list[Result]:
        return await self._zk.multi(ops)

    with patch.object(claim.Claim, "write", unfenced):
        yield


@planted(
    "A rollback leaves the controller epoch below that of partition states (KAFKA-20488).",
    within=20,
    trial=migrations,
)
def given_back_with_an_old_epoch() -> Iterator[None]:
    release = claim.Claim.release

    async def careless(self: claim.Claim, highest_state_epoch: int) -> None:
        await release(self, highest_state_epoch)
        await self._zk.set(paths.CONTROLLER_EPOCH, str(self.epoch - 1).encode())

    with patch.object(claim.Claim, "release", careless):
        yield


@planted(
    "A quorum treats another quorum's claim as its own.",
    within=20,
    trial=beside_another_quorum,
)
def claims_known_by_the_cluster_alone() -> Iterator[None]:
    def trusting(found: ownership.ClaimZnodes, known: ownership.LoggedClaims) -> ownership.Ownership:
        signature = found.signature
        return ownership.ownership_of(found, attrs.evolve(known, own=known.own | ({signature} - {None})))

    with patch.object(driver, "ownership_of", trusting):
        yield


@planted(
    "A new leader does not resynchronize ZooKeeper (KAFKA-15003).",
    within=20,
    trial=migrations,
)
def no_reconciling_after_a_failover() -> Iterator[None]:
    with patch.object(reconciler, "reconcile", lambda *arguments: iter(())):
        yield
