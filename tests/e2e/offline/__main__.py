"""`python -m tests.e2e.offline --seed N --count K`: drawn clusters of Apache Kafka leave ZooKeeper.

Kafka's Java client must see the same before and after, two minutes after the first retention check, and after the way
back. A seed fixes the cluster and the steps, but not the timing. On a fault the exit code is 1, and that cluster's
directory is kept. It needs JDK 25, Maven, and Java 17 as `java17` for the old releases.
"""

import logging
import pathlib
import sys
import tempfile

import trio

from tests.e2e.drawn_runs import Trial, run_seeds, seed_parser
from tests.e2e.offline.drawing import draw
from tests.e2e.offline.drawn_move import Move
from tests.e2e.offline.drawn_site import compile_programs, drawn_site
from tests.rigs.jvms import release

_COMMAND = "python -m tests.e2e.offline"


def main() -> int:
    arguments = seed_parser(_COMMAND, __doc__).parse_args()
    clusters = {seed: draw(seed) for seed in range(arguments.seed, arguments.seed + arguments.count)}
    descriptions = {seed: one.text() for seed, one in clusters.items()}
    if arguments.list:
        print("\n".join(f"seed {seed}: {text}" for seed, text in descriptions.items()))
        return 0
    logging.getLogger("kazoo").setLevel(logging.ERROR)
    for version in {version for one in clusters.values() for version in (one.release, one.target)}:
        release(version)  # a download would stall the running clusters
    with tempfile.TemporaryDirectory(prefix="quorate-drawn-classes-") as classes:
        compile_programs(pathlib.Path(classes))

        async def move(trial: Trial) -> None:
            async with drawn_site(clusters[trial.seed], trial.directory, pathlib.Path(classes)) as site:
                await Move(site, trial.faults, trial.say).run()

        return trio.run(run_seeds, _COMMAND, descriptions, arguments.at_once, move)


if __name__ == "__main__":
    sys.exit(main())
