"""A busy leader, for tests of handovers."""

from quorate.raft.core.events import ResponseReceived
from quorate.raft.core.messages import BeginQuorumEpochRequest, BeginQuorumEpochResponse, LeaderAndEpoch
from tests.paper.rig import CoreRig


def leader(*, voters=(1, 2, 3), fetching=(2, 3), reporting=(2, 3), before=(), **report_of_3):
    """Returns a leader whose followers were caught up a moment ago, and now lack its last batch.

    `before` has events from before its election.
    """
    rig = CoreRig(voters=voters)
    for event in before:
        rig.step(event)
    while rig.role != "prospective":
        rig.until_timeout()
    for _ in ("pre-vote", "vote"):
        rig.win_votes(*voters[1 : len(voters) // 2 + 1])
    for sent, _ in rig.sent(BeginQuorumEpochRequest):
        if sent.peer.id in reporting:
            report = report_of_3 if sent.peer.id == 3 else {}
            response = BeginQuorumEpochResponse(leader=LeaderAndEpoch(rig.epoch), **report)
            rig.step(ResponseReceived(sent.correlation, response))
    rig.flushed()
    for voter_id in fetching:
        rig.fetch(voter_id)
    rig.propose()
    rig.flushed()
    return rig
