"""When a controller is ready, on a real core."""

from typing import Any

from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import VotersRecord
from quorate.raft.core.events import ResponseReceived
from quorate.raft.core.messages import FetchRequest, FetchResponse, LeaderAndEpoch
from quorate.raft.status.readiness import MAX_LAG_RECORDS, readiness_checks
from tests.paper.rig import LOG, CoreRig, ElectionState, endpoint


def failing(rig: CoreRig, applied: int = LOG.offset) -> set[str]:
    return {name for name, why in readiness_checks(rig.core, applied, rig.now_ms).items() if why}


def follower(epoch: int = LOG.epoch, **options: Any) -> CoreRig:
    return CoreRig(election=ElectionState(Epoch(epoch), NodeId(2)), **options)


def fetched(rig: CoreRig, **fields: Any) -> CoreRig:
    sent, _ = rig.sent(FetchRequest)[0]
    leader = LeaderAndEpoch(rig.epoch, NodeId(2), endpoint(2))
    rig.step(ResponseReceived(sent.correlation, FetchResponse(leader=leader, **fields)))
    return rig


def test_a_leader_is_ready_only_while_it_has_a_majority() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    assert "quorum" in failing(rig)
    rig.fetch(2)
    assert failing(rig) == set()
    while rig.role == "leader":
        rig.until_timeout()
    assert failing(rig) == {"quorum"}


def test_a_follower_is_ready_only_while_its_leader_responds() -> None:
    rig = follower()
    assert failing(rig) == {"quorum", "metadata"}
    assert failing(fetched(rig, high_watermark=LOG.offset)) == set()
    rig.now_ms += rig.core.config.fetch_timeout_ms
    assert failing(rig) == {"quorum"}


def test_a_follower_that_catches_up_is_not_ready() -> None:
    far = OffsetAndEpoch(Offset(3 * MAX_LAG_RECORDS), LOG.epoch)
    assert failing(fetched(follower(log=far), high_watermark=far.offset)) == {"metadata"}
    assert failing(fetched(follower(LOG.epoch + 1), high_watermark=LOG.offset + 1)) == {"metadata"}
    assert failing(fetched(follower(), high_watermark=far.offset)) == {"metadata"}
    ready = fetched(follower(), high_watermark=LOG.offset)
    assert failing(fetched(ready, snapshot_id=far)) == {"metadata"}


def test_an_observer_and_a_full_disk_do_not_count_towards_the_majority() -> None:
    rig = fetched(follower(me=4), high_watermark=LOG.offset)
    rig.core.disk_low = True
    assert failing(rig) == {"voter", "disk"}


def test_a_new_voter_is_ready_only_once_the_record_of_its_vote_is_applied() -> None:
    voters = tuple(CoreRig(voters=(1, 2, 3, 4)).core.voters.voters.values())
    batch = RecordBatch.seal(
        [VotersRecord(voters=voters)],
        base_offset=LOG.offset,
        epoch=LOG.epoch,
        append_time_ms=0,
        is_control=True,
    )
    rig = fetched(follower(me=4), high_watermark=LOG.offset, batches=(batch,))

    assert rig.core.is_voter
    assert failing(rig) == {"voter"}
    assert failing(rig, applied=batch.end_offset) == set()
