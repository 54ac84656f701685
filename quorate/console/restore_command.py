"""Builds the `quorate history restore` command that the web console prints beside a change, and says beforehand what
it would do. For that it runs the command's own planner (pure).
"""

import itertools
import shlex
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import attrs

from quorate.admin.text.acl_text import acl_sentence
from quorate.admin.text.wording import first_names, plural
from quorate.console.query import Document, Query
from quorate.history.changes import Change, shortened
from quorate.history.single_change import note_later_step, single_change
from quorate.history.subjects import Subject, names_token
from quorate.metadata.acls.permissions import Acl, Pattern, Resource
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.exclusions import exclusion
from quorate.procedures.undo.plan import NodeSettings, Plan, Step, plan_restore
from quorate.procedures.undo.selection import Selection, SingleChange

_MAX_CHARACTERS: Final = 1_000
_MAX_REASONS: Final = 4
"""The keys of further reasons share one note."""
_MAX_NAME_CHARACTERS: Final = 4_000
"""The room for the keys in one note, which is enough for all dynamic configs of a broker."""
_MAX_VISITED: Final = 100_000
"""After its plans have visited this many ACLs, topics and steps, a response leaves further commands unchecked."""
_UNCHECKED: Final = "The page has not checked this command. With --dry-run, it shows what it would leave out."
_LEAVES_OUT: Final = "This leaves out"
_NO_COMMAND: Final = "There is no undo command for"
_GOES_BACK: Final = "This goes back to the first moment, so it also undoes changes after the second."
_UNPRINTABLE: Final = "The page cannot print a command for this name. Use `quorate history restore --change`."
_NOT_RETAINED: Final = (
    "The controllers no longer retain this history: their log begins at offset {}. "
    "Set the earlier values yourself, or restore them from a backup with --backup."
)
_KINDS: Final = ("acl", "config", "quota")
_RESOURCE_OPTIONS: Final[dict[int, str]] = {
    Resource.TOPIC: "--topic",
    Resource.GROUP: "--group",
    Resource.TRANSACTIONAL_ID: "--transactional-id",
    Resource.DELEGATION_TOKEN: "--delegation-token",
    Resource.USER: "--user-principal",
}
_ENTITY_OPTIONS: Final = {"user": "--user", "client-id": "--client", "ip": "--ip"}


