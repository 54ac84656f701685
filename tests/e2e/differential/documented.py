"""Says which cases of docs/differences.md and docs/partition-differences.md explain a difference."""

from typing import Final

from tests.e2e.differential.comparison import Difference
from tests.e2e.differential.effects import effects_of
from tests.e2e.differential.rules import brokers, disks, elections, eligibility, reassignments, requests

RULES: Final = [
    rule
    for subject in (brokers, disks, elections, eligibility, reassignments, requests)
    for rule in subject.RULES
]


def rows_of(difference: Difference) -> list[str]:
    """Returns the subjects of those cases, or none unless their rules cover every effect of the difference."""
    effects = effects_of(difference)
    rules = [rule for rule in RULES if effects & rule.effects and rule.applies(difference)]
    is_covered = effects <= {effect for rule in rules for effect in rule.effects}
    return sorted({rule.row for rule in rules}) if is_covered else []
