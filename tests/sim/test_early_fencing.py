"""The simulator and the controller model run early fencing, and both notice if one of its checks is removed."""

from collections import Counter

import pytest

from quorate.controller.engine.early_fencing import detector, evidence, isr_check, proof
from quorate.sim.failover.worlds import generate_failover
from quorate.sim.world import World
from tests.controller.model import histories
from tests.controller.model.planted_bugs import Bug
from tests.rigs.sizes import size

pytestmark = pytest.mark.slow

SEARCHED_SEEDS = range(60)
REMOVED_CHECKS = {
    "port": (Bug(detector._all_refuse, "states.get(port) is PortState.REFUSED", "True", 3), "is alive"),
    "peer": (
        Bug(evidence.BrokerEvidence.has_fetched, "self.fetch_offset > offset", "True", 6),
        "did not outlive",
    ),
    "rebooted peer": (
        Bug(evidence.BrokerEvidence.has_fetched, "self.owns_fetch_connection", "True", 41),
        "did not outlive",
    ),
    "ISR": (Bug(isr_check.is_too_small, "len({*isr, *adding}) < replica_count", "False", 1), "leaves only"),
    "proof": (Bug(evidence.BrokerEvidence.on_heartbeat, "self.assumes_no_proxy", "True", 3), "is alive"),
    "connection of the registration": (
        Bug(proof.RegistrationProbes.release, "not pending.connected()", "False", 9),
        "although a proxy holds",
    ),
    "recheck": (
        Bug(evidence.BrokerEvidence.needs_recheck, "bool(self.accepted_ms)", "False", 5),
        "state unreachable",
    ),
}
"""Each bug, with the words of the simulator's invariant that it violates."""
MODEL_SEEDS = {"port": 35, "peer": 4, "rebooted peer": 4, "ISR": 6}
"""A history of the model that shows each bug. An outdated seed only costs time."""


def test_simulated_clusters_keep_the_invariants():
    marks, seeds = Counter(), range(size(6, full=60))
    for seed in seeds:
        outcome = World(seed, generate_failover(seed)).run()
        assert outcome.violation is None, f"python -m tests.sim --kind failover --seed {seed}"
        marks += outcome.marks
    assert marks["a broker is fenced early"] > len(seeds)
    assert marks["a broker host loses power"]
    assert marks["broker fault: firewall rejects probes"]
    assert marks["broker fault: proxy restarts"]


@pytest.mark.parametrize("is_mixed", [False, True])
def test_the_controller_fences_early_exactly_when_the_model_does(is_mixed):
    marks = Counter()
    for seed in range(size(15, full=500)):
        histories.run(seed, marks, is_mixed=is_mixed, has_early_fencing=True)
    assert marks["a broker is fenced early"]
    assert marks["an early fence is withheld"]


@pytest.mark.parametrize("name", REMOVED_CHECKS)
def test_removing_a_check_fails_a_simulation(name):
    bug, words = REMOVED_CHECKS[name]
    with bug.planted():
        outcomes = (World(seed, generate_failover(seed)).run() for seed in (bug.seed, *SEARCHED_SEEDS))
        assert any(words in (outcome.violation or "") for outcome in outcomes)


@pytest.mark.parametrize("name", MODEL_SEEDS)
def test_removing_a_check_fails_a_history_of_the_model(name):
    bug, _ = REMOVED_CHECKS[name]
    with bug.planted(), pytest.raises(AssertionError, match="is fenced early"):
        [histories.run(seed, has_early_fencing=True) for seed in (MODEL_SEEDS[name], *SEARCHED_SEEDS)]
