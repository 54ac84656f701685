"""Builds the web console's JSON views of metadata history: the filtered list of changes, a diff of two moments, a
timeline of partition health, and the quorum's leader elections (pure).
"""

import bisect
import itertools
from collections.abc import Container, Iterator, Sequence
from typing import Final

import attrs

from quorate.admin.text.wording import plural
from quorate.console.query import Document, Query
from quorate.console.restore_command import RestoreCommands
from quorate.history.changes import Change, changes_between, describe
from quorate.history.replay import Step, moment_of_step
from quorate.history.selection import Selection
from quorate.history.subjects import FIELDS

_STEPS_PER_PAGE: Final = 30
_CHANGES_PER_STEP: Final = 4
_BUCKETS: Final = 120
_MAX_ELECTIONS: Final = 50
_SAME_COMMAND_MS: Final = 5_000


@attrs.frozen
class Filter(Selection):
    """The selection of a query."""

    @classmethod
    def of(cls, query: Query) -> Filter:
        """Builds the filter of a query.

        A current or former topic name selects that topic. Any other text selects the names that contain it.
        """
        topic = query.text("topic")
        exact = not topic or any(
            step.state.image.topics.by_name(topic) for step in reversed(query.window.steps)
        )
        return cls(
            topic,
            exact,
            query.number("broker"),
            query.text("kind"),
            bool(query.text("problems")),
            matching_topics=() if exact else _topics_containing(query.window.steps, topic),
        )

    def select(self, changes: Sequence[Change]) -> list[Change]:
        """Returns the changes of a batch that match, and the broker changes that have caused those of partitions.

        The kind applies last, so each kind lists exactly its part of what is listed without one.
        """
        if not any(change.kind == "broker" for change in changes):
            return list(filter(self.accepts, changes))
        matches = attrs.evolve(self, kind="").accepts
        effects = (change for change in changes if change.kind == "partition" and matches(change))
        causes = {("broker", broker) for change in effects for broker in change.brokers}
        of_kind = (change for change in changes if self.kind in ("", change.kind))
        return [change for change in of_kind if (change.kind, change.key) in causes or matches(change)]


def _topics_containing(steps: Sequence[Step], text: str) -> list[str]:
    """Returns the sorted names of the current and former topics that contain a text, in any case."""
    later = (change.key for step in steps for change in step.changes if change.kind == "topic")
    names, lower = {*steps[0].state.image.topics.names(), *later}, text.lower()
    return sorted(name for name in names if lower in name.lower())


def find(query: Query) -> Document:
    """Returns the current or former topic that has exactly this name, or else the only one that differs in case."""
    text = query.text("topic")
    names = [name for name in _topics_containing(query.window.steps, text) if name.lower() == text.lower()]
    return {"topic": text if text in names else names[0] if len(names) == 1 else None}


