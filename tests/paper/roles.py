"""Cores that follow, lead or have resigned, as the starting points of tests."""

from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.events import ResponseReceived, TimePassed
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
)
from tests.paper.rig import KEYS, CoreRig, endpoint


def batch(offset: int, epoch: int) -> RecordBatch:
    return RecordBatch.seal(
        [NoOpRecord(version=0)], base_offset=Offset(offset), epoch=Epoch(epoch), append_time_ms=0
    )


def following(leader: int = 2, epoch: int = 4) -> CoreRig:
    """A follower with a Fetch under way."""
    rig = CoreRig()
    rig.receive(
        BeginQuorumEpochRequest(
            epoch=Epoch(epoch), leader_id=NodeId(leader), voter=KEYS[1], endpoints=(endpoint(leader),)
        )
    )
    return rig


def answer_fetch(rig: CoreRig, **fields: object) -> None:
    one, _ = rig.sent(FetchRequest)[0]
    leader = LeaderAndEpoch(rig.epoch, NodeId(2), endpoint(2))
    rig.step(ResponseReceived(one.correlation, FetchResponse(leader=leader, **fields)))  # type: ignore[arg-type]


def leading(voters: tuple[int, ...] = (1, 2, 3)) -> CoreRig:
    """The others have heard of it; nothing of its epoch is committed."""
    rig = CoreRig(voters=voters)
    wanted = voters[1 : len(voters) // 2 + 1]
    while rig.role not in ("prospective", "leader"):
        rig.until_timeout()
    rig.win_votes(*wanted)
    rig.win_votes(*wanted)
    assert rig.role == "leader"
    return rig


def resigned() -> CoreRig:
    rig = leading()
    rig.step(TimePassed(), rig.core.config.fetch_timeout_ms * 3 // 2)
    assert rig.role == "resigned"
    return rig
