"""Starts the controllers, runs histories on them, and reports."""

import pathlib
import tempfile
from collections import Counter, deque
from collections.abc import Iterable
from typing import Final

import trio

from quorate.metadata.records.features import METADATA_VERSION
from quorate.testing import cluster
from tests.e2e.differential.comparison import Comparison, KafkaFailed
from tests.e2e.differential.documented import row_of
from tests.e2e.differential.history import History
from tests.e2e.differential.side import side_at
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.kafka.kraft import kraft_cluster

STEPS: Final = 200
_DAY_MS: Final = "86400000"
SETTINGS: Final = {
    "broker.session.timeout.ms": _DAY_MS,
    "auto.leader.rebalance.enable": "false",
    "unclean.leader.election.interval.ms": _DAY_MS,
}
"""Nothing may happen because time passes."""


def beside_kafka(seeds: Iterable[int], steps: int = STEPS) -> list[str]:
    """Prints a summary of each history, and returns the differences that the manual lacks."""
    waiting, unknown = deque(seeds), []
    settings = SETTINGS | {"controller.quorum.append.linger.ms": "0"}
    while waiting:
        with (
            tempfile.TemporaryDirectory() as directory,
            kraft_cluster(pathlib.Path(directory), VERSIONS[-1], brokers=0, settings=settings) as kafka,
            cluster(controllers=1, brokers=0, processes=True, controller_config=SETTINGS) as quorate,
        ):
            unknown += trio.run(_until_kafka_fails, quorate, kafka, waiting, steps)
    return unknown


async def _until_kafka_fails(quorate, kafka, waiting: deque[int], steps: int) -> list[str]:
    unknown, has_failed = [], False
    async with (
        side_at(quorate.bootstrap_controllers, quorate.cluster_id) as ours,
        side_at(kafka.bootstrap_controllers, kafka.cluster_id) as theirs,
    ):
        await ours.set_feature(METADATA_VERSION, theirs.image.features.metadata_version)
        while waiting and not has_failed:
            seed, comparison = waiting.popleft(), Comparison(ours, theirs)
            try:
                await History(comparison, seed).run(steps)
            except KafkaFailed as error:
                print(f"seed {seed}: Kafka's controller failed at {error}")
                has_failed = True
            unknown += _report(seed, comparison)
    return unknown


def _report(seed: int, comparison: Comparison) -> list[str]:
    rows = Counter(filter(None, map(row_of, comparison.differences)))
    unknown = [f"seed {seed}: {one}" for one in comparison.differences if row_of(one) is None]
    summary = f"seed {seed}: {comparison.requests.total()} requests, {len(unknown)} undocumented differences"
    print(summary, *(f"{count:6} {row}" for row, count in rows.items()), *unknown, sep="\n", flush=True)
    return unknown
