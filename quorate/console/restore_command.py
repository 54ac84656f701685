"""Builds the `quorate history restore` command that the web console prints beside a change, and says beforehand what
it would do. For that it runs the command's own planner (pure).
"""

import shlex
from collections import defaultdict
from collections.abc import Iterator
from typing import Final

import attrs

from quorate.admin.text.acl_text import acl_sentence
from quorate.admin.text.wording import first_names, plural
from quorate.console.query import Document, Query
from quorate.history.changes import Change, shortened
from quorate.history.single_change import note_later_step, single_change
from quorate.history.subjects import Subject, names_token
from quorate.metadata.acls.permissions import Acl, Pattern, Resource
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.plan import NodeSettings, Plan, plan_restore
from quorate.procedures.undo.selection import Selection, SingleChange

_MAX_CHARACTERS: Final = 1_000
_MAX_NOTES: Final = 4
_MAX_VISITED: Final = 100_000
"""After its plans have visited this many ACLs, topics and steps, a response leaves further commands unchecked."""
_UNCHECKED: Final = "The page has not checked this command. With --dry-run, it shows what it would leave out."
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
        self._current = self._steps[-1].state.image
        self._indexes: defaultdict[Subject, list[int]] = defaultdict(list)
        """The steps that have changed each subject, newest first, back to `_scanned`."""
        self._scanned = len(self._steps)
        self._visited = 0

    def document(self, change: Change, before: int, after: int) -> Document:
        """Returns the command, if any, that undoes a change between the steps at two indexes, and notes on it."""
        if change.kind not in _KINDS or (selected := _selected(change)) is None:
            return {"restore": None, "restore_notes": []}
        options, selection = selected
        last, *others = (index for index in self._steps_of(change, before) if index <= after)
        # Only an earlier state undoes several changes of a value. An ACL's last change is all that counts.
        is_single = not others or change.kind == "acl"
        offset = self._steps[last].first if is_single else self._steps[before].batch_last
        command = shlex.join(
            ["quorate", "history", "restore", f"--{'change' if is_single else 'at'}={offset}", *options]
        )
        # A terminal would act on control characters when they are pasted.
        if not command.isprintable() or len(command) > _MAX_CHARACTERS or offset < 0:
            return {"restore": None, "restore_notes": []}
        if self._visited > _MAX_VISITED:
            if is_single:
                return {"restore": command, "restore_notes": [_UNCHECKED]}
            return {"restore": None, "restore_notes": []}
        if is_single:
            plan = self._plan(change, self._before_batch(last), selection, self._single(last))
        else:
            earlier = self._steps[self._window.index_at(str(offset))].state.image
            if change.topic and earlier.topics.key_of(change.topic) != self._current.topics.key_of(
                change.topic
            ):
                return {"restore": None, "restore_notes": []}
            plan = self._plan(change, earlier, selection, None)
        notes = [*map(shortened, self._notes(plan, is_single=is_single))]
        if len(notes) > _MAX_NOTES + 1:
            notes[_MAX_NOTES:] = [
                f"With --dry-run, the command shows {len(notes) - _MAX_NOTES} more reasons."
            ]
        return {"restore": command if plan.steps else None, "restore_notes": notes}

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
        if plan.steps and plan.risks:
            risks = "; ".join(dict.fromkeys(plan.risks))
            yield f"This undo is risky, and {'needs' if self._settings else 'may need'} --accept-risks: {risks}."
        if plan.steps and not is_single:
            yield "This undoes all changes of the item since the first moment, even those after the second."
        if len(plan.steps) > 1:
            yield f"This undoes the changes of {plural(len(plan.steps), 'ACL')} in this batch."
        names_by_reason: defaultdict[str, list[str]] = defaultdict(list)
        for step, why in plan.left_out:
            names_by_reason[why] += [acl_sentence(step.acl)] if isinstance(step, AclStep) else step.changes
        for why, names in names_by_reason.items():
            what = f"This leaves out {first_names(names)}" if plan.steps else "This cannot be undone"
            yield f"{what}: {why}."
        if plan.deleted_topics:
            yield "This cannot be undone: the topic has been deleted."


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
    if key[0] == BROKER:
        return [f"--broker={key[1]}" if key[1] else "--broker-defaults"], Selection(brokers=[key[1]])
    return None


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
