"""How long writes are unavailable after the leader is killed (SIGKILL), paused (SIGSTOP) or stopped (SIGTERM)."""

import argparse
import pathlib
import random
import statistics
import time
from typing import Any, Final

import trio

from benchmarks import load, machine
from benchmarks.options import add_times
from quorate.local.cluster import Cluster, NodeProcess, running
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK, HeldPorts

_WITHIN_S: Final = 30.0
_FAILURES: Final = {"kill": NodeProcess.kill, "pause": NodeProcess.suspend, "stop": NodeProcess.terminate}


def add_options(parser: argparse.ArgumentParser) -> None:
    add_times(parser, default=20, what="the number of failures of each kind")


async def run(directory: pathlib.Path, *, times: int) -> dict[str, Any]:
    """Repeats each kind of failure. The node is restarted between two rounds."""
    results: dict[str, Any] = {"machine": machine.describe(directory), "gap_ms": {}}
    with HeldPorts() as ports:
        files = lay_out(directory / "cluster", ports, random.Random(), ClusterSpec(controllers=3, brokers=0))
    async with running(files) as cluster:
        for failure in _FAILURES:
            gaps = [await _gap_ms(cluster, failure) for _ in range(times)]
            results["gap_ms"][failure] = {
                "median": statistics.median(gaps),
                "max": max(gaps),
                "all": [round(gap) for gap in gaps],
            }
    return results


async def _gap_ms(cluster: Cluster[NodeProcess], failure: str) -> float:
    """Returns the time from the leader's failure to the next write that another controller acknowledges."""
    await cluster.ready(within_s=_WITHIN_S)
    await trio.sleep(1)  # Followers fetch again by then, so that this is no double failure.
    nodes = {Address(LOOPBACK, node.files.port): node for node in cluster.controllers}
    leader = nodes.pop(await load.find_writer(list(nodes), within_s=_WITHIN_S))
    began = time.perf_counter()
    _FAILURES[failure](leader)
    await load.find_writer(list(nodes), within_s=_WITHIN_S)
    gap_ms = (time.perf_counter() - began) * 1000
    if failure == "pause":
        leader.resume()
    else:
        await leader.wait()
        await leader.start()
    return gap_ms
