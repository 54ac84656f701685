"""Runs examples/replicated_counter.py as its readers do: Raft over real sockets, with nothing of Kafka's state."""

import pathlib
import runpy
import subprocess
import sys
from types import SimpleNamespace

import pytest
import trio.testing

PROGRAM = pathlib.Path(__file__).parents[2] / "examples" / "replicated_counter.py"


def story(crashed):
    return [
        "Nodes 1 and 2 have counted to 10.",
        "Node 3 has caught up to 10, from a snapshot.",
        f"Node {crashed}, the leader, has crashed.",
        *(f"Node {node_id} ends at {10 if node_id == crashed else 20}." for node_id in (1, 2, 3)),
    ]


@pytest.mark.slow
def test_counter_survives_a_failover_and_reaches_a_new_node_by_snapshot():
    done = subprocess.run(
        [sys.executable, "-W", "error", PROGRAM], capture_output=True, text=True, timeout=100, check=False
    )

    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.splitlines() in [story(crashed) for crashed in (1, 2, 3)]


async def test_client_proposes_again_if_the_leader_crashes_during_its_request(nursery):
    program = runpy.run_path(str(PROGRAM))
    cluster = program["Cluster"]()
    for node_id in (1, 2):
        cluster.nodes[node_id] = SimpleNamespace(request_turn=lambda: None)
        cluster.counters[node_id] = program["Counter"](cluster.on_turn)
    cluster.counters[1].active_epoch = 1
    nursery.start_soon(cluster.add, 1, 5)
    await trio.testing.wait_all_tasks_blocked()

    del cluster.nodes[1]
    cluster.counters[2].active_epoch = 2
    cluster.on_turn()
    await trio.testing.wait_all_tasks_blocked()

    assert list(cluster.counters[2].proposals) == [program["encode"](1, 5)]
