"""Previews and applies the changes that a user submits in the web console: to topics, configs, partition leaders
and reassignments.

Each runs a `quorate` command, so it has the same checks, dry run and messages as the command line.
"""

import hashlib
import json
import re
import shlex
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.text import parsing
from quorate.admin.text.guardrails import guardrail_rows
from quorate.admin.text.partition_files import assignments_document
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.configs.keys import is_sensitive
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage

_MAX_CONCURRENT_COMMANDS: Final = 4
_MAX_CONFIGS: Final = 50
_SUGGESTION: Final = re.compile(r"`quorate [^`]*`")


@attrs.frozen
class Plan:
    """The `quorate` command for a submitted form, and what to show before it runs."""

    args: Sequence[str]
    confirmation: str = ""
    """The text that the user must type to confirm: the topic's name if messages may be lost, and otherwise empty."""
    stdin: str = ""
    warning: str = ""
    replaced: str | None = None
    """The value that a config has now. The dry run does not show it."""


@attrs.frozen
class _Form:
    """The fields of a submitted form, which are validated as they are read."""

    values: Mapping[str, Any]

    def text(self, name: str, pattern: str = r"[^\0]{0,10000}") -> str:
        text = str(self.values.get(name, "")).strip()
        if not re.fullmatch(pattern, text, re.ASCII):
            raise WrongUsage(f"The {name} field is {'not valid' if text else 'empty'}.")
        return text

    def options(self, *names: str) -> list[str]:
        """Returns `--name=value` for each filled field. With `=`, no value can be read as another option."""
        return [f"--{name}={self.text(name)}" for name in names if self.text(name)]

    @property
    def topic(self) -> str:
        """The validated topic name. Commas are rejected, because the commands would read them as a list."""
        if not re.fullmatch(r"[\w.-]+", self.text("topic"), re.ASCII):
            raise WrongUsage("The topic's name is not valid.", remedy="use letters, digits, '.', '_' and '-'")
        return self.text("topic")

    @property
    def partition(self) -> int:
        return int(self.text("partition", r"\d{1,9}"))


def plan(values: Mapping[str, Any], image: MetadataImage = MetadataImage.EMPTY) -> Plan:
    """Builds the command for a submitted form. `image` is the current metadata."""
    form = _Form(values)
    if shown_id := form.text("topic_id"):
        topic = image.topics.by_name(form.topic)
        if topic is None or uuid_to_text(topic.id) != shown_id:
            raise Refused(
                "Nothing was changed.",
                why=f"topic {form.topic} was deleted{' and created again' if topic else ''} after the page showed it",
                remedy="close this dialog, and look at the topic again",
            )
    match action := form.text("action"):
        case "create" | "alter":
            form.text("partitions", r"\d+" if action == "alter" else r"\d*")
            form.text("replication-factor", r"\d*")
            sizes = form.options("partitions", "replication-factor")
            return Plan(["topics", action, f"--topic={form.topic}", *sizes, *_initial_configs(form)])
        case "delete":
            warning = f"This deletes topic {form.topic} and all its messages."
            return Plan(["topics", "delete", f"--topic={form.topic}"], form.topic, warning=warning)
        case "config":
            return _config(form, image)
        case "elect":
            kind = form.text("election-type", "preferred|unclean")
            args = ["partitions", "elect-leaders", *form.options("election-type", "topic")]
            args.append(f"--partition={form.partition}")
            return (
                Plan(args, form.topic, warning="Messages may be lost.") if kind == "unclean" else Plan(args)
            )
        case "reassign" | "cancel":
            return _reassignment(form, cancel=action == "cancel")
        case _:
            raise WrongUsage(f"There is no action named {action!r}.")


def _initial_configs(form: _Form) -> Iterator[str]:
    """Yields an option for each config of a new topic. Rows that were left empty are skipped."""
    rows = form.values.get("configs", [])
    if (
        not isinstance(rows, list)
        or len(rows) > _MAX_CONFIGS
        or not all(isinstance(row, dict) for row in rows)
    ):
        raise WrongUsage(f"The configs must be a list of at most {_MAX_CONFIGS} keys with their values.")
    for row in map(_Form, rows):
        if row.text("key") or row.text("value"):
            key, value = _key_and_value(row, TOPIC)
            if not value:
                raise WrongUsage(f"The value of {key} is empty.", remedy="enter one, or remove this config")
            yield f"--config={key}={value}"


