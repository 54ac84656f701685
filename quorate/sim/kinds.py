"""Maps each value of the simulator's `--kind` option to the function that generates that kind's cluster, workload
and faults from a seed.
"""

from collections.abc import Callable, Mapping
from typing import Final

from quorate.sim import minority, options
from quorate.sim.failover.worlds import generate_failover
from quorate.sim.leader_moves import with_leader_moves
from quorate.sim.mixed.worlds import generate_drift, generate_mixed, generate_static
from quorate.sim.options import WorldOptions


def _with_operator(generate: Callable[[int], WorldOptions]) -> Callable[[int], WorldOptions]:
    return lambda seed: with_leader_moves(generate(seed), seed)


KINDS: Final[Mapping[str, Callable[[int], WorldOptions]]] = {
    "any": _with_operator(options.generate_options),
    "plain": options.generate_plain,
    "bare": options.generate_bare,
    "narrow": options.generate_narrow,
    "single": options.generate_single,
    "whole": options.generate_whole,
    "changing": options.generate_changing,
    "moving": options.generate_moving,
    "eligible": options.generate_eligible,
    "steady": options.steady_brokers,
    "failover": generate_failover,
    "ensemble": options.generate_ensemble,
    "overload": options.generate_overload,
    "minority": minority.generate_minority,
    "mixed": _with_operator(generate_mixed),
    "static": _with_operator(generate_static),
    "drift": generate_drift,
}
"""The option generators that `--kind` selects. The default is "any"."""
