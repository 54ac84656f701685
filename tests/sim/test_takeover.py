"""Controllers that replay slowly after a restart."""

import pytest

from quorate.raft.core.safeguards import handover
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.rigs.sizes import size

SEEDS = range(12)
REPLAY_MS = 8_000


def takeover_ms(seed: int) -> int:
    """From the leader's crash to the next active controller, just after a restart of one standby."""
    world = World(seed, WorldOptions(brokers=1, clients=1, think_ms=300, propose_every_ms=None))
    world.run_until(1500)
    leader = world.leader()
    assert leader is not None
    slow = next(node for node in world.nodes[:3] if node is not leader)
    slow.crash()
    slow.replay_ms = REPLAY_MS
    slow.start()
    world.run_until(2000)
    leader.crash()
    before = world.marks["controller becomes active"]
    return world.run_while(lambda: world.marks["controller becomes active"] == before, 30_000, "takeover")


@pytest.mark.slow
@pytest.mark.parametrize("without", [None, "replay_delay_ms", "_is_successor"])
def test_either_takeover_rule_lets_a_caught_up_controller_lead(
    without: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    if without is not None:
        monkeypatch.setattr(handover, without, lambda *_: 0)

    assert max(map(takeover_ms, SEEDS)) < 1000


def test_without_both_takeover_rules_the_cluster_waits_for_the_replay(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(handover, "replay_delay_ms", lambda *_: 0)
    monkeypatch.setattr(handover, "_is_successor", lambda *_: False)

    assert any(takeover_ms(seed) > REPLAY_MS - 1000 for seed in SEEDS)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(size(1, full=4)))
def test_the_invariants_hold_if_all_controllers_replay_slowly(seed: int) -> None:
    world = World(
        seed, WorldOptions(brokers=1, clients=2, propose_every_ms=None, crash_every_ms=1500, crash_all=0.3)
    )
    for number, node in enumerate(world.nodes[:3], 1):
        node.replay_ms = 700 * number

    assert world.run().violation is None
