"""Builds what the lab's web page shows for each simulated Raft node: its role, log, timer, and a note on why it can
or cannot lead. It also summarizes whether the quorum can commit.
"""

import functools
from collections.abc import Sequence
from typing import Final

from quorate.lab.models import paper_roles
from quorate.lab.models.raft_trace import RaftTrace, value_of
from quorate.lab.scene import Durability, Entry, Look, NodeView, Tone
from quorate.raft.core.roles import Candidate, Follower, Leader, Prospective, Unattached
from quorate.sim.node import SimNode

SLOW_FLUSH_MS: Final = (900, 1100)
_LOOKS: Final[dict[str, Look]] = {
    "leader": "leader",
    "candidate": "candidate",
    "prospective": "candidate",
    "observer": "observer",
}


class RaftViews:
    """Views of the nodes of one quorum."""

    def __init__(self, voters: Sequence[SimNode], trace: RaftTrace) -> None:
        self._trace = trace
        self._voters = voters
        self._majority = len(voters) // 2 + 1
        self._timers: dict[SimNode, tuple[int, int]] = {}
        self._logs: dict[SimNode, tuple[object, tuple[Entry, ...]]] = {}
        self._value_of = functools.cache(value_of)
        self._committed: dict[SimNode, int] = {}
        self.epoch_name = paper_roles.EPOCH if trace.uses_paper_roles else "epoch"

    def note_commits(self, node: SimNode) -> None:
        """Records the node's highest high watermark.

        The node forgets it in a crash, but its entries stay committed.
        """
        if node.up:
            self._committed[node] = max(self._committed.get(node, 0), node.core.high_watermark or 0)

    def node(self, node: SimNode) -> NodeView:
        election = node.disk.election
        role = self._role(node) if node.up else ""
        return NodeView(
            node.name,
            role=role,
            look=_LOOKS.get(role, "plain"),
            status="down" if not node.up else "paused" if node.paused else "up",
            badge=f"{self.epoch_name} {election.epoch}",
            note=self._note(node),
            facts=(
                ("epoch on disk", str(election.epoch)),
                ("vote on disk", "none" if election.voted is None else f"n{election.voted.id}"),
                ("leader on disk", "none" if election.leader_id is None else f"n{election.leader_id}"),
                ("disk", "slow" if node.flush_ms == SLOW_FLUSH_MS else "fast"),
            ),
            log=self.log(node),
            timer=self._timer(node),
        )

    def _role(self, node: SimNode) -> str:
        if node not in self._voters:
            return "observer"
        return paper_roles.role(node) if self._trace.uses_paper_roles else node.core.role.name.value

    def log(self, node: SimNode) -> tuple[Entry, ...]:
        log = node.disk.log
        end, committed = log.summary().end, self._committed.get(node, 0)
        version = (end, log.flushed_end, committed)
        if node not in self._logs or self._logs[node][0] != version:
            entries = []
            for batch in log.read(log.start, end.offset, 1 << 30) if end.offset else ():
                stored: Durability = "disk" if batch.end_offset <= log.flushed_end else "memory"
                state: Durability = "committed" if batch.end_offset <= committed else stored
                entries.append(Entry(self._value_of(batch), batch.epoch, state))
            self._logs[node] = version, tuple(entries)
        return self._logs[node][1]

    def summary(self) -> tuple[str, Tone]:
        leaders = [node for node in self._voters if node.up and node.core.leads]
        if leaders:
            parts = [
                f"{node.name} leads epoch {node.disk.election.epoch} and {self._commit_ability(node)}."
                for node in leaders
            ]
            return " ".join(parts), "good" if all(map(self._can_commit, leaders)) else "plain"
        if all(len(self._reachable_voters(node)) < self._majority for node in self._voters):
            return "No leader: too few voters are running and connected to elect one.", "bad"
        return f"No leader. A candidate needs {self._majority} of {len(self._voters)} votes.", "plain"

    def _reachable_voters(self, node: SimNode) -> list[SimNode]:
        cut = node.network.cut
        return [
            voter
            for voter in self._voters
            if voter.up and not voter.paused and (node.id, voter.id) not in cut
        ]

    def _can_commit(self, leader: SimNode) -> bool:
        epoch = leader.disk.election.epoch
        willing = [voter for voter in self._reachable_voters(leader) if voter.disk.election.epoch <= epoch]
        return not leader.paused and len(willing) >= self._majority

    def _commit_ability(self, leader: SimNode) -> str:
        if leader.paused:
            return "is frozen"
        verdict = "it can commit" if self._can_commit(leader) else "it cannot commit"
        return f"reaches {len(self._reachable_voters(leader))} of {len(self._voters)} voters: {verdict}"

    def _note(self, node: SimNode) -> str:
        if not node.up:
            return "Down. Only its disk remains."
        if node.paused:
            return "Frozen. Its messages wait."
        if node not in self._voters:
            return "Copies committed entries. It never votes or leads."
        if node.core.leads:
            return f"Leads and {self._commit_ability(node)}."
        reachable = self._reachable_voters(node)
        election = node.core.election
        is_successor = election.leader_id is None and (node.name, election.epoch) in self._trace.successors
        if len(reachable) < self._majority and is_successor:
            return f"Stood as the old leader's successor. It reaches only {len(reachable)} of {len(self._voters)}."
        if len(reachable) < self._majority:
            return f"Cannot be elected: it reaches {len(reachable)} of {len(self._voters)} voters."
        newer = [voter.name for voter in reachable if _last_entry(voter) > _last_entry(node)]
        if len(reachable) - len(newer) < self._majority:
            return f"Cannot be elected: its log is behind {', '.join(newer)}."
        may_lead = " Its log is new enough to lead." if node.core.log.end.offset else ""
        match node.core.role:
            case Candidate(granted=granted):
                return f"Has {len(granted)} of the {self._majority} votes that it needs."
            case Prospective() if self._trace.uses_paper_roles:
                return "Its timer has run out."
            case Prospective(granted=granted):
                return f"Pre-votes so far: {len(granted)}. It needs {self._majority}."
            case Follower(leader_id=leader_id):
                return f"Follows n{leader_id}.{may_lead}"
            case Unattached() if (voted := node.disk.election.voted) is not None:
                return f"Has voted for n{voted.id} in this epoch."
            case _:
                return f"Knows no leader.{may_lead}"

    def _timer(self, node: SimNode) -> tuple[int, int] | None:
        if not node.up or node.paused or node not in self._voters:
            return None
        match node.core.role:
            case Leader(check_quorum_at_ms=deadline):
                pass
            case Prospective() if self._trace.uses_paper_roles:
                return None
            case Follower() as follower:
                deadline = follower.suspicion.suspect_at_ms or follower.fetch_deadline_ms
            case other:
                deadline = other.election_deadline_ms
        if deadline is None:
            return None
        if node not in self._timers or self._timers[node][1] != deadline:
            self._timers[node] = node.clock_ms, deadline
        return self._timers[node]


def _last_entry(node: SimNode) -> tuple[int, int]:
    return node.core.log.end.epoch, node.core.log.end.offset
