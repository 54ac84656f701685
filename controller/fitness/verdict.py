"""Judges a voter's settings by those of the other voters (pure).

A voter is unfit if it would allow what another voter denies, or lock out a broker that another one serves. Kafka's
voters cannot stand aside, so each of them is a measure. Among Quorate's, each side of a difference may be the mistake,
or a step of a rolling change. So the majority is the measure there, with two exceptions:

- Voters that have no authorizer for the ACLs of the log are unfit while another has one.
- An *unchanged* voter, whose file all voters once agreed with, may be the last that admits the brokers. It stays fit,
  unless it lacks a protection or a listener that the majority has gained.

The voters may know different parts of the quorum. So each reports its `Standing`, and none yields to an unfit one.
"""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.controller.mixed.compared_settings import (
    ADDRESS_OVERRIDES,
    AUTHORIZER,
    CREATION_RATE,
    OWN_LIMITS,
    PER_ADDRESS,
    ComparedSettings,
    Standing,
)
from quorate.controller.mixed.findings import MixedFinding, worst_first
from quorate.controller.mixed.protections import LOST_PROTECTION
from quorate.controller.mixed.settings_check import settings_findings

_LIMITS_OF_LOAD: Final = (PER_ADDRESS, ADDRESS_OVERRIDES, CREATION_RATE, *OWN_LIMITS)
"""They protect only the node that has them, so a laxer one harms no other."""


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
    standings: Mapping[int, Standing]
    has_acls: bool

    def verdict_on(self, voter_id: int) -> Verdict:
        harms = self._harms(voter_id, *self.settings)
        if not harms:
            return Verdict()
        if any(other.is_kafka and self._harms(voter_id, id) for id, other in self.settings.items()):
            return Verdict(harms, is_unfit=True)
        is_unchanged = self.standings.get(voter_id) is Standing.UNCHANGED
        if is_unchanged and (self._is_with_majority(voter_id) or not any(map(_is_lack, harms))):
            return Verdict(harms)
        serving = [id for id in self.settings if self.standings.get(id) is not Standing.UNFIT]
        own_rank = self._rank(voter_id)
        return Verdict(harms, is_unfit=any(self._rank(id) < own_rank for id in serving))

    def _rank(self, voter_id: int) -> tuple[bool, ...]:
        """Returns what speaks against a voter, the gravest first. Those of the lowest rank serve."""
        settings = self.settings[voter_id]
        harms = () if settings.is_kafka else self._harms(voter_id, *self.settings)
        if self.has_acls and not settings.values[AUTHORIZER] and any(map(_gives_up_acls, harms)):
            return (True,)
        if not harms or self._is_with_majority(voter_id):
            return ()
        return False, self.standings.get(voter_id) is not Standing.UNCHANGED, any(map(_is_lack, harms))

    def _is_with_majority(self, voter_id: int) -> bool:
        return sum(not self._harms(voter_id, other) for other in self.settings) >= self.majority

    def _harms(self, voter_id: int, *other_ids: int) -> tuple[MixedFinding, ...]:
        own = self.settings[voter_id]
        others = [self.settings[other] for other in other_ids if other != voter_id]
        findings = settings_findings(own, others, accepted=_LIMITS_OF_LOAD)
        findings += [finding for finding in settings_findings(own, others) if not finding.allows_more]
        return tuple(worst_first(one for one in findings if one.severity.forbids(voting=True)))


def _gives_up_acls(harm: MixedFinding) -> bool:
    return harm.code == "authorizer" and harm.allows_more


def _is_lack(harm: MixedFinding) -> bool:
    return _gives_up_acls(harm) or harm.code in (LOST_PROTECTION, "listener-name")
