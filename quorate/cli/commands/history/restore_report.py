"""Formats the plan and the result of `quorate history restore` as text and as JSON, without secrets."""

import functools
import textwrap
from collections import Counter
from collections.abc import Callable, Container, Iterator, Sequence
from itertools import zip_longest
from typing import Any, Final

import attrs

from quorate.admin.client.results import error_document
from quorate.admin.text.acl_text import acl_document, acl_sentence
from quorate.admin.text.quota_text import entity_document, entity_text, quota_text
from quorate.admin.text.wording import plural, printable
from quorate.cli.terminal.command_line import related
from quorate.history.entries import Entry
from quorate.history.reader import LoadedState
from quorate.history.remaining import Danger, Difference, Remaining, Repair, creation_command
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.printable import Lines
from quorate.metadata.records.declare import REDACTED
from quorate.metadata.records.redaction import is_secret_config
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.exclusions import Exclusion
from quorate.procedures.undo.plan import BrokerStep, Plan, QuotaStep, Step, TopicStep, all_steps, items_of
from quorate.procedures.undo.result import after_steps
from quorate.procedures.undo.selection import Item, Selection, SingleChange

_MAX_UNSELECTED: Final = 10
_MAX_LISTED: Final = 100
"""The most deleted topics, and kept ACLs, in the text. The plan is whole, because the user confirms it."""
_MAX_REMAINING: Final = 10
"""The most differences that the text lists for each kind and danger."""
_KIND_OPTIONS: Final = ("--all", "--broker", "--broker-defaults", "--remove-added-acls")
"""Repairs that differ in these options count as different kinds, so that many of one hide no other."""


