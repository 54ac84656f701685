"""Rounds of `phases`: the sides take turns, each on fresh controllers."""

import contextlib
import gc
import pathlib
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs

from benchmarks import machine
from benchmarks.controllers import report
from benchmarks.controllers.clusters import Cluster
from benchmarks.controllers.phases import PHASES, possible, started
from benchmarks.controllers.quorums import Kafka, Side

_INTERRUPTED: Final = "interrupted"
GUARDED: Final = "+guardrails"
"""The suffix of the sides that run with guardrails."""


@attrs.frozen(kw_only=True)
class Plan:
    sides: Mapping[str, Side]
    phases: Sequence[str]
    settings: Mapping[str, str]
    partitions: int
    warm_up_partitions: int
    clusters: Sequence[Cluster]
    times: int
    kafka_until: str | None = None

    def phases_of(self, side: Side) -> Sequence[str]:
        """Returns the phases that a side runs. Kafka controllers do not serve Metadata."""
        if not isinstance(side, Kafka):
            return self.phases
        order = list(PHASES)
        if self.kafka_until is not None:
            order = order[: order.index(self.kafka_until) + 1]
        return [phase for phase in self.phases if phase in order and phase != "metadata"]


async def run(directory: pathlib.Path, *, plan: Plan) -> dict[str, Any]:
    """Every run, and the medians. Ctrl-C ends the benchmark with the figures so far."""
    setup = {"machine": machine.describe(directory), "partitions": plan.partitions}
    runs = []
    for name, cluster, number in _turns(plan):
        with tempfile.TemporaryDirectory(dir=directory) as own:
            runs.append(await run_side(pathlib.Path(own), plan, name, cluster, number))
        if runs[-1].get("error") == _INTERRUPTED:
            break
    # The tables have the ratios of the side that comes first.
    by_side = [row for name in plan.sides for row in runs if row["side"] == name]
    return setup | {"runs": runs, "medians": report.medians(by_side)}


def _turns(plan: Plan) -> Iterator[tuple[str, Cluster, int]]:
    """Yields (side, cluster, round). Every second round has the sides in reverse, so that a drift cancels out."""
    names = list(plan.sides)
    for number in range(1, plan.times + 1):
        for cluster in plan.clusters:
            for name in names:
                yield name, cluster, number
        names.reverse()


async def run_side(
    directory: pathlib.Path, plan: Plan, name: str, cluster: Cluster, number: int
) -> dict[str, Any]:
    """The figures of each phase. After a failure: those of the earlier phases, and the error."""
    row: dict[str, Any] = {
        "round": number,
        "cluster": cluster.kind,
        "brokers": cluster.brokers,
        "side": name,
        "phases": {},
    }
    label = report.label(row)
    side = plan.sides[name]
    began = time.perf_counter()
    with _measuring(row):
        async with started(side, cluster, directory, plan.settings) as clients:
            await clients.warm_up(plan.warm_up_partitions)
            await clients.add_brokers(up_to=cluster.brokers)
            leader_pid = clients.quorum.pids()[clients.controllers.leader]
            _print(f"{label}: ready after {time.perf_counter() - began:.0f} s; leader's pid {leader_pid}")
            clients.plan_topics("topic", plan.partitions)
            if name.endswith(GUARDED):
                await clients.set_guardrails()
            for phase in possible(plan.phases_of(side), cluster):
                if cluster.is_mixed and list(row["phases"]) == ["create"]:
                    await clients.mix_epochs()
                row["phases"][phase] = await clients.measure(phase)
                _print(f"{label}, {phase}: {report.line(row['phases'][phase])}")
            if name.endswith(GUARDED):
                clients.check_mark()
    _print(f"{label}: ended after {time.perf_counter() - began:.0f} s")
    return row


@contextlib.contextmanager
def _measuring(row: report.Row) -> Iterator[None]:
    """An error or Ctrl-C ends the block, and becomes the run's `error`."""
    gc.disable()  # a collection of the driver's partitions would stall its clients
    try:
        yield
    except* KeyboardInterrupt:
        row["error"] = _INTERRUPTED
    except* Exception as errors:  # noqa: BLE001  the other sides still run
        row["error"] = _first_message(errors)
        _print(f"{report.label(row)} failed:\n{''.join(traceback.format_exception(errors))}")
    finally:
        gc.enable()


def _first_message(error: BaseException) -> str:
    return (
        _first_message(error.exceptions[0])
        if isinstance(error, BaseExceptionGroup)
        else str(error) or repr(error)
    )


def _print(text: str) -> None:
    print(text, file=sys.stderr, flush=True)
