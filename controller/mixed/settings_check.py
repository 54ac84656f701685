"""Compares the settings of a controller with those of the nodes whose decisions it takes over (pure).

This is the comparison of every handover: a mixed quorum, an import, and both migrations. `compared_settings` says what
a setting does on each kind of node, and `protections` which differences block.
"""

import enum
from collections.abc import Collection, Iterator, Sequence
from typing import Final, NamedTuple

import attrs

from quorate.controller.mixed import compared_settings as keys
from quorate.controller.mixed.compared_settings import ComparedSettings, ListenerView, members
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.controller.mixed.protections import ADMISSION, DEPENDS_ON_LEADER, has_further_user, rule_of
from quorate.controller.wording import listed, one_line
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.server.access.authorizer import STANDARD_AUTHORIZER

_PREDECESSORS: Final = "\0"
"""A placeholder for the predecessors' names in a finding's text. It is replaced once all affected nodes are known."""
_NAMES: Final = "controller.listener.names"
_PROTOCOLS: Final = "listener.security.protocol.map"
_REPLACEABLE: Final = (keys.AUTHORIZER, *keys.POLICIES)
"""The plug-ins that can be written in Python."""
_LISTED_AUTHORITIES: Final = 3


class Handover(enum.Enum):
    """The way in which the controller takes over from its predecessors."""

    MIXED_QUORUM = enum.auto()
    """The controller takes turns as the leader with the other voters."""
    IMPORT = enum.auto()
    """The controller replaces Kafka controllers that have stopped."""
    MIGRATION = enum.auto()
    """It succeeds brokers in ZooKeeper mode. They keep their listeners, so only decisions are compared."""


class Difference(NamedTuple):
    """One setting that is not known to do the same on both sides. A value of None is hidden."""

    key: str
    new: str | None
    old: str | None
    name: str
    """The key, and its listener."""

    @property
    def is_certain(self) -> bool:
        """A hidden value is still known to differ from one that is not set."""
        return None not in (self.new, self.old) or "" in (self.new, self.old)

    @property
    def texts(self) -> tuple[str, str]:
        """Both values, with a word for a hidden one."""
        return ("set" if self.new is None else self.new, "set" if self.old is None else self.old)

    def blocks(self, handover: Handover) -> bool:
        if not self.is_certain:
            return False
        new, old = self.texts
        if self.key == keys.SUPER_USERS and handover is Handover.MIGRATION:
            # The controllers are new nodes, whose own principals have to be added.
            return has_further_user(old, new)
        if self.key == keys.TOKEN_SECRET and handover is not Handover.MIXED_QUORUM:
            return bool(old)
        return rule_of(self.key).blocks(new, old)


def settings_findings(
    successor: ComparedSettings,
    predecessors: Sequence[ComparedSettings],
    handover: Handover = Handover.MIXED_QUORUM,
    accepted: Collection[str] = (),
) -> list[Incompatibility]:
    """Compares a controller with each predecessor. A finding names all of them that it holds for.

    A difference only warns if its key is in `accepted`, or is accepted by the controller's file.
    """
    ids_by_finding: dict[tuple[Incompatibility, str], list[int]] = {}
    for old in predecessors:
        noun = "broker" if handover is Handover.MIGRATION else _noun(old)
        for key, finding in _compare(successor, old, handover):
            judged = unless_accepted(finding, key, {*accepted, *successor.accepted}, handover)
            ids_by_finding.setdefault((judged, noun), []).append(old.node_id)
    findings = []
    for (finding, noun), ids in ids_by_finding.items():
        named = f"{noun}{'s' if len(ids) > 1 else ''} {listed(sorted(ids))}"
        findings.append(attrs.evolve(finding, what=finding.what.replace(_PREDECESSORS, named)))
    return findings


def audit_gaps(controllers: Sequence[ComparedSettings]) -> Iterator[Incompatibility]:
    """Reports each Quorate controller without an audit log, if another has one."""
    files = {
        settings.node_id: settings.values.get(keys.AUDIT_LOG)
        for settings in controllers
        if not settings.is_kafka
    }
    for node_id in sorted(files) if any(files.values()) else ():
        if files[node_id] == "":
            yield Incompatibility(
                "audit-log",
                VoterSeverity.WARNING,
                f"Controller {node_id} has no audit log, although another controller has one.",
                why="the changes that it accepts as the leader are in no audit log",
                remedy=f"set {keys.AUDIT_LOG} on controller {node_id}, and restart it",
            )


