"""Decides whether the brokers could still connect to the quorum after the stop of some voters (pure).

The brokers' connections to the leader may be older than a change of certificates, and the leader's stop ends them. The
leader compares their handshakes with each voter's certificates (`controller.fitness.reconnection`). These rules apply
only to controllers, because the restart of a broker is the usual repair.

A voter that has refused its changed keystore or truststore must not stop either, because it may not return.
"""

from collections.abc import Iterator, Set
from typing import Final

from quorate.admin.client.quorum_health import QuorumView, ReplicaState
from quorate.admin.client.voter_fitness import VoterFitness, voters_with
from quorate.admin.text.wording import node_names
from quorate.procedures.health.stop_rules import Obstacle, possible_successors
from quorate.server.conditions import Condition, ConditionKind

_OVERRIDE: Final = "In an emergency, add --ignore-certificates"


def certificate_obstacles(
    quorum: QuorumView, stopping: Set[int], heard: Set[int], reported: Set[Condition]
) -> Iterator[Obstacle]:
    """Yields the obstacles to stopping these voters, by the conditions that the leader has `reported` last."""
    down = {voter.id for voter in quorum.voters if voter.state is ReplicaState.DOWN}
    running = {id for id in stopping if id not in down}
    if refusing := _having(ConditionKind.REFUSED_STORES, running, reported):
        # It is not lasting, so that --wait outlasts a rotation that writes two files one after the other.
        yield Obstacle(
            f"{node_names('controller', refusing)} refused a changed keystore or truststore, "
            "which a restart would load",
            "first correct these files. `quorate cluster health` has the reason. If they only need a password from "
            "a variable that the restart changes, or in an emergency, add --ignore-certificates",
            voters=refusing,
        )
    if holders := _having(ConditionKind.KEEPS_NEEDED_CERTIFICATE, running, reported):
        yield Obstacle(
            f"a broker needs the former certificate, which {node_names('controller', holders)} would lose",
            "first add the new CA to the truststore of each broker that `quorate cluster health` names, and restart "
            f"that broker. {_OVERRIDE}",
            is_lasting=True,
            voters=holders,
        )
    elif unchecked := _having(ConditionKind.CERTIFICATES_UNCHECKED, running, reported):
        yield _unchecked(unchecked)
    elif quorum.leader_id in stopping:
        successors = possible_successors(quorum, stopping, heard - quorum.unreachable_voters)
        yield from _successor_obstacles(quorum, stopping, successors, reported)


def _successor_obstacles(
    quorum: QuorumView, stopping: Set[int], successors: Set[int], reported: Set[Condition]
) -> Iterator[Obstacle]:
    """One good successor is enough, because a leader that the brokers do not reach hands over before it fences them."""
    rejecting = _having(ConditionKind.REJECTS_BROKERS, successors, reported)
    unchecked = _having(ConditionKind.CERTIFICATES_UNCHECKED, successors - rejecting, reported)
    untried = _having(ConditionKind.UNTRIED, successors - rejecting, reported)
    others = successors - rejecting - unchecked - untried
    if others == successors or others - voters_with(quorum, VoterFitness.UNKNOWN):
        return
    # A voter that is down or lagging may yet become a good successor.
    is_lasting = len(quorum.voters) == len(successors | stopping | voters_with(quorum, VoterFitness.UNFIT))
    if unchecked or others:
        yield _unchecked(unchecked | others)
    elif untried:
        yield Obstacle(
            f"the brokers are not known to trust the CA of {node_names('voter', untried)}",
            f"try it while the leader still runs, with `quorate quorum move-leader {min(untried)} --wait`. {_OVERRIDE}",
            is_certain=False,
            is_lasting=is_lasting,
            voters=untried,
        )
    else:
        yield Obstacle(
            f"only {node_names('voter', rejecting)} could lead next, and new connections would fail there because of "
            "certificates or credentials",
            f"first correct what `quorate cluster health` reports. {_OVERRIDE}",
            is_lasting=is_lasting,
            voters=rejecting,
        )


def _having(kind: ConditionKind, voters: Set[int], reported: Set[Condition]) -> set[int]:
    return {id for id in voters if Condition(kind, id) in reported}


def _unchecked(voters: Set[int]) -> Obstacle:
    return Obstacle(
        f"the leader has not compared the certificates of {node_names('voter', voters)} with the brokers' yet",
        f"repeat the command, or add --wait. If this lasts, run `quorate cluster health`. {_OVERRIDE}",
        is_certain=False,
        voters=voters,
    )
