"""Names what a difference means for users, whatever has caused it."""

import enum
from typing import Final

from quorate.metadata.records import NO_LEADER
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.outcomes import EXCEPTION, RESPONSE


class Effect(enum.Enum):
    ONLY_KAFKA_LEADS = "only Kafka has a leader"
    ONLY_QUORATE_LEADS = "only Quorate has a leader"
    OTHER_LEADER = "another leader"
    ONLY_KAFKA_KEEPS = "only Kafka keeps a replica"
    ONLY_QUORATE_KEEPS = "only Quorate keeps a replica"
    REASSIGNMENT = "the reassignment"
    ISR = "the ISR"
    RECOVERY = "the recovery state"
    ELIGIBLE = "the eligible replicas"
    LAST_KNOWN = "the last known replicas"
    DIRECTORIES = "the directories"
    EPOCHS = "the epochs"
    RESPONSE = "the response"
    EXISTENCE = "whether the partition exists"
    CLUSTER = "a broker or the cluster"
    EXCEPTION = "Kafka fails"


_OF_FIELDS: Final = {
    "replicas": Effect.REASSIGNMENT,
    "adding_replicas": Effect.REASSIGNMENT,
    "removing_replicas": Effect.REASSIGNMENT,
    "isr": Effect.ISR,
    "leader_recovery_state": Effect.RECOVERY,
    "eligible_leader_replicas": Effect.ELIGIBLE,
    "last_known_elr": Effect.LAST_KNOWN,
}


def effects_of(difference: Difference) -> set[Effect]:
    """Returns the effects of the gravest rank, because those of lower ranks follow from them.

    The ranks are: the leader and the set of replicas; the other lists; directories; epochs; the response.
    """
    if isinstance(difference.subject, str):
        return {
            {RESPONSE: Effect.RESPONSE, EXCEPTION: Effect.EXCEPTION}.get(difference.subject, Effect.CLUSTER)
        }
    if ("leader" in difference.ours) != ("leader" in difference.theirs):
        return {Effect.EXISTENCE}
    fields = difference.fields
    effects = _on_leader_and_replicas(difference) or {_OF_FIELDS[name] for name in fields & _OF_FIELDS.keys()}
    if not effects and "directories" in fields:
        effects = {Effect.DIRECTORIES}
    if not effects and fields & {"leader_epoch", "partition_epoch"}:
        effects = {Effect.EPOCHS}
    return effects or {Effect.RESPONSE}


def _on_leader_and_replicas(difference: Difference) -> set[Effect]:
    ours, theirs = difference.ours, difference.theirs
    effects = set()
    if ours.get("leader") != theirs.get("leader"):
        lacking = {ours["leader"]: Effect.ONLY_KAFKA_LEADS, theirs["leader"]: Effect.ONLY_QUORATE_LEADS}
        effects.add(lacking.get(NO_LEADER, Effect.OTHER_LEADER))
    our_replicas, their_replicas = set(ours.get("replicas", ())), set(theirs.get("replicas", ()))
    if their_replicas - our_replicas:
        effects.add(Effect.ONLY_KAFKA_KEEPS)
    if our_replicas - their_replicas:
        effects.add(Effect.ONLY_QUORATE_KEEPS)
    return effects