def unless_accepted(
    finding: Incompatibility, key: str, accepted: Collection[str], handover: Handover
) -> Incompatibility:
    """Returns a blocking finding about a key as a warning if that is accepted, and otherwise says how to accept it."""
    if finding.severity is not VoterSeverity.NO_VOTE:
        return finding
    if key in accepted:
        return attrs.evolve(finding, severity=VoterSeverity.WARNING, what=f"{finding.what} This is accepted.")
    if handover is Handover.MIXED_QUORUM:  # the running controller repeats that check
        how = f"If it is intended, add {key} to {keys.ACCEPTED} in the controller's configuration"
    else:
        how = f"If it is intended, add --accept {key}"
    return attrs.evolve(finding, remedy=f"{finding.remedy}. {how}")


def differences(new: ComparedSettings, old: ComparedSettings, handover: Handover) -> Iterator[Difference]:
    """Yields the values that differ or are hidden."""
    for pair in _pairs(new, old, handover):
        # A Java class and a Python class differ even if they have one name.
        is_class = pair.key in keys.PLUGINS and pair.new not in ("", STANDARD_AUTHORIZER)
        if pair.new is None or pair.new != pair.old or (is_class and new.is_kafka != old.is_kafka):
            yield pair


def _pairs(new: ComparedSettings, old: ComparedSettings, handover: Handover) -> Iterator[Difference]:
    compared = [keys.TOKEN_SECRET, *keys.CLIENT_FACING_KEYS, *_REPLACEABLE]
    if "" not in (new.values[keys.AUTHORIZER], old.values[keys.AUTHORIZER]):
        compared += [keys.SUPER_USERS, keys.ALLOW_EVERYONE]
    if handover is not Handover.MIGRATION:
        compared += [*keys.QUORUM_TIMING_KEYS, *keys.CONNECTION_LIMITS, keys.QUOTA_CALLBACK]
    for key in compared:
        if key in keys.OWN_LIMITS and not old.is_kafka:
            continue  # Quorate's controllers may differ in size
        if key in keys.OWN_LIMITS and new.has_default(key) and old.has_default(key):
            continue
        if key in new.values and key in old.values:
            yield Difference(key, new.values[key], old.values[key], key)
        else:  # a controller of the previous release does not report a newly compared key
            yield Difference(key, None, None, key)
    for key in sorted({*new.topic_defaults, *old.topic_defaults} - {*new.dynamic, *old.dynamic}):
        default = TOPIC_KEYS.by_name[key].default or ""
        values = [side.topic_defaults.get(key, default) for side in (new, old)]
        yield Difference(key, values[0], values[1], f"The default of the topic config {key}")
    for name, own, previous in _listener_pairs(new, old, handover):
        if own is not None and own.protocol == previous.protocol:
            yield from _listener_values(name, own, previous, new)


def _listener_pairs(
    new: ComparedSettings, old: ComparedSettings, handover: Handover
) -> Iterator[tuple[str, ListenerView | None, ListenerView]]:
    """Yields each listener of the predecessor with the successor's. After an import, the first may have a new name."""
    if handover is Handover.MIGRATION:
        return
    for position, (name, previous) in enumerate(old.listeners.items()):
        own = new.listeners.get(name)
        if own is None and position == 0 and handover is Handover.IMPORT:
            own = next(iter(new.listeners.values()), None)
        yield name, own, previous


def _listener_values(
    name: str, own: ListenerView, previous: ListenerView, new: ComparedSettings
) -> Iterator[Difference]:
    for spelling, value in previous.values.items():
        key = keys.REAUTHENTICATION if spelling.endswith(keys.REAUTHENTICATION) else spelling
        named = f"{spelling} of the listener {one_line(name)}"
        if spelling in own.values:
            yield Difference(key, own.values[spelling], value, named)
        elif key in keys.LISTENER_LIMITS:
            yield Difference(key, new.values.get(key), value, named)


