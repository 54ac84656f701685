"""What the contenders and the faults did, and the judge of it. All times are from one machine-wide clock."""

import itertools
import math
import signal
from collections.abc import Callable, Iterator
from typing import Final

import attrs

from tests.rigs.firewall import Recoveries

TOLD_WITHIN_S: Final = 3.0
"""The event must be set before a successor has the lock. A busy machine may run the waiting thread this much later."""
CLOSE_TIMEOUT_S: Final = 30.0
"""The contenders' usual `close_timeout`. It is far above their longest step."""
SHORT_CLOSE_TIMEOUT_S: Final = 1.0
"""The `close_timeout` of a contender whose step is meant to outlast it."""
STALL_S: Final = 1.0
"""A machine that stalls for this long is a fault, after which a session may expire."""
EXIT_CODES: Final = {
    "SIGTERM": 0,
    "Ctrl-C": -signal.SIGINT,
    "exception": 1,
    "close": 0,
    "cancelled scope": 0,
    "plain exit": 0,
}
"""The ends of a program, which `program.py` describes."""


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
    work: list[tuple[float, float]] = attrs.Factory(list)
    """When each step of work began, and when it ended or reported progress."""
    running_steps: int = 0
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


@attrs.define(kw_only=True)
class End:
    how: str
    pid: int
    began: float
    exited: float
    code: int | None
    """None: the process did not exit, and was killed."""
    traceback: str = ""
    znodes: list[str] = attrs.Factory(list)
    """Those of the process that were still in the queue after its exit."""
    stall_s: float = math.inf
    """The longest stall of the process or of a member. It is infinite under a fault, or if nobody measured it."""
    close_timeout_s: float = CLOSE_TIMEOUT_S
    form: str = "await"
    has_daemon_holder: bool = False

    @property
    def may_abandon_holder(self) -> bool:
        """The exit waits for a daemon thread only for `close_timeout`. Its lock is then left to expire."""
        return self.has_daemon_holder and self.exited - self.began >= self.close_timeout_s

    @property
    def is_orderly(self) -> bool:
        return self.stall_s < STALL_S


@attrs.define
class History:
    tenures: list[Tenure] = attrs.Factory(list)
    recoveries: Recoveries = attrs.Factory(Recoveries)
    faults: list[Fault] = attrs.Factory(list)
    kinds: dict[int, str] = attrs.Factory(dict)
    """The kind of each contender, by pid."""
    ends: list[End] = attrs.Factory(list)
    shards: dict[str, list[Tenure]] = attrs.Factory(dict)
    """The tenures of those locks of the heavy contender for which it has a rival, by path."""
    freezes: list[str] = attrs.Factory(list)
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

    def describe_end(self, end: End) -> str:
        return f"{self.kinds[end.pid]} (pid {end.pid}, ended by {end.how})"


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
    gone = killed | {end.pid for end in history.ends}
    pauses = [fault for fault in history.faults if fault.kind == "pause holder"]
    for tenure, succeeded in history.successions():
        due = succeeded
        for pause in pauses:
            if pause.holder.pid == tenure.pid and pause.began <= due + TOLD_WITHIN_S:
                due = max(due, pause.ended)
        was_gone = tenure.told == math.inf and tenure.pid in gone and _is_last_of_process(history, tenure)
        if tenure.told > due + TOLD_WITHIN_S and not was_gone:
            yield f"{history.describe(tenure)} got its event {tenure.told - due:.3f} s too late"


def _is_last_of_process(history: History, tenure: Tenure) -> bool:
    return not any(other.pid == tenure.pid and other.acquired > tenure.acquired for other in history.tenures)


def _work_after(history: History, end: End) -> Iterator[tuple[float, float]]:
    """Yields when each step ended that the closing had to wait for, and when its successor had the lock."""
    for tenure, succeeded in history.successions():
        if tenure.pid == end.pid and succeeded > end.began:
            for _, ended in tenure.work:
                if ended > end.began:
                    yield ended, succeeded


def orderly_ends(history: History) -> list[End]:
    return [end for end in history.ends if end.is_orderly]


def ends_at_work(history: History) -> list[End]:
    """Returns the orderly ends that met a holder at work."""
    return [end for end in orderly_ends(history) if any(_work_after(history, end))]


def ends_past_timeout(history: History) -> list[End]:
    """Returns the orderly ends whose holder still worked after `close_timeout`."""
    return [
        end
        for end in orderly_ends(history)
        if any(ended > end.began + end.close_timeout_s for ended, _ in _work_after(history, end))
    ]


def _overlapping_work(history: History) -> Iterator[str]:
    for end in orderly_ends(history):
        overlap_s = max((ended - succeeded for ended, succeeded in _work_after(history, end)), default=0)
        if overlap_s > 0:
            yield f"{history.describe_end(end)} worked for {overlap_s:.3f} s beside its successor"


def _unfinished_work(history: History) -> Iterator[str]:
    """The exit stops a daemon thread before it can report an overlap. Ctrl-C may strike the report itself."""
    working = {tenure.pid for tenure in history.tenures if tenure.running_steps}
    for end in orderly_ends(history):
        if end.pid in working and end.how != "Ctrl-C" and not end.may_abandon_holder:
            yield f"{history.describe_end(end)} exited in the middle of a step"


def _bad_exits(history: History) -> Iterator[str]:
    for end in history.ends:
        took_s = end.exited - end.began
        if end.code is None:
            yield f"{history.describe_end(end)} still ran after {took_s:.0f} s; its log has the stacks"
        elif end.code != EXIT_CODES[end.how] or end.traceback:
            yield f"{history.describe_end(end)} exited with {end.code}\n{end.traceback}".strip()
        elif end.is_orderly and took_s >= CLOSE_TIMEOUT_S:
            yield f"{history.describe_end(end)} took {took_s:.0f} s, so it waited for the whole bound"


def _abandoned_znodes(history: History) -> Iterator[str]:
    for end in orderly_ends(history):
        if end.znodes and not end.may_abandon_holder:
            yield f"{history.describe_end(end)} left {', '.join(end.znodes)} in the queue"


Check = Callable[[History], Iterator[str]]


def _on_each_path(check: Check) -> Check:
    def check_all(history: History) -> Iterator[str]:
        yield from check(history)
        for path, tenures in history.shards.items():
            for text in check(attrs.evolve(history, tenures=tenures)):
                yield f"{path}: {text}"

    return check_all


OVERLAP: Final = "after an orderly end, no step overlaps the successor's"
UNFINISHED: Final = "an orderly end waits for the step that has begun"
BAD_EXIT: Final = "a program that ends exits"
ABANDONED: Final = "after an orderly end, no successor waits for an expiry"
FROZEN: Final = "a contender with many locks gets all of them back"
LATE_CHECK: Final = "no successful check begins after a successor has the lock"
UNCANCELLED: Final = "async work is cancelled at a loss"
CHECKS: Final[dict[str, Check]] = {
    LATE_CHECK: _on_each_path(_late_checks),
    "tokens only rise": _on_each_path(_falling_tokens),
    "a leader returns after every fault": _missing_leaders,
    UNCANCELLED: _uncancelled_work,
    "the event is set at a loss": _on_each_path(_late_events),
    "no orphan znode is left": lambda history: iter(history.orphans),
    OVERLAP: _overlapping_work,
    UNFINISHED: _unfinished_work,
    BAD_EXIT: _bad_exits,
    ABANDONED: _abandoned_znodes,
    FROZEN: lambda history: iter(history.freezes),
}


def violations(history: History) -> dict[str, list[str]]:
    return {name: list(check(history)) for name, check in CHECKS.items()}
