"""jute.maxbuffer: the largest requests on their whole way, and members without a common format."""

import contextlib
import random

import attrs
import pytest
import structlog
from kazoo.protocol import serialization as kazoo

from quorate.ensemble import agreement
from quorate.ensemble.forward import Forward, read_forward, write_forward
from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.settings import MemberSettings, Server
from quorate.ensemble.snapshot import MAX_PATH_AND_ACL_BYTES, SnapshotEncoder, load_state
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import finish
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.zookeeper.acls import Acl
from quorate.zookeeper.pending_write import MAX_WRITE_ACL_BYTES
from quorate.zookeeper.tree import Node
from tests.ensemble.cluster import members
from tests.ensemble.memory_rig import MemoryRig
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import CREATORS, create, digest, encoded, multi, set_data

MIB = 1024 * 1024
PATIENT = {"quorate.fetch.timeout.ms": 20_000}
"""The members share one event loop."""


def of_size(size: int, path: str = "/a"):
    return set_data(path, random.Random(size).randbytes(size - len(encoded(1, set_data(path, b"")))))


def with_observer() -> MemoryRig:
    """Member 2 has never responded."""
    rig = MemoryRig(MemberSettings(servers={2: Server(host="b", port=1, election_port=2, is_observer=True)}))
    rig.client.request(create("/a"))
    return rig


def with_expanded_acls(rig: MemoryRig, size: int):
    """A multi whose record has 4 MiB more."""
    for name in "abcdefghijklmnop":
        rig.client.request(digest(f"{name * 950}:x"))
    creates = [create(f"/{index}", 0, CREATORS) for index in range(MAX_WRITE_ACL_BYTES // (16 * 997))]
    rest = size - len(encoded(1, multi([*creates, set_data("/a", b"")])))
    return multi([*creates, set_data("/a", bytes(rest))])


def with_long_acl(rig: MemoryRig) -> None:
    """As only an import makes it."""
    acl = (Acl(31, "world", "anyone"), Acl(1, "digest", "x" * (MAX_PATH_AND_ACL_BYTES - 100)))
    rig.member.state.tree.add("/imported", Node(b"", acl, 0, 0, 0))


def test_largest_record_and_row_fit_a_batch() -> None:
    rig = with_observer()
    with_long_acl(rig)
    largest = of_size(MAX_REQUEST_BYTES, "/imported")

    replies = rig.client.ask(of_size(500_000), with_expanded_acls(rig, MAX_REQUEST_BYTES), largest)

    assert ([one.error for one in replies], rig.has("/0")) == ([0, 0, 0], True)
    composer = SnapshotComposer(OffsetAndEpoch(1, 1), wall_ms=0)
    composer.header(last_contained_log_timestamp=0)
    with contextlib.closing(SnapshotEncoder(rig.member.state)) as encoder:
        stored = [RecordBatch.decode(one.data) for one in composer.data(encoder.records())]
    assert finish(load_state(stored)).tree.nodes["/imported"].data == largest.data


def test_forward_of_an_unknown_format_is_rejected_with_both_formats() -> None:
    with pytest.raises(
        RemoteProtocolError, match="one has format 3, and the other reads only formats 1 to 2"
    ):
        read_forward(1, b"\3" + write_forward(Forward(1))[1:])


async def test_lowered_limit_closes_the_connection_of_a_longer_request(tmp_path) -> None:
    async with members(tmp_path) as ensemble:
        await ensemble.start_all({"jute.maxbuffer": "0x400"}, 1)
        client = await ensemble.client(1)
        await client.do(create("/a"), of_size(1024))
        with structlog.testing.capture_logs() as logged:
            await client.send(1, of_size(1025))
            assert await client.receive() is None
        assert "1025 bytes is over the limit of 1024; jute.maxbuffer" in str(logged)


@pytest.mark.slow
async def test_largest_request_is_forwarded_replayed_and_fetched_in_a_snapshot(tmp_path) -> None:
    largest = of_size(MAX_REQUEST_BYTES)
    async with members(tmp_path) as ensemble:
        keys = {**ensemble.lines([1], [2, 3]), **PATIENT, "quorate.segment.bytes": MIB}

        async def check_read_at(member: int) -> None:
            reader = await ensemble.client(member)
            await reader.do(kazoo.Sync("/"))
            assert (await reader.call(kazoo.GetData("/a", None))).read().buffer() == largest.data

        ensemble.start(2, {**keys, "jute.maxbuffer": MAX_REQUEST_BYTES})  # the others have the default
        await ensemble.start_all(keys, 1, 3)
        await ensemble.until_serving(2)
        await (await ensemble.client(2)).do(create("/a"), largest)
        await check_read_at(3)

        await ensemble.kill(1, 2, 3)
        await ensemble.start_all(
            {**keys, "quorate.snapshot.after.bytes": 1024, "quorate.retention.bytes": 0}, 1
        )
        await check_read_at(1)
        await until(lambda: ensemble.running[1].node.metrics().log_start > 0, every_s=0.02)
        ensemble.wipe(3)
        await ensemble.start_all(keys, 3)
        await check_read_at(3)

        await ensemble.kill(3)
        await ensemble.start_all(keys, 3)
        await check_read_at(3)


@pytest.mark.slow
async def test_members_name_a_peer_whose_formats_do_not_suffice(tmp_path, monkeypatch) -> None:
    def describe(config, cluster_id, rivals):
        return attrs.evolve(
            agreement.describe_member(config, cluster_id, rivals), oldest_format=3, newest_format=4
        )

    monkeypatch.setattr("quorate.ensemble.peers.describe_member", describe)
    async with members(tmp_path) as ensemble:
        await ensemble.start_all({**ensemble.lines([1], [2]), **PATIENT}, 1, 2)
        await until(lambda: ensemble.running[1].findings.problems, every_s=0.02)
        code, status = await ensemble.quorum(1, "status")
        assert code != 0
        assert "members 2 and 1 cannot work together: one has formats 3 to 4" in str(status)
