"""A counter that Raft replicates on three nodes, through a snapshot and a failover.

    python examples/replicated_counter.py [--verbose]

The nodes run in this process, talk over loopback sockets, and keep their logs in memory. `--verbose` also prints each
decision of Raft. Read `Counter` and `Cluster.add` first; `run_node` only connects the parts.

This program is for learning how `raft` works. The modules that it imports are internal, and may change in any
release.
"""

# ruff: noqa: T201  the program prints its story

import logging
import sys
from random import Random
from uuid import UUID

import structlog
import trio

from quorate.metadata.clock import wall_ms
from quorate.metadata.ids import LOG_START, Endpoint, ReplicaKey
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import KRaftVersionRecord, VotersRecord
from quorate.metadata.records.opaque import OpaqueRecord
from quorate.network.listener import Listener
from quorate.raft.core.core import RaftCore
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.state import QuorumConfig
from quorate.raft.core.voters import voter_entry
from quorate.raft.log.memory import MemoryLog
from quorate.raft.node import RaftNode
from quorate.raft.peers import PeerLinks
from quorate.raft.service import RaftService
from quorate.raft.snapshot_writer import SnapshotSchedule
from quorate.raft.state_machine import SnapshotSource, StateMachine

CLUSTER_ID = "counter"
LISTENER = "CONTROLLER"


class Counter(StateMachine):
    """One node's copy of the counter. Raft calls these methods; `StateMachine` says when."""

    def __init__(self, on_turn):
        # The replicated state. Only committed records change it, so it is the same on all nodes at the same `end`.
        self.value = 0
        self.last_request = 0
        self.end = LOG_START
        # What only this node knows.
        self.active_epoch = None  # set while it may propose
        self.proposals = []
        self.has_loaded_snapshot = False
        self.on_turn = on_turn

    def on_active(self, epoch, next_offset):
        """This node leads, and has applied all that earlier leaders committed."""
        self.active_epoch = epoch

    def on_leader_change(self, leader):
        """A former leader must not propose. The client sends its request again, to the next leader."""
        self.active_epoch = None
        self.proposals = []

    def take_turn(self, log_end, now_ms):
        """Hands the proposals to Raft. The value does not change yet, because an election may still discard them."""
        self.on_turn()
        records, self.proposals = self.proposals, []
        if not records:
            return []
        return [
            RecordBatch.seal(records, base_offset=log_end, epoch=self.active_epoch, append_time_ms=wall_ms())
        ]

    def on_committed(self, batches, high_watermark):
        """A majority has these batches. Every node applies them, in the same order."""
        for request, amount in decode(batches):
            if request > self.last_request:  # a request that was sent twice may be in the log twice
                self.last_request = request
                self.value += amount
        self.end = batches[-1].end

    def snapshot_source(self):
        """One record stands for the whole log up to `end`."""
        return SnapshotSource(self.end, wall_ms(), iter([encode(self.last_request, self.value)]))

    def load_snapshot(self, snapshot_id, batches):
        [(self.last_request, self.value)] = decode(batches)
        self.end = snapshot_id
        self.has_loaded_snapshot = True
        yield  # a large state would yield often, so that the node can vote and fetch meanwhile


def encode(request, amount):
    """Raft does not look into the bytes of such a record."""
    return OpaqueRecord(data=b"%d %d" % (request, amount))


def decode(batches):
    for batch in batches:
        if not batch.is_control:  # those are Raft's own, such as the first batch of each leader
            for record in batch.records():
                request, amount = record.data.split()
                yield int(request), int(amount)


class Cluster:
    """The running nodes and their counters, by node id, with the calls of a single client."""

    def __init__(self):
        self.nodes = {}
        self.counters = {}
        self._turned = trio.Event()

    async def add(self, request, amount):
        """Proposes to add `amount`, and returns the new value once that is committed.

        If the leader changes first, the client cannot know whether its record will survive, so it proposes again. It
        numbers its requests, which lets `Counter.on_committed` skip a second copy.
        """
        while True:
            leader_id = await self.until(self.leader_id)
            if await self._propose(leader_id, request, amount):
                return self.counters[leader_id].value

    async def _propose(self, leader_id, request, amount):
        counter = self.counters[leader_id]
        epoch = counter.active_epoch
        counter.proposals.append(encode(request, amount))
        self.nodes[leader_id].request_turn()  # Raft then calls `take_turn`
        await self.until(
            lambda: (
                counter.last_request >= request
                or counter.active_epoch != epoch
                or leader_id not in self.nodes
            )
        )
        return counter.last_request >= request

    def leader_id(self):
        """A running node that may propose; None during an election."""
        return next((node_id for node_id in self.nodes if self.counters[node_id].active_epoch), None)

    def has_applied(self, request):
        return all(self.counters[node_id].last_request >= request for node_id in self.nodes)

    async def until(self, condition):
        """Returns the first true result of `condition`, which it asks again after the turns of the nodes."""
        while not (result := condition()):
            await self._turned.wait()
        return result

    def on_turn(self):
        self._turned.set()
        self._turned = trio.Event()


