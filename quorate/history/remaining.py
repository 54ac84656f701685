"""Lists what still differs after a restore, each kind with the command that repairs it, or why none can (pure).

No command deletes a topic or a user, downgrades a feature, or accepts a risk.
"""

import contextlib
import enum
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import attrs

from quorate.admin.client.min_isr import MIN_ISR
from quorate.admin.text import parsing, value_warnings
from quorate.admin.text.guardrails import mistaken_subjects
from quorate.history.entries import Entry, Value, differences
from quorate.metadata.acls.permissions import Acl, Pattern, Resource
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.configs.keys import GUARDRAIL_PREFIX
from quorate.metadata.configs.losses import LOSSES, keeps_messages
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.redaction import is_secret_config
from quorate.procedures.undo.assignments import SUGGESTED_THROTTLE, changed_factor, moved_topics
from quorate.procedures.undo.broker_defaults import topic_keys
from quorate.procedures.undo.exclusions import THROTTLES, Exclusion, exclusion
from quorate.procedures.undo.selection import Item, SingleChange

_CONFIG_OPTIONS: Final[dict[int, str]] = {
    BROKER: "--broker",
    ResourceType.GROUP: "--group",
    ResourceType.CLIENT_METRICS: "--client-metrics",
}


class Danger(enum.IntEnum):
    """What a difference can do while it remains. The worst is the lowest."""

    DISCARDS_MESSAGES = 0
    WEAKENS_REPLICATION = 1
    NONE = 2


class Repair(NamedTuple):
    """A sentence, and the arguments of the command that it introduces, if there is one."""

    text: str
    command: tuple[str, ...] = ()


class Difference(NamedTuple):
    entry: Entry
    repair: Repair
    danger: Danger = Danger.NONE

    @property
    def items(self) -> list[Item]:
        """The ACL, or the keys of a config resource or a quota entity."""
        entry = self.entry
        if entry.kind in ("config", "quota"):
            return [(entry.key, key) for key, _, _ in entry.values]
        return [(entry.key, None)] if entry.kind == "acl" else []