def step_document(
    commands: RestoreCommands,
    steps: Sequence[Step],
    index: int,
    changes: Sequence[Change],
    count: int = 1,
    partitions: Container[int] | None = None,
) -> Document:
    """Describes the changes of the `count` steps that end at `index`. `partitions` is as for `describe`."""
    step, before = steps[index], steps[index - count].state
    first, shown = steps[index - count + 1].first, changes[:_CHANGES_PER_STEP]
    return {
        "first": first,
        "last": step.last,
        "span": {"from": moment_of_step(steps, first - 1), "at": moment_of_step(steps, step.last)},
        "time": step.time_ms,
        "changes": [
            describe(change, before, step.state, 6 // len(shown), partitions)
            | commands.document(change, index - count, index)
            for change in shown
        ],
        "more": len(changes) - len(shown),
    }


def newest_steps(query: Query, last: int, change_filter: Filter) -> Iterator[Document]:
    steps, index, commands = query.window.steps, last, RestoreCommands(query)
    while index > 0:
        changes, count = steps[index].changes, 1
        if _continues_user_change(steps, index):
            users = [(change.kind, change.key) for change in changes]
            changes, count = changes_between(steps[index - 2].state, steps[index].state, users), 2
        if selected := change_filter.select(changes):
            yield step_document(commands, steps, index, selected, count)
        index -= count


def _continues_user_change(steps: Sequence[Step], index: int) -> bool:
    """Tells whether a step does for one SCRAM mechanism what the step just before it did for the other.

    A request can change only one of a user's mechanisms, so one command writes two batches. They make one entry.
    """
    first, second = steps[index - 1], steps[index]
    if index < 2 or any(change.kind != "user" for step in (second, first) for change in step.changes):
        return False
    earlier, later = _credential_edits(steps[index - 2], first), _credential_edits(first, second)
    return (
        abs(second.time_ms - first.time_ms) <= _SAME_COMMAND_MS
        and earlier.keys().isdisjoint(later)
        and list(earlier.values()) == list(later.values())
    )


def _credential_edits(before: Step, step: Step) -> dict[str, set[tuple[str, bool, bool]]]:
    """Returns, by mechanism, each changed user and whether it has that credential before and after the step."""
    edits: dict[str, set[tuple[str, bool, bool]]] = {}
    for change in step.changes:
        old, new = FIELDS["user"](before.state, change.key), FIELDS["user"](step.state, change.key)
        for mechanism, _ in old.items() ^ new.items():
            edits.setdefault(mechanism, set()).add((change.key, mechanism in old, mechanism in new))
    return edits


def history(query: Query) -> Document:
    """Returns one page of the changes that match the query, newest first."""
    last = min(query.index, query.window.index_at(query.text("until")))
    matching_steps = newest_steps(query, last, Filter.of(query))
    steps = list(itertools.islice(matching_steps, _STEPS_PER_PAGE))
    return {"steps": steps, "older": next((step["span"]["at"] for step in matching_steps), None)}


def compare(query: Query) -> Document:
    """Returns one page of the differences between the cluster states at two moments."""
    window, change_filter = query.window, Filter.of(query)
    first, last = sorted((window.index_at(query.text("from")) if query.text("from") else 0, query.index))
    before, after = window.steps[first], window.steps[last]
    about_topic = attrs.evolve(change_filter, broker=None, kind="", problems=False).accepts
    between = window.steps[first + 1 : last + 1]
    subjects = {
        (change.kind, change.key)
        for step in between
        for change in step.changes
        if change.kind == "broker" or about_topic(change)
    }
    selected = change_filter.select(changes_between(before.state, after.state, subjects))
    shown, page = query.page(selected)
    commands = RestoreCommands(query)
    limit = 1_000 if change_filter.topic and change_filter.exact else 6
    return {
        "moments": [{"offset": step.last, "time": step.time_ms} for step in (before, after)],
        "changes": [
            describe(change, before.state, after.state, limit) | commands.document(change, first, last)
            for change in shown
        ],
        "page": page,
    }


def timeline(query: Query) -> Document:
    """Returns the batch count and the worst health of the cluster or a topic, for equal spans of time."""
    window, topic = query.window, query.text("topic")
    topic = topic if Filter.of(query).exact else ""
    start, span = window.start_ms, window.end_ms - window.start_ms
    ends = [start + span * number // _BUCKETS for number in range(1, _BUCKETS + 1)]
    # Each step counts at its own time, so a wrong clock moves no other step.
    stamped: list[list[Step]] = [[] for _ in ends]
    for step in window.steps[1:]:
        stamped[min(bisect.bisect_left(ends, step.time_ms), _BUCKETS - 1)].append(step)
    buckets, final = [], window.steps[0]
    for end, steps in zip(ends, stamped, strict=True):
        worst, offset = max(
            (step.state.health_of(topic) if topic else step.state.health, step.last)
            for step in (final, *steps)
        )
        final = steps[-1] if steps else final
        absent = topic and not any(worst) and not final.state.image.topics.by_name(topic)
        # A click must not miss a short outage.
        moment = f"t{end}" if offset == final.last else moment_of_step(window.steps, offset)
        tone = "" if absent else worst.tone
        buckets.append({"end": end, "batches": len(steps), "tone": tone, "moment": moment})
    # The state before a change is named after that change, because the previous one may be hours older.
    step = window.steps[min(query.index + query.is_before_change, len(window.steps) - 1)]
    offset = step.first if query.is_before_change else step.last
    return {"start": start, "topic": topic, "buckets": buckets, "offset": offset, "time": step.time_ms}


def quorum(query: Query) -> Document:
    """Returns the quorum's state at the requested moment, and the most recent elections up to then."""
    steps = query.window.steps
    starts = [index for index in range(1, len(steps)) if steps[index].election]
    epochs = [(a, b) for a, b in itertools.pairwise([*starts, len(steps)]) if a <= query.index]
    return {
        **attrs.asdict(query.state.quorum),
        "first_leader": steps[0].state.quorum.leader if len(epochs) <= _MAX_ELECTIONS else None,
        "next_election": next((steps[index].time_ms for index in starts if index > query.index), None),
        "elections": [_election(steps[a - 1], steps[a:b]) for a, b in epochs[-_MAX_ELECTIONS:]],
    }


def _election(before: Step, epoch: Sequence[Step]) -> Document:
    """Describes the election that began an epoch. The log has no reason for it, so one is inferred from nearby
    records.
    """
    step = epoch[0]
    old, new = before.state.quorum, step.state.quorum
    votes = sorted(voter.voter_id for voter in step.election.granting_voters) if step.election else []
    restart = ("controller", old.leader, "changed")
    if old.leader is None:
        reason = "The cluster started." if before.last < 0 else "The previous leader is not in the history."
    elif old.leader not in new.voters:
        reason = f"Leader {old.leader} was removed from the voters."
    elif any(change[:3] == restart for later_step in epoch for change in later_step.changes):
        reason = f"Leader {old.leader} probably stopped: it registered as a new process in this epoch."
    elif old.leader in votes:
        reason = f"Leader {old.leader} was running and voted: it had resigned or lost its majority."
    else:
        reason = f"Leader {old.leader} is not among the votes: it had stopped, resigned or was unreachable."
    if old.epoch and new.epoch and new.epoch > old.epoch + 1:
        reason += f" {plural(new.epoch - old.epoch - 1, 'epoch')} before this one left no record."
    return {
        **attrs.asdict(new),
        "offset": step.first,
        "moment": moment_of_step([before, step], step.last),
        "time": step.time_ms,
        "silence_ms": step.silence_ms,
        "votes": votes,
        "reason": reason,
    }