@attrs.frozen
class Report:
    plan: Plan
    selection: Selection
    earlier: LoadedState
    current: MetadataImage
    change: SingleChange | None
    dry_run: bool = attrs.field(kw_only=True)

    @property
    def _source(self) -> tuple[str, str]:
        """The option that names the earlier state again. It has no time, because that may move."""
        if self.change:
            return "--change", str(self.change.offset)
        backup = self.earlier.backup
        return ("--backup", str(backup)) if backup else ("--at", str(self.earlier.image.offset))

    @property
    def _has_time(self) -> bool:
        requested = self.earlier.requested
        return requested is not None and requested.offset is None

    @property
    def repetition(self) -> str:
        return f"repeat the command with {' '.join(self._source)}" if self._has_time else "repeat the command"

    @functools.cached_property
    def unselected(self) -> Sequence[Step]:
        """For a selection without a change: what other selectors would restore."""
        is_missed = self.plan.is_empty() and not self.selection.everything
        return all_steps(self.earlier.image, self.current, self.change) if is_missed else ()

    @property
    def missed_count(self) -> int:
        """The selected changes that make the command fail. A key that no restore changes counts only as a part of a
        single change: otherwise each later throttle or guardrail would fail the restore of an earlier state.
        """
        missed = [why for _, why in self.plan.left_out if self.change or not isinstance(why, Exclusion)]
        return len(missed) + len(self.plan.deleted_topics)

    @property
    def warnings(self) -> list[str]:
        refusals = (
            f"expect the controller to refuse to {step_title(step)}. {broken.message.removesuffix('.')}"
            for step, broken in self.plan.violations
        )
        return [*self.plan.warnings, *refusals]

    def remaining(self, results: Sequence[Any] | None) -> list[Difference]:
        """Returns what differs in the selection after the accepted steps. Without results, all count as accepted."""
        reasons = {item: why for step, why in self.plan.left_out for item in items_of(step)}
        done = list[Step]()
        for step, result in zip_longest(self.plan.steps, results or ()):
            if results is None or (result and result.error_code is ErrorCode.none):
                done.append(step)
            else:
                why = "the controller has rejected it" if result else "an earlier ACL was rejected"
                reasons |= dict.fromkeys(items_of(step), why)
        restored = after_steps(self.current, done)
        parts = Remaining(self._before, restored, self._source, self.change, reasons).differences()
        selected = [part for part in parts if self._is_selected(part, reasons)]
        # Selectors that miss all of a change must not make it look undone.
        is_missed = self.change and not selected and self.plan.is_empty() and not self.unselected
        return parts if is_missed else selected

    def _is_selected(self, part: Difference, reasons: Container[Item]) -> bool:
        selection, kind, key = self.selection, part.entry.kind, part.entry.key
        if selection.everything or any(item in reasons for item in part.items):
            return True
        return self._is_named(part) or (kind == "topic" and key in self._deleted_topics)

    def _is_named(self, part: Difference) -> bool:
        """Whether a selector names a difference that no plan has: a group's config, or a change of a topic itself."""
        selection, kind, key = self.selection, part.entry.kind, part.entry.key
        if kind in ("topic", "partition"):
            return self.change is not None and selection.has_all_kinds() and selection.has_topic(key)
        return kind == "config" and key[0] == ResourceType.GROUP and selection.has_group(key[1])

    def leaves_part_of_change(self, remaining: Sequence[Difference]) -> bool:
        """Whether a selected part of a single change remains, even one that the plan has no step for."""
        selection = self.selection
        if self.change is None:
            return False
        if not selection.everything or selection.principals:
            return any(map(self._is_named, remaining))
        has_all_kinds = selection.has_all_kinds()
        return any(has_all_kinds or f"{part.entry.kind}s" in selection.kinds for part in remaining)

    @functools.cached_property
    def _deleted_topics(self) -> set[str]:
        return set(self.plan.deleted_topics)

    def outlook(self, remaining: Sequence[Difference]) -> list[str]:
        """Lists what would differ after the plan, without what only repeats the plan."""
        named = {item for step, _ in self.plan.left_out for item in items_of(step)}

        def is_news(part: Difference) -> bool:
            if part.entry.kind == "topic":
                return part.entry.key not in self._deleted_topics
            is_urgent = part.danger is Danger.DISCARDS_MESSAGES
            return is_urgent or bool(part.repair.command) or named.isdisjoint(part.items)

        lines = [*_remaining_lines([*filter(is_news, remaining)])]
        return ["After this plan, these would still differ:", *lines] if lines else []

    @property
    def _before(self) -> MetadataImage:
        return self.change.before if self.change else self.earlier.image

    def lines(self) -> list[str]:
        plan = self.plan
        lines = [
            f"Change to undo: {self.earlier.requested}" if self.change else f"Earlier state: {self.earlier}"
        ]
        if plan.steps:
            lines += ["", "Plan:", *(line for step in plan.steps for line in _step_lines(step))]
        if plan.left_out or plan.deleted_topics:
            lines += ["", "Left out:"]
        for step, why in plan.left_out:
            lines += [*_step_lines(step), *_wrapped(f"Reason: {why}.", 4)]
        for name in plan.deleted_topics[:_MAX_LISTED]:
            text = f"topic {name} was deleted, and its messages are gone. To create it again, empty:"
            lines += [*_wrapped(text, 2), f"    {related(*creation_command(self._before, name))}"]
        lines += _omitted(plan.deleted_topics)
        if plan.kept_acls:
            lines += [
                "",
                "These ACLs were added since, and stay. To remove one, select its resource by",
                "the exact name and pattern type below, and add --remove-added-acls:",
            ]
            lines += [f"  {printable(acl_sentence(acl))}" for acl in plan.kept_acls[:_MAX_LISTED]]
            lines += _omitted(plan.kept_acls)
        if self.unselected:
            lines += ["", f"Not selected: {plural(len(self.unselected), 'change')}, such as"]
            lines += [line for step in self.unselected[:_MAX_UNSELECTED] for line in _step_lines(step)]
        for warning in self.warnings:
            lines += ["", *_wrapped(f"Warning: {warning}.", 0)]
        return [*lines, ""]

    def summary(self, results: Sequence[Any], remaining: Sequence[Difference]) -> list[str]:
        lines = [self._outcome(results, has_remaining=bool(remaining))]
        if self._has_time and self.dry_run and self.plan.steps:
            lines.append(f"To get this plan again, give {' '.join(self._source)} instead of the time.")
        elif self._has_time and (self.plan.left_out or self.plan.kept_acls or self.unselected):
            lines.append(f"To restore more of this state, give {' '.join(self._source)} instead of the time.")
        if self.dry_run and (outlook := self.outlook(remaining)):
            lines += ["", *outlook]
        elif remaining and not self.dry_run:
            lines += ["", "Still different:", *_remaining_lines(remaining)]
        return lines

    def _outcome(self, results: Sequence[Any], *, has_remaining: bool) -> str:
        plan, done = self.plan, sum(item.error_code is ErrorCode.none for item in results)
        if self.unselected:
            return Lines.of(
                "Nothing to restore in this selection. Names are exact, and a prefix needs",
                "--resource-pattern-type prefixed. --user selects quotas, and --principal ACLs.",
            )
        if plan.is_empty() and not (plan.kept_acls or has_remaining):
            if self.change:
                return "Nothing to restore: it is undone already, or altered no ACL, config or quota."
            return Lines.of(
                "Nothing to restore. If you expected a change, check the earlier state above:",
                "it must be before the change that `quorate history show` lists.",
            )
        if self.dry_run or not plan.steps:
            return "Nothing was changed."
        return f"Made {f'{done:,} of ' if done < len(plan.steps) else ''}{plural(len(plan.steps), 'change')}."

    def document(self, results: Sequence[Any], remaining: Sequence[Difference]) -> dict[str, Any]:
        plan, line_of = self.plan, functools.cache(related)
        return {
            "dry_run": self.dry_run,
            "change": self.change and self.change.offset,
            "from": self.earlier.document(),
            "steps": [
                _step_document(step)
                | {
                    "done": item is not None and item.error_code is ErrorCode.none,
                    "error": item and error_document(item.error_code, item.error_message),
                }
                for step, item in zip_longest(plan.steps, results)
            ],
            "left_out": [_step_document(step) | {"why": why} for step, why in plan.left_out],
            "deleted_topics": [
                {"name": name, "command": line_of(*creation_command(self._before, name))}
                for name in plan.deleted_topics
            ],
            "kept_acls": [acl_document(acl) for acl in plan.kept_acls],
            "warnings": self.warnings,
            "remaining": [_remaining_document(part, line_of) for part in remaining],
        }


