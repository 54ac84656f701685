"""Links to other replicas under names with several addresses, on slow links, and at guessed addresses."""

import attrs
import pytest
import structlog.testing
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.raft.core.effects import Peer, SendRequest
from quorate.raft.core.events import (
    Correlation,
    PeerFailure,
    RequestFailed,
    ResponseArriving,
    ResponseReceived,
)
from quorate.raft.core.messages import (
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    LeaderAndEpoch,
    VoteResponse,
)
from quorate.raft.core.safeguards import addresses
from quorate.raft.messages_codec import response_to_wire
from quorate.raft.peers import PeerLinks
from tests.network.names import NAME, Stub, names
from tests.paper.rig import KEYS, CoreRig

__all__ = ["names"]

EPOCH = Epoch(3)
ENDPOINT = Endpoint("CONTROLLER", NAME, 9093)
BOOTSTRAP = Peer(NodeId(-2), ENDPOINT)
LEADER = Peer(NodeId(2), ENDPOINT, KEYS[2])
SNAPSHOT = OffsetAndEpoch(Offset(9), EPOCH)
FETCH = FetchRequest(
    replica=KEYS[1], epoch=EPOCH, offset=Offset(1), last_fetched_epoch=EPOCH, max_wait_ms=0, max_bytes=1
)
FETCH_SNAPSHOT = FetchSnapshotRequest(
    replica=KEYS[1], epoch=EPOCH, snapshot_id=SNAPSHOT, position=0, max_bytes=1
)
SERVED = FetchResponse(leader=LeaderAndEpoch(EPOCH, NodeId(2)))
CHUNK = FetchSnapshotResponse(
    leader=SERVED.leader, snapshot_id=SNAPSHOT, position=0, size=10**6, data=bytes(10**6)
)
DESTRUCTIVE = ("format", "replace-controller", "move its")


def node(key, response=None):
    wire = response and response_to_wire(response)
    return Stub(lambda _: wire, replica_id=key.id, replica_directory_id=key.directory_id)


def denying(key, leader_id=None):
    return node(
        key, FetchResponse(leader=LeaderAndEpoch(EPOCH, leader_id), error=ErrorCode.not_leader_or_follower)
    )


class Links(PeerLinks):
    def __init__(self):
        super().__init__(node_id=NodeId(1), cluster_id="c", listener="CONTROLLER", request_timeout_ms=2_000)
        self.events, self._sent = [], 0

    async def ask(self, peer, request, wait_s):
        self._sent += 1
        self.send(SendRequest(peer, Correlation(self._sent), request))
        await trio.sleep(wait_s)
        return self.events[-1]


@pytest.fixture
async def links(names, nursery):
    links = Links()
    await nursery.start(links.run, links.events.append)
    return links


# ---- several addresses


@pytest.mark.parametrize("peer", [BOOTSTRAP, LEADER], ids=["bootstrap server", "replica"])
@pytest.mark.parametrize(
    "first",
    [denying(KEYS[1]), denying(KEYS[3], NodeId(5)), node(KEYS[2]), "paused"],
    ids=["this node", "names a dead leader", "falls silent", "paused"],
)
async def test_retries_reach_the_leader_behind_addresses_that_cannot_help(
    names, autojump_clock, links, peer, first
):
    names.serve(first, first, node(KEYS[2], SERVED))

    for _ in range(5):
        event = await links.ask(peer, FETCH, 2.1)

    assert event.response.error is ErrorCode.none
    assert names.dialled == ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


async def test_a_replica_without_a_leader_does_not_connect_anew_for_each_request(
    names, autojump_clock, links
):
    names.serve(denying(KEYS[2]), denying(KEYS[3]))

    for _ in range(20):
        await links.ask(BOOTSTRAP, FETCH, 0.05)

    assert 2 <= len(names.dialled) <= 4


# ---- slow links


async def test_a_slow_response_is_reported_while_it_arrives_and_then_delivered(names, autojump_clock, links):
    names.serve(node(KEYS[2], CHUNK))
    names.bytes_per_s = 100_000

    last = await links.ask(LEADER, FETCH_SNAPSHOT, 11)

    assert last.response.data == CHUNK.data
    assert {(type(one), one.correlation) for one in links.events[:-1]} == {(ResponseArriving, 1)}


@pytest.mark.parametrize("why", ["a vote", "another fetch", "its timeout"])
async def test_a_slow_response_that_the_core_has_given_up_frees_the_link(names, autojump_clock, links, why):
    names.serve(leader := node(KEYS[2], CHUNK))
    names.bytes_per_s = 100 if why == "its timeout" else 100_000
    links.send(SendRequest(LEADER, Correlation(99), FETCH_SNAPSHOT))
    await trio.sleep(30 if why == "its timeout" else 1)
    names.bytes_per_s, leader.respond = 100_000, lambda _: None
    vote = CoreRig().vote_request(1, epoch=3)
    if why == "its timeout":
        assert links.events[-1].failure is PeerFailure.TIMED_OUT
        await trio.sleep(1)
    else:
        await links.ask(LEADER, vote if why == "a vote" else FETCH, 0.5)

    leader.respond = lambda _: response_to_wire(VoteResponse(leader=SERVED.leader))
    assert isinstance(await links.ask(LEADER, vote, 0.5), ResponseReceived)


# ---- what operators are told


async def told(links, peer):
    with structlog.testing.capture_logs() as logs:
        event = await links.ask(peer, FETCH, 1)
    assert event == RequestFailed(event.correlation, PeerFailure.WRONG_REPLICA)
    return " ".join([*(one["why"] for one in logs), *links.last_outcomes().values()])


async def test_a_healthy_voter_is_not_blamed_when_an_observer_seeks_the_leader_at_its_address(
    names, autojump_clock, links
):
    names.serve(node(KEYS[3]))
    core = CoreRig(me=4).core
    core.try_next_address(addresses.peer_of(core, KEYS[2]))
    guess = addresses.peer_of(core, KEYS[2])
    assert guess.endpoint == core.voters.endpoint(NodeId(3))

    assert await told(links, guess) == ""


@pytest.mark.parametrize("peer", [LEADER, attrs.evolve(BOOTSTRAP, voters=CoreRig().core.voters)])
@pytest.mark.parametrize(
    ("found", "is_new_disk"), [(KEYS[4], False), (ReplicaKey(NodeId(2), KEYS[5].directory_id), True)]
)
async def test_only_a_voter_with_another_directory_suggests_a_destructive_remedy(
    names, autojump_clock, links, peer, found, is_new_disk
):
    names.serve(node(found))

    text = await told(links, peer)

    assert f"is node {found}" in text
    assert any(word in text for word in DESTRUCTIVE) == is_new_disk
