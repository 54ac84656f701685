"""A quorum keeps serving while each fsync of its leader takes a second, also when a commit needs that disk."""

import pathlib
from collections.abc import Iterator

import pytest

from tests.e2e.conftest import needs
from tests.e2e.disks import FaultyFsync
from tests.e2e.mixed.writes import Writes
from tests.rigs import zookeeper_servers
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.fork_server import forking
from tests.rigs.nodes import Kind
from tests.rigs.sizes import size
from tests.rigs.waiting import wait_until
from tests.testing.kazoo_client import WITHIN_S, client_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

WRITES = size(5, full=30)


@pytest.fixture
def fsync(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FaultyFsync]:
    needs("gcc")
    faulty = FaultyFsync.build(tmp_path)
    for name, value in faulty.environment.items():
        monkeypatch.setenv(name, value)
    with forking():  # a server that has loaded the library
        yield faulty


async def test_controllers_commit_and_elect_with_a_slow_disk_in_the_majority(tmp_path, fsync):
    async with Cluster(tmp_path, Layout(controller_kind=Kind.QUORATE, fetch_timeout_ms=None)) as cluster:
        await cluster.start()
        writes, slow = Writes(cluster), await cluster.leader()
        follower, other = (voter for voter in cluster.voters if voter is not slow)

        async def write() -> None:
            for _ in range(WRITES):
                await writes.write()

        fsync.slow(slow.pid, 1000)
        await write()
        await follower.crash()
        await write()
        await other.crash()
        await cluster.until(lambda: _has_resigned(cluster, slow), "the leader resigns")
        await follower.start()  # its log is shorter, so only the slow voter can win
        await write()

        assert await writes.names_at(slow) >= writes.acknowledged.keys()


async def _has_resigned(cluster: Cluster, node) -> bool:
    return await cluster.report_of(node) is None


@pytest.mark.full
def test_an_ensemble_commits_and_elects_with_a_slow_disk_in_the_majority(tmp_path, fsync):
    with zookeeper_servers.ensemble(tmp_path) as members:
        slow = wait_until(lambda: [member for member in members if member.mode() == "leader"])[0]
        follower, other = (member for member in members if member is not slow)
        with client_of(slow.address, timeout=40) as (client, _):
            client.create("/owned", ephemeral=True)

            def write() -> None:
                for _ in range(WRITES):
                    client.set_async("/owned", b"").get(timeout=WITHIN_S)

            fsync.slow(slow.pid, 1000)
            write()
            follower.kill()
            write()
            other.kill()
            wait_until(lambda: slow.mode() is None)
            follower.start()  # its log is shorter, so only the slow member can win
            follower.wait_until_serving()
            wait_until(lambda: client.connected)
            write()

            assert client.exists("/owned").version == 3 * WRITES