def _compare(
    new: ComparedSettings, old: ComparedSettings, handover: Handover
) -> Iterator[tuple[str, Incompatibility]]:
    """Yields each finding with the key that accepts it."""
    who = f"{_noun(new)} {new.node_id}"
    if handover is not Handover.MIGRATION:
        yield from _listeners(who, new, old, handover)
    hidden = []
    for difference in differences(new, old, handover):
        is_plugin = difference.key in keys.PLUGINS and new.is_kafka != old.is_kafka
        if not difference.is_certain:
            hidden.append(difference.name)
        elif is_plugin and not {difference.new, difference.old} <= {"", STANDARD_AUTHORIZER}:
            yield difference.key, _plugin(who, difference, handover)
        else:
            yield difference.key, _finding(who, difference, handover)
    if handover is Handover.MIGRATION and old.values[keys.AUTHORIZER] not in ("", STANDARD_AUTHORIZER):
        hidden.append("the authorizer's own keys")
    if hidden:
        yield "", _hidden(hidden, handover)
    kafka_only = [key for key in old.dynamic if keys.is_applied_by_kafka_alone(key)]
    if kafka_only and handover is not Handover.MIGRATION:
        yield "", _dynamic(kafka_only)


def _noun(settings: ComparedSettings) -> str:
    return "Kafka controller" if settings.is_kafka else "Quorate controller"


def _finding(who: str, difference: Difference, handover: Handover) -> Incompatibility:
    rule = rule_of(difference.key)
    what, why = _what(who, difference), rule.why
    if difference.key == keys.SUPER_USERS and (difference.new or difference.old):
        # Clients that may not see the super users can read `what`, so the names go only into `why`.
        what = f"{difference.name} differs between {who} and {_PREDECESSORS}."
        new, old = (shown(difference.key, value) for value in (difference.new, difference.old))
        why += f". The lists are {new} and {old}"
    if difference.blocks(handover):
        allows_more = rule.allows_more(*difference.texts)
        return Incompatibility(
            rule.code, VoterSeverity.NO_VOTE, what, why=why, remedy=rule.remedy, allows_more=allows_more
        )
    return Incompatibility("setting-differs", VoterSeverity.WARNING, what, why=why, remedy=rule.remedy)


def _what(who: str, difference: Difference) -> str:
    key, new, old, name = difference
    if key == keys.PLAIN_USERS:
        return f"The users in {name}, or their passwords, differ between {who} and {_PREDECESSORS}."
    if key == keys.AUTHORITIES and new and old:
        return (
            f"The authorities in {name} differ."
            f"{_only_trusted(_PREDECESSORS, old, new)}{_only_trusted(who, new, old)}"
        )
    if key in keys.SECRETS and new and old:
        return f"{name} differs between {who} and {_PREDECESSORS}."
    return f"{name} is {shown(key, new)} on {who}, and {shown(key, old)} on {_PREDECESSORS}."


def _only_trusted(who: str, own: str, other: str) -> str:
    only = sorted(members(own, "\n") - members(other, "\n"))
    names = [one_line(name) for name in only[:_LISTED_AUTHORITIES]]
    if len(only) > len(names):
        names.append(f"{len(only) - len(names)} more")
    return f" Trusted only by {who}: {'; '.join(names)}." if only else ""


def shown(key: str, value: str | None) -> str:
    """Returns a value for a message; never a secret."""
    if value == "":
        return "not set"
    return "set" if value is None or key in keys.SECRETS else one_line(value)


def _plugin(who: str, difference: Difference, handover: Handover) -> Incompatibility:
    what = _what(who, difference)
    is_python = difference.new not in ("", STANDARD_AUTHORIZER)
    if is_python and handover is Handover.MIXED_QUORUM:
        why = f"Kafka cannot run a Python class, so {DEPENDS_ON_LEADER}"
        return Incompatibility(
            "python-plugin",
            VoterSeverity.NO_VOTE,
            what,
            why=why,
            remedy="do without it while any voter runs Kafka",
        )
    if is_python:
        why = "what two classes decide cannot be compared"
        return Incompatibility(
            "python-plugin", VoterSeverity.UNKNOWN, what, why=why, remedy="test the Python class"
        )
    if handover is Handover.MIXED_QUORUM:
        remedy = "do without it on the Kafka controllers, or keep the Quorate controller a standby"
    elif difference.key in _REPLACEABLE:
        remedy = "name a Python class that does the same"
    else:
        remedy = "keep the Kafka controllers"
    what = f"{difference.name} is {shown(difference.key, difference.old)} on {_PREDECESSORS}."
    why = f"Quorate cannot run a Java class, so {DEPENDS_ON_LEADER}"
    return Incompatibility(
        "java-plugin", VoterSeverity.NO_VOTE, what, why=why, remedy=remedy, allows_more=True
    )


