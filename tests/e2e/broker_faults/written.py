"""Schedules for the rules that a drawn one hardly ever reaches, because they need faults within seconds of each other.

Broker 1 leads the partitions. It drops its followers 6 to 9 s after they have stopped fetching.
It may leave before it has dropped them from `ledger`, whose transactions stall. So `forced-undo` can lose messages
of that topic under Kafka's controllers too. A loss in `orders` is a bug.
"""

from typing import Final

import attrs

from tests.e2e.broker_faults.drawing import Fault, Kind, Schedule


def _schedule(*faults: Fault) -> Schedule:
    return Schedule(seed=0, brokers=(1, 2, 3), has_elr=False, replicas=((1, 2, 3),) * 6, rounds=(faults,))


def _after_recovery(schedule: Schedule) -> Schedule:
    recovery = (Fault(Kind.LOST_QUORUM, (), 0, 0),)
    return attrs.evolve(schedule, rounds=(recovery, *schedule.rounds))


_BOTH_LEAVE: Final = _schedule(
    Fault(Kind.UNREACHABLE, (1,), 0, 40),
    Fault(Kind.HUNG_DISK, (3,), 14, 26),
    Fault(Kind.SIGTERM, (1,), 14, 26),
    Fault(Kind.SIGTERM, (2,), 17, 23),
    Fault(Kind.POWER_LOSS, (3,), 35, 5),
)
_SUCCESSOR_CRASHES: Final = _schedule(
    Fault(Kind.UNREACHABLE, (1,), 0, 40),
    Fault(Kind.HUNG_DISK, (3,), 14, 26),
    Fault(Kind.SIGTERM, (1,), 14, 26),
    Fault(Kind.SIGKILL, (2,), 17, 23),
    Fault(Kind.POWER_LOSS, (3,), 35, 5),
)
_BOTH_CRASH: Final = (
    Fault(Kind.UNREACHABLE, (1,), 0, 50),
    Fault(Kind.SIGTERM, (1,), 14, 36),
    Fault(Kind.SIGKILL, (2,), 22, 28),
    Fault(Kind.SIGKILL, (3,), 35, 15),
)
_POWER_LOSS_OF_BOTH: Final = (*_BOTH_CRASH[:2], Fault(Kind.POWER_LOSS, (2, 3), 25, 25))
_ALL_BUT_ONE: Final = (*(f"orders-{index}" for index in range(5)), "ledger-0", "ledger-1")
SCHEDULES: Final = {
    "uneven-power-losses": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 45),
        Fault(Kind.SIGTERM, (1,), 14, 31),
        Fault(Kind.POWER_LOSS, (2,), 22, 23, written_back=("orders-5",)),
        Fault(Kind.POWER_LOSS, (3,), 36, 9, written_back=_ALL_BUT_ONE),
    ),
    "both-crash": _schedule(*_BOTH_CRASH),
    "both-crash-elr": attrs.evolve(_schedule(*_BOTH_CRASH), has_elr=True),
    "only-disk-fails": attrs.evolve(
        _schedule(*_BOTH_CRASH[:3], Fault(Kind.FAILED_DIRECTORY, (3,), 34, 16)), log_dirs=1
    ),
    "crash-then-power-loss": _schedule(*_BOTH_CRASH, Fault(Kind.POWER_LOSS, (3,), 38, 8)),
    "both-lose-power-flushed": attrs.evolve(_schedule(*_POWER_LOSS_OF_BOTH), flushes=True),
    "both-lose-power": _schedule(*_POWER_LOSS_OF_BOTH),  # no replica keeps the last messages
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
    "both-leave": _BOTH_LEAVE,
    "both-leave-inherited": attrs.evolve(_BOTH_LEAVE, inherits_min_isr=True),
    "successor-crashes": _SUCCESSOR_CRASHES,
    "successor-crashes-elr": attrs.evolve(_SUCCESSOR_CRASHES, has_elr=True),
    "both-leave-after-recovery": _after_recovery(_BOTH_LEAVE),
    "successor-crashes-after-recovery": _after_recovery(_SUCCESSOR_CRASHES),
    "replaced-broker-is-last-elr": attrs.evolve(
        _schedule(
            Fault(Kind.UNREACHABLE, (1,), 0, 45),
            Fault(Kind.SIGTERM, (3,), 15, 35),
            Fault(Kind.SIGKILL, (2,), 24, 26),
            Fault(Kind.POWER_LOSS, (1,), 38, 12),
        ),
        has_elr=True,
    ),
    "passed-over": attrs.evolve(  # broker 2 leads orders-5, and again after broker 3
        _schedule(
            Fault(Kind.UNREACHABLE, (1,), 0, 70),
            Fault(Kind.SIGKILL, (2,), 15, 1),
            Fault(Kind.SIGTERM, (3,), 48, 24),
            Fault(Kind.SIGTERM, (1,), 54, 18),
            Fault(Kind.POWER_LOSS, (2,), 63, 7),
        ),
        replicas=((1, 2, 3),) * 5 + ((2, 1, 3),),
    ),
    # Broker 2 hangs outside a write, which delays no shutdown under Kafka. So broker 1 exits before the power loss.
    "shutdown-with-hung-successor": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 32),
        Fault(Kind.HUNG_DISK, (2,), 3, 29),
        Fault(Kind.SIGTERM, (1,), 11, 23),
        Fault(Kind.POWER_LOSS, (1,), 18, 12),
    ),
    "successor-is-cut-off": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 45),
        Fault(Kind.SIGTERM, (1,), 14, 31),
        Fault(Kind.CUT_FROM_CONTROLLERS, (2,), 17, 28),
        Fault(Kind.POWER_LOSS, (3,), 33, 12),
    ),
    "successor-loses-power": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 45),
        Fault(Kind.HUNG_DISK, (3,), 14, 26),
        Fault(Kind.SIGTERM, (1,), 14, 31),
        Fault(Kind.POWER_LOSS, (2,), 17, 28),
        Fault(Kind.SIGKILL, (3,), 38, 7),
    ),
    "successor-crashes-twice": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 40),
        Fault(Kind.SIGTERM, (1,), 14, 56),
        Fault(Kind.HUNG_DISK, (3,), 18, 49),
        Fault(Kind.SIGKILL, (2,), 30, 1),
        Fault(Kind.SIGKILL, (2,), 45, 25),
        Fault(Kind.POWER_LOSS, (3,), 62, 5),
    ),
    "last-member-loses-power": _schedule(
        Fault(Kind.UNREACHABLE, (1,), 0, 40),
        Fault(Kind.SIGTERM, (1,), 14, 41),
        Fault(Kind.SIGTERM, (2,), 17, 38),
        Fault(Kind.POWER_LOSS, (3,), 38, 5),
    ),
}
