"""Brings a migration of a real tree to dual write and back, and compares its two sides."""

from typing import Any

from quorate.controller.migration.checks import Facts
from quorate.controller.migration.plan import PlanOptions
from quorate.controller.migration.states import DriverState
from quorate.controller.migration.verify import Phase, VerifyOptions, verify
from quorate.metadata.records import MigrationOrder
from quorate.zookeeper.kafka_znodes.reading import ReadOptions
from quorate.zookeeper.znodes import Tree
from tests.controller.migration.rig import SECRETS, Migration, real_tree
from tests.controller.stepped_controller import create, set_config
from tests.zookeeper.kafka_znodes.trees import SECRET, entropy

S = DriverState
SMALL = real_tree("small.jsonl")
BROKERS = (1, 2, 3)
NO_BROKERS = Facts(brokers_registered=False)
"""The registrations here have no endpoints."""
OPTIONS = PlanOptions(reading=ReadOptions(secrets=(SECRET,)), entropy=entropy())


def migration(tree: Tree = SMALL, **how: Any) -> Migration:
    made = Migration(tree=tree, **how)
    made.quorum.register(*BROKERS)
    return made


async def copied(tree: Tree = SMALL, **how: Any) -> Migration:
    """A migration in dual write, with ZooKeeper in sync."""
    made = migration(tree, **how)
    made.quorum.order(MigrationOrder.RUN)
    await made.until(S.DUAL_WRITE)
    return made


def both_sides_are_equal(made: Migration) -> None:
    found = verify(
        made.znodes(),
        made.quorum.image,
        VerifyOptions(phase=Phase.DUAL_WRITE, secrets=SECRETS, facts=NO_BROKERS),
    )
    assert not found.differences, [str(one) for one in found.differences]


async def migrate(made: Migration) -> None:
    """Runs a migration up to dual write, and writes two changes."""
    made.quorum.order(MigrationOrder.RUN)
    await made.until(S.DUAL_WRITE)
    made.quorum.call(create("one", partitions=2))
    made.quorum.call(set_config("one", "retention.ms", "5"))
    await made.until_in_sync()


async def roll_back(made: Migration) -> None:
    made.quorum.order(MigrationOrder.ROLL_BACK)
    await made.until(S.ROLLED_BACK)
