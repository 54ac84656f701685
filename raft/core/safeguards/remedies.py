"""What Raft's warnings tell an operator to do, for each kind of node (pure).

An operator formats the directory of a controller or a broker, and adds a voter with a command. A member of a ZooKeeper
ensemble does both by itself, and has other settings. Each text is the end of a warning that states the problem.
"""

from typing import Final

import attrs

REVERTED_DISKS_HINT: Final = (
    "Voters may be on older copies of their disks: "
    'see "Disks that were set back" in docs/recovery-reference.md'
)


@attrs.frozen(kw_only=True)
class Remedies:
    """The advice that one kind of node gives for each problem in Raft's warnings."""

    copied_directory: str
    """The advice for the unwanted one of two processes with the same identity, after it has stopped."""
    newer_history: str
    """The advice for a node whose peers have begun another log with the same ids."""
    newer_recovery: str
    """The advice for a voter that a recovery has left out."""
    other_cluster: str
    """The advice for a node whose peer has another cluster id."""
    replaced_voters: str
    """The advice for a node that knows none of the current voters."""
    replaced_peer: str
    """The advice about a peer with the expected node id and another directory id."""
    wrong_address: str
    """The advice about a peer with another node id."""


FOR_KRAFT_NODES: Final = Remedies(
    copied_directory="format its directory again: run `quorate storage set-aside`, and then "
    "`quorate storage format --no-initial-controllers`",
    newer_history="The other controllers were formatted or restored again. If that was intended: stop this node, run "
    "`quorate storage set-aside`, and format it with --no-initial-controllers",
    newer_recovery="stop this node, run `quorate storage join`, and start it",
    other_cluster="controller.quorum.bootstrap.servers or metadata.log.dir is wrong, or the quorum was recovered "
    "or formatted again without this directory. Do not delete it: it may have the last copy of acknowledged changes "
    "(docs/recovery.md)",
    replaced_voters="If all controllers were replaced while this node was down, or formatted again: run "
    "`quorate storage set-aside` and `quorate storage format --no-initial-controllers` for it",
    replaced_peer="Or was its directory formatted again (`quorate quorum replace-controller`)?",
    wrong_address="is this address, or that node's advertised.listeners, a mistake?",
)

_RESET_MEMBER: Final = "stop this member, run `quorate storage set-aside`, and start it (docs/ensemble.md)"
FOR_MEMBERS: Final = Remedies(
    copied_directory="run `quorate storage set-aside` for it",
    newer_history=f"The other members have begun a new log. If that was intended: {_RESET_MEMBER}",
    newer_recovery=_RESET_MEMBER,
    other_cluster="a server line or dataDir is wrong, or one of the two was recovered or restored. `quorate quorum "
    "status` names the members that differ",
    replaced_voters=f"If all other members got new disks while this one was down: {_RESET_MEMBER}",
    replaced_peer="If that member has a new disk, it rejoins as a voter by itself while the others are a majority",
    wrong_address="is this server line, or that member's myid, a mistake?",
)
