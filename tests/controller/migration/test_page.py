"""docs/migration.md matches the code: the advice for each state, and the normal transitions."""

from quorate.controller.migration.states import TRANSITIONS
from quorate.controller.migration.status import WHAT_TO_DO
from tools.pages.migration import NORMAL_TRANSITIONS, diagram, states


def test_page_lists_every_state_and_draws_only_legal_transitions() -> None:
    rows, arrows = "\n".join(states()), "\n".join(diagram())
    assert all(f"| `{state}` | {words} |" in rows for state, words in WHAT_TO_DO.items())
    assert all(f"{now} --> {to}" in arrows and to in TRANSITIONS[now] for now, to in NORMAL_TRANSITIONS)
