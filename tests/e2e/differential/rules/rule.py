"""A rule excuses certain effects in a certain situation, and names the case of the manual that describes them."""

from collections.abc import Callable, Mapping
from typing import Final

import attrs

from quorate.metadata.records import RECOVERING
from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import Effect
from tests.e2e.differential.outcomes import Fields
from tests.e2e.differential.steps.lifecycle import EARLY_REGISTRATION, EARLY_RETURN, REGISTRATION

ELIGIBLE: Final = "eligible_leader_replicas"
LAST_KNOWN: Final = "last_known_elr"
EPOCH: Final = "partition_epoch"
HEARTBEAT: Final = "BrokerHeartbeat"
REGISTRATIONS: Final = (REGISTRATION, EARLY_REGISTRATION, EARLY_RETURN)
LISTS: Final = (Effect.ISR, Effect.RECOVERY, Effect.ELIGIBLE, Effect.LAST_KNOWN)
"""The effects on who may lead later."""

Situation = Callable[[Difference], object]


@attrs.frozen
class Rule:
    row: str
    """The first cell of the case's row in the manual, or its heading."""
    applies: Situation
    effects: frozenset[Effect]
    sentences: Mapping[Effect, str]
    """What the row says about each effect in which Kafka does better."""


class Rules(list[Rule]):
    def add(
        self, row: str, *effects: Effect, only_kafka_leads: str = "", only_kafka_keeps: str = ""
    ) -> Callable[[Situation], Situation]:
        """Makes a rule of the decorated situation. Two effects can be excused only by quoting their sentence."""
        quoted = {Effect.ONLY_KAFKA_LEADS: only_kafka_leads, Effect.ONLY_KAFKA_KEEPS: only_kafka_keeps}
        if quoted.keys() & effects:
            raise ValueError(f"The row {row!r} needs a sentence for this effect.")
        sentences = {effect: sentence for effect, sentence in quoted.items() if sentence}

        def decorate(situation: Situation) -> Situation:
            self.append(Rule(row, situation, frozenset({*effects, *sentences}), sentences))
            return situation

        return decorate


class PartitionRules(Rules):
    """Their situations can rely on a partition that existed before the event, and still does on both sides."""

    def append(self, rule: Rule) -> None:
        def applies(difference: Difference) -> object:
            exists = difference.before is not None and EPOCH in difference.ours and EPOCH in difference.theirs
            return exists and rule.applies(difference)

        super().append(attrs.evolve(rule, applies=applies))


def is_untouched(side: Fields, difference: Difference) -> bool:
    return side[EPOCH] == difference.before.partition_epoch


def extra_records_of_kafka(difference: Difference) -> int:
    return difference.theirs[EPOCH] - difference.ours[EPOCH]


def is_elected_uncleanly(side: Fields, difference: Difference) -> bool:
    before = difference.before
    is_candidate = side["leader"] in (*before.isr, *before.eligible_leader_replicas)
    return side["leader_recovery_state"] == RECOVERING and side["leader"] in side["isr"] and not is_candidate


def is_reassigning(side: Fields) -> bool:
    return bool(side["adding_replicas"] or side["removing_replicas"])


def is_offline(difference: Difference, replica: int) -> bool:
    """Tells whether the replica's directory is missing from its broker's registration after the event."""
    directory = dict(zip(difference.ours["replicas"], difference.ours["directories"], strict=True)).get(
        replica
    )
    broker = difference.image.cluster.broker(replica)
    return broker is not None and directory is not None and not broker.has_online_directory(directory)