@attrs.frozen
class Remaining:
    """Compares an earlier state with the restored one. `source` is the option that names the former, with its value."""

    earlier: MetadataImage
    current: MetadataImage
    source: Sequence[str]
    change: SingleChange | None = None
    reasons: Mapping[Item, str] = attrs.Factory(dict)
    """Why the restore has not brought back each item that it had selected. A repetition would not repair these."""

    def differences(self) -> list[Difference]:
        """Returns the differences, the most dangerous first. With a single change, only those of its items."""
        entries = [*differences(self.earlier, self.current), *self._passwords()]
        parts = [part for entry in filter(self._is_of_change, entries) for part in self._parts(entry)]
        has_other_factor = {
            part.entry.key for part in parts if part.repair.command[:2] == ("topics", "alter")
        }
        moved = (name for name in moved_topics(self.earlier, self.current) if name not in has_other_factor)
        entries = [Entry("partition", name, "moved", [], key=name) for name in moved]
        parts += (Difference(entry, self._move(entry.name)) for entry in filter(self._is_of_change, entries))
        # A topic may inherit a default that has changed, so the defaults are to be repaired first.
        return sorted(parts, key=lambda part: (part.danger, "--all" in part.repair.command))

    def _passwords(self) -> Iterator[Entry]:
        for name in sorted(self.earlier.credentials.users()):
            then, now = (image.credentials.mechanisms_of(name) for image in (self.earlier, self.current))
            if now and dict(now) != dict(then):
                yield Entry("user", name, "changed", [], key=name)

    def _is_of_change(self, entry: Entry) -> bool:
        kinds = ("topic", "partition") if entry.kind == "topic" else (entry.kind,)
        return self.change is None or any((kind, entry.key) in self.change.subjects for kind in kinds)

    def _restore(self, *selectors: str) -> Repair:
        return Repair("To restore it:", ("history", "restore", *self.source, *selectors))

    def _parts(self, entry: Entry) -> Iterator[Difference]:
        if self.change and entry.kind in ("config", "quota"):
            keys = self.change.previous.get(entry.key, {})
            entry = attrs.evolve(entry, values=[value for value in entry.values if value[0] in keys])
        match entry.kind:
            case "config":
                yield from self._configs(entry)
            case "topic":
                yield from self._topic(entry)
            case "acl":
                yield Difference(entry, self._acl(entry.key, is_added=entry.verb == "added"))
            case "quota":
                groups = _grouped(entry, lambda value: self._quota_repair(entry.key, value[0]))
                yield from (Difference(part, repair) for repair, part in groups)
            case "feature":
                yield Difference(entry, self._feature(entry.key))
            case "user" if entry.verb == "added":
                yield Difference(entry, Repair("A restore removes no user."))
            case "user":
                text = "A restore brings back no password. Set one yourself, with `quorate users`."
                yield Difference(entry, Repair(text))
            case _:
                pass

    def _changed_again(self, owner: Any, key: str | None) -> Repair | None:
        if self.change is None or (owner, key) not in self.change.changed_again:
            return None
        return Repair("It has changed again since. To undo that too, choose an earlier state with --at.")

    def _reason(self, owner: Any, key: str | None) -> Repair | None:
        why = self.reasons.get((owner, key))
        return _because(why) if why else None

    def _quota_repair(self, entity: Any, key: str) -> Repair:
        reason = self._changed_again(entity, key) or self._reason(entity, key)
        return reason or self._restore("--all", "--only", "quotas")

    def _another_topic(self, name: str) -> Repair | None:
        then, now = (image.topics.key_of(name) for image in (self.earlier, self.current))
        if None in (then, now) or then == now:
            return None
        options = "--at and --topic" if self.change else "--topic"
        return Repair(
            f"It is another topic. If it serves the same purpose, restore it by name, with {options}."
        )

    def _acl(self, acl: Acl, *, is_added: bool) -> Repair:
        is_of_topic = (acl.resource_type, acl.pattern_type) == (Resource.TOPIC, Pattern.LITERAL)
        removal = ["--remove-added-acls"] if is_added else []
        return (
            (self._another_topic(acl.resource_name) if is_of_topic else None)
            or self._changed_again(acl, None)
            or self._reason(acl, None)
            or self._restore("--all", "--only", "acls", *removal)
        )

    def _feature(self, name: str) -> Repair:
        level = self.earlier.features.level(name)
        if level < self.current.features.level(name):
            return Repair("A restore lowers no feature level, because that can lose metadata.")
        return Repair("To raise it again:", ("features", "upgrade", "--feature", f"{name}={level}"))

    def _topic(self, entry: Entry) -> Iterator[Difference]:
        then, now = (image.topics.by_name(entry.key) for image in (self.earlier, self.current))
        if then is None:
            yield Difference(entry, Repair("A restore removes no topic."))
        elif now is None:
            command = creation_command(self.earlier, entry.key)
            yield Difference(entry, Repair("Its messages are gone. To create it again, empty:", command))
        elif then.key != now.key:
            yield Difference(entry, Repair("It is another topic, and the earlier one's messages are gone."))
        else:
            values = {value[0]: attrs.evolve(entry, values=[value]) for value in entry.values}
            if "partitions" in values:
                yield Difference(values["partitions"], Repair("Kafka cannot remove partitions."))
            if "replicas" in values and (factor := changed_factor(then, now)):
                command = "topics", "alter", "--topic", entry.key, "--replication-factor", str(factor)
                repair = Repair("To change it back:", (*command, "--throttle", str(SUGGESTED_THROTTLE)))
                is_lower = any(pattern.size < factor for pattern in now.patterns())
                yield Difference(
                    values["replicas"], repair, Danger.WEAKENS_REPLICATION if is_lower else Danger.NONE
                )

    def _move(self, topic: str) -> Repair:
        source = ("--at", str(self.change.offset - 1)) if self.change else self.source
        command = (
            "history",
            "diff",
            *source,
            "--replicas-of",
            topic,
            "--write-replicas",
            f"{topic}-replicas.json",
        )
        return Repair("To write the earlier assignment as a file for a reassignment:", command)

    def _configs(self, entry: Entry) -> Iterator[Difference]:
        """Splits the configs of one resource by the way to repair them."""
        kind, name = entry.key
        then, now = (image.topics.key_of(name) for image in (self.earlier, self.current))
        if kind == TOPIC and None in (then, now):
            parts = _grouped(entry, lambda value: self._reason(entry.key, value[0]))
            yield from (Difference(part, repair) for repair, part in parts if repair)
            return
        for repair, part in _grouped(entry, lambda value: self._config_repair(kind, name, value)):
            danger = min(_danger(kind, value) for value in part.values)
            yield Difference(part, repair or _alter(kind, name, part.values), danger)

    def _config_repair(self, kind: int, name: str, value: Value) -> Repair | None:
        """Returns the repair of one key, or None if it is `configs alter`."""
        key, then, _ = value
        another = self._another_topic(name) if kind == TOPIC else None
        if reason := another or self._changed_again((kind, name), key):
            return reason
        excluded = exclusion(self.current, (kind, name), key, then)
        if excluded is None:
            broker = ("--broker", name) if name else ("--broker-defaults",)
            selectors = ("--all", "--only", "configs") if kind == TOPIC else broker
            return self._reason((kind, name), key) or self._restore(*selectors)
        if excluded in (Exclusion.THROTTLE, Exclusion.ELIGIBLE_LEADERS):
            return _because(excluded)
        if excluded is Exclusion.GUARDRAIL:
            guardrail, earlier = (
                key.removeprefix(GUARDRAIL_PREFIX),
                self.earlier.configs.of(kind, name).get(key),
            )
            mistakes = mistaken_subjects([key], self.current.topics.names(), self.current.cluster.brokers)
            setting = "set", f"{guardrail}={earlier}", *_as_typed(mistakes)
            action = ("remove", guardrail) if earlier is None else setting
            return Repair("To change it back:", ("guardrails", *action))
        if then is not None and (is_secret_config(kind, key) or _pair(key, then) is None):
            return Repair(
                "Its earlier value cannot be printed. Set it yourself, with `quorate configs alter`."
            )
        return None if kind in _CONFIG_OPTIONS else Repair("No command changes this kind of config.")