def _hidden(names: Sequence[str], handover: Handover) -> Incompatibility:
    remedies = {
        Handover.MIXED_QUORUM: "if the controllers use JAAS files, compare those by hand. For other settings, give "
        "each controller's file to `quorate quorum check-controller` with --kafka-config, on a host that has its "
        "truststores and secrets",
        Handover.IMPORT: "compare them by hand before you start the controller",
        Handover.MIGRATION: "run `quorate migrate plan` with --server-properties and --controller-config",
    }
    return Incompatibility(
        "hidden-settings",
        VoterSeverity.UNKNOWN,
        f"These settings were not compared with {_PREDECESSORS}: {', '.join(names)}.",
        why="they must be equal, and their values are not visible from here",
        remedy=remedies[handover],
    )


def _dynamic(names: Sequence[str]) -> Incompatibility:
    return Incompatibility(
        "dynamic-configs",
        VoterSeverity.UNKNOWN,
        f"Dynamic configs override the file of {_PREDECESSORS}: {one_line(', '.join(names))}.",
        why="Quorate takes these keys only from its configuration file, and does not follow their changes",
        remedy="keep the same values in the Quorate controller's configuration",
    )


def _listeners(
    who: str, new: ComparedSettings, old: ComparedSettings, handover: Handover
) -> Iterator[tuple[str, Incompatibility]]:
    is_mixed = handover is Handover.MIXED_QUORUM
    new_first, old_first = (next(iter(side.listeners), "") for side in (new, old))
    if new_first != old_first:
        finding = Incompatibility(
            "listener-name",
            VoterSeverity.REFUSED if is_mixed else VoterSeverity.WARNING,
            f"{_NAMES} begins with {one_line(new_first)} on {who}, and with {one_line(old_first)} on {_PREDECESSORS}.",
            why="the nodes look up the controllers' addresses by that name",
            remedy=f"use the same names, in the same order, also in listeners and {_PROTOCOLS}",
        )
        yield _NAMES, finding
        if is_mixed:
            return
    for name, own, previous in _listener_pairs(new, old, handover):
        if own is None:
            finding = Incompatibility(
                "listener-name",
                VoterSeverity.NO_VOTE,
                f"The listener {one_line(name)} is on {_PREDECESSORS}, but not on {who}.",
                why="a broker that uses it could not reach a Quorate leader",
                remedy=f"add it to listeners and {_NAMES}",
            )
            yield _NAMES, finding
        elif own.protocol != previous.protocol:
            finding = Incompatibility(
                "security-protocol",
                VoterSeverity.REFUSED if is_mixed and name == old_first else VoterSeverity.NO_VOTE,
                f"The listener {one_line(name)} uses {own.protocol} on {who}, "
                f"and {previous.protocol} on {_PREDECESSORS}.",
                why="a node connects to all controllers with one protocol",
                remedy=f"give it the same protocol in {_PROTOCOLS}",
            )
            yield _PROTOCOLS, finding
    for name in sorted(new.listeners.keys() - {new_first, *old.listeners}):
        yield _NAMES, _further_listener(who, name, old)


def _further_listener(who: str, name: str, old: ComparedSettings) -> Incompatibility:
    """Reports a listener that only the successor has. It is only a warning if the predecessor has a PLAINTEXT
    listener, which admits everybody.
    """
    is_open = any(listener.protocol == "PLAINTEXT" for listener in old.listeners.values())
    return Incompatibility(
        "setting-differs" if is_open else ADMISSION,
        VoterSeverity.WARNING if is_open else VoterSeverity.NO_VOTE,
        f"The listener {one_line(name)} is on {who}, but not on {_PREDECESSORS}.",
        why="it may admit clients that the other listeners keep out",
        remedy=f"remove it from listeners and {_NAMES}",
        allows_more=True,
    )