def _omitted(items: Sequence[object]) -> list[str]:
    count = len(items) - _MAX_LISTED
    return [f"  and {count:,} more, which --json lists"] if count > 0 else []


def _remaining_lines(remaining: Sequence[Difference]) -> Iterator[str]:
    """Lists the first differences of each kind. Those with the same repair share its lines."""
    groups: dict[tuple[Danger, Repair], list[Entry]] = {}
    counts = Counter[object]()
    for entry, repair, danger in remaining:
        options = tuple(word for word in repair.command if word in _KIND_OPTIONS)
        kind = danger, entry.kind, repair.text, options
        counts[kind] += 1
        if counts[kind] <= _MAX_REMAINING:
            groups.setdefault((danger, repair), []).append(entry)
    for (danger, repair), entries in groups.items():
        yield from (f"  {line}" for entry in entries for line in entry.lines())
        warning = "This can discard messages. " if danger is Danger.DISCARDS_MESSAGES else ""
        yield from _wrapped(f"{warning}{repair.text}", 2)
        if repair.command:
            yield f"    {related(*repair.command)}"
        yield ""
    if omitted := len(remaining) - sum(map(len, groups.values())):
        yield f"There are {omitted:,} more of these kinds, which --json lists with their commands."


def _remaining_document(difference: Difference, line_of: Callable[..., str]) -> dict[str, Any]:
    entry, repair, danger = difference
    return entry.document() | {
        "can_discard_messages": danger is Danger.DISCARDS_MESSAGES,
        "command": line_of(*repair.command) if repair.command else None,
        "why": None if repair.command else repair.text,
    }


def step_title(step: Step) -> str:
    match step:
        case TopicStep():
            return f"alter the configs of topic {step.name}"
        case BrokerStep():
            return f"alter the configs of {f'broker {step.name}' if step.name else 'all brokers'}"
        case QuotaStep():
            return f"alter the quotas of {entity_text(step.entity)}"
        case AclStep():
            return f"{'add' if step.adds else 'remove'} {acl_sentence(step.acl)}"


def _values(step: Step) -> list[tuple[str, Any, Any]]:
    """Returns each key with its current and its earlier value."""

    def shown(key: str, value: Any) -> Any:
        kind = TOPIC if isinstance(step, TopicStep) else BROKER
        is_secret = not isinstance(step, QuotaStep) and value is not None and is_secret_config(kind, key)
        return REDACTED if is_secret else value

    changes = {} if isinstance(step, AclStep) else step.changes
    return [(key, shown(key, now), shown(key, then)) for key, (now, then) in changes.items()]


def _step_lines(step: Step) -> list[str]:
    def text(value: str | float | None) -> str:
        return "(none)" if value is None else value or '""' if isinstance(value, str) else quota_text(value)

    values = (f"    {key}: {text(now)} -> {text(then)}" for key, now, then in _values(step))
    return [printable(line) for line in (f"  {step_title(step)}", *values)]


def _step_document(step: Step) -> dict[str, Any]:
    if isinstance(step, AclStep):
        return {"action": "add_acl" if step.adds else "remove_acl", "acl": acl_document(step.acl)}
    fields = [{"name": key, "before": now, "after": then} for key, now, then in _values(step)]
    if isinstance(step, TopicStep):
        return {"action": "alter_configs", "topic": step.name, "fields": fields}
    if isinstance(step, BrokerStep):
        return {
            "action": "alter_broker_configs",
            "broker": int(step.name) if step.name else None,
            "fields": fields,
        }
    return {"action": "alter_quotas", "entity": entity_document(step.entity), "fields": fields}


def _wrapped(text: str, indent: int) -> list[str]:
    lines = textwrap.wrap(printable(text), 79 - indent, break_long_words=False, break_on_hyphens=False)
    return [" " * indent + line for line in lines]
