"""The steps of a recovery, and what the operator and the hosts can do to them (pure)."""

import enum
from collections.abc import Sequence
from typing import Final

import attrs


class Step(enum.StrEnum):
    STOP = "stop"
    COLLECT = "collect"
    """The inventories are taken, and the metadata logs are copied."""
    CREATE = "create"
    SET_ASIDE = "set-aside"
    START = "start-controller"
    JOIN = "join"
    FIRST_BROKER = "start-first-broker"
    BROKERS = "start-brokers"
    CHECK = "check"


STEPS_WITH_STOP: Final = tuple(Step)
STEPS_WITHOUT_STOP: Final = (Step.COLLECT, Step.CREATE, Step.START, Step.JOIN, Step.BROKERS, Step.CHECK)
"""Only brokers that were down before the disaster are started."""


class Manner(enum.StrEnum):
    REPEATED = "repeated"
    SKIPPED = "skipped"
    """The step is made up when a command asks for it. `collect` is skipped for one broker."""
    INTERRUPTED = "interrupted"
    EARLY = "tried too early"


@attrs.frozen
class Slip:
    """A mistake of the operator."""

    step: Step
    manner: Manner
    before: Step | None = None
    """The step that follows the extra try. Without it, an early step is taken before the disaster."""
    flush: int = 0
    """The flush at which an interrupted command is killed, counted from 1."""

    def text(self) -> str:
        when = f" before {self.before}" if self.before else ""
        where = f" at flush {self.flush}" if self.flush else ""
        return f"{self.step} is {self.manner}{when}{where}"


class Mishap(enum.StrEnum):
    """What happens besides the loss of the quorum."""

    OLD_CONTROLLERS = "two old controllers return"
    LATE_BROKER = "broker 2 has no power, and boots"
    CUT_OFF_BROKER = "broker 2 hangs, and goes on"
    LOST_BROKER = "broker 3 is lost"
    LOST_BROKER_RETURNS = "broker 3 is called lost, and boots"
    MISSING_DISK = "a disk of broker 2 does not mount"
    SECOND_ATTEMPT = "the operator begins again with the same files"
    LEADER_DIES = "the last change of an ISR is lost, and its leader loses power"
    LEADER_IS_GIVEN_UP = "the last change of an ISR is lost, and its leader is given up"
    LEADER_RESTARTS = "the last change of an ISR is lost, and its leader restarts"
    REBOOT = "broker 2 loses its unflushed writes, and reboots"
    LATE_REBOOT = "broker 2 loses its unflushed writes, is named as absent, and reboots"
    REBOOT_WHILE_ALONE = "broker 2 loses its unflushed writes while it is alone in its ISRs, and reboots"
    SIGTERM = "broker 1 gets SIGTERM during the outage"


LOST_BROKERS: Final = frozenset({Mishap.LOST_BROKER, Mishap.LOST_BROKER_RETURNS})
LATE_BROKERS: Final = frozenset({Mishap.LATE_BROKER, Mishap.CUT_OFF_BROKER})
REBOOTS: Final = frozenset({Mishap.REBOOT, Mishap.LATE_REBOOT, Mishap.REBOOT_WHILE_ALONE})
LOST_CHANGES: Final = frozenset({Mishap.LEADER_DIES, Mishap.LEADER_IS_GIVEN_UP, Mishap.LEADER_RESTARTS})


def moments(mishap: Mishap | None, steps: Sequence[Step]) -> Sequence[Step]:
    """Returns the steps before which the mishap can strike. There are none if it is a part of the loss."""
    match mishap:
        case Mishap.OLD_CONTROLLERS:
            return steps
        case Mishap.LATE_BROKER | Mishap.CUT_OFF_BROKER | Mishap.LOST_BROKER_RETURNS:
            return steps[steps.index(Step.CREATE) :]
        case Mishap.SECOND_ATTEMPT:
            return (Step.BROKERS,)
        case Mishap.LEADER_DIES:
            return (Step.COLLECT, Step.START)
        case Mishap.LEADER_RESTARTS | Mishap.LATE_REBOOT:
            return (Step.CHECK,)
        case Mishap.REBOOT:
            return (Step.COLLECT,)
        case Mishap.REBOOT_WHILE_ALONE:
            return (Step.JOIN,)
        case Mishap.SIGTERM:
            return (Step.COLLECT, Step.START)
        case _:
            return ()
