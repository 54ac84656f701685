"""What the clients saw, and the checks on it. Times are those of one monotonic clock."""

import bisect
import itertools
import math
from collections import Counter
from collections.abc import Iterator
from typing import Literal

import attrs

Outcome = Literal["done", "refused", "unknown"]


@attrs.define(kw_only=True)
class Increment:
    """One turn under the lock: the counter is read, and written back without a version."""

    token: int
    asked: float
    """When it began to wait for the lock."""
    acquired: float
    count: int = 0
    outcome: Outcome = "unknown"
    """Refused: its lock's znode was gone."""
    version: int | None = None


@attrs.define(kw_only=True)
class Access:
    """A write of a unique value to the register, or a read after a sync."""

    is_write: bool
    began: float
    ended: float = math.inf
    value: bytes = b""
    expected: int = -1
    """The version of a conditional write. Its client has seen it."""
    outcome: Outcome = "unknown"
    version: int | None = None


@attrs.define(kw_only=True)
class Tenure:
    """A contender of `overload` has the one ephemeral znode that they all want."""

    began: float
    bound_s: float
    """How long the znode may outlast a dead holder."""
    connected: list[tuple[float, float]] = attrs.Factory(list)
    """When it believed that it held the znode."""
    fell_silent: float | None = None
    ended: float = math.inf
    """When the next holder had it."""


@attrs.define(kw_only=True)
class Session:
    """It has one ephemeral znode, which is named by its id."""

    id: int
    created: float = math.inf
    """When the znode was acknowledged."""
    alive: float = -math.inf
    """When its last successful request began."""
    ended: float = math.inf
    """When its client was told that it is closed or has expired."""


@attrs.frozen(kw_only=True)
class Listing:
    """The ephemeral znodes after a sync."""

    began: float
    ended: float
    owners: frozenset[int]


@attrs.frozen(kw_only=True)
class Final:
    """One member's tree when all faults are healed, and all sessions have had time to expire."""

    count: int
    counter_version: int
    register: tuple[bytes, int]
    ephemerals: tuple[str, ...]


@attrs.define
class History:
    increments: list[Increment] = attrs.Factory(list)
    accesses: list[Access] = attrs.Factory(list)
    sessions: list[Session] = attrs.Factory(list)
    listings: list[Listing] = attrs.Factory(list)
    finals: dict[int, Final] = attrs.Factory(dict)
    tenures: list[Tenure] = attrs.Factory(list)
    expiries: list[float] = attrs.Factory(list)
    """When a contender that had always pinged and reconnected learned that its session had expired."""
    fault_rounds: list[tuple[float, float]] = attrs.Factory(list)
    """From the first fault of each until the ensemble was ready again."""


def lost_counts(history: History) -> Iterator[str]:
    """The counter's version counts its writes, so it equals the count unless two writers read the same one."""
    done = [one for one in history.increments if one.outcome == "done"]
    unknown = sum(one.outcome == "unknown" for one in history.increments)
    yield from (
        f"the count differs from the number of writes: {one}" for one in done if one.count != one.version
    )
    for count, times in Counter(one.count for one in done).items():
        if times > 1:
            yield f"the count {count} was acknowledged {times} times"
    lowest = max([len(done), *(one.count for one in done)])
    for member, final in history.finals.items():
        if final.count != final.counter_version or not lowest <= final.count <= len(done) + unknown:
            yield f"member {member} has {final} after {len(done)} acknowledged and {unknown} unknown increments"


def falling_tokens(history: History) -> Iterator[str]:
    """In the order of the counter's writes, and in real time."""
    done = sorted((one for one in history.increments if one.outcome == "done"), key=lambda one: one.version)
    for earlier, later in itertools.pairwise(done):
        if later.token <= earlier.token:
            yield f"{later} wrote after {earlier}"
    spans = [(one.asked, one.acquired, one.token, one) for one in history.increments]
    for (_, _, token, later), (highest, earlier) in _after_highest(spans):
        if token <= highest:
            yield f"{later} asked for the lock after {earlier} had it"


def _after_highest(spans):
    """Pairs each (began, ended, number, item) with the highest (number, item) of those that ended before it began."""
    by_end = sorted(spans, key=lambda span: span[1])
    ends = [span[1] for span in by_end]
    highest = list(itertools.accumulate((span[2:] for span in by_end), lambda a, b: b if b[0] > a[0] else a))
    for span in spans:
        if before := bisect.bisect_left(ends, span[0]):
            yield span, highest[before - 1]


