"""Paxos (even seeds) and Multi-Paxos (odd seeds) under the faults that the simulator draws for Raft.

The invariants hold after every event. After healing, all learners must learn a value.
`python -m tests.lab.models.paxos_seeds SEED` narrates one run.
"""

import sys

from quorate.lab.models.paxos import LEARNERS, PROPOSERS, MultiPaxos, Paxos
from quorate.lab.protocols.process import DeadlineReached
from quorate.lab.run import Run
from quorate.sim.options import generate_plain
from tests.lab.models.faults import Faults


def run_seed(seed: int, *, narrate: bool = False) -> Paxos | MultiPaxos:
    world = generate_plain(seed)
    model = (MultiPaxos if seed % 2 else Paxos)(
        seed, {"nodes": world.voters, "acceptors": world.voters}, world
    )
    faults = Faults(model)
    model.narrates = narrate
    hop_ms = world.delay_ms[1] + world.flush_ms[1]
    try:
        if isinstance(model, Paxos):
            _one_value(model, faults, hop_ms)
        else:
            _log(model, faults, hop_ms)
    finally:
        for line in model.lines if narrate else ():
            sys.stdout.write(f"{line.at_ms:>6} {line.node} {line.text}\n")
    return model


def _one_value(model: Paxos, faults: Faults, hop_ms: int) -> None:
    rng = model.rng
    faults.every(
        rng.choice([hop_ms, 3 * hop_ms, 1000]), lambda: faults.request("write", rng.choice(PROPOSERS))
    )
    faults.run(events=120)
    faults.request("write", "P1")
    Run(model).until(lambda: all(model.host(name).process.learner.chosen for name in LEARNERS))
    assert set(model.learned.values()) == {model.invariants.chosen[0]}


def _log(model: MultiPaxos, faults: Faults, hop_ms: int) -> None:
    def write() -> None:
        for name in model.leaders():
            faults.request("write", name)

    rng, run = model.rng, Run(model)
    faults.every(rng.choice([hop_ms, model.world.propose_every_ms, 500]), write)
    # Timeouts that come too early, as on a bad clock, make leaders compete.
    faults.every(
        rng.choice([None, 2 * hop_ms, 1000]),
        lambda: model.deliver(rng.choice(model.hosts), DeadlineReached()),
    )
    faults.run(events=400)
    run.wait(3000)
    run.until(lambda: len(model.leaders()) == 1)
    run.click("write", *model.leaders(), value="last")
    run.until(lambda: "last" in model.acknowledged)
    run.until(lambda: all(host.process.learner.end == len(model.invariants.chosen) for host in model.hosts))
    first, *others = map(model.applied, model.hosts)
    assert all(log == first for log in others)
    assert set(model.acknowledged) <= set(first)


if __name__ == "__main__":
    run_seed(int(sys.argv[1]), narrate=True)