class RestoreCommands:
    """Builds the commands of one response. They would run now, so it judges them by the end of the log."""

    def __init__(self, query: Query) -> None:
        self._window, self._steps, self._settings = query.window, query.window.steps, query.settings
        self._log_start = query.log_start
        self._current = self._steps[-1].state.image
        self._indexes: defaultdict[Subject, list[int]] = defaultdict(list)
        """The steps that have changed each subject, newest first, back to `_scanned`."""
        self._scanned = len(self._steps)
        self._visited = 0

    def document(self, change: Change, before: int, after: int) -> Document:
        """Returns the command, if any, that undoes a change between the steps at two indexes, and notes on it."""
        command, notes = self._undo(change, before, after) if change.kind in _KINDS else (None, [])
        return {"restore": command, "restore_notes": notes}

    def _undo(self, change: Change, before: int, after: int) -> tuple[str | None, list[str]]:
        """Returns the command or the reason why there is none, and a note for all that it does not bring back."""
        if change.kind == "config" and change.key[0] not in (TOPIC, BROKER):
            return None, self._excluded_notes(_NO_COMMAND, change, before, after)
        if (selected := _selected(change)) is None:
            return None, [_UNPRINTABLE]
        options, selection = selected
        last, *others = (index for index in self._steps_of(change, before) if index <= after)
        # Only an earlier state undoes several changes of a value. An ACL's last change is all that counts.
        is_single = not others or change.kind == "acl"
        offset = self._steps[last].first if is_single else self._steps[before].batch_last
        command = shlex.join(
            ["quorate", "history", "restore", f"--{'change' if is_single else 'at'}={offset}", *options]
        )
        # A terminal would act on control characters when they are pasted.
        if not command.isprintable() or len(command) > _MAX_CHARACTERS:
            return None, [_UNPRINTABLE]
        # The oldest state that the controllers have is the one before the first record of their log.
        if self._log_start and (offset if is_single else offset + 1) < self._log_start:
            return None, [_NOT_RETAINED.format(self._log_start)]
        if not is_single and (why := self._why_no_earlier_state(change, before)):
            return None, [f"No one command undoes these changes: {why}. The history has a command for each."]
        if self._visited > _MAX_VISITED:
            excluded = self._excluded_notes(_LEAVES_OUT, change, before, after)
            return command, [*[_GOES_BACK] * (not is_single), *excluded, _UNCHECKED]
        if is_single:
            plan = self._plan(change, self._before_batch(last), selection, self._single(last))
        else:
            plan = self._plan(change, self._after_batch(before), selection, None)
        return command if plan.steps else None, [*self._notes(plan, is_single=is_single)]

    def _excluded_notes(self, what: str, change: Change, before: int, after: int) -> list[str]:
        """Names the keys of a change that no restore brings back. That needs no plan."""
        if change.kind != "config":
            return []
        old, new = (_values(self._steps[index].state.image, change) for index in (before, after))
        keys_by_reason: defaultdict[str, list[str]] = defaultdict(list)
        for key in sorted({*old, *new}):
            why = exclusion(self._current, change.key, key, old.get(key))
            if why and old.get(key) != new.get(key):
                keys_by_reason[why].append(key)
        return [f"{what} {_listed(keys)}: {why}." for why, keys in keys_by_reason.items()]

    def _after_batch(self, index: int) -> MetadataImage:
        return self._steps[self._window.index_at(str(self._steps[index].batch_last))].state.image

    def _why_no_earlier_state(self, change: Change, before: int) -> str | None:
        """Returns why --at cannot bring back the values that an item has at an index."""
        if self._steps[before].batch_last < 0:
            return "the first moment is the empty log"
        earlier = self._after_batch(before)
        if change.topic and earlier.topics.key_of(change.topic) != self._current.topics.key_of(change.topic):
            return "the topic has been created or deleted since the first moment"
        if _values(earlier, change) != _values(self._steps[before].state.image, change):
            return "the first moment is inside a batch"
        return None

    def _steps_of(self, change: Change, before: int) -> list[int]:
        """Returns the indexes after `before` of the steps that have changed the same subject, newest first."""
        while self._scanned > before + 1:
            self._scanned -= 1
            for other in self._steps[self._scanned].changes:
                if other.kind in _KINDS:
                    self._indexes[other.kind, other.key].append(self._scanned)
        return [index for index in self._indexes[change.kind, change.key] if index > before]

    def _before_batch(self, index: int) -> MetadataImage:
        batch_last = self._steps[index].batch_last
        while index > 0 and self._steps[index].batch_last == batch_last:
            index -= 1
        return self._steps[index].state.image

    def _single(self, index: int) -> SingleChange:
        single = single_change(self._steps[index - 1].state, self._steps[index])
        touching = {later for subject in single.subjects for later in self._indexes.get(subject, ())}
        for later in sorted(touching):
            if later > index:
                note_later_step(single, self._steps[later - 1].state, self._steps[later])
                self._visited += len(self._steps[later].changes)
        self._visited += len(single.subjects)
        return single

    def _plan(
        self, change: Change, earlier: MetadataImage, selection: Selection, single: SingleChange | None
    ) -> Plan:
        """Plans with the risks accepted, so that only other reasons leave a step out."""
        if change.kind == "acl":
            self._visited += len(earlier.acls.ids) + len(self._current.acls.ids)
        elif selection.brokers or single is None:
            self._visited += self._current.topics.topic_count
        selection = attrs.evolve(selection, accepts_risks=True)
        return plan_restore(earlier, self._current, selection, self._settings or NodeSettings(), single)

    def _notes(self, plan: Plan, *, is_single: bool) -> Iterator[str]:
        if plan.steps and not is_single:
            yield _GOES_BACK
        if len(plan.steps) > 1:
            yield f"This undoes the changes of {plural(len(plan.steps), 'ACL')} in this batch."
        for step, violation in plan.violations:
            yield f"A guardrail forbids restoring {_names([step])}. {shortened(violation.message)}"
        if plan.steps and plan.risks:
            risks = shortened("; ".join(dict.fromkeys(plan.risks)))
            yield (
                f"This undo is risky, and {'needs' if self._settings else 'may need'} --accept-risks: {risks}. "
                f"Without that option, it leaves out {_names(plan.steps)}."
            )
        yield from _left_out_notes(plan)
        if plan.deleted_topics:
            yield "This cannot be undone: the topic has been deleted."
        if plan.is_empty():
            yield "There is nothing to undo: the earlier values apply again."


