"""The status of the quorum that a replica reports: timestamps, observers, voters and remarks."""

import uuid

import attrs

from quorate.metadata.ids import ReplicaKey
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import ResponseReceived
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    UpdateVoterRequest,
)
from quorate.raft.core.role_parts import Progress
from quorate.raft.core.roles import Follower, Leader
from quorate.raft.status.quorum import quorum_status
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

WALL_MS = 1_700_000_000_000
FIRST, SECOND = uuid.UUID(int=1), uuid.UUID(int=2)


def test_no_timestamp_is_in_the_future_after_the_wall_clock_is_set_back() -> None:
    """`kafka-metadata-quorum describe --replication --human-readable` stops at a time after its own now."""
    rig = CoreRig()
    rig.become_leader()
    rig.fetch(2)
    fetched_at = rig.now_ms
    now = fetched_at + 40

    for wall_ms in (WALL_MS, WALL_MS - 60_000):
        status = quorum_status(rig.core, now, wall_ms)
        by_id = {voter.replica.id: voter for voter in status.voters}
        assert by_id[rig.core.id].last_fetch_ms == wall_ms
        assert by_id[2].last_fetch_ms == wall_ms - 40  # type: ignore[index]
        assert by_id[3].last_fetch_ms == -1  # type: ignore[index]


def test_a_silent_old_disk_is_omitted_once_its_node_fetches_with_a_new_one() -> None:
    rig = CoreRig()
    rig.become_leader()
    role = rig.core.role
    assert isinstance(role, Leader)
    silent_since, now = rig.now_ms, rig.now_ms + rig.core.config.fetch_timeout_ms

    def observers(*heard: tuple[ReplicaKey, int | None]) -> list[ReplicaKey]:
        role.progress = {key: Progress(key, last_fetch_ms=last_ms) for key, last_ms in heard}
        return [one.replica for one in quorum_status(rig.core, now, WALL_MS).observers]

    old_3 = attrs.evolve(KEYS[3], directory_id=KEYS[4].directory_id)
    assert observers((KEYS[3], now), (old_3, silent_since)) == []
    assert observers((KEYS[3], silent_since), (old_3, now)) == [old_3]  # the new one, which is no voter yet
    assert observers((KEYS[3], now), (old_3, now - 1)) == [old_3]  # two disks at the same time
    assert observers((KEYS[4], silent_since), (KEYS[5], None)) == [
        KEYS[4]
    ]  # a replica that never fetched is omitted


def test_a_follower_reports_the_voters_and_a_leader_that_it_is_in_contact_with() -> None:
    rig = CoreRig()
    status = quorum_status(rig.core, rig.now_ms, WALL_MS)
    assert (status.leads, status.leader_id, status.epoch) == (False, -1, 3)
    assert [voter.replica for voter in status.voters] == [KEYS[1], KEYS[2], KEYS[3]]
    assert status.endpoints[KEYS[2].id] == (endpoint(2),)

    rig.receive(BeginQuorumEpochRequest(epoch=rig.epoch, leader_id=KEYS[2].id, voter=KEYS[1]))
    assert quorum_status(rig.core, rig.now_ms, WALL_MS).leader_id == 2
    late = rig.now_ms + rig.core.config.fetch_timeout_ms
    assert quorum_status(rig.core, late, WALL_MS).leader_id == -1


def test_a_leader_known_only_from_the_election_file_is_not_reported() -> None:
    """An old voter of a quorum that was recovered without it would speak for a quorum that is no more."""
    rig = CoreRig(election=ElectionState(LOG.epoch, KEYS[2].id))
    assert isinstance(rig.core.role, Follower)
    assert quorum_status(rig.core, rig.now_ms, WALL_MS).leader_id == -1
    (asked, _), *_ = rig.sent(FetchRequest)
    response = FetchResponse(leader=LeaderAndEpoch(LOG.epoch, KEYS[2].id))
    rig.step(ResponseReceived(asked.correlation, response))
    assert quorum_status(rig.core, rig.now_ms, WALL_MS).leader_id == 2

    while rig.role != "prospective":  # it is missed
        rig.until_timeout()
    while rig.role == "prospective":  # nobody responds, so it is followed again
        rig.until_timeout()
    assert isinstance(rig.core.role, Follower)
    assert quorum_status(rig.core, rig.now_ms, WALL_MS).leader_id == -1


def test_a_copied_voter_reports_why_it_is_inactive() -> None:
    rig = CoreRig()
    assert quorum_status(rig.core, rig.now_ms, WALL_MS).remarks == ()

    rig.core.duplicate.found_at = endpoint(1)
    (remark,) = quorum_status(rig.core, rig.now_ms, WALL_MS).remarks
    assert remark.startswith(f"Controller 1 takes no part: another process at {endpoint(1)} is")


def test_the_original_voter_reports_its_copy_while_the_copy_sends_requests() -> None:
    copy = CoreRig(endpoints=(endpoint(5),), incarnation_id=FIRST)
    copy.find(KEYS[1], endpoint(1), incarnation_id=SECOND)
    ((told, request),) = copy.sent(UpdateVoterRequest)
    assert told.peer.endpoint == endpoint(1)

    original = CoreRig(incarnation_id=SECOND)
    original.lose(endpoint(1))
    original.become_leader()
    original.receive(request)
    (remark,) = quorum_status(original.core, original.now_ms, WALL_MS).remarks
    assert remark in original.last.warnings
    assert f"reached at {endpoint(5)}" in remark
    assert original.core.voters.endpoint(KEYS[1].id) == endpoint(1), "it is no change of address"
    assert quorum_status(original.core, original.now_ms + 11_000, WALL_MS).remarks == ()

    copy.until_timeout()
    copy.until_timeout()
    assert copy.sent(UpdateVoterRequest), "it goes on telling"


def test_a_node_reports_its_full_disk_in_every_role() -> None:
    leader, other = CoreRig(), CoreRig()
    leader.become_leader()
    for rig, effect in ((leader, "rejects writes"), (other, "fetches no records")):
        assert quorum_status(rig.core, rig.now_ms, WALL_MS).remarks == ()
        rig.core.disk_low = True
        (remark,) = quorum_status(rig.core, rig.now_ms, WALL_MS).remarks
        assert f"The disk of node {rig.core.id} is almost full" in remark
        assert effect in remark


def test_a_follower_below_the_floor_reports_that_it_still_replicates() -> None:
    rig = CoreRig()
    rig.core.short_of_space = True

    (remark,) = quorum_status(rig.core, rig.now_ms, WALL_MS).remarks

    assert "still replicates" in remark