def _because(why: str) -> Repair:
    return Repair(f"Reason: {why}.")


def _grouped[Key](entry: Entry, key_of: Callable[[Value], Key]) -> list[tuple[Key, Entry]]:
    """Splits an entry into one for the values of each key."""
    groups: dict[Key, list[Value]] = {}
    for value in entry.values:
        groups.setdefault(key_of(value), []).append(value)
    return [(key, attrs.evolve(entry, values=values)) for key, values in groups.items()]


def _danger(kind: int, value: Value) -> Danger:
    """A value that is not set is unknown here, and so counts as dangerous."""
    name, then, now = value
    key = name if kind == TOPIC else topic_keys().get(name) if kind == BROKER else None
    if key is not None and key in LOSSES and not keeps_messages(key, then, now):
        return Danger.DISCARDS_MESSAGES
    return Danger.WEAKENS_REPLICATION if key == MIN_ISR else Danger.NONE


def _pair(key: str, text: str) -> str | None:
    """Returns the argument of --add-config that sets exactly this value, if there is one."""
    for pair in (f"{key}={text}", f"{key}=[{text}]"):
        with contextlib.suppress(WrongUsage):
            if parsing.many_pairs("--add-config", [pair]) == {key: text}:
                return pair
    return None


def _alter(kind: int, name: str, values: Sequence[Value]) -> Repair:
    options = [f"{_CONFIG_OPTIONS[kind]}={name}"] if name else ["--broker-defaults"]
    for key, then, _ in values:
        options += ("--delete-config", key) if then is None else ("--add-config", _pair(key, then) or "")
    written = [key for key, then, _ in values if then is not None]
    options += _as_typed(value_warnings.for_configs(kind, name, written))
    return Repair("A restore does not change this. To change it back:", ("configs", "alter", *options))


def _as_typed(mistakes: Iterable[str]) -> list[str]:
    """Returns the option that a command needs to store again what it takes for a mistake."""
    return ["--as-typed"] if any(mistakes) else []


def creation_command(image: MetadataImage, name: str) -> tuple[str, ...]:
    """Returns the arguments of the command that creates a topic with its settings in this image."""
    topic, configs = image.topics.by_name(name), image.configs.of(TOPIC, name)
    assert topic is not None
    sizes = [pattern.size - len(pattern.positions.adding) for pattern in topic.patterns()]
    options = ["--topic", name, "--partitions", len(sizes), "--replication-factor", max(sizes, default=1)]
    for key in sorted({*configs} - {*THROTTLES}):
        options += ["--config", f"{key}={configs[key]}"]
    return "topics", "create", *map(str, options)
