"""The way into `metadata/raft`: a counter on three nodes, over real sockets, with nothing of Kafka's state."""

from random import Random
from types import SimpleNamespace
from uuid import UUID

import trio

from quorate.metadata.ids import LOG_START, Endpoint, ReplicaKey
from quorate.metadata.network.listener import Listener
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.state import QuorumConfig
from quorate.metadata.raft.core.voters import voter_entry
from quorate.metadata.raft.log.memory import MemoryLog
from quorate.metadata.raft.node import RaftNode
from quorate.metadata.raft.peers import PeerLinks
from quorate.metadata.raft.service import RaftService
from quorate.metadata.raft.snapshot_writer import SnapshotSchedule
from quorate.metadata.raft.state_machine import SnapshotSource, StateMachine
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import KRaftVersionRecord, VotersRecord
from quorate.metadata.records.opaque import OpaqueRecord


class Counter(StateMachine):
    """Each record adds a number. The active leader adds 1 until the counter has reached the goal."""

    def __init__(self, test):
        self.test, self.value, self.end, self.epoch, self.has_loaded = test, 0, LOG_START, None, False

    def on_committed(self, batches, high_watermark):
        self.value, self.end = self.value + total(batches), batches[-1].end

    def load_snapshot(self, snapshot_id, batches):
        self.value, self.end, self.has_loaded = total(batches), snapshot_id, True
        yield

    def snapshot_source(self):
        return SnapshotSource(self.end, 0, iter([OpaqueRecord(data=b"%d" % self.value)]))

    def on_leader_change(self, leader):
        self.epoch = None

    def on_active(self, epoch, next_offset):
        self.epoch = epoch

    def take_turn(self, log_end, now_ms):
        self.test.turns.unpark_all()
        if self.epoch is None or log_end > self.end.offset or self.value >= self.test.goal:
            return []
        one = [OpaqueRecord(data=b"1")]
        return [RecordBatch.seal(one, base_offset=log_end, epoch=self.epoch, append_time_ms=now_ms)]


def total(batches):
    return sum(int(record.data) for batch in batches if not batch.is_control for record in batch.records())


async def run_node(key, voters, sockets, counter, task_status):
    log = MemoryLog()
    log.format(KRaftVersionRecord(k_raft_version=1), voters)
    core = RaftCore(
        QuorumConfig(replica=key, cluster_id="c"), ElectionState(0), log.summary(), Random(key.id)
    )
    links = PeerLinks(node_id=key.id, cluster_id="c", listener="CONTROLLER", request_timeout_ms=2000)
    elections = SimpleNamespace(
        write=lambda election: None
    )  # no node restarts here, so none needs its vote again
    node = RaftNode(
        core=core,
        log=log,
        elections=elections,
        transport=links,
        machine=counter,
        schedule=SnapshotSchedule(1, 0),
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(links.run, node.submit)
        await nursery.start(node.run)
        await nursery.start(Listener("CONTROLLER", RaftService(node)).serve, sockets)
        task_status.started(SimpleNamespace(node=node, counter=counter, crash=nursery.cancel_scope.cancel))


async def test_counter_survives_a_failover_and_reaches_a_new_node_by_snapshot(nursery):
    test = SimpleNamespace(goal=10, turns=trio.lowlevel.ParkingLot())
    sockets = {
        ReplicaKey(id, UUID(int=id)): await trio.open_tcp_listeners(0, host="127.0.0.1") for id in (1, 2, 3)
    }
    addresses = {key: Endpoint("CONTROLLER", *one[0].socket.getsockname()) for key, one in sockets.items()}
    voters = VotersRecord(voters=tuple(voter_entry(key, (at,), (0, 1)) for key, at in addresses.items()))
    *first_two, third = [(run_node, key, voters, sockets[key], Counter(test)) for key in sockets]

    async def until(condition):
        with trio.fail_after(60):
            while not condition():
                await test.turns.park()

    members = [await nursery.start(*one) for one in first_two]
    await until(lambda: all(one.counter.value == 10 and one.node.snapshot_end for one in members))
    members.append(await nursery.start(*third))
    await until(lambda: members[2].counter.value == 10 and any(one.node.leads for one in members))
    leader = next(one for one in members if one.node.leads)
    leader.crash()
    test.goal = 20
    await until(lambda: all(one.counter.value >= 20 for one in members if one is not leader))

    assert sorted(one.counter.value for one in members) == [10, 20, 20]
    assert members[2].counter.has_loaded
