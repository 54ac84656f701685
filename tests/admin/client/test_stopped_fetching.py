"""A running voter whose fetches have stopped is a problem at once, although the leader still reports it as in sync."""

import math
from types import SimpleNamespace
from unittest.mock import AsyncMock

import attrs
import pytest
import trio

from quorate.admin.client import node_state, quorum_view
from quorate.admin.client.leader_move import NotYet, check_voters
from quorate.admin.client.quorum_voters import working_voters
from quorate.metadata.ids import METADATA_TOPIC
from quorate.metadata.protocol import raft
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.configs import DescribeConfigsResponse

VOTERS = (1, 2, 3)
BEGAN_MS = 1_000_000


@attrs.define
class Quorum:
    """Voter 1 leads, and the others fetch every 500 ms. Times count from the start of the command."""

    pause_ms: tuple[float, float] = (0, 0)
    """Voter 3 sends no Fetch between these times."""
    knows_leader: bool = True
    """What voter 3 says during its pause."""
    stall_s: float = 0
    """How long the command stalls in its first look at the leader's report during a watch."""

    def _now_ms(self):
        return int(trio.current_time() * 1000)

    def _is_paused(self, id):
        return id == 3 and self.pause_ms[0] < self._now_ms() < self.pause_ms[1]

    def _state(self, id):
        at_ms = self._now_ms() if id == 1 else self._now_ms() // 500 * 500 - 1
        at_ms = BEGAN_MS + (self.pause_ms[0] if self._is_paused(id) else at_ms)
        return raft.DescribeQuorumReplicaState(
            replica_id=id, log_end_offset=9, last_fetch_timestamp=at_ms, last_caught_up_timestamp=at_ms
        )

    def _describe(self, id):
        partition = raft.DescribeQuorumResponsePartitionData(
            partition_index=0,
            leader_id=-1 if self._is_paused(id) and not self.knows_leader else 1,
            leader_epoch=4,
            high_watermark=9,
            current_voters=tuple(map(self._state, VOTERS)),
        )
        topic = raft.DescribeQuorumResponseTopicData(topic_name=METADATA_TOPIC, partitions=(partition,))
        nodes = (
            raft.DescribeQuorumNode(node_id=id, listeners=(raft.Listener(name="C", host="h", port=id),))
            for id in VOTERS
        )
        return raft.DescribeQuorumResponse(topics=(topic,), nodes=tuple(nodes))

    async def ask_leader(self, session, timeout_ms):
        response = self._describe(1)
        return response, response.topics[0].partitions[0]

    async def ask_leader_in_watch(self, session, timeout_ms):
        if trio.current_time() > 0:
            stall_s, self.stall_s = self.stall_s, 0
            await trio.sleep(stall_s)
        return await self.ask_leader(session, timeout_ms)

    async def call_nodes(self, requests, options):
        return {key: self._respond(address.port, request) for key, (address, request) in requests.items()}

    def _respond(self, id, request):
        if request is quorum_view.DESCRIBE_QUORUM:
            return self._describe(id)
        if request is quorum_view.API_VERSIONS:
            return ApiVersionsResponse(replica_id=id)
        return DescribeConfigsResponse(results=())


@pytest.fixture
def view_of(monkeypatch):
    async def view_of(quorum):
        monkeypatch.setattr(node_state, "ask_leader", quorum.ask_leader_in_watch)
        monkeypatch.setattr(quorum_view, "ask_leader", quorum.ask_leader)
        monkeypatch.setattr(quorum_view, "call_nodes", quorum.call_nodes)
        monkeypatch.setattr(quorum_view, "recovery_id", AsyncMock(return_value=None))
        session = SimpleNamespace(
            timeout_ms=30_000, servers=(), request_options=None, cluster_id=AsyncMock(return_value="c")
        )
        return await quorum_view.quorum_view(session)

    return view_of


@pytest.mark.parametrize(
    ("last_fetch_ms", "knows_leader"),
    [
        pytest.param(-1_000, True, id="its fetch is overdue"),
        pytest.param(-100, False, id="it has just restarted"),
    ],
)
async def test_a_voter_that_has_stopped_fetching_counts_for_no_command(
    autojump_clock, view_of, last_fetch_ms, knows_leader
):
    view = await view_of(Quorum((last_fetch_ms, math.inf), knows_leader))

    assert view.certain_problems() == ["voter 3 has stopped fetching from the leader"]
    assert view.in_sync_voters == working_voters(view) == {1, 2}
    with pytest.raises(NotYet) as refusal:
        check_voters(view, 3)
    assert refusal.value.why == "controller 3 is not in sync (not fetching)"


@pytest.mark.parametrize("last_fetch_ms", [-800, -1_900, -3_000, -4_999, -5_001])
async def test_no_age_of_the_last_fetch_hides_a_voter_that_has_stopped(
    autojump_clock, view_of, last_fetch_ms
):
    (problem,) = (await view_of(Quorum((last_fetch_ms, math.inf)))).certain_problems()

    assert problem.startswith("voter 3 ")


@pytest.mark.parametrize(
    "quorum",
    [
        pytest.param(Quorum((-1_000, 1_000)), id="a slow flush"),
        pytest.param(Quorum((-100, 1_000), knows_leader=False), id="a correct restart"),
        pytest.param(Quorum((-1_000, 2_900)), id="it returns at the end of the watch"),
        pytest.param(Quorum((-1_000, 100), stall_s=4), id="the command stalls"),
    ],
)
async def test_a_voter_that_fetches_again_is_no_problem(autojump_clock, view_of, quorum):
    view = await view_of(attrs.evolve(quorum))

    assert (view.problems(), view.in_sync_voters) == ([], {*VOTERS})


async def test_the_status_of_a_healthy_quorum_takes_no_time(autojump_clock, view_of):
    view = await view_of(Quorum())

    assert (view.problems(), trio.current_time()) == ([], 0)