def nonlinear_accesses(history: History) -> Iterator[str]:
    """Versions give the only possible order, so no search is needed. It must agree with the values and with time."""
    writes = {one.value: one for one in history.accesses if one.is_write}
    last = [
        Access(is_write=False, began=math.inf, value=value, version=version, outcome="done")
        for value, version in (final.register for final in history.finals.values())
    ]
    done = [one for one in (*history.accesses, *last) if one.outcome == "done"]
    values, versions = {0: b""}, {b"": 0}
    for one in done:
        if values.setdefault(one.version, one.value) != one.value:
            yield f"version {one.version} also had the value {values[one.version]!r}: {one}"
        elif versions.setdefault(one.value, one.version) != one.version:
            yield f"one write was applied twice, also as version {versions[one.value]}: {one}"
    spans = [(one.began, one.ended, one.version, one) for one in done if not one.is_write]
    for value, version in versions.items() - {(b"", 0)}:
        write = writes.get(value)
        if write is None or write.outcome == "refused" or write.expected not in (-1, version - 1):
            yield f"version {version} has the value {value!r}, of {write}"
        else:
            spans.append((write.began, write.ended, version, write))
    refused = [one for one in writes.values() if one.outcome == "refused"]
    spans += [(-math.inf, one.ended, one.expected + 1, one) for one in refused]  # it saw a later version
    for (_, _, version, later), (highest, earlier) in _after_highest(spans):
        if version < highest or (version == highest and later.is_write):
            yield f"{later} began after {earlier} had ended"
    unseen = sum(one.outcome == "unknown" and one.value not in versions for one in writes.values())
    if (unexplained := max(values) + 1 - len(values)) > unseen:
        yield f"{unexplained} versions have no known write, and only {unseen} writes have an unknown outcome"


def wrong_ephemerals(history: History) -> Iterator[str]:
    """A znode is there exactly as long as its session."""
    by_id = {one.id: one for one in history.sessions}
    listings = sorted(history.listings, key=lambda one: one.began)
    for listing in listings:
        for owner in listing.owners:
            if by_id[owner].ended < listing.began:
                yield f"the znode of {by_id[owner]} outlived it: {listing}"
    starts = [one.began for one in listings]
    for session in history.sessions:
        for listing in listings[
            bisect.bisect(starts, session.created) : bisect.bisect(starts, session.alive)
        ]:
            if listing.ended < session.alive and session.id not in listing.owners:
                yield f"the znode of {session} was gone before it: {listing}"
    for member, final in history.finals.items():
        if final.ephemerals:
            yield f"member {member} still has {final.ephemerals}, although all clients are gone"


def different_members(history: History) -> Iterator[str]:
    if len(set(history.finals.values())) > 1:
        yield f"the members end with different trees: {history.finals}"


def two_holders(history: History) -> Iterator[str]:
    tenures = sorted(history.tenures, key=lambda one: one.began)
    for before, after in itertools.pairwise(tenures):
        if (until := max((end for _, end in before.connected), default=0)) > after.began:
            yield f"a holder is connected for {until - after.began:.2f} s after the next began, at {after.began:.1f}"


def live_expiries(history: History) -> Iterator[str]:
    return (f"a live contender has expired at {at:.1f}" for at in history.expiries)


def late_expiries(history: History) -> Iterator[str]:
    """A fault may bring a new leader, which gives every session a whole timeout."""
    for one in history.tenures:
        if (since := one.fell_silent) is not None:
            for began, ended in history.fault_rounds:
                since = max(since, ended) if began <= since + one.bound_s else since
            if one.ended > since + one.bound_s:
                yield f"a holder that was silent from {since:.1f} kept its znode for {one.ended - since:.1f} s"


CHECKS = {
    "no count is lost": lost_counts,
    "tokens only rise": falling_tokens,
    "writes and synced reads are linearizable": nonlinear_accesses,
    "no ephemeral outlives its session": wrong_ephemerals,
    "the members agree": different_members,
    "no two contenders are connected holders at once": two_holders,
    "no live contender expires": live_expiries,
    "no dead holder outlasts its bound": late_expiries,
}


def violations(history: History) -> dict[str, list[str]]:
    """The first few of each check."""
    return {name: list(itertools.islice(check(history), 5)) for name, check in CHECKS.items()}
