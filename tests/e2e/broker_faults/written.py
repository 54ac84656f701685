"""Schedules for the rules that a drawn one hardly ever reaches, because they need faults within seconds of each other.

Broker 1 leads all partitions. It drops its followers 6 to 9 s after they have stopped fetching.
It may leave before it has dropped them from `ledger`, whose transactions stall. So `forced-undo` can lose messages
of that topic under Kafka's controllers too. A loss in `orders` is a bug.
"""

from typing import Final

from tests.e2e.broker_faults.drawing import Fault, Kind, Schedule


def _schedule(*faults: Fault) -> Schedule:
    return Schedule(seed=0, brokers=(1, 2, 3), has_elr=False, replicas=((1, 2, 3),) * 6, rounds=(faults,))


SCHEDULES: Final = {
    "forced-undo": _schedule(
        Fault(Kind.HUNG_DISK, (2, 3), 0, 30),
        Fault(Kind.FAILED_DIRECTORY, (1,), 10, 16),
        Fault(Kind.POWER_LOSS, (2, 3), 25, 5),
    ),
    "hung-second-successor": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 40),
        Fault(Kind.HUNG_DISK, (3,), 14, 26),
        Fault(Kind.SIGKILL, (2,), 16, 24),
        Fault(Kind.SIGTERM, (1,), 20, 20),
        Fault(Kind.POWER_LOSS, (3,), 35, 5),
    ),
    "both-leave": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 40),
        Fault(Kind.HUNG_DISK, (3,), 14, 26),
        Fault(Kind.SIGTERM, (1,), 14, 26),
        Fault(Kind.SIGTERM, (2,), 17, 23),
        Fault(Kind.POWER_LOSS, (3,), 35, 5),
    ),
    "last-member-loses-power": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 40),
        Fault(Kind.SIGTERM, (1,), 14, 41),
        Fault(Kind.SIGTERM, (2,), 17, 38),
        Fault(Kind.POWER_LOSS, (3,), 38, 5),
    ),
}
