"""A voter returns to an older copy of its directory."""

import shutil

import pytest
import trio

from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.main import running_member
from quorate.raft.log.errors import StorageRefused
from tests.ensemble.cluster import members
from tests.rigs.zookeeper_client import PATIENCE_S
from tests.rigs.zookeeper_requests import create


@pytest.mark.slow
async def test_an_observer_with_writes_that_the_voter_lost_stops_and_rejoins_as_it_advises(tmp_path):
    async with members(tmp_path) as ensemble:
        lines = ensemble.lines((1,), observers=(2,))
        await ensemble.start_all(lines, 1, 2)
        await ensemble.kill(1, 2)
        shutil.copytree(ensemble.directory(1), tmp_path / "copy")
        await ensemble.start_all(lines, 1, 2)
        await (await ensemble.client(2)).do(create("/lost"))
        await ensemble.kill(1, 2)
        ensemble.wipe(1)
        shutil.copytree(tmp_path / "copy", ensemble.directory(1))
        await ensemble.start_all(lines, 1)
        await (await ensemble.client(1)).do(create("/new"), create("/newer"))

        config, _ = read_zoo_cfg(ensemble.write(2, lines))
        with (
            pytest.raises(StorageRefused, match="set-aside`, and start the member"),
            trio.fail_after(PATIENCE_S),
        ):
            async with running_member(config):
                await trio.sleep_forever()

        ensemble.wipe(2)
        await ensemble.start_all(lines, 2)
        await (await ensemble.client(2)).do(create("/lost"), create("/new/child"))
