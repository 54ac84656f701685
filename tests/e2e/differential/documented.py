"""Says which rows of docs/differences.md, or which entries of `BOOKKEEPING`, explain a difference."""

from typing import Final

from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import effects_of
from tests.e2e.differential.rules import brokers, disks, elections, eligibility, reassignments, requests

RULES: Final = [
    rule
    for subject in (brokers, disks, elections, eligibility, reassignments, requests)
    for rule in subject.RULES
]

BOOKKEEPING: Final = {
    "order of the eligible leader replicas": (
        "Kafka: that of a hash table. Quorate: by id. A change of the order raises the partition epoch."
    ),
    "eligible leader replicas after partition 0 has lost replicas": (
        "Kafka: if that lowers `min.insync.replicas` enough, automatic leader rebalancing clears the list. "
        "Quorate: the partition's next change clears it, even within the same fence."
    ),
    "eligible leader replicas of an offline partition when the feature is disabled": (
        "Kafka: are forgotten at the partition's next change, so only an unclean election can bring the "
        "partition online. Quorate: stay until one of them leads."
    ),
    "eligible leader replicas of an online partition when the feature is disabled": (
        "Kafka: may be elected at the partition's next change, even after a crash, and is then alone in the"
        " ISR; automatic leader rebalancing also clears the list. Quorate: may be elected at the "
        "partition's next change, unless the replica has crashed or lost its disk."
    ),
    "last known leader after an election while the feature is disabled": (
        "Kafka: stays, and may be elected once the feature is enabled again, even if others have led since."
        " Quorate: is cleared, so the outdated leader is not elected automatically."
    ),
    "change of `min.insync.replicas` while the feature is disabled": (
        "Kafka: leaves the eligible and last known replicas. Quorate: clears them, as it does while the "
        "feature is enabled."
    ),
    "last ISR member of an offline partition when the feature is enabled": (
        "Kafka: becomes an eligible leader replica when it registers after a clean stop, or is "
        "unregistered. Quorate: stays in the ISR."
    ),
    "replica that is assigned to a failed directory": (
        "Kafka: the controller writes two records, so the partition epoch rises by two. If both end a "
        "reassignment, the old directory stays. Quorate: at most one record."
    ),
    "broker that is unregistered, or registers after a crash": (
        "Kafka: with eligible leader replicas, may write a change several times, which raises the epochs. "
        "Quorate: one record."
    ),
}
"""The differences that the manual only summarizes, because they change no leader, replica set or response.

They can decide a later election. "The feature" is `eligible.leader.replicas.version`.
"""


def rows_of(difference: Difference) -> list[str]:
    """Returns the subjects of the rows, or none unless their rules cover every effect of the difference."""
    effects = effects_of(difference)
    rules = [rule for rule in RULES if effects & rule.effects and rule.applies(difference)]
    is_covered = effects <= {effect for rule in rules for effect in rule.effects}
    return sorted({rule.row for rule in rules}) if is_covered else []
