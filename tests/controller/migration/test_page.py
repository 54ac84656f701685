"""docs/migration.md has the advice of `migrate status` for each state in which the operator must act."""

from quorate.controller.migration.states import DriverState
from quorate.controller.migration.status import WHAT_TO_DO
from tools.pages.migration import states

END_BY_THEMSELVES = {
    DriverState.CHECK_TREE,
    DriverState.ZK_MIGRATION,
    DriverState.SYNC_KRAFT_TO_ZK,
    DriverState.ROLLBACK_HAND_BACK,
}


def test_page_lists_every_state_that_does_not_end_by_itself() -> None:
    rows = set(states())
    listed = {state for state, advice in WHAT_TO_DO.items() if f"| `{state}` | {advice} |" in rows}

    assert listed == set(DriverState) - END_BY_THEMSELVES
