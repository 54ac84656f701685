"""A member that loses meta.properties is told what works for a member."""

import pytest
import trio

from quorate.raft.log.errors import IdentityLost
from quorate.raft.log.file_checks import FileLost
from tests.ensemble.cluster import members
from tests.rigs.zookeeper_client import PATIENCE_S


@pytest.mark.slow
async def test_the_exit_and_the_refused_start_point_to_recover(tmp_path):
    async def run_and_lose_the_file():
        async with members(tmp_path) as m:
            await m.start_all({}, 1)
            (m.directory(1) / "meta.properties").unlink()
            with trio.fail_after(PATIENCE_S):
                await trio.sleep_forever()

    def has_members_remedy(error):
        return "storage recover" in str(error) and "storage format" not in str(error)

    for kind in (FileLost, IdentityLost):
        expected = pytest.RaisesExc(kind, check=has_members_remedy)
        with pytest.RaisesGroup(expected, flatten_subgroups=True, allow_unwrapped=True):
            await run_and_lose_the_file()
