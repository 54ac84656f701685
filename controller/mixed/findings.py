"""Finds the conditions in the metadata log that prevent Quorate and Apache Kafka controllers from sharing a quorum, and
defines the type and the severities of such incompatibilities (pure).

`settings_check` compares their settings. The commands that check a controller and the running node use both.
"""

import enum
from collections.abc import Iterable, Iterator
from typing import Any, Final

import attrs

from quorate.controller.handlers.eligible_leaders import (
    NO_MIN_ISR,
    NO_MIN_ISR_RISK,
    STORE_MIN_ISR,
    lacks_min_isr,
)
from quorate.controller.wording import listed, one_line
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import MigrationState
from quorate.metadata.records.features import METADATA_VERSION, SUPPORTED, describe_level

_UNFINISHED_MIGRATION: Final = (MigrationState.PRE_MIGRATION, MigrationState.MIGRATION)
COMBINED_MODE_REMEDY: Final = (
    "give the controller an unused id and its own address (--node-id and --address). Before it can vote, a static "
    "quorum needs Kafka 4.1 or newer and the upgrade to kraft.version 1, which cannot be undone. See "
    "docs/combined-mode.md"
)


class VoterSeverity(enum.StrEnum):
    """What a finding means for the controller, the worst first."""

    REFUSED = "refused"
    """The controller can be neither a standby nor a voter."""
    NO_VOTE = "no-vote"
    """The controller can be a standby, but must not vote."""
    WARNING = "warning"
    """The controller may vote, but the cluster behaves differently while it leads."""
    UNKNOWN = "unknown"
    """The check could not be completed, for example because a value is hidden."""

    def forbids(self, *, voting: bool) -> bool:
        """Tells whether it rules out a voter, or a standby."""
        return self is VoterSeverity.REFUSED or (voting and self is VoterSeverity.NO_VOTE)


@attrs.frozen
class Incompatibility:
    """A problem that limits a controller's role in a quorum, with its reason and remedy. No text contains a secret."""

    code: str
    severity: VoterSeverity
    what: str
    why: str = attrs.field(kw_only=True)
    remedy: str = attrs.field(kw_only=True)
    allows_more: bool = attrs.field(kw_only=True, default=False, eq=False)
    """Whether the controller may allow what the other one denies. This field is not serialized."""

    def document(self) -> dict[str, Any]:
        return {
            "code": self.code,
            "severity": self.severity.value,
            "what": self.what,
            "why": self.why,
            "what_to_do": self.remedy,
        }

    @classmethod
    def from_document(cls, document: dict[str, Any]) -> Incompatibility:
        """Reads a finding of any release. A severity that this release does not know counts as `UNKNOWN`."""
        is_known = document["severity"] in VoterSeverity
        severity = VoterSeverity(document["severity"]) if is_known else VoterSeverity.UNKNOWN
        return cls(
            document["code"], severity, document["what"], why=document["why"], remedy=document["what_to_do"]
        )

    def __str__(self) -> str:
        return f"{self.what} Why it matters: {self.why}. What to do: {self.remedy}."


def worst_first(findings: Iterable[Incompatibility]) -> list[Incompatibility]:
    """Returns each finding once, ordered by severity."""
    order = list(VoterSeverity)
    return sorted(dict.fromkeys(findings), key=lambda finding: order.index(finding.severity))


def static_voters() -> Incompatibility:
    return Incompatibility(
        "static-voters",
        VoterSeverity.NO_VOTE,
        "The quorum has static voters (kraft.version 0).",
        why="controller.quorum.voters fixes its voters, so none can be added",
        remedy="to vote, take over a Kafka voter with its node.id and address (docs/mixed-quorum.md). A standby needs "
        "only a node.id and an address that no voter has",
    )


def recovered_quorum() -> Incompatibility:
    return Incompatibility(
        "recovery-id",
        VoterSeverity.NO_VOTE,
        "The quorum was recovered or restored, and has a recovery id.",
        why="Kafka controllers do not know that id, and reject the requests of a node that has one",
        remedy="stop all controllers, and convert the log with `quorate storage export-kraft`",
    )


def denied_voters(node_id: int, who: str) -> Incompatibility:
    return Incompatibility(
        "denies-voters",
        VoterSeverity.NO_VOTE,
        f"Controller {node_id} denies the requests of {who}.",
        why="it can neither vote nor lead, so the quorum survives one failure less than it seems to",
        remedy="give it the super.users of the Kafka controllers, and restart it",
    )


def unreadable_log(problem: str) -> Incompatibility:
    return Incompatibility(
        "unreadable-record",
        VoterSeverity.REFUSED,
        f"Quorate cannot replay the log: {one_line(problem).rstrip('.')}.",
        why="a voter would exit at that record, and a standby only copies what follows it",
        remedy="use a release of Quorate that knows this release of Kafka",
    )


def image_findings(image: MetadataImage, node_id: int) -> Iterator[Incompatibility]:
    """Checks the cluster's metadata on behalf of the Quorate controller with this id."""
    for feature, level in sorted(image.features.levels.items()):
        if level > 0 and level not in SUPPORTED.get(feature, ()):
            yield _unsupported_level(feature, level)
    if not image.features.levels:  # a log from before Kafka 3.3 has no feature records
        yield _unsupported_level(METADATA_VERSION, image.features.metadata_version)
    if image.migration in _UNFINISHED_MIGRATION:
        yield Incompatibility(
            "zookeeper-migration",
            VoterSeverity.NO_VOTE,
            "The migration from ZooKeeper is not finalized.",
            why="a leader of the other kind would not continue it, and ZooKeeper's copy would fall behind",
            remedy="finalize the migration with the controllers that began it",
        )
    lightweight = sorted(broker.id for broker in image.cluster.brokers.values() if broker.is_lightweight)
    if lightweight:
        yield Incompatibility(
            "lightweight-brokers",
            VoterSeverity.NO_VOTE,
            f"Lightweight brokers are registered: {listed(lightweight)}.",
            why="they cannot follow a Kafka leader",
            remedy="stop them, and remove each with `quorate brokers unregister`",
        )
    if lacks_min_isr(image):
        what = f"{NO_MIN_ISR.capitalize()}."
        yield Incompatibility(
            "min-isr", VoterSeverity.WARNING, what, why=NO_MIN_ISR_RISK, remedy=STORE_MIN_ISR
        )
    if image.cluster.broker(node_id) is not None:
        yield broker_id(node_id)


def broker_id(node_id: int) -> Incompatibility:
    return Incompatibility(
        "broker-id",
        VoterSeverity.REFUSED,
        f"A broker has the node.id {node_id}.",
        why="a Quorate controller cannot share an id with a broker, so it cannot take over a node in combined mode",
        remedy=COMBINED_MODE_REMEDY,
    )


def _unsupported_level(feature: str, level: int) -> Incompatibility:
    supported = SUPPORTED.get(feature)
    remedy = "use a release of Quorate that supports it"
    if supported is None:
        why = "Quorate does not know this feature, so as the leader it would not keep its rules"
    else:
        why = f"Quorate leads only at levels {supported.lowest} to {supported.highest}"
        if level < supported.lowest:
            remedy = f"run `quorate features upgrade --feature {feature}={supported.lowest}`"
            if feature == METADATA_VERSION:
                remedy += ", which cannot be undone"
    what = (
        f"{one_line(feature)} is at level {describe_level(level) if feature == METADATA_VERSION else level}."
    )
    return Incompatibility("feature-level", VoterSeverity.NO_VOTE, what, why=why, remedy=remedy)
