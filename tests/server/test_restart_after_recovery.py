"""A node that restarts inside its process leaves nothing of its former image."""

import gc
import random
import uuid
import weakref
from types import SimpleNamespace

import trio

from quorate.metadata.ids import NodeId
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.replica import Superseded
from quorate.server.startup import restart_after_recovery


class Node:
    """Cyclic, as a node and its state machine are."""

    def __init__(self) -> None:
        self.machine = SimpleNamespace(node=self)


async def test_the_frozen_objects_of_the_former_node_are_freed(tmp_path) -> None:
    plan = FormatPlan(
        directory=tmp_path,
        cluster_id="rL1h-Ohc1bcN9mL6TscHFQ",
        node_id=NodeId(101),
        listener="CONTROLLER",
        is_controller=False,
        quorum=Quorum.NONE,
    )
    format_directory(plan, random.Random(1))
    former, alive = [], []

    async def live(tell) -> None:
        if former:
            alive.append(former[0]())
            return
        node = Node()
        former.append(weakref.ref(node))
        gc.freeze()  # as after loading a snapshot
        raise Superseded(uuid.UUID(int=1001))

    config = SimpleNamespace(node_id=101, metadata_log_dir=tmp_path)
    await restart_after_recovery(config, live, trio.TASK_STATUS_IGNORED)

    assert alive == [None]
