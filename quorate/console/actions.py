"""Previews and applies the changes that a user submits in the web console: to topics, configs, partition leaders
and reassignments.

Each runs a `quorate` command, so it has the same checks, dry run and messages as the command line.
"""

import json
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.text import parsing
from quorate.admin.text.partition_files import assignments_document
from quorate.admin.text.wording import plural
from quorate.history.state import min_isr
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.configs.keys import is_sensitive
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage

_MAX_CONCURRENT_COMMANDS: Final = 4
_MAX_CONFIGS: Final = 50


@attrs.frozen
class Plan:
    """The `quorate` command for a submitted form, and what to show before it runs."""

    args: Sequence[str]
    effect: str = ""
    """A description of the command's effect. If it is empty, the preview runs --validate-only instead."""
    confirmation: str = ""
    """The text that the user must type to confirm: the topic's name if messages may be lost, and otherwise empty."""
    stdin: str = ""
    warning: str = ""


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
            sizes = form.options("partitions", "replication-factor")
            return Plan(["topics", action, f"--topic={form.topic}", *sizes, *_initial_configs(form)])
        case "delete":
            effect = f"This deletes topic {form.topic} and all its messages."
            violation = image.configs.guardrails.against_deletion(form.topic)
            warning = "" if violation is None else violation.message
            return Plan(["topics", "delete", f"--topic={form.topic}"], effect, form.topic, warning=warning)
        case "config":
            return _config(form)
        case "elect":
            kind = form.text("election-type", "preferred|unclean")
            args = ["partitions", "elect-leaders", *form.options("election-type", "topic", "partition")]
            effect = f"This elects the {kind} leader of {form.topic}-{form.partition}."
            return (
                Plan(args, f"{effect} Messages may be lost.", form.topic)
                if kind == "unclean"
                else Plan(args, effect)
            )
        case "reassign" | "cancel":
            return _reassignment(form, image, cancel=action == "cancel")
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


def _config(form: _Form) -> Plan:
    is_topic_config = "topic" in form.values
    key, value = _key_and_value(form, TOPIC if is_topic_config else BROKER)
    entity = [f"--topic={form.topic}"] if is_topic_config else form.options("broker") or ["--broker-defaults"]
    value = f"[{value}]" if "," in value else value
    return Plan(
        ["configs", "alter", *entity, f"--add-config={key}={value}" if value else f"--delete-config={key}"]
    )


def _reassignment(form: _Form, image: MetadataImage, *, cancel: bool) -> Plan:
    replicas = tuple(
        parsing.broker_ids("replicas", form.text("replicas", r"\d[\d, ]*").replace(",", " ").split())
    )
    name = f"{form.topic}-{form.partition}"
    verb = ["cancel"] if cancel else ["execute", *["--additional"] * bool(form.text("additional"))]
    return Plan(
        ["partitions", "reassign", *verb, "--reassignment-json-file=/dev/stdin"],
        f"This cancels the reassignment of {name}."
        if cancel
        else f"This moves {name} to brokers {list(replicas)}.",
        stdin=json.dumps(assignments_document({(form.topic, form.partition): replicas})),
        warning=_cancellation_warning(form, image) if cancel else _dropped_replicas(form, replicas, image),
    )


def _cancellation_warning(form: _Form, image: MetadataImage) -> str:
    topic = image.topics.by_name(form.topic)
    partition = None if topic is None else topic.partition(form.partition)
    if partition is None or not {*partition.isr} <= {*partition.adding_replicas}:
        return ""
    return "No original replica is in sync, so this may lose messages. Start the original brokers first."


def _dropped_replicas(form: _Form, replicas: Sequence[int], image: MetadataImage) -> str:
    """Returns a warning if the reassignment lowers the partition's replication factor, or else an empty string."""
    topic = image.topics.by_name(form.topic)
    partition = None if topic is None else topic.partition(form.partition)
    before = 0 if partition is None else len(partition.replicas) - len(partition.adding_replicas)
    if partition is None or len(replicas) >= before:
        return ""
    if violation := image.configs.guardrails.against_factor(form.topic, len(replicas), before):
        return violation.message
    dropped = [str(broker) for broker in partition.replicas if broker not in replicas]
    required = min_isr(image, form.topic)
    return (
        f"This drops {plural(before - len(replicas), 'replica')}: the partition will have {len(replicas)} instead of "
        f"{before}{f', fewer than its min ISR of {required}' if len(replicas) < required else ''}. "
        f"Its data is deleted on {'broker' if len(dropped) == 1 else 'brokers'} {', '.join(dropped)}."
    )


@attrs.frozen
class Actions:
    """Previews and applies the console's forms by running `quorate` commands."""

    cluster_options: Sequence[str]
    _limiter: trio.CapacityLimiter = attrs.field(
        factory=lambda: trio.CapacityLimiter(_MAX_CONCURRENT_COMMANDS)
    )

    async def preview(self, values: dict[str, Any], image: MetadataImage) -> object:
        planned = plan(values, image)
        pipe = f"echo {shlex.quote(planned.stdin)} | " if planned.stdin else ""
        return {
            "command": pipe + shlex.join(["quorate", *planned.args, *self.cluster_options]),
            "output": planned.effect or await self._run(planned, "--validate-only"),
            "warning": planned.warning,
            "validated": not planned.effect,
            "confirmation": planned.confirmation,
        }

    async def apply(self, values: dict[str, Any], image: MetadataImage) -> object:
        planned = plan(values, image)
        if _Form(values).text("confirmation") != planned.confirmation:
            raise Refused("Nothing was changed.", remedy=f"type {planned.confirmation} to confirm")
        return {"output": await self._run(planned)}

    async def _run(self, planned: Plan, *more: str) -> str:
        async with self._limiter:
            process = await trio.run_process(
                [sys.executable, "-P", "-m", "quorate", *planned.args, *self.cluster_options, *more],
                stdin=planned.stdin.encode(),
                capture_stdout=True,
                stderr=subprocess.STDOUT,
                check=False,
            )
        output = process.stdout.decode(errors="replace").strip()
        if process.returncode != 0:
            raise Refused(output)
        return output
