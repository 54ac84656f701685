"""Three Raft nodes with default timeouts, whose connections take longer to set up than a request may take."""

import random

import attrs
import pytest
import trio
import trio.testing

from quorate.metadata.records import KRaftVersionRecord, NoOpRecord, VotersRecord
from quorate.raft.core.core import RaftCore
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.state import QuorumConfig
from quorate.raft.node import RaftNode
from quorate.raft.peers import PeerLinks
from quorate.raft.service import RaftService
from quorate.raft.snapshot_writer import SnapshotSchedule
from tests.network.names import Names, SlowHandshake
from tests.paper.rig import KEYS, endpoint
from tests.raft.log.building import voters
from tests.raft.node_rig import Disk, Elections, Machine

VOTERS = tuple(
    attrs.evolve(
        voter,
        voter_directory_id=KEYS[voter.voter_id].directory_id,
        endpoints=(attrs.evolve(endpoint(voter.voter_id), host=f"10.0.0.{voter.voter_id}"),),
    )
    for voter in voters(1, 2, 3).voters
)


async def start_node(nursery, node_id, machine, security):
    log = Disk()
    log.format(KRaftVersionRecord(k_raft_version=1), VotersRecord(voters=VOTERS))
    config, summary = QuorumConfig(replica=KEYS[node_id], cluster_id="c"), log.summary()
    links = PeerLinks(
        node_id=node_id,
        cluster_id="c",
        listener="CONTROLLER",
        request_timeout_ms=config.request_timeout_ms,
        security=security,
    )
    node = RaftNode(
        core=RaftCore(config, ElectionState(summary.end.epoch), summary, random.Random(node_id)),
        log=log,
        elections=Elections(),
        transport=links,
        machine=machine,
        schedule=SnapshotSchedule(1 << 40, 0),
        free_space_floor_bytes=0,
    )
    await nursery.start(links.run, node.submit)
    await nursery.start(node.run)
    return node


@pytest.mark.parametrize("setup_s", [1, 3, 8])
async def test_quorum_elects_a_leader_and_commits(mock_clock, nursery, monkeypatch, setup_s):
    network, committed_on = Names(nursery, monkeypatch), set()
    for node_id in (1, 2, 3):

        def on_committed(batches, node_id=node_id):
            if any(NoOpRecord() in batch.records() for batch in batches):
                committed_on.add(node_id)

        machine = Machine()
        machine.queue, machine.when_shown = [NoOpRecord()], on_committed
        node = await start_node(nursery, node_id, machine, SlowHandshake(setup_s))
        network.hosts[f"10.0.0.{node_id}"] = RaftService(node)

    while len(committed_on) < 3 and trio.current_time() < 60:
        mock_clock.jump(0.05)
        await trio.testing.wait_all_tasks_blocked()

    assert committed_on == {1, 2, 3}
