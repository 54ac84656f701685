"""A leader that may change its voters, and the steps of such a change."""

from quorate.metadata.errors import ErrorCode
from quorate.raft.core.events import ResponseReceived
from quorate.raft.core.messages import (
    AddVoterRequest,
    AddVoterResponse,
    RemoveVoterRequest,
    RemoveVoterResponse,
    VersionsRequest,
    VersionsResponse,
)
from tests.paper.rig import KEYS, CoreRig, endpoint

ADD_4 = AddVoterRequest(voter=KEYS[4], endpoints=(endpoint(4),), timeout_ms=5_000)


def leading(voters: tuple[int, ...] = (1, 2, 3)) -> CoreRig:
    """Leader with a committed record of its epoch; 4 has caught up."""
    rig = CoreRig(voters=voters)
    if len(voters) == 1:
        rig.until_timeout()
    else:
        rig.become_leader()
    rig.flushed()
    for node in voters[1:]:
        rig.fetch(node)
    rig.fetch(4)
    assert rig.core.high_watermark == rig.core.log.end.offset
    return rig


def ask(rig: CoreRig, request: AddVoterRequest | RemoveVoterRequest) -> ErrorCode | None:
    """The response that came at once, if any did."""
    rig.receive(request)
    answers = [
        one.response.error
        for one in rig.last.send
        if hasattr(one, "response") and isinstance(one.response, AddVoterResponse | RemoveVoterResponse)
    ]
    return answers[0] if answers else None


def say_versions(rig: CoreRig, spoken: tuple[int, int] | None = (0, 1)) -> None:
    ((asked, _),) = rig.sent(VersionsRequest)
    rig.step(ResponseReceived(asked.correlation, VersionsResponse(kraft_versions=spoken)))
