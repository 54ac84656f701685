"""Defines and formats the risks that a quorum recovery asks the operator to confirm, such as truncated replicas or
lost brokers. It also summarizes the accepted ones for the metadata log (pure).
"""

import enum
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.controller.wording import listed

SILENT_HOST_DELAY: Final = (
    "Brokers wait up to 30 s per attempt at a silent address, "
    "and can need two minutes to find the new controller."
)


class RemarkKind(enum.Enum):
    """A section of the report. The value is its heading, and the most harmful ones come first."""

    OLD_INVENTORY = "These inventories are OLD. If such a broker has served since, inspect it again:"
    NEWER_LOG = (
        "These have a newer metadata log. Name it to `quorate storage recover`, unless you mean to go back:"
    )
    CONTROLLER_ADDRESS = "The brokers may not know these controller addresses, because no old voter had them:"
    BROKER_FILE = (
        "The configurations of these brokers do not list every new controller. "
        "CHANGE them before their next start:"
    )
    NO_COMPLETE_REPLICA = (
        "These partitions have no complete replica, so their newest messages may be LOST. If the missing disk can be "
        "saved, mount it and inspect its broker again, or name that broker with --absent-broker:"
    )
    MISSING_DISK = (
        "These had a replica on a disk that is missing. Messages that only it got after this copy are LOST:"
    )
    EARLIER_RISK = "This copy is the result of an earlier attempt, whose risks remain:"
    NEWER_CONFIG = "These configs were different in a newer log. Set those again that you want to keep:"
    REJECTED_CONFIGS = (
        "These brokers will REJECT all their dynamic configs, and apply their static retention. Before you "
        "start them, make the dynamic and static values agree:"
    )
    RETENTION = (
        "These topics get UNLIMITED retention, because the limit may be outdated, and would delete messages within a "
        "day. Set it again before the disks fill up:"
    )
    COMPACTION = (
        "Compaction of these topics is SUSPENDED by an unlimited lag, because their cleanup.policy may be outdated. "
        "Check the policy, and then set the lag again:"
    )
    ON_NO_DISK = "These are on no disk, and start EMPTY. Delete the topics that had been deleted:"
    SET_ASIDE = "These directories are not served. Kafka keeps a stray's files:"
    TRUNCATED = (
        "These replicas have messages of an older epoch that their leader lacks, and will be TRUNCATED. "
        "Keep a copy:"
    )
    LOST_BROKER = "Lost brokers leave their ISRs. Messages that only they had are lost:"
    FORMER_ISR = (
        "These had a lost leader, so their former ISR is TRUSTED. If its last change is in no log, the messages "
        "since then are lost. A recovery with inventories would compare the disks instead:"
    )
    ABSENT_BROKER = (
        "Absent brokers keep their replicas. If one has become a leader after this copy ends, the messages that only "
        "it has acknowledged can be LOST:"
    )
    WAITS = "These partitions stay OFFLINE until an absent broker returns, or is given up:"
    LEADER_ALONE = (
        "The brokers keep running. For a moment each leader is alone in its ISR, until it has added its "
        "followers again:"
    )
    SILENT_HOST = (
        "Producers STALL if an old controller's host is silent, because brokers need the new one to expand an ISR.\n"
        f"{SILENT_HOST_DELAY}\n"
        "Avoid that before you start the new controller (docs/recovery.md#a-silent-host):"
    )
    THROTTLE = "Replication is throttled, which also slows followers that rejoin an ISR. Raise these rates if they lag:"
    TAKEN_BACK = "These exist only on the disks, and are restored. Configs of whole topics are GUESSED:"
    MOVED = "These partitions are assigned to the brokers that hold them:"


_RISKS: Final = {
    RemarkKind.NO_COMPLETE_REPLICA: "No complete replica was found of {}.",
    RemarkKind.MISSING_DISK: "A missing disk may have had the newest messages of {}.",
    RemarkKind.ON_NO_DISK: "Partitions of {} were on no disk, and started empty.",
    RemarkKind.SET_ASIDE: "Directories of {} are not served.",
    RemarkKind.TRUNCATED: "Replicas of {} were cut.",
    RemarkKind.LOST_BROKER: "Messages that only a lost broker had are lost: {}.",
    RemarkKind.FORMER_ISR: "The former ISR of {} was trusted.",
    RemarkKind.TAKEN_BACK: "The disks alone knew of {}, so configs may be guessed.",
    RemarkKind.RETENTION: "The retention of {} was made unlimited.",
    RemarkKind.COMPACTION: "The compaction of {} was suspended.",
}
"""The risks that the log stores for `quorum check-recovery`.

None depends on the time if there are several voters, because all must restore the same bytes.
"""

ACCEPTED_MESSAGE_LOSS: Final = (
    "The brokers' disks were not compared, so any partition may have lost messages."
)
_UNCOMPARED_DISKS: Final = (
    "The recovery had neither inventories nor --brokers-running, so it cannot rule out lost messages."
)
"""A warning that releases up to 0.8.0 stored. Such a recovery is now refused."""
_UNCLEAN_RETURN: Final = "leads again without proof of a clean shutdown"
"""A warning that release 0.5.0 stored among the accepted risks, although the operator was never asked."""


def is_accepted(risk: str) -> bool:
    """Tells whether the operator has chosen a stored risk. The others are only warnings."""
    return risk != _UNCOMPARED_DISKS and _UNCLEAN_RETURN not in risk


@attrs.frozen
class RecoveryRisk:
    """One risk or side effect that a recovery's report asks the operator to confirm."""

    kind: RemarkKind
    subject: str
    """What the remark is about, such as a topic, a partition or a broker."""
    text: str

    def document(self) -> dict[str, str]:
        return {"kind": self.kind.name.lower(), "subject": self.subject, "text": self.text}


def remark_lines(remarks: Sequence[RecoveryRisk]) -> list[str]:
    """Lists every remark, because the operator confirms them all."""
    lines: list[str] = []
    for kind in RemarkKind:
        if entries := [f"  {remark.subject}: {remark.text}" for remark in remarks if remark.kind is kind]:
            lines += ["", *kind.value.splitlines(), *entries]
    return lines


def accepted_risks(remarks: Sequence[RecoveryRisk]) -> list[str]:
    """Returns one sentence of bounded length for each kind of loss."""
    risks = []
    for kind, sentence in _RISKS.items():
        if subjects := sorted({remark.subject for remark in remarks if remark.kind is kind}):
            risks.append(sentence.format(listed(subjects)))
    return risks


def partitions_text(indexes: Sequence[int]) -> str:
    """Names ascending numbers in ranges, such as "partitions 0-2, 5"."""
    index_set = set(indexes)
    firsts = [index for index in indexes if index - 1 not in index_set]
    lasts = [index for index in indexes if index + 1 not in index_set]
    ranges = [
        str(first) if first == last else f"{first}-{last}" for first, last in zip(firsts, lasts, strict=True)
    ]
    return f"{'partition' if len(indexes) == 1 else 'partitions'} {', '.join(ranges)}"
