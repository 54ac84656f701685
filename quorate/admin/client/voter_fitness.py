"""Combines the reports of the leader and of the voters themselves into each voter's fitness to lead (pure)."""

import enum
from collections.abc import Set
from typing import Final

import attrs

from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.text.wording import node_names
from quorate.server.conditions import Condition, ConditionKind


class VoterFitness(enum.Enum):
    """Whether a voter would serve the brokers if it were elected."""

    FIT = enum.auto()
    UNFIT = enum.auto()
    """It refuses to become the active controller, or has locked brokers out."""
    UNKNOWN = enum.auto()
    """Neither the leader nor this host has a current report from it."""
    NOT_REPORTED = enum.auto()
    """It or its leader runs Kafka or Quorate 0.10.0, which cannot report that a voter is fit."""


_PRECEDENCE: Final = (
    (ConditionKind.LOCKS_OUT, VoterFitness.UNFIT),
    (ConditionKind.REFUSES_TO_LEAD, VoterFitness.UNFIT),
    (ConditionKind.FIT_TO_LEAD, VoterFitness.FIT),
    (ConditionKind.FITNESS_UNKNOWN, VoterFitness.UNKNOWN),
)
"""The first condition that any node reports decides. So a voter's own report settles what its leader does not know."""


def fitness_of(quorum: QuorumView, voter_id: int) -> VoterFitness:
    reported = (fitness for kind, fitness in _PRECEDENCE if Condition(kind, voter_id) in quorum.conditions)
    return next(reported, VoterFitness.NOT_REPORTED)


def voters_with(quorum: QuorumView, fitness: VoterFitness) -> frozenset[int]:
    ids = (voter.id for voter in quorum.voters if voter.id is not None)
    return frozenset(id for id in ids if fitness_of(quorum, id) is fitness)


def unreported_certificate_notes(quorum: QuorumView, successors: Set[int]) -> list[str]:
    """Returns a note if these voters or the leader give no evidence about TLS, which is no reason to refuse."""
    unreported = quorum.nodes_with(ConditionKind.NO_CERTIFICATE_REPORT)
    unchecked = successors if quorum.leader_id in unreported else successors & unreported
    if not unchecked:
        return []
    note = (
        f"The certificates of {node_names('voter', unchecked)} were not compared with the brokers', "
        "because controllers of Kafka and of Quorate 0.10.0 do not report certificates."
    )
    return [note]


def with_later_report(quorum: QuorumView, from_leader: Set[Condition]) -> QuorumView:
    """Adds what the leader has learned since the view was collected, for example because a voter has restarted."""
    news = from_leader - quorum.conditions
    outdated = {
        Condition(ConditionKind.FIT_TO_LEAD, id) for kind, id in news if kind is ConditionKind.FITNESS_UNKNOWN
    }
    return attrs.evolve(quorum, conditions=quorum.conditions.union(news) - outdated)
