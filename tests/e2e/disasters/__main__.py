"""`python -m tests.e2e.disasters --seed N --count K`: drawn clusters of Kafka's brokers lose their controllers' disks.

Each is brought back by the commands of the manual, most of them while its brokers serve. Meanwhile the operator
slips, and hosts fail or return. No acknowledged message may be lost unless the operator has accepted that very risk.
A seed fixes the cluster and the steps, but not the timing. On a fault the exit code is 1, and that cluster's directory
is kept. It needs JDK 25 and Maven. Silent hosts also need `unshare`, `ip` and `nft`.
"""

import functools
import sys

import trio

from quorate.local.cluster import QUORATE
from tests.e2e.disasters import planted
from tests.e2e.disasters.disaster import CLIENT_RELEASE, run_disaster
from tests.e2e.disasters.drawing import SERIES, draw
from tests.e2e.drawn_runs import run_seeds, seed_parser
from tests.rigs.firewall import firewall_if_possible
from tests.rigs.fork_server import forking
from tests.rigs.jvms import release
from tests.rigs.namespaces import restart_in_own_namespace

_COMMAND = "python -m tests.e2e.disasters"


def main() -> int:
    parser = seed_parser(_COMMAND, __doc__, SERIES)
    parser.add_argument(
        "--planted",
        choices=planted.BUGS,
        help="run with this bug; by default the one seed that must then fail",
    )
    command, launcher = _COMMAND, QUORATE
    if bug := parser.parse_args().planted:
        parser.set_defaults(seed=planted.BUGS[bug].seed, count=1)
        command, launcher = f"{_COMMAND} --planted {bug}", planted.launcher(bug)
    arguments = parser.parse_args()
    seeds = range(arguments.seed, arguments.seed + arguments.count)
    descriptions = {seed: draw(seed).text() for seed in seeds}
    if arguments.list:
        print("\n".join(f"seed {seed}: {text}" for seed, text in descriptions.items()))
        return 0
    for version in {CLIENT_RELEASE, *(draw(seed).release for seed in seeds)}:
        release(version)  # downloads it
    restart_in_own_namespace()
    run = functools.partial(run_disaster, launcher, firewall_if_possible())
    with forking():
        return trio.run(run_seeds, command, descriptions, arguments.at_once, run)


if __name__ == "__main__":
    sys.exit(main())
