"""Executes effects without a `Replica`, for tests of the core alone."""

from quorate.raft.core.effects import Effects
from quorate.raft.core.events import SnapshotInstalled
from quorate.raft.effects_executor import EffectHandler, effect_steps


def carry_out(effects: Effects, handler: EffectHandler) -> SnapshotInstalled | None:
    """Executes the effects of a step. The returned event, if any, must be the core's next one."""
    installed = None
    for step in effect_steps(effects, handler):
        if isinstance(step, SnapshotInstalled):
            installed = step
        else:
            step()
    return installed
