"""What the contenders and the faults did, and the judge of it. All times are from one machine-wide clock."""

import itertools
import math
from collections.abc import Callable, Iterator
from typing import Final

import attrs

TOLD_WITHIN_S: Final = 3.0
"""The event must be set before a successor has the lock. A busy machine may run the waiting thread this much later."""


@attrs.define(kw_only=True)
class Tenure:
    pid: int
    token: int
    acquired: float
    """The clock is read after the acquisition, and before each check. So a delay never looks like a violation."""
    passed: list[float] = attrs.Factory(list)
    """When each successful check began."""
    last_refused: float = -math.inf
    steps: list[float] = attrs.Factory(list)
    """When async work went on after an `await`."""
    stays: bool = False
    """The holder will not release the lock before it is ordered to."""
    told: float = math.inf
    """When a thread that waited for `lost` woke up."""
    was_cancelled: bool = False


@attrs.frozen(kw_only=True)
class Fault:
    kind: str
    began: float
    ended: float
    holder: Tenure
    """It had the lock just before the fault."""


@attrs.define
class History:
    tenures: list[Tenure] = attrs.Factory(list)
    faults: list[Fault] = attrs.Factory(list)
    kinds: dict[int, str] = attrs.Factory(dict)
    """The kind of each contender, by pid."""
    other_locks: int = 0
    orphans: list[str] = attrs.Factory(list)
    """The znodes that stayed although nobody wanted their locks, while the sessions were still open."""

    def successions(self) -> Iterator[tuple[Tenure, float]]:
        """Yields each tenure with the time at which one with a higher token first had the lock, or infinity."""
        succeeded = math.inf
        for tenure in sorted(self.tenures, key=lambda tenure: tenure.token, reverse=True):
            yield tenure, succeeded
            succeeded = min(succeeded, tenure.acquired)

    def describe(self, tenure: Tenure) -> str:
        return f"{self.kinds[tenure.pid]} (pid {tenure.pid}, token {tenure.token})"


SILENCING: Final = ("cut from holder", "pause holder", "strand holder")
"""The holder lives but cannot delete its znode, so a successor during such a fault proves an expired session."""


def takeovers(history: History) -> list[Fault]:
    """Returns the faults in which the holder's session expired, and after which it still checked that tenure."""
    succeeded = {tenure.token: at for tenure, at in history.successions()}
    found = []
    for fault in history.faults:
        holder = fault.holder
        taken_over = succeeded[holder.token]
        is_expiry = (
            fault.kind in SILENCING and fault.began < holder.told and fault.began < taken_over < fault.ended
        )
        if is_expiry and max([holder.last_refused, *holder.passed]) > taken_over:
            found.append(fault)
    return found


def smallest_margin_s(history: History) -> float:
    """Returns the least time between the last successful check and the successor, in a takeover."""
    expired = {fault.holder.token for fault in takeovers(history)}
    margins = [
        succeeded - max(tenure.passed)
        for tenure, succeeded in history.successions()
        if tenure.token in expired and tenure.passed
    ]
    return min(margins, default=math.nan)


def _late_checks(history: History) -> Iterator[str]:
    for tenure, succeeded in history.successions():
        late = [began - succeeded for began in tenure.passed if began > succeeded]
        if late:
            yield f"{history.describe(tenure)} passed {len(late)} checks, up to {max(late):.3f} s too late"


def _falling_tokens(history: History) -> Iterator[str]:
    """A tenure without a successful check may have ended before its holder read the clock, so it has no order."""
    confirmed = [tenure for tenure in history.tenures if tenure.passed]
    for earlier, later in itertools.pairwise(sorted(confirmed, key=lambda tenure: tenure.acquired)):
        if later.token <= earlier.token:
            yield f"{history.describe(later)} came after {history.describe(earlier)}"


def recovery_s(history: History, fault: Fault) -> float:
    """Returns the time from the end of the fault to a new tenure that passed a check, or infinity."""
    later = [tenure.acquired for tenure in history.tenures if tenure.passed and tenure.acquired > fault.ended]
    return min(later, default=math.inf) - fault.ended


def _missing_leaders(history: History) -> Iterator[str]:
    for fault, following in itertools.zip_longest(history.faults, history.faults[1:]):
        limit = math.inf if following is None else following.began
        if fault.ended + recovery_s(history, fault) >= limit:
            yield f"nobody led after {fault.kind}, which ended at {fault.ended:.3f}"


def _uncancelled_work(history: History) -> Iterator[str]:
    """One late step is possible: the process may be paused after its loop has chosen the task."""
    for tenure, succeeded in history.successions():
        late = [step for step in tenure.steps if step > succeeded]
        if len(late) > 1:
            yield f"{history.describe(tenure)} took {len(late)} steps beside its successor"


def _late_events(history: History) -> Iterator[str]:
    killed = {fault.holder.pid for fault in history.faults if fault.kind == "kill holder"}
    pauses = [fault for fault in history.faults if fault.kind == "pause holder"]
    for tenure, succeeded in history.successions():
        due = succeeded
        for pause in pauses:
            if pause.holder.pid == tenure.pid and pause.began <= due + TOLD_WITHIN_S:
                due = max(due, pause.ended)
        was_killed = tenure.told == math.inf and tenure.pid in killed and _is_last_of_process(history, tenure)
        if tenure.told > due + TOLD_WITHIN_S and not was_killed:
            yield f"{history.describe(tenure)} got its event {tenure.told - due:.3f} s too late"


def _is_last_of_process(history: History, tenure: Tenure) -> bool:
    return not any(other.pid == tenure.pid and other.acquired > tenure.acquired for other in history.tenures)


LATE_CHECK: Final = "no successful check begins after a successor has the lock"
UNCANCELLED: Final = "async work is cancelled at a loss"
CHECKS: Final[dict[str, Callable[[History], Iterator[str]]]] = {
    LATE_CHECK: _late_checks,
    "tokens only rise": _falling_tokens,
    "a leader returns after every fault": _missing_leaders,
    UNCANCELLED: _uncancelled_work,
    "the event is set at a loss": _late_events,
    "no orphan znode is left": lambda history: iter(history.orphans),
}


def violations(history: History) -> dict[str, list[str]]:
    return {name: list(check(history)) for name, check in CHECKS.items()}
