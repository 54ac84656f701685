"""Runs many histories beside one release of Kafka."""

import argparse
import pathlib
import tempfile
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import structlog

from tests.e2e.differential.controllers import kafka_jvm
from tests.e2e.differential.history import Report, drawn_step, run_history
from tests.e2e.differential.plan import draw_plan
from tests.e2e.differential.planted import planted

STEPS: Final = 250


def beside_kafka(
    release: str, seeds: Iterable[int], steps: int = STEPS, flags: Sequence[str] = ()
) -> Iterator[Report]:
    """`flags` are options for Kafka's JVM."""
    with (
        tempfile.TemporaryDirectory() as directory,
        kafka_jvm(release, pathlib.Path(directory, "kafka.log"), flags) as jvm,
    ):
        for seed in seeds:
            plan = draw_plan(seed, is_kafka_3=release.startswith("3."))
            yield run_history(plan, [drawn_step] * steps, jvm, pathlib.Path(directory, str(seed)))


def run_share(options: argparse.Namespace, flags: list[str], job: int) -> tuple[Counter[str], Counter[str]]:
    """Runs one job's histories. Returns their totals, and how often each row of the manual applied."""
    seeds = range(options.seed + job, options.seed + options.count, options.jobs)
    totals, rows = Counter(), Counter()
    # Worker threads of our controller log outside the history's file.
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    with planted(options.plant):
        for report in beside_kafka(options.kafka, seeds, options.steps, flags):
            print(*(report.events if options.trace else ()), report, sep="\n", flush=True)
            rows.update(report.rows)
            totals.update(
                comparisons=len(report.events),
                undocumented=len(report.undocumented),
                violations=len(report.violations),
                verdicts=report.verdicts,
                early=report.early_end is not None,
            )
    return totals, rows
