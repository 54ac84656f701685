"""Kafka's own brokers on this quorum, across releases, levels, static voters and bootstrap servers.

The default run has two short cells that cover both ends of each axis. TESTS_FULL=1 runs all cells.
"""

import functools
import pathlib
from typing import Final

import pytest

from tests.e2e.conftest import full, needs
from tests.e2e.kafka import scenes
from tests.e2e.kafka.cluster import NEWEST, OLDEST, Cell, kafka_cluster
from tests.e2e.kafka.scenes import Scene

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

MIDDLE: Final = "4.3.1"

FIRST_THINGS: Final[tuple[Scene, ...]] = (scenes.topics_come_and_go, scenes.messages_by_group)
SHORT: Final[tuple[Scene, ...]] = (
    *FIRST_THINGS,
    scenes.a_broker_is_killed,
    scenes.the_active_controller_is_killed,
    scenes.a_broker_is_stopped,
)
CLASSIC: Final[tuple[Scene, ...]] = (
    *SHORT,
    scenes.transactions,
    scenes.settings_take_effect,
    scenes.partitions_move,
    scenes.controllers_restart_in_turn,
)
NEW: Final[tuple[Scene, ...]] = (*CLASSIC, scenes.messages_by_new_group, scenes.messages_by_share_group)
GUARDED: Final[tuple[Scene, ...]] = (scenes.users_and_their_rights, scenes.controllers_restart_in_turn)

CELLS: Final[tuple[tuple[Cell, tuple[Scene, ...]], ...]] = (
    (
        (Cell(version=NEWEST, level=33), (*NEW, scenes.messages_by_streams_group)),
        (Cell(version=NEWEST, level=30, static_voters=True), NEW),
        (Cell(version=NEWEST, level=21), CLASSIC),
        (Cell(version=NEWEST, level=25, log_dirs=2), (*CLASSIC, scenes.messages_by_new_group)),
        (Cell(version=MIDDLE, level=30, log_dirs=2), NEW),
        (Cell(version=MIDDLE, level=30, static_voters=True), NEW),
        (Cell(version=MIDDLE, level=21), CLASSIC),
        (Cell(version=MIDDLE, level=21, static_voters=True), CLASSIC),
        (Cell(version=OLDEST, level=21), CLASSIC),
        (Cell(version=NEWEST, level=30, guarded=True, brokers=2), GUARDED),
        (Cell(version=OLDEST, level=21, guarded=True, brokers=2), GUARDED),
        (Cell(version=OLDEST, level=21, static_voters=True, log_dirs=2), CLASSIC),
    )
    if full()
    else (
        (Cell(version=NEWEST, level=33, log_dirs=2), (*SHORT, scenes.transactions)),
        (Cell(version=OLDEST, level=21, static_voters=True, brokers=1), FIRST_THINGS),
    )
)


@pytest.mark.parametrize(("setting", "played"), CELLS, ids=[str(cell) for cell, _ in CELLS])
async def test_kafkas_brokers_pass_every_scene_in_each_setup(
    tmp_path: pathlib.Path, setting: Cell, played: tuple[Scene, ...]
) -> None:
    needs("java")
    needs("mvn")
    async with kafka_cluster(tmp_path, setting) as cluster:
        for scene in played:
            await scene(cluster)
        cluster.check_unharmed()


if full():  # it takes minutes

    @pytest.mark.parametrize(
        "setting",
        [
            Cell(version=NEWEST, level=30),
            Cell(version=MIDDLE, level=30),
            Cell(version=OLDEST, level=21, static_voters=True),
        ],
        ids=str,
    )
    async def test_controller_faults_lose_no_messages_at_kafkas_brokers(
        tmp_path: pathlib.Path, setting: Cell
    ) -> None:
        needs("java")
        needs("mvn")
        long: tuple[Scene, ...] = (
            functools.partial(scenes.the_active_controller_is_killed, times=10),
            scenes.controllers_restart_in_turn,
            functools.partial(scenes.all_controllers_are_down, for_s=60),
        )
        async with kafka_cluster(tmp_path, setting) as cluster:
            for scene in long:
                await scene(cluster)
            cluster.check_unharmed()