def _key_and_value(form: _Form, resource_type: int) -> tuple[str, str]:
    key, value = form.text("key", r"[\w.-]+"), form.text("value", r"[^\[\]\0]{0,10000}")
    if value and is_sensitive(resource_type, key):
        raise Refused(
            f"The console does not set {key}.",
            why="the key is sensitive or unknown, and the console handles no secrets",
            remedy="check its spelling, or use `quorate configs alter --add-config-file`",
        )
    return key, value


def _config(form: _Form, image: MetadataImage) -> Plan:
    resource = (TOPIC, form.topic) if "topic" in form.values else (BROKER, form.text("broker", r"\d*"))
    key, value = _key_and_value(form, resource[0])
    entity = form.options("topic" if resource[0] == TOPIC else "broker") or ["--broker-defaults"]
    value = f"[{value}]" if "," in value else value
    replaced = image.configs.of(*resource).get(key)
    return Plan(
        ["configs", "alter", *entity, f"--add-config={key}={value}" if value else f"--delete-config={key}"],
        warning=_guardrail_warning(key, replaced, value) if resource == (BROKER, "") else "",
        replaced=replaced,
    )


def _guardrail_warning(key: str, old: str | None, new: str) -> str:
    for row in guardrail_rows({key: old}, None, None) if old not in (None, new) else ():
        if row.state == "active":
            return f"This {'changes' if new else 'lifts'} the guardrail {row.name}={old}, which {row.effect}."
    return ""


def _reassignment(form: _Form, *, cancel: bool) -> Plan:
    replicas = tuple(
        parsing.broker_ids("replicas", form.text("replicas", r"\d[\d, ]*").replace(",", " ").split())
    )
    verb = ["cancel" if cancel else "execute"]
    if not cancel and form.text("additional"):
        verb.append("--additional")
    return Plan(
        ["partitions", "reassign", *verb, "--reassignment-json-file=/dev/stdin"],
        stdin=json.dumps(assignments_document({(form.topic, form.partition): replicas})),
    )


@attrs.frozen
class Actions:
    """Previews and applies the console's forms by running `quorate` commands."""

    cluster_options: Callable[[], Awaitable[Sequence[str]]]
    _limiter: trio.CapacityLimiter = attrs.field(
        factory=lambda: trio.CapacityLimiter(_MAX_CONCURRENT_COMMANDS)
    )

    async def preview(self, values: dict[str, Any], image: MetadataImage) -> dict[str, str]:
        return await self._preview(plan(values, image), await self.cluster_options())

    async def apply(self, values: dict[str, Any], image: MetadataImage) -> dict[str, str]:
        """Makes the change. With the `digest` of a preview, it first checks that a new preview would be the same."""
        planned, form = plan(values, image), _Form(values)
        if form.text("confirmation") != planned.confirmation:
            raise Refused("Nothing was changed.", remedy=f"type {planned.confirmation} to confirm")
        options = await self.cluster_options()
        if (digest := form.text("digest")) and digest != (await self._preview(planned, options))["digest"]:
            raise Refused(
                "Nothing was changed.",
                why="the cluster has changed since the preview, which no longer holds",
                remedy="preview the change again",
            )
        return {"output": "\n".join(await self._run(planned, *options)).strip()}

    async def _preview(self, planned: Plan, options: Sequence[str]) -> dict[str, str]:
        pipe = f"echo {shlex.quote(planned.stdin)} | " if planned.stdin else ""
        messages, output = await self._run(planned, *options, "--dry-run")
        notes, label, warnings = messages.partition("warning:")
        warning = f"{planned.warning}\n{label}{warnings}".strip()
        # The options occur in suggested commands, and may name other nodes the next time.
        findings = _SUGGESTION.sub("", repr((output, warning, planned.replaced)))
        return {
            "command": pipe + shlex.join(["quorate", *planned.args, *options]),
            "output": f"{notes.strip()}\n{output}".strip(),
            "warning": warning,
            "confirmation": planned.confirmation,
            "digest": hashlib.sha256(findings.encode()).hexdigest(),
        }

    async def _run(self, planned: Plan, *options: str) -> tuple[str, str]:
        """Returns the command's stderr and stdout.

        A command passes its --dry-run on to those that it suggests. That is undone, because the user did not type it.
        """
        async with self._limiter:
            process = await trio.run_process(
                [sys.executable, "-P", "-m", "quorate", *planned.args, *options],
                stdin=planned.stdin.encode(),
                capture_stdout=True,
                capture_stderr=True,
                check=False,
            )
        warnings, output = (
            data.decode(errors="replace").strip().replace(" --dry-run`", "`")
            for data in (process.stderr, process.stdout)
        )
        if process.returncode != 0:
            raise Refused(f"{output}\n{warnings}".strip())
        return warnings, output