def _left_out_notes(plan: Plan) -> Iterator[str]:
    """Names each key and ACL that the plan leaves out."""
    steps_by_reason: defaultdict[str, list[Step]] = defaultdict(list)
    for step, why in plan.left_out:
        steps_by_reason[why].append(step)
    groups = [*steps_by_reason.items()]
    what = _LEAVES_OUT if plan.steps else _NO_COMMAND
    for why, steps in groups[:_MAX_REASONS]:
        yield f"{what} {_names(steps)}: {shortened(why)}."
    if others := [step for _, steps in groups[_MAX_REASONS:] for step in steps]:
        yield f"{what} {_names(others)}, for other reasons, which `quorate history restore --dry-run` gives."


def _names(steps: Iterable[Step]) -> str:
    return _listed(
        name
        for step in steps
        for name in ([acl_sentence(step.acl)] if isinstance(step, AclStep) else step.changes)
    )


def _listed(whole_names: Iterable[str]) -> str:
    names = [*map(shortened, whole_names)]
    lengths = itertools.accumulate(len(name) + len(", ") for name in names)
    return first_names(names, sum(length <= _MAX_NAME_CHARACTERS for length in lengths))


def _values(image: MetadataImage, change: Change) -> Mapping[str, Any]:
    return image.configs.of(*change.key) if change.kind == "config" else image.quotas.of(change.key)


def _selected(change: Change) -> tuple[list[str], Selection] | None:
    """Returns the options that select a change's item, and what the command makes of them.

    Each is written as `--name=value`, so that no name can be read as another option.
    """
    key = change.key
    if change.kind == "acl":
        return _selected_acl(key)
    if change.kind == "quota":
        if not all(kind in _ENTITY_OPTIONS for kind, _ in key):
            return None
        options = [
            _ENTITY_OPTIONS[kind] + ("-defaults" if name is None else f"={name}") for kind, name in key
        ]
        return options, Selection(entities={key})
    if change.topic:
        resources = {(Resource.TOPIC, Pattern.LITERAL, change.topic)}
        return [f"--topic={change.topic}", "--only=configs"], Selection(
            resources=resources, kinds=["configs"]
        )
    return [f"--broker={key[1]}" if key[1] else "--broker-defaults"], Selection(brokers=[key[1]])


def _selected_acl(acl: Acl) -> tuple[list[str], Selection] | None:
    names = acl.resource_name, *acl.principal.split(":", 1)
    if any(name != name.strip() for name in names) or (
        acl.resource_type == Resource.TOPIC and "," in names[0]
    ):
        return None  # the command would trim or split the name, and select other ACLs
    options = [f"--principal={acl.principal}", "--only=acls"]
    selection = Selection(principals={acl.principal}, kinds=["acls"])
    if names_token(acl):  # the console does not know the token's id
        return options, selection
    option = _RESOURCE_OPTIONS.get(acl.resource_type)
    return [
        f"{option}={acl.resource_name}" if option else "--cluster",
        *["--resource-pattern-type=prefixed"] * (acl.pattern_type == Pattern.PREFIXED),
        *options,
    ], attrs.evolve(selection, resources={(acl.resource_type, acl.pattern_type, acl.resource_name)})
