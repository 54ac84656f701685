"""Counters that are sent or stored in a fixed width, at their maximum. docs/limits.md lists what each does there.

These are tested beside their code:

    correlation ids                 tests/network/test_connection_health.py
    leader and partition epochs     tests/metadata/image/test_table.py
    producer ids                    tests/controller/handlers/test_registration.py
    sequence numbers, cversion      tests/zookeeper/test_state.py
    the library's xids              tests/zookeeper/client/test_kazoo_changes.py

These maximums have no effect that a user must plan for, so the page omits them:

- A correlation id and a ZooKeeper xid start again at 1.
- The lower half of a zxid carries into the upper half, without an election.
- The controller epoch in ZooKeeper stays at its maximum. The znode's version still fences an old controller's writes.
- Allocations of producer ids are rejected.
"""

import random
import uuid

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import OPEN_ACL_UNSAFE

from quorate.controller.migration.claim import Owner, claim, read_claim
from quorate.ensemble.forward import (
    Accepted,
    Forward,
    Writes,
    read_accepted,
    read_forward,
    write_accepted,
    write_forward,
)
from quorate.ensemble.records import Entry, read_entry, write_entry
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.protocol.table import decode_request, encode_request
from quorate.metadata.records import FenceBrokerRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import finish
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import TimePassed
from quorate.raft.core.messages import FetchRequest, VoteRequest
from quorate.raft.fetch_codec import FetchCodec
from quorate.raft.log import layout
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.messages_codec import request_from_wire
from quorate.zookeeper.embedded import EmbeddedServer
from quorate.zookeeper.lineage import is_successor, replaces, successor_id
from quorate.zookeeper.transactions import Transaction
from quorate.zookeeper.znodes import ErrorCode
from quorate.zookeeper_mode.claim import claim_controller
from tests.ensemble.cluster import members
from tests.paper.rig import KEYS, CoreRig
from tests.rigs.zookeeper_requests import create

INT32_MAX = 2**31 - 1
INT64_MAX = 2**63 - 1


@pytest.mark.parametrize("wins", [False, True])
def test_the_raft_epoch_stops_at_its_maximum(wins):
    rig = CoreRig(election=ElectionState(INT32_MAX - 1))
    roles = set()
    for _ in range(300):
        rig.step(TimePassed(), 100)
        while (votes := rig.sent(VoteRequest)) and (wins or votes[0][1].pre_vote):
            rig.answer_vote(votes[0], granted=True)
        roles.add(rig.role)

    assert rig.epoch == INT32_MAX
    assert ("leader" in roles) is wins
    assert (rig.core.next_deadline() or INT64_MAX) > rig.now_ms


@pytest.mark.parametrize("voters", [(1,), (2, 3)], ids=["sole voter", "removed voter"])
def test_the_leader_of_the_last_epoch_restarts_in_it(voters):
    rig = CoreRig(voters=voters, election=ElectionState(INT32_MAX, 1))
    rig.step(TimePassed(), 10_000)

    assert rig.epoch == INT32_MAX
    assert (rig.core.next_deadline() or INT64_MAX) > rig.now_ms


def test_the_last_offset_epoch_and_broker_epoch_can_be_stored(tmp_path):
    end = OffsetAndEpoch(INT64_MAX, INT32_MAX)
    record = FenceBrokerRecord(id=1, epoch=INT64_MAX)
    sealed = RecordBatch.seal([record], base_offset=INT64_MAX - 1, epoch=INT32_MAX, append_time_ms=0)
    batch = RecordBatch.decode(sealed.data, 0)
    QuorumStateFile(RealFiles(), tmp_path).write(ElectionState(INT32_MAX))

    assert (batch.end, batch.records()) == (end, (record,))
    assert layout.snapshot_id_of(layout.snapshot_name(end)) == end
    assert layout.segment_base(layout.segment_name(INT64_MAX)) == INT64_MAX
    assert layout.unpack_flushed_offset(layout.pack_flushed_offset(INT64_MAX)) == INT64_MAX
    assert QuorumStateFile(RealFiles(), tmp_path).read().epoch == INT32_MAX


def test_a_leader_commits_up_to_the_last_offset():
    rig = CoreRig(log=OffsetAndEpoch(INT64_MAX - 10, 3))
    rig.become_leader()
    rig.propose(INT64_MAX - rig.core.log.end.offset)
    rig.flushed()
    rig.fetch(2)

    assert rig.core.high_watermark == INT64_MAX


