"""Claiming a cluster in ZooKeeper, fenced writes, and release."""

import uuid
from typing import Any

import attrs
import pytest

from quorate.controller.migration.claim import Claim, ClaimFailed, FenceLost, Owner, claim, read_claim
from quorate.metadata.ids import Epoch
from quorate.zookeeper.kafka_znodes.nodes import (
    ControllerZnode,
    MigrationZnode,
    decode_controller,
    encode_controller,
    encode_migration,
)
from quorate.zookeeper.znodes import Create, ErrorCode, MultiFailed, SetData, ZooKeeperError
from tests.zookeeper.faulty import Fault, FaultyServer, FaultyZooKeeper

OURS = Owner(node_id=3000, epoch=Epoch(4), cluster_id="cluster", attempt=uuid.UUID(int=7 << 64))


async def cluster(epoch: bytes = b"57", server: FaultyServer | None = None) -> FaultyZooKeeper:
    """ZooKeeper as brokers leave it: broker 1 leads."""
    zk = (server or FaultyServer()).connect()
    await zk.create("/controller_epoch", epoch)
    await zk.create(
        "/controller", encode_controller(ControllerZnode(broker_id=1, timestamp_ms=5)), ephemeral=True
    )
    return zk


async def held(zk: FaultyZooKeeper, **owner: Any) -> Claim:
    return await claim(zk, attrs.evolve(OURS, **owner), await read_claim(zk), 9, is_signed=True)


async def text(zk: FaultyZooKeeper, path: str) -> str:
    data = (await zk.get(path)).data
    assert data is not None
    return data.decode()


async def test_claim_writes_a_persistent_controller_znode_and_raises_the_epoch() -> None:
    zk = await cluster()
    got = await held(zk)

    assert got.epoch == 58
    assert await text(zk, "/controller_epoch") == "58"
    node = await zk.get("/controller")
    assert decode_controller(node.data) == ControllerZnode(broker_id=3000, timestamp_ms=9, kraft_epoch=4)
    assert node.stat.ephemeral_owner == 0


async def test_claimed_epoch_is_above_the_raft_epoch() -> None:
    """Otherwise partition states could have a higher epoch than the controller after a rollback."""
    zk = await cluster(b"3")
    assert (await held(zk, epoch=Epoch(40))).epoch == 41


async def test_claimed_epoch_is_above_the_epochs_of_partition_states() -> None:
    zk = await cluster(b"3")
    assert (await claim(zk, OURS, await read_claim(zk), 9, above=70)).epoch == 71


async def test_replaced_controller_cannot_write() -> None:
    zk = await cluster()
    old = await held(zk)
    new = await held(zk, node_id=3001, epoch=Epoch(5))

    with pytest.raises(FenceLost):
        await old.write([Create("/x")])
    with pytest.raises(FenceLost):
        await old.advance(10, 4)
    with pytest.raises(FenceLost):
        await old.release(0)

    assert await zk.exists("/x") is None
    await new.write([Create("/x")])


async def test_changed_controller_epoch_fences_the_claim() -> None:
    zk = await cluster()
    got = await held(zk)
    await zk.set("/controller_epoch", b"59")
    with pytest.raises(FenceLost):
        await got.write([Create("/x")])


async def test_claim_fails_for_an_older_leader_or_another_node_in_the_same_epoch() -> None:
    zk = await cluster()
    await held(zk, epoch=Epoch(6))
    with pytest.raises(ClaimFailed, match="epoch 6"):
        await held(zk, node_id=3001, epoch=Epoch(5))
    with pytest.raises(ClaimFailed):
        await held(zk, node_id=3001, epoch=Epoch(6))
    await held(zk, epoch=Epoch(6))


@pytest.mark.parametrize("fault", [Fault.LOSS_BEFORE, Fault.LOSS_AFTER])
async def test_claim_can_be_repeated_after_a_lost_connection(fault: Fault) -> None:
    server = FaultyServer()
    zk = await cluster(server=server)
    faults = [fault]
    server.fault = lambda call: faults.pop() if call.name == "multi" and faults else None

    with pytest.raises(ZooKeeperError):
        await held(zk)
    got = await held(zk)

    await got.write([Create("/x")])
    assert got.epoch == (58 if fault is Fault.LOSS_BEFORE else 59)


async def test_claim_signs_the_migration_znode_and_keeps_its_offset() -> None:
    zk = await cluster()
    await zk.create("/migration", encode_migration(MigrationZnode(offset=812, epoch=3)))
    got = await held(zk)

    written = (await read_claim(zk)).migration_content
    assert written == got.migration
    assert written is not None
    assert (written.offset, written.epoch, written.controller_id) == (812, 3, 3000)
    assert written.extra["cluster_id"] == "cluster"


async def test_empty_migration_znode_does_not_block_a_claim() -> None:
    zk = await cluster()
    await zk.create("/migration", None)
    assert (await read_claim(zk)).migration_content is None
    await held(zk)


async def test_claim_stays_valid_after_advancing_the_offset() -> None:
    zk = await cluster()
    got = await held(zk)
    await got.advance(10, 4)
    await got.advance(12, 4)
    await got.write([Create("/x")])
    written = (await read_claim(zk)).migration_content
    assert written is not None
    assert written.offset == 12


async def test_index_of_a_failed_op_excludes_the_fence_checks() -> None:
    got = await held(await cluster())
    with pytest.raises(MultiFailed) as failed:
        await got.write([Create("/a"), SetData("/nowhere", b"")])
    assert (failed.value.index, failed.value.path, failed.value.code) == (1, "/nowhere", ErrorCode.NO_NODE)


async def test_release_leaves_an_epoch_above_every_partition_state() -> None:
    """A controller in ZooKeeper mode touches no partition whose state carries a larger epoch than its (KAFKA-20488)."""
    zk = await cluster()
    got = await held(zk)
    await got.release(highest_state_epoch=90)

    assert await text(zk, "/controller_epoch") == "91"
    assert await zk.exists("/controller") is None
    assert await zk.exists("/migration") is None


async def test_claim_does_not_overwrite_an_unreadable_controller_epoch() -> None:
    zk = await cluster()
    await zk.set("/controller_epoch", b"{")
    with pytest.raises(ClaimFailed, match="/controller_epoch"):
        await held(zk)
    assert (await zk.get("/controller_epoch")).data == b"{"


@pytest.mark.parametrize("path", ["/controller_epoch", "/controller", "/migration"])
async def test_claim_fails_if_a_znode_changed_since_it_was_read(path: str) -> None:
    zk = await cluster()
    found = await read_claim(zk)
    if path == "/migration":
        await zk.create(path)
    else:
        await zk.set(path, b"58")
    before = [await zk.get(one) for one in ("/controller_epoch", "/controller")]
    with pytest.raises(ClaimFailed, match=f"{path} changed"):
        await claim(zk, OURS, found, 9)
    assert [await zk.get(one) for one in ("/controller_epoch", "/controller")] == before


async def test_claim_fails_without_a_controller_epoch_znode() -> None:
    with pytest.raises(ClaimFailed, match="chroot"):
        await held(FaultyServer().connect())
