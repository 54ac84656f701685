"""Runs one history, and reports its result."""

import collections
import contextlib
import gc
import pathlib
import random
import shutil
import sys
import tempfile
import textwrap
import time
import traceback
from collections.abc import MutableMapping
from typing import Any

import attrs
import structlog
import trio

from quorate.network.background import background_tasks
from quorate.network.ports import HeldPorts
from tests.e2e.operator_steps import planted_bugs
from tests.e2e.operator_steps.checks import Operator, Violation
from tests.e2e.operator_steps.cluster import Cluster
from tests.e2e.operator_steps.one_process import brokers_as_limited_as_kafkas, sharing_one_process
from tests.e2e.operator_steps.simulated_time import RealTime, SimulatedTime, without_fsync
from tests.e2e.operator_steps.steps import History
from tests.rigs import jvms

LOG = "history.log"


@attrs.define
class Result:
    """What a history has checked, and the first violation."""

    counts: collections.Counter[str] = attrs.Factory(collections.Counter)
    rule: str | None = None
    failure: str | None = None
    cpu_s: float = 0.0
    duration_s: float = 0.0
    """By the cluster's clock."""


def run_and_report(history: History, *, kafka: str | None, bug: str | None) -> Result:
    """Runs a history in a temporary directory, which it keeps after a failure, and prints the result."""
    gc.set_threshold(50_000, 20, 20)
    directory = pathlib.Path(tempfile.mkdtemp(prefix=f"quorate-operator-{history.seed}-"))
    try:
        result = run_history(history, directory, kafka=kafka, bug=bug)
    except Exception:  # noqa: BLE001 - the other histories go on
        result = Result(failure=traceback.format_exc())
    text = (
        f"seed {history.seed} {'FAILED' if result.failure else 'passed'}: {'; '.join(history.sequences)} "
        f"({len(history.steps)} steps, {result.duration_s:.0f} s, {result.cpu_s:.1f} s of CPU in this process)\n"
    )
    if result.failure:
        text += textwrap.indent(f"{result.failure.strip()}\nits files are kept in {directory}\n", "  ")
    else:
        shutil.rmtree(directory)
    sys.stdout.write(text)
    sys.stdout.flush()
    return result


def run_history(
    history: History, directory: pathlib.Path, *, kafka: str | None = None, bug: str | None = None
) -> Result:
    """Runs on simulated time, unless the brokers are Kafka's. `LOG` gets the steps and the lines of Quorate's nodes."""
    result, clock, began_s = Result(), RealTime() if kafka else SimulatedTime(), time.process_time()

    def stamp(_logger: object, _level: str, entry: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        return {**entry, "at": clock.clock.current_time() if clock.clock else time.time()}

    with (
        structlog.testing.capture_logs([structlog.contextvars.merge_contextvars, stamp]) as entries,
        HeldPorts() as ports,
        clock.installed(),
        without_fsync(),
        sharing_one_process(random.Random(history.seed)),
        brokers_as_limited_as_kafkas(),
        planted_bugs.BUGS[bug]() if bug else contextlib.nullcontext(),
    ):
        cluster = Cluster(history, directory, clock, ports, kafka)
        try:
            with cluster.observed():
                trio.run(_run, history, cluster, result, clock=clock.clock)
        finally:
            (directory / LOG).write_text("".join(map(_line, entries)))
            gc.unfreeze()  # each start freezes all objects, and those of stopped nodes would stay
    bugs = [entry for entry in entries if entry.get("exc_info")]
    if bugs and result.failure is None:
        result.rule, result.failure = "no node logs a bug", _line(bugs[0])
    result.cpu_s = time.process_time() - began_s
    return result


async def _run(history: History, cluster: Cluster, result: Result) -> None:
    operator, began_s = Operator(cluster, result.counts), trio.current_time()
    async with background_tasks() as nursery:
        await cluster.format(nursery)
        try:
            await operator.start_cluster()
            await operator.follow(history)
        except Violation as violation:
            result.rule, result.failure = violation.rule, str(violation)
        finally:
            result.duration_s = trio.current_time() - began_s
            with trio.CancelScope(shield=True):
                for host in cluster.hosts.values():
                    await cluster.kill(host)
    if cluster.kafka and result.failure is None:
        await jvms.share_classes(cluster.kafka, cluster.brokers[0].home)


def _line(entry: MutableMapping[str, Any]) -> str:
    fields = dict(entry)
    head = f"{fields.pop('at', 0):.2f} {fields.pop('who', 'operator')} {fields.pop('log_level')} {fields.pop('event')}"
    error = fields.pop("exc_info", None)
    stack = "".join(traceback.format_exception(error)) if isinstance(error, BaseException) else ""
    return " ".join([head, *(f"{name}={value}" for name, value in fields.items())]) + f"\n{stack}"
