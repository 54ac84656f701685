"""Tells the leader which of the other voters could take over from it. A client of the brokers reaches no other voter,
so it depends on this report.

The leader has two sources. It asks each voter for its settings and lockouts after an election, and whenever that voter
reconnects or registers, as after a restart. A voter also says in each BeginQuorumEpoch response whether it declines the
leadership, but not why. If the two sources disagree, the voter's fitness is unknown until it has been asked again.

A voter that only prefers another one is fit, because it leads when that one is gone. Kafka voters and those of 0.10.0
are never reported as fit or unknown, so that commands can treat them as an exception.
"""

from collections.abc import Iterator, Mapping

from quorate.controller.fitness.drift import Drift, find_drift
from quorate.controller.mixed.compared_settings import AUTHORIZER, ComparedSettings
from quorate.controller.mixed.peer_settings import PeerSettings, SettingsReply
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.ids import NodeId
from quorate.raft.replica import Replica
from quorate.server.conditions import Condition, ConditionKind
from quorate.server.voter_kinds import registered_as_kafka


class FollowerFitness:
    """Judges the other voters. Its methods report nothing while this controller is not the leader."""

    def __init__(self, machine: ControllerMachine, node: Replica, peers: PeerSettings) -> None:
        self._machine = machine
        self._node = node
        self._peers = peers
        self._not_enforcing: dict[int, Drift] = {}
        """The drift of each voter that has no authorizer, while the log has ACLs."""

    def compare(
        self, own: ComparedSettings, others: Mapping[int, ComparedSettings], majority: int, *, has_acls: bool
    ) -> None:
        """Repeats the comparison of each voter that may refuse to lead.

        That voter's own result would be outdated if it was asked before the first ACL, or just after its start.
        """
        voters = {own.node_id: own, **others}
        self._not_enforcing = {
            id: find_drift(
                settings, {key: voters[key] for key in voters if key != id}, majority, has_acls=True
            )
            for id, settings in others.items()
            if has_acls and not settings.is_kafka and settings.values[AUTHORIZER] == ""
        }

    def refusals(self) -> dict[NodeId, Drift]:
        """Returns the voters that refuse to lead, with their drift."""
        willing = self._willing()
        return {
            id: drift
            for id, reply in self._replies().items()
            if (drift := self._not_enforcing.get(id)) and drift.ignores_acls
            # A voter of 0.10.0 shows its override only by being willing.
            if not (id in willing if reply.leads_when_unfit is None else reply.leads_when_unfit)
        }

    def conditions(self) -> Iterator[Condition]:
        """Yields whether each voter is fit or of unknown fitness, unless it is known to be unfit."""
        if not self._node.leads:
            return
        voters, willing, refusing = self._node.voters.last, self._willing(), self.refusals()
        kafka_voters = registered_as_kafka(self._machine.image.cluster, voters)
        for id in sorted({*voters.ids} - {self._node.id, *refusing}):
            reply = self._peers.answers.get(id)
            if _is_kafka_or_0_10(reply) if reply else id in kafka_voters:
                continue
            if reply is None or not self._is_reliable(id, reply, is_willing=id in willing):
                yield Condition(ConditionKind.FITNESS_UNKNOWN, id)
            elif reply.lockout is None:
                yield Condition(ConditionKind.FIT_TO_LEAD, id)

    def ask_changed_voters(self) -> None:
        """Asks a voter again if it has stopped, or has begun to decline the leadership, since its last reply."""
        willing = self._willing()
        for id, reply in self._replies().items():
            if id not in willing and not (reply.is_yielding or reply.is_kafka or reply.is_denied):
                self._peers.ask_again(id)

    def _is_reliable(self, id: NodeId, reply: SettingsReply, *, is_willing: bool) -> bool:
        if reply.is_denied or not self._peers.is_current(id):
            return False
        # A voter without an authorizer may decline because of a stopped voter that this leader has never seen.
        return is_willing or (reply.is_yielding and id not in self._not_enforcing)

    def _replies(self) -> Mapping[NodeId, SettingsReply]:
        return self._peers.responding() if self._node.leads else {}

    def _willing(self) -> set[NodeId]:
        return {voter.id for voter in self._node.fit_followers()}


def _is_kafka_or_0_10(reply: SettingsReply) -> bool:
    return reply.is_kafka or (reply.leads_when_unfit is None and not reply.is_denied)
