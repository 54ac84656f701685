"""The kinds of simulated worlds, by name."""

from collections.abc import Callable, Mapping
from typing import Final

from quorate.lab.sim import minority, options
from quorate.lab.sim.failover.worlds import draw_failover
from quorate.lab.sim.mixed.worlds import draw_drift, draw_mixed
from quorate.lab.sim.options import WorldOptions

KINDS: Final[Mapping[str, Callable[[int], WorldOptions]]] = {
    "any": options.draw,
    "plain": options.draw_plain,
    "bare": options.draw_bare,
    "narrow": options.draw_narrow,
    "single": options.draw_single,
    "whole": options.draw_whole,
    "changing": options.draw_changing,
    "moving": options.draw_moving,
    "eligible": options.draw_eligible,
    "steady": options.steady_brokers,
    "failover": draw_failover,
    "ensemble": options.draw_ensemble,
    "overload": options.draw_overload,
    "minority": minority.draw_minority,
    "mixed": draw_mixed,
    "drift": draw_drift,
}
"""The option generators that `--kind` selects. The default is "any"."""
