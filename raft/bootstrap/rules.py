"""Decides whether a node with an empty directory may create a new quorum, and which quorum a majority of voters
reports (pure).

Controllers and the servers of a ZooKeeper ensemble share these bootstrap rules.
"""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from quorate.metadata.ids import NodeId


def why_not_create(
    node_id: NodeId,
    voters: Collection[NodeId],
    *,
    empty: Collection[NodeId],
    failures: Mapping[NodeId, str],
    objections: Sequence[str],
    noun: str,
) -> str | None:
    """Returns why an empty node must not create a quorum, or None if it may.

    Every other voter must have reported that it is empty, because one that does not respond might have a log. Only the
    voter with the lowest id creates the quorum, so a peer with a different list of voters must be among the
    `objections`: each of the two could have the lowest id of its own list.

    `failures` says why voters have not responded. `noun` is the word for a node in the result.
    """
    if objections:
        return "; ".join(objections)
    missing = [voter for voter in sorted(voters) if voter != node_id and voter not in empty]
    if missing:
        reasons = (f"{noun} {voter}: {failures.get(voter, 'no response').rstrip('.')}" for voter in missing)
        return f"the first start needs every {noun}; " + "; ".join(reasons)
    creator = min(voters, default=node_id)
    return None if creator == node_id else f"{noun} {creator} bootstraps the quorum"


def majority_quorum(voters: Collection[NodeId], quorums: Mapping[NodeId, str]) -> str | None:
    """Returns the name of the quorum that a majority of the voters has reported, or None."""
    counts = Counter(name for node_id, name in quorums.items() if node_id in voters)
    return next((name for name, count in counts.items() if 2 * count > len(voters)), None)
