"""A sick preferred voter costs little serving time. Run with `-s` to see the shares."""

import pytest

from quorate.raft.core.roles import Follower
from quorate.raft.core.safeguards import handover
from tests.rigs.sizes import size
from tests.sim.recurring_faults import FAULTS, MAX_COST, pauses, shares

pytestmark = pytest.mark.slow
FIRST_SEED = 4
"""It has three voters, and a fault of 3.6 s in every 10 s."""


@pytest.mark.parametrize("fault", size((pauses,), full=FAULTS))
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + size(1, full=12)))
def test_preferences_cost_at_most_five_points_of_serving_time(fault, seed):
    control, drifted = shares(fault, seed)
    print(f"seed {seed}, {fault.__name__}: {control:.1f} % without preferences, {drifted:.1f} % with them")  # noqa: T201

    assert drifted >= control - MAX_COST


@pytest.mark.full
def test_a_backoff_that_the_failure_resets_costs_more(monkeypatch):
    """Restores the resets of release 0.6.0: when no preferred voter fetches, and when one has led for 4 s."""
    apply_rule = handover._apply_rule

    def apply_with_resets(core, now_ms):
        preferred, epoch_age_ms = core.handover.preferred_voters, now_ms - core.handover.stable_since_ms
        fetching = {voter.key.id for voter in handover.fit_followers(core, now_ms)}
        finds_no_successor = core.leads and epoch_age_ms >= 2_000 and not fetching & preferred
        follows_preferred = isinstance(core.role, Follower) and core.role.leader_id in preferred
        if finds_no_successor or (follows_preferred and epoch_age_ms >= 4_000):
            core.handover.backoffs.clear()
        apply_rule(core, now_ms)

    monkeypatch.setattr(handover, "_apply_rule", apply_with_resets)
    control, drifted = shares(pauses, FIRST_SEED)
    print(f"with the old resets: {control:.1f} % without preferences, {drifted:.1f} % with them")  # noqa: T201

    assert drifted < control - MAX_COST