async def main():
    # A voter is a node id, the id of its directory, and an address. All nodes start with the same set of voters.
    keys = {node_id: ReplicaKey(node_id, UUID(int=node_id)) for node_id in (1, 2, 3)}
    sockets, entries = {}, []
    for node_id, key in keys.items():
        sockets[node_id] = await trio.open_tcp_listeners(0, host="127.0.0.1")
        endpoint = Endpoint(LISTENER, *sockets[node_id][0].socket.getsockname())
        entries.append(voter_entry(key, (endpoint,), (0, 1)))  # it supports kraft.version 0 to 1
    voters = VotersRecord(voters=tuple(entries))
    cluster, tasks = Cluster(), {}

    async with trio.open_nursery() as nursery:

        async def start(node_id):
            counter = cluster.counters[node_id] = Counter(cluster.on_turn)
            started = await nursery.start(run_node, keys[node_id], voters, sockets[node_id], counter)
            cluster.nodes[node_id], tasks[node_id] = started

        # Two voters of three are a majority, so they can elect a leader and commit.
        await start(1)
        await start(2)
        for request in range(1, 11):
            value = await cluster.add(request, 1)
        print(f"Nodes 1 and 2 have counted to {value}.")

        # A node with an empty log gets the leader's snapshot, and then the records after it.
        await cluster.until(lambda: all(node.snapshot_end for node in cluster.nodes.values()))
        await start(3)
        await cluster.until(lambda: cluster.has_applied(10))
        late = cluster.counters[3]
        print(
            f"Node 3 has caught up to {late.value}, from {'a snapshot' if late.has_loaded_snapshot else 'the log'}."
        )

        # The leader stops without a word. The other two notice, and elect one of themselves.
        leader_id = await cluster.until(cluster.leader_id)
        tasks[leader_id].cancel()
        del cluster.nodes[leader_id]
        print(f"Node {leader_id}, the leader, has crashed.")

        # The client repeats request 10, as if the crash had cost it the response. That request still counts once.
        for request in range(10, 21):
            await cluster.add(request, 1)
        await cluster.until(lambda: cluster.has_applied(20))
        for node_id, counter in cluster.counters.items():
            print(f"Node {node_id} ends at {counter.value}.")
        nursery.cancel_scope.cancel()


async def run_node(key, voters, sockets, counter, task_status):
    """Runs one node. Its caller gets the node, and the scope that cancels all its tasks."""
    log = MemoryLog()
    log.format(KRaftVersionRecord(k_raft_version=1), voters)
    config = QuorumConfig(replica=key, cluster_id=CLUSTER_ID, listener=LISTENER)
    links = PeerLinks(node_id=key.id, cluster_id=CLUSTER_ID, listener=LISTENER, request_timeout_ms=2000)
    node = RaftNode(
        core=RaftCore(config, ElectionState(epoch=0), log.summary(), Random(key.id)),
        log=log,
        elections=VoteInMemory(),
        transport=links,
        machine=counter,
        schedule=SnapshotSchedule(max_bytes=1, max_interval_ms=0),  # as often as possible, to show one
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(links.run, node.submit)  # requests to the other nodes
        await nursery.start(node.run)  # the turns
        await nursery.start(Listener(LISTENER, RaftService(node)).serve, sockets)  # requests from them
        task_status.started((node, nursery.cancel_scope))


class VoteInMemory:
    """Safe only because no node restarts here. A real node has a `QuorumStateFile`, or it could vote twice."""

    def write(self, election):
        self.election = election


if __name__ == "__main__":
    level = logging.INFO if "--verbose" in sys.argv else logging.ERROR
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(level))
    trio.run(main)
