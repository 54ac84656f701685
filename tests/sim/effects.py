"""For planted bugs in the order of effects."""

from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import patch

from quorate.raft import replica as replica_module
from quorate.raft.core.effects import Effects
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import SnapshotInstalled
from quorate.raft.effects_executor import EffectHandler
from quorate.sim.replica import SimReplica


def executing(carry: Callable[[Effects, EffectHandler], SnapshotInstalled | None]) -> Any:
    """Replicas execute their effects by this function instead, with a chance to crash before each call to the disk."""

    def effect_steps(effects: Effects, replica: SimReplica) -> Iterator[SnapshotInstalled]:
        real = replica.write_election

        def write_election(election: ElectionState) -> None:
            replica._process.count_effect()
            real(election)

        with patch.object(replica, "write_election", write_election):
            installed = carry(effects, replica)
        if installed is not None:
            yield installed

    return patch.object(replica_module, "effect_steps", effect_steps)
