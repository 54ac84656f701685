"""The feature levels and the min.insync.replicas of a quorum that bootstraps itself."""

import pytest

from quorate.controller.config import RELEASE_KEY
from quorate.disks.metadata_logs.offline_log import LogFiles
from tests.controller.bootstrap.controllers import controllers
from tests.rigs.waiting import until

pytestmark = pytest.mark.e2e

MIN_ISR = "min.insync.replicas"


@pytest.mark.parametrize(
    ("settings", "level", "elr", "stored"),
    [({}, 33, 1, None), ({MIN_ISR: "2"}, 33, 1, "2"), ({RELEASE_KEY: "3.9", MIN_ISR: "2"}, 21, 0, None)],
)
async def test_a_new_quorum_gets_the_newest_levels_unless_a_release_is_named(
    tmp_path, settings, level, elr, stored
):
    async with controllers(tmp_path, voters=(1,), settings=settings) as cluster:
        cluster.start(1)
        await cluster.until_listening(1)
        await cluster.voters()
        await until(lambda: LogFiles.at(cluster.directory(1)).image().features.levels)

        image = LogFiles.at(cluster.directory(1)).image()
        assert image.features.metadata_version == level
        assert image.features.level("eligible.leader.replicas.version") == elr
        assert image.configs.of(4, "").get(MIN_ISR) == stored


async def test_voters_that_name_different_releases_wait(tmp_path):
    async with controllers(tmp_path, voters=(1, 2)) as cluster:
        cluster.start(1)
        cluster.start(2, settings={RELEASE_KEY: "3.9"})

        await cluster.logged(1, "would start at metadata.version 21, but this controller at 33")
        assert not cluster.is_formatted(1)
