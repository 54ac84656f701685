"""What a lock's holder takes as proof, and when a member gives it."""

import pytest
from kazoo.protocol.serialization import Exists

from quorate.library.coordination.proofs import Proofs, QueueEntryGone
from quorate.library.coordination.session import Session
from quorate.zookeeper import lease_probe
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.lock_queue import QueuePosition
from tests.ensemble.memory_rig import MemoryRig


def test_a_probe_waits_for_the_leader_although_the_lease_allows_reads():
    rig = MemoryRig()
    rig.wait(10)
    zxid = rig.state.last_zxid

    assert [one.xid for one in rig.client.ask(Exists("/", None), Exists(lease_probe.PATH, None))] == [1]
    rig.wait(20)  # far less than other signs of life wait

    assert [(one.xid, one.error) for one in rig.client.replies()] == [(2, 0)]
    assert rig.state.last_zxid == zxid


def session_at(hosts):
    return connected(ConnectSettings(hosts=hosts, session_timeout_ms=600_000, connect_timeout_ms=600_000))


async def writes_of_a_check(zookeeper) -> int:
    znode = await zookeeper.create("/held-", ephemeral=True, sequential=True)
    before = await zookeeper.set(znode, b"")
    await Proofs(Session(zookeeper, 600)).after(QueuePosition(znode, before.czxid, zookeeper.session_id), 0)
    after = await zookeeper.set(znode, b"")
    return after.mzxid - before.mzxid - 1


@pytest.mark.slow
async def test_a_check_writes_nothing_on_a_member_also_under_a_chroot(server):
    async with session_at(f"{server.hosts}/chroot") as zookeeper:
        await zookeeper.ensure_chroot()
        assert await writes_of_a_check(zookeeper) == 0


@pytest.mark.slow
@pytest.mark.parametrize("probed", ["/missing", "/zookeeper"])
async def test_a_check_is_a_write_where_the_probe_is_an_ordinary_read(server, monkeypatch, probed):
    """The server is another process, so it does not know the changed path."""
    monkeypatch.setattr(lease_probe, "PATH", probed)
    async with session_at(server.hosts) as zookeeper:
        assert await writes_of_a_check(zookeeper) == 1


@pytest.mark.slow
@pytest.mark.parametrize("is_urgent", [False, True])
async def test_a_check_fails_for_a_missing_znode_and_for_that_of_another_session(
    server, client, path, is_urgent
):
    client.create(path, ephemeral=True, makepath=True)
    async with session_at(server.hosts) as zookeeper:
        proofs = Proofs(Session(zookeeper, 600))
        with pytest.raises(QueueEntryGone, match="is gone"):
            await proofs.after(QueuePosition("/missing", 1, zookeeper.session_id), 0, is_urgent=is_urgent)
        with pytest.raises(QueueEntryGone, match="has expired"):
            await proofs.after(QueuePosition(path, 1, client.client_id[0]), 0, is_urgent=is_urgent)
