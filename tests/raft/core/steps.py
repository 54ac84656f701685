"""Steps of a core that several tests take: leading, fetching, failed requests, and a request of each kind."""

from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey
from quorate.raft.core.effects import SendRequest
from quorate.raft.core.events import PeerFailure, RequestFailed
from quorate.raft.core.messages import BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest
from tests.paper.rig import KEYS, CoreRig, endpoint


def fail(rig: CoreRig, request: SendRequest, failure: PeerFailure) -> None:
    rig.step(RequestFailed(request.correlation, failure))


def leading(**options: object) -> CoreRig:
    rig = CoreRig(**options)  # type: ignore[arg-type]
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    assert rig.core.high_watermark == rig.core.log.end.offset
    return rig


def next_fetch(rig: CoreRig) -> SendRequest:
    while not rig.sent(FetchRequest):
        rig.until_timeout()
    return rig.sent(FetchRequest)[0][0]


def fetch_of(replica: ReplicaKey, epoch: int = 3) -> FetchRequest:
    return FetchRequest(
        replica=replica,
        epoch=Epoch(epoch),
        offset=Offset(0),
        last_fetched_epoch=Epoch(0),
        max_wait_ms=0,
        max_bytes=1,
    )


REQUESTS = {
    "vote": lambda rig: rig.vote_request(2, epoch=5000),
    "pre-vote": lambda rig: rig.vote_request(2, epoch=5000, pre_vote=True),
    "begin": lambda rig: BeginQuorumEpochRequest(
        epoch=Epoch(5000), leader_id=NodeId(2), voter=KEYS[1], endpoints=(endpoint(2),)
    ),
    "end": lambda rig: EndQuorumEpochRequest(epoch=Epoch(5000), leader_id=NodeId(2), preferred=()),
}
