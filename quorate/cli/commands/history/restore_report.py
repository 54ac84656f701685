"""Formats the plan and the result of `quorate history restore` as text and as JSON, without secrets."""

import textwrap
from collections.abc import Sequence
from itertools import zip_longest
from typing import Any, Final

import attrs

from quorate.admin.client.results import error_document
from quorate.admin.text.acl_text import acl_document, acl_sentence
from quorate.admin.text.quota_text import entity_document, entity_text, quota_text
from quorate.admin.text.wording import plural, printable
from quorate.cli.terminal.command_line import related
from quorate.history.reader import LoadedState
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.printable import Lines
from quorate.metadata.records.declare import REDACTED
from quorate.metadata.records.redaction import is_secret_config
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.plan import THROTTLES, Plan, QuotaStep, Step, TopicStep

_MAX_UNSELECTED: Final = 10


@attrs.frozen
class Report:
    plan: Plan
    earlier: LoadedState
    unselected: Sequence[Step] = ()
    """For a selection without a change: what --all would restore."""

    def lines(self) -> list[str]:
        plan, lines = self.plan, [f"Earlier state: {self.earlier}"]
        if plan.steps:
            lines += ["", "Plan:", *(line for step in plan.steps for line in _step_lines(step))]
        if plan.left_out or plan.deleted_topics:
            lines += ["", "Left out:"]
        for step, why in plan.left_out:
            lines += [*_step_lines(step), *_wrapped(f"Reason: {why}.", 4)]
        for name in plan.deleted_topics:
            text = f"topic {name} was deleted, and its messages are gone. To create it again, empty:"
            lines += [*_wrapped(text, 2), f"    {self._creation(name)}"]
        if plan.kept_acls:
            lines += [
                "",
                "These ACLs were added since, and stay. To remove one, select its resource by",
                "the exact name and pattern type below, and add --remove-added-acls:",
            ]
            lines += [f"  {printable(acl_sentence(acl))}" for acl in plan.kept_acls]
        if self.unselected:
            lines += ["", f"Not selected: {plural(len(self.unselected), 'change')}, such as"]
            lines += [line for step in self.unselected[:_MAX_UNSELECTED] for line in _step_lines(step)]
        for warning in plan.warnings:
            lines += ["", *_wrapped(f"Warning: {warning}.", 0)]
        return [*lines, ""]

    def summary(self, results: Sequence[Any], *, dry_run: bool) -> str:
        plan, done = self.plan, sum(item.error_code is ErrorCode.none for item in results)
        if self.unselected:
            return Lines.of(
                "Nothing to restore in this selection. Names are exact, and a prefix needs",
                "--resource-pattern-type prefixed. --user selects quotas, and --principal ACLs.",
            )
        if plan.is_empty() and not plan.kept_acls:
            return Lines.of(
                "Nothing to restore. If you expected a change, check the earlier state above:",
                "it must be before the change that `quorate history show` lists.",
            )
        if dry_run or not plan.steps:
            return "Nothing was changed."
        return f"Made {f'{done:,} of ' if done < len(plan.steps) else ''}{plural(len(plan.steps), 'change')}."

    def document(self, results: Sequence[Any], *, dry_run: bool) -> dict[str, Any]:
        plan = self.plan
        return {
            "dry_run": dry_run,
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
                {"name": name, "command": self._creation(name)} for name in plan.deleted_topics
            ],
            "kept_acls": [acl_document(acl) for acl in plan.kept_acls],
            "warnings": plan.warnings,
        }

    def _creation(self, name: str) -> str:
        """Returns the command that creates a topic with its earlier settings."""
        topic, configs = self.earlier.image.topics.by_name(name), self.earlier.image.configs.of(TOPIC, name)
        assert topic is not None
        sizes = [pattern.size - len(pattern.positions.adding) for pattern in topic.patterns()]
        options = ["--topic", name, "--partitions", len(sizes), "--replication-factor", max(sizes, default=1)]
        for key in sorted({*configs} - {*THROTTLES}):
            options += ["--config", f"{key}={configs[key]}"]
        return related("topics", "create", *options)


def step_title(step: Step) -> str:
    match step:
        case TopicStep():
            return f"alter the configs of topic {step.name}"
        case QuotaStep():
            return f"alter the quotas of {entity_text(step.entity)}"
        case AclStep():
            return f"{'add' if step.adds else 'remove'} {acl_sentence(step.acl)}"


def _values(step: Step) -> list[tuple[str, Any, Any]]:
    """Returns each key with its current and its earlier value."""

    def shown(key: str, value: Any) -> Any:
        is_secret = isinstance(value, str) and is_secret_config(TOPIC, key)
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
    return {"action": "alter_quotas", "entity": entity_document(step.entity), "fields": fields}


def _wrapped(text: str, indent: int) -> list[str]:
    lines = textwrap.wrap(printable(text), 79 - indent, break_long_words=False, break_on_hyphens=False)
    return [" " * indent + line for line in lines]