def test_a_fetch_carries_the_last_offset_and_read_round():
    fetch = FetchRequest(
        replica=KEYS[2],
        epoch=INT32_MAX,
        offset=INT64_MAX,
        last_fetched_epoch=INT32_MAX,
        max_wait_ms=0,
        max_bytes=1,
        high_watermark=INT64_MAX - 1,
        read_round=INT64_MAX,
    )
    frame = FetchCodec(cluster_id="c", client_id="raft", listener="CONTROLLER").write(fetch, 18, INT32_MAX)

    assert request_from_wire(decode_request(frame[4:]).body) == fetch


async def test_an_ensemble_commits_a_write_with_the_last_zxid(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({}, 1)
        client = await m.client(1)
        member = m.running[1].member
        member.leader._issued_zxid = INT64_MAX - 1

        await client.do(create("/last"))

        assert member.state.tree.nodes["/last"].czxid == INT64_MAX


def test_the_last_offset_and_broker_epoch_can_be_sent():
    request = BrokerHeartbeatRequest(
        broker_id=1,
        broker_epoch=INT64_MAX,
        current_metadata_offset=INT64_MAX,
        want_fence=False,
        want_shut_down=False,
    )

    assert decode_request(encode_request(request, 1, INT32_MAX, "broker")[4:]).body == request


def test_the_last_zxid_and_write_number_can_be_sent_and_stored():
    entry = Entry(Transaction(INT64_MAX, 0, INT64_MAX, ()), INT64_MAX, INT64_MAX, ErrorCode.NO_NODE, 0)
    forward = Forward(INT32_MAX, writes=[Writes(INT64_MAX, INT64_MAX, (), INT64_MAX, [bytes(8)])])

    assert finish(read_entry(finish(write_entry(entry)))) == entry
    assert read_forward(INT32_MAX, write_forward(forward)).writes[0][:4] == forward.writes[0][:4]
    assert read_accepted(write_accepted(Accepted(INT64_MAX))).zxid == INT64_MAX


async def test_zxids_keep_rising_when_their_lower_half_overflows(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({}, 1)
        client = await m.client(1)
        member = m.running[1].member
        last = member.leader._issued_zxid = member.state.last_zxid | 0xFFFF_FFFF
        await client.do(create("/carried"))
        await m.kill(1)
        await m.start_all({}, 1)
        await (await m.client(1)).do(create("/next-epoch"))

        nodes = m.running[1].member.state.tree.nodes
        assert last + 1 == nodes["/carried"].czxid < nodes["/next-epoch"].czxid


@pytest.mark.parametrize(("version", "expected"), [(INT32_MAX, -(2**31)), (-2, 0)])
async def test_znode_versions_and_client_xids_wrap_around(tmp_path, version, expected):
    async with members(tmp_path) as m:
        await m.start_all({}, 1)
        client = await m.client(1)
        nodes = m.running[1].member.state.tree.nodes
        nodes["/"].version = nodes["/"].aversion = version

        assert await client.request(INT32_MAX, kazoo.SetData("/", b"", version)) == 0
        assert await client.request(1, kazoo.SetACL("/", OPEN_ACL_UNSAFE, version)) == 0
        assert (nodes["/"].version, nodes["/"].aversion) == (expected, expected)


@pytest.mark.parametrize("version", [INT32_MAX - 1, INT32_MAX])
async def test_a_migration_keeps_its_claim_when_znode_versions_wrap_around(version):
    server = EmbeddedServer()
    zookeeper = server.connect()
    await zookeeper.create("/controller_epoch", b"1")

    async def claim_in(epoch):
        owner = Owner(node_id=3000, epoch=epoch, cluster_id="cluster", attempt=uuid.UUID(int=7 << 64))
        return await claim(zookeeper, owner, await read_claim(zookeeper), 9, is_signed=True)

    await claim_in(4)
    for path in ("/controller_epoch", "/migration"):
        server.state.tree.nodes[path].version = version
    held = await claim_in(5)
    for offset in (10, 11):
        await held.advance(offset, 5)

    assert server.state.tree.nodes["/migration"].version == version + 3 - 2**32


def test_the_generation_of_a_recovered_ensemble_stops_at_its_maximum():
    rng = random.Random(1)
    last = successor_id("", INT64_MAX, rng)
    successor = successor_id(last, 0, rng)

    assert is_successor(successor)
    assert not replaces(last, successor)


async def test_the_controller_epoch_in_zookeeper_stops_at_its_maximum_and_still_fences():
    zookeeper = EmbeddedServer().connect()
    await zookeeper.create("/controller_epoch", b"%d" % (INT32_MAX - 1))

    claims = [await claim_controller(zookeeper, 1, 0, lambda _: None) for _ in range(3)]

    assert [fence.epoch for fence in claims] == [INT32_MAX] * 3
    assert [await fence.holds(zookeeper) for fence in claims] == [False, False, True]
