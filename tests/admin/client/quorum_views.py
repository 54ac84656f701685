"""Small views of a quorum, for tests of the commands that judge one."""

import attrs

from quorate.admin.client.quorum_health import Implementation, QuorumView, Replica


def view_of(kinds, leader_id=1, **changes):
    """`kinds` has K or Q for each voter from 1 on. `changes` has fields for single voters, such as `v2`."""
    voters = [
        Replica(
            id=id,
            role="voter",
            address=f"host-{id}:9093",
            kind=Implementation.KAFKA if letter == "K" else Implementation.QUORATE,
            leads=id == leader_id,
            fetched_ms_ago=0,
            caught_up_ms_ago=0,
        )
        for id, letter in enumerate(kinds, start=1)
    ]
    replicas = tuple(attrs.evolve(voter, **changes.get(f"v{voter.id}", {})) for voter in voters)
    return QuorumView(
        cluster_id="c", leader_id=leader_id, leader_epoch=4, high_watermark=9, replicas=replicas
    )


DOWN = {"error": "connection refused", "kind": None}
UNREACHABLE = {"not_asked": "certificate verify failed", "kind": None}
