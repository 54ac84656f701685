"""Says which rows of docs/differences.md, or entries of `RARE_CASES` and `BOOKKEEPING`, explain a difference."""

from typing import Final

from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import effects_of
from tests.e2e.differential.rules import brokers, disks, elections, eligibility, reassignments, requests

RULES: Final = [
    rule
    for subject in (brokers, disks, elections, eligibility, reassignments, requests)
    for rule in subject.RULES
]

RARE_CASES: Final = {
    "preferred election, preferred replica not available": (
        "Kafka: may elect another replica or tidy the partition's lists, and succeeds. Quorate: "
        "PREFERRED_LEADER_NOT_AVAILABLE."
    ),
    "successors of the last leader": (
        "Kafka: there are none: a last leader that returns with an empty disk is elected. Quorate: a replica "
        "that lost its eligibility with a directory takes that leader's place. Kafka nodes get only the first "
        "last known replica, so a Kafka controller elects the last leader."
    ),
    "eligible or last known replica that a reassignment removes": (
        "Kafka: stays in its list. Trying to elect it fails the whole operation, such as the unfencing of any "
        "broker. Quorate: leaves its list."
    ),
    "leaderless partition whose replica gets an online directory": (
        "Kafka: that replica leads at a later election, such as when any broker is unfenced. Quorate: it "
        "leads at once."
    ),
    "replica that its leader has added to the ISR, although its directory has failed": (
        "Kafka: stays in the ISR, where it can end or cancel a reassignment, and keeps eligible replicas from "
        "leading. Quorate: leaves the ISR with the partition's next change."
    ),
    "successor of a leader that changes the ISR in a failed directory": (
        "Both elect the same replica. Kafka: it is RECOVERING even if it was eligible, and RECOVERED even after an "
        "unclean election if the request ends the former leader's recovery. Quorate: it is RECOVERING only if it "
        "was neither in sync nor eligible."
    ),
    "inactive broker in the ISR of an offline partition, after a cancelled reassignment": (
        "Kafka: stays in the ISR, and counts for the end of a reassignment. Quorate: becomes an eligible "
        "leader replica at the partition's next change, or at a controller failover."
    ),
    "reassignment that drops a replica which is still being added": (
        "Kafka: keeps waiting for that replica. Quorate: ends without it. The replicas that the new target "
        "omits are removed sooner."
    ),
    "reassignment that replaces another one, and removes no replica": (
        "Kafka: keeps the old `removing` list, and so may lose replicas of its target. Quorate: drops that "
        "list."
    ),
    "reassignment request that names a partition twice": (
        "Kafka: writes a record for each entry, and both assume the old state. Quorate: INVALID_REQUEST for "
        "the second entry. Replicas that only the second entry names are not added or kept."
    ),
    "reassignment that an election has completed": (
        "Kafka: ends with the partition's next change or with automatic leader rebalancing, unless that "
        "change removes the elected leader from the ISR. That can remove the only live replica. Quorate: ends "
        "with the partition's next change, but not while the elected leader is away. Quorate changes some "
        "partitions that Kafka does not, so the old replicas can be removed sooner."
    ),
    "reassignment whose remaining ISR members cannot lead": (
        "Kafka: ends, which removes the live replicas and takes the partition offline. Quorate: waits until "
        "one of them can lead."
    ),
}
"""The differences in partition leadership that the manual only summarizes.

One belongs in the manual instead if Quorate can lose messages by it, or leave a partition offline that Kafka serves.
The last known replicas (`last_known_elr`) are the candidates of last resort, normally the last leader.
"""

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
