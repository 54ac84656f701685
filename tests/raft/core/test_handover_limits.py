"""The exact limits of automatic handovers: backoffs, head starts, drains, and the conditions of a resignation."""

import pytest

from quorate.raft.core.events import TimePassed
from quorate.raft.core.safeguards import handover
from tests.paper.rig import CoreRig


def test_each_handover_to_a_voter_lengthens_its_backoff():
    rig, delays_ms = CoreRig(), []
    for _ in range(5):
        handover.back_off(rig.core, 3, 7_000)
        delays_ms.append(rig.core.handover.backoffs[3].until_ms - 7_000)

    assert delays_ms == [0, 10_000, 60_000, 300_000, 300_000]


def test_a_node_that_is_no_voter_gets_no_backoff():
    rig = CoreRig()
    handover.back_off(rig.core, 4, rig.now_ms)

    assert rig.core.handover.backoffs == {}


@pytest.mark.parametrize(("later_ms", "is_kept"), [(599_999, True), (600_000, False)])
def test_backoffs_are_forgotten_ten_minutes_after_the_last_handover(later_ms, is_kept):
    rig = CoreRig()
    handover.back_off(rig.core, 3, rig.now_ms)
    rig.step(TimePassed(), later_ms)

    assert bool(rig.core.handover.backoffs) is is_kept
