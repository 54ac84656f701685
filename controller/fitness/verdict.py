"""Judges a voter's settings by those of the other voters (pure).

A voter is unfit if it would allow what another voter denies, or lock out a broker that another one serves. Kafka's
voters cannot stand aside, so each of them is a measure. Among Quorate's, each side of a difference may be the mistake,
or a step of a rolling change. So the majority is the measure there, with two exceptions:

- Voters that have given up the ACLs are unfit until all have.
- An *unchanged* voter, whose file all voters once agreed with, may be the last that admits the brokers. It stays fit,
  unless it lacks a protection or a listener that the majority has gained.
"""

from collections.abc import Mapping

import attrs

from quorate.controller.mixed.compared_settings import ComparedSettings
from quorate.controller.mixed.findings import MixedFinding, worst_first
from quorate.controller.mixed.protections import LOST_PROTECTION
from quorate.controller.mixed.settings_check import settings_findings


@attrs.frozen
class Verdict:
    """The differences by which a voter could do harm. They only warn unless it `is_unfit`."""

    harms: tuple[MixedFinding, ...] = ()
    is_unfit: bool = False


@attrs.frozen
class KnownVoters:
    """What the voters have last said of themselves. One that falls silent stays here."""

    settings: Mapping[int, ComparedSettings]
    majority: int

    def verdict_on(self, voter_id: int, *, is_unchanged: bool) -> Verdict:
        harms = self._harms(voter_id, *self.settings)
        if not harms:
            return Verdict()
        if any(other.is_kafka and self._harms(voter_id, id) for id, other in self.settings.items()):
            return Verdict(harms, is_unfit=True)
        if is_unchanged and (self._is_with_majority(voter_id) or not any(map(_is_lack, harms))):
            return Verdict(harms)
        return Verdict(harms, is_unfit=self._rank(voter_id) > min(map(self._rank, self.settings)))

    def _rank(self, voter_id: int) -> tuple[bool, bool, bool]:
        """The voters of the lowest rank serve, so one always does. Without a majority, the stricter ones do."""
        harms = () if self.settings[voter_id].is_kafka else self._harms(voter_id, *self.settings)
        is_outvoted = bool(harms) and not self._is_with_majority(voter_id)
        allows_more = any(harm.allows_more for harm in harms)
        return any(map(_gives_up_acls, harms)), is_outvoted, is_outvoted and allows_more

    def _is_with_majority(self, voter_id: int) -> bool:
        return sum(not self._harms(voter_id, other) for other in self.settings) >= self.majority

    def _harms(self, voter_id: int, *other_ids: int) -> tuple[MixedFinding, ...]:
        others = [self.settings[other] for other in other_ids if other != voter_id]
        findings = settings_findings(self.settings[voter_id], others)
        return tuple(worst_first(one for one in findings if one.severity.forbids(voting=True)))


def _gives_up_acls(harm: MixedFinding) -> bool:
    return harm.code == "authorizer" and harm.allows_more


def _is_lack(harm: MixedFinding) -> bool:
    return _gives_up_acls(harm) or harm.code in (LOST_PROTECTION, "listener-name")
