"""Compares a voter's configuration with those of the others, and names the voters that should lead instead (pure).

A difference is a conflict if the voter would allow what the other one denies, or lock out a node that it admits.
"""

from collections.abc import Iterable, Mapping
from typing import Final

import attrs

from quorate.controller.mixed import compared_settings as keys
from quorate.controller.mixed.compared_settings import ComparedSettings
from quorate.controller.mixed.findings import Incompatibility, worst_first
from quorate.controller.mixed.settings_check import settings_findings

_LOAD_LIMITS: Final = (keys.PER_ADDRESS, keys.ADDRESS_OVERRIDES, keys.CREATION_RATE, *keys.OWN_LIMITS)
"""These settings protect only the node that has them, so a higher limit is no conflict."""


@attrs.frozen
class Drift:
    """How one voter's configuration differs from the others', and what follows for elections."""

    conflicts: tuple[Incompatibility, ...] = ()
    preferred_voters: frozenset[int] = frozenset()
    ignores_acls: bool = False
    """The voter has no authorizer, although the log has ACLs that another voter enforces."""
    drifted_voters: frozenset[int] = frozenset()
    """The voters that may yield to this one because of their own conflicts, but could serve in its place."""


def find_drift(
    own: ComparedSettings, others: Mapping[int, ComparedSettings], majority: int, *, has_acls: bool
) -> Drift:
    """Applies the rule of docs/differences.md#configuration-drift to each other voter's last known configuration."""
    conflicting = [other for other in others.values() if conflicts(own, other)]
    capable_voters = [other for other in others.values() if not (has_acls and _lacks_authorizer(other, own))]
    voters = [own, *others.values()]
    agreeing = {
        voter.node_id for voter in voters if sum(_agree(voter, other) for other in voters) >= majority
    }

    def is_preferred(other: ComparedSettings) -> bool:
        if other.is_kafka:
            return True
        if other not in capable_voters:
            return False
        if agreeing:
            return other.node_id in agreeing and own.node_id not in agreeing
        return _is_more_restrictive(other, own)

    return Drift(
        conflicts=tuple(conflicts(own, *conflicting)),
        preferred_voters=frozenset(other.node_id for other in conflicting if is_preferred(other)),
        ignores_acls=has_acls and any(_lacks_authorizer(own, other) for other in conflicting),
        drifted_voters=frozenset(
            other.node_id for other in capable_voters if not other.is_kafka and conflicts(other, own)
        ),
    )


def conflicts(own: ComparedSettings, *others: ComparedSettings) -> list[Incompatibility]:
    """Returns the conflicts of a voter with others, except those that its configuration accepts."""
    findings = settings_findings(own, others, accepted=_LOAD_LIMITS)
    findings += [finding for finding in settings_findings(own, others) if not finding.allows_more]
    return worst_first(finding for finding in findings if finding.severity.forbids(voting=True))


def lacking_super_users(own: ComparedSettings, others: Iterable[ComparedSettings]) -> list[str]:
    """Returns the other voters' super users that a voter lacks. Those of Kafka controllers are hidden."""
    theirs = ";".join(other.values[keys.SUPER_USERS] or "" for other in others)
    return sorted(keys.members(theirs, ";") - keys.members(own.values[keys.SUPER_USERS] or "", ";"))


def _agree(first: ComparedSettings, second: ComparedSettings) -> bool:
    pairs = ((first, second), (second, first))
    return first is second or not any(conflicts(own, other) for own, other in pairs if not own.is_kafka)


def _is_more_restrictive(other: ComparedSettings, own: ComparedSettings) -> bool:
    """Whether `other` is more restrictive than `own`. A missing listener does not count, because brokers may depend
    on it.
    """
    reverse = conflicts(attrs.evolve(other, values={**other.values, keys.ACCEPTED: ""}), own)
    if any(conflict.allows_more or conflict.code == "listener-name" for conflict in reverse):
        return False
    return not reverse or any(conflict.allows_more for conflict in conflicts(own, other))


def _lacks_authorizer(own: ComparedSettings, other: ComparedSettings) -> bool:
    is_accepted = keys.AUTHORIZER in own.accepted
    return own.values[keys.AUTHORIZER] == "" and other.values[keys.AUTHORIZER] != "" and not is_accepted
