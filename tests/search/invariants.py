"""The invariants of the search. Each gets the three voters, and the longest log that any voter has ever committed.

A report quotes the docstring of the violated invariant.
"""

from collections.abc import Callable, Sequence
from typing import Final

from tests.search.voters import Facts, Log, Voter

Invariant = Callable[[Sequence[Facts], Log], bool]


def _starts_with(log: Log, prefix: Log) -> bool:
    return log[: len(prefix)] == prefix


def no_crash(voters: Sequence[Facts], committed: Log) -> bool:
    """No core raises an internal error, or violates its own invariants."""
    return not any(voter.has_crashed for voter in voters)


def majority_runs(voters: Sequence[Facts], committed: Log) -> bool:
    """At most one voter exits."""
    return sum(voter.has_exited for voter in voters) <= 1


def followers_match(voters: Sequence[Facts], committed: Log) -> bool:
    """A leader accepts only a follower whose log is a prefix of its own."""
    return all(
        _starts_with(leader.log, follower.log)
        for leader in voters
        for follower in voters
        if leader.leads and (follower.accepted_by, follower.epoch) == (leader.name, leader.epoch)
    )


def no_exit(voters: Sequence[Facts], committed: Log) -> bool:
    """No voter exits."""
    return not any(voter.has_exited for voter in voters)


def one_leader(voters: Sequence[Facts], committed: Log) -> bool:
    """All batches of an epoch come from one leader."""
    leaderships = {(batch.epoch, batch.author) for voter in voters for batch in voter.log}
    return len(leaderships) == len(dict(leaderships))


def commits_agree(voters: Sequence[Facts], committed: Log) -> bool:
    """No two different records are ever committed at one offset."""
    return all(_starts_with(committed, voter.committed) for voter in voters)


def leaders_are_complete(voters: Sequence[Facts], committed: Log) -> bool:
    """A leader has all committed records, unless a later leader has committed some."""
    last_epoch = committed[-1].epoch if committed else 0
    return all(
        _starts_with(voter.log, committed) for voter in voters if voter.leads and voter.epoch >= last_epoch
    )


def commits_are_durable(voters: Sequence[Facts], committed: Log) -> bool:
    """A majority of the disks has all committed records."""
    return sum(_starts_with(voter.log, committed) for voter in voters) >= 2


def no_revived_leader(before: Sequence[Voter], after: Sequence[Voter]) -> bool:
    """A voter that knows that it has lost its log never catches up with a deposed leader."""
    for old, new in zip(before, after, strict=True):
        if not (old.has_lost_log or new.has_lost_log):
            continue
        catches_up = len(new.facts.log) > len(old.facts.log) or not new.has_lost_log
        if catches_up and any(batch.epoch > new.epoch for voter in after for batch in voter.facts.log):
            return False
    return True


AFTER_ANY_FAULT: Final = (no_crash, majority_runs, followers_match)
AFTER_REFORMAT: Final = (*AFTER_ANY_FAULT, no_exit, one_leader, commits_agree, leaders_are_complete)
WITH_INTACT_DISKS: Final = (*AFTER_REFORMAT, commits_are_durable)
