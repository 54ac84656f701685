"""Compares the settings of a controller of Quorate with those of Apache Kafka's controllers (pure).

Either kind may lead, and the leader decides by its own file. A difference in who may do what rules out a vote. Other
differences are warnings, as they would be between two of Kafka's controllers.
"""

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from quorate.controller.mixed.compared_settings import (
    ALLOW_EVERYONE,
    AUTHORIZER,
    DECISIVE,
    LOGIN_HANDLER,
    MECHANISMS,
    PLAIN_USERS,
    POLICIES,
    PRINCIPAL_BUILDER,
    SECRETS,
    SUPER_USERS,
    TOKEN_SECRET,
    ComparedSettings,
    ListenerView,
)
from quorate.controller.mixed.findings import MixedFinding, Severity
from quorate.controller.wording import listed, one_line
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.records import mechanism_names
from quorate.metadata.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.metadata.server.config.unused_keys import BUILT_IN_CLASSES

_KAFKAS: Final = "\0"
"""Stands for Kafka's controllers in a finding's text, until all that have this finding are known."""
_DEPENDS_ON_LEADER: Final = "what a client may do would depend on which kind of controller leads"
_MAKE_EQUAL: Final = "give it the same value in both files"
_PRINCIPAL_KEYS: Final = ("ssl.client.auth", "ssl.principal.mapping.rules", PLAIN_USERS)
_WHY: Final = {
    SUPER_USERS: "each controller admits the other nodes, and the administrators, by its own list",
    ALLOW_EVERYONE: _DEPENDS_ON_LEADER,
    TOKEN_SECRET: "a delegation token that one kind has issued would be invalid at the other",
    PLAIN_USERS: "a node or a client could log in at one kind of controller only",
    "ssl.client.auth": "a client could be admitted at one kind of controller only",
    "ssl.principal.mapping.rules": "a certificate could have another principal at each kind of controller",
    "broker.session.timeout.ms": "how soon a silent broker is fenced would depend on the leader",
    "controller.quorum.fetch.timeout.ms": "the voter with the shorter timeout gives up on a leader first",
    "controller.quorum.election.timeout.ms": "the voter with the shorter timeout wins most elections",
}


class _Pair(NamedTuple):
    """One setting on both kinds of controller. A value of None is set, but hidden."""

    key: str
    quorate: str | None
    kafka: str | None
    listener: str = ""

    @property
    def name(self) -> str:
        return f"{self.key} of the listener {self.listener}" if self.listener else self.key

    @property
    def is_comparable(self) -> bool:
        """A hidden value is still known to differ from one that is not set."""
        return None not in (self.quorate, self.kafka) or "" in (self.quorate, self.kafka)


def settings_findings(quorate: ComparedSettings, kafkas: Sequence[ComparedSettings]) -> list[MixedFinding]:
    """Compares one controller of Quorate with each of Kafka's. A finding names all of them that it holds for."""
    holders: dict[MixedFinding, list[int]] = {}
    for kafka in kafkas:
        for finding in _compare(quorate, kafka):
            holders.setdefault(finding, []).append(kafka.node_id)
    findings = [*_python_plugins(quorate)] if kafkas else []
    for finding, ids in holders.items():
        named = f"Kafka's controller{'s' if len(ids) > 1 else ''} {listed(sorted(ids))}"
        what = finding.what.replace(_KAFKAS, named)
        findings.append(
            MixedFinding(finding.code, finding.severity, what, why=finding.why, remedy=finding.remedy)
        )
    return findings


def _compare(quorate: ComparedSettings, kafka: ComparedSettings) -> Iterator[MixedFinding]:
    yield from _java_plugins(kafka)
    yield from _listeners(quorate, kafka)
    pairs = list(_pairs(quorate, kafka))
    for pair in pairs:
        if pair.is_comparable and pair.quorate != pair.kafka:
            yield _difference(quorate.node_id, pair)
    hidden = [pair.name for pair in pairs if not pair.is_comparable]
    if hidden:
        yield MixedFinding(
            "hidden-settings",
            Severity.UNKNOWN,
            f"These settings were not compared with {_KAFKAS}: {', '.join(hidden)}.",
            why="they must be equal, and a controller does not show their values",
            remedy="give each controller's file to `quorate quorum check-controller` with --kafka-config",
        )


def _pairs(quorate: ComparedSettings, kafka: ComparedSettings) -> Iterator[_Pair]:
    keys = [TOKEN_SECRET, *DECISIVE]
    authorizers = {quorate.values[AUTHORIZER], kafka.values[AUTHORIZER]}
    if authorizers == {STANDARD_AUTHORIZER}:
        keys += [SUPER_USERS, ALLOW_EVERYONE]
    elif authorizers == {STANDARD_AUTHORIZER, ""}:
        keys.append(AUTHORIZER)
    for key in keys:
        yield _Pair(key, quorate.values[key], kafka.values[key])
    for key in sorted({*quorate.topic_defaults, *kafka.topic_defaults}):
        default = TOPIC_KEYS.by_name[key].default or ""
        values = [side.topic_defaults.get(key, default) for side in (quorate, kafka)]
        yield _Pair(f"The default of the topic config {key}", values[0], values[1])
    for name, theirs in kafka.listeners.items():
        ours = quorate.listeners.get(name)
        if ours is None or ours.protocol != theirs.protocol:
            continue
        for key in _PRINCIPAL_KEYS:
            if key not in ours.values or key not in theirs.values:
                continue
            # Kafka reads the users from a JAAS file of the JVM if this key is missing, so its absence says nothing.
            is_elsewhere = key == PLAIN_USERS and theirs.values[key] == ""
            yield _Pair(key, ours.values[key], None if is_elsewhere else theirs.values[key], name)


def _difference(node_id: int, pair: _Pair) -> MixedFinding:
    ours = f"Quorate's controller {node_id}"
    if pair.key == PLAIN_USERS:
        what = f"The users in {pair.name}, or their passwords, differ between {ours} and {_KAFKAS}."
    elif pair.key in SECRETS and pair.quorate and pair.kafka:
        what = f"{pair.name} differs between {ours} and {_KAFKAS}."
    else:
        own, kafkas = (_shown(pair.key, value) for value in (pair.quorate, pair.kafka))
        what = f"{pair.name} is {own} on {ours}, and {kafkas} on {_KAFKAS}."
    if pair.key == AUTHORIZER:
        return MixedFinding("authorizer", Severity.NO_VOTE, what, why=_DEPENDS_ON_LEADER, remedy=_MAKE_EQUAL)
    why = _WHY.get(
        pair.key, "the leader decides by its own value, so the result would change with an election"
    )
    if pair.key == SUPER_USERS and _lacks_super_user(pair):
        return MixedFinding("super-users", Severity.NO_VOTE, what, why=why, remedy=_MAKE_EQUAL)
    if pair.key == ALLOW_EVERYONE and pair.quorate == "true":
        return MixedFinding("authorizer", Severity.NO_VOTE, what, why=why, remedy=_MAKE_EQUAL)
    if pair.key == TOKEN_SECRET:
        return MixedFinding("token-secret", Severity.NO_VOTE, what, why=why, remedy=_MAKE_EQUAL)
    return MixedFinding("setting-differs", Severity.WARNING, what, why=why, remedy=_MAKE_EQUAL)


def _lacks_super_user(pair: _Pair) -> bool:
    """Tells whether Kafka's list names a principal that Quorate's does not. It may be that of a node."""
    if pair.quorate is None or pair.kafka is None:
        return pair.quorate == ""
    return bool(set(pair.kafka.split(";")) - {"", *pair.quorate.split(";")})


def _shown(key: str, value: str | None) -> str:
    if value == "":
        return "not set"
    return "set" if value is None or key in SECRETS else one_line(value)


def _python_plugins(quorate: ComparedSettings) -> Iterator[MixedFinding]:
    for key in (AUTHORIZER, *POLICIES):
        name = quorate.values[key]
        if name and name != STANDARD_AUTHORIZER:
            yield MixedFinding(
                "python-plugin",
                Severity.NO_VOTE,
                f"{key} is {one_line(name)} on Quorate's controller {quorate.node_id}.",
                why=f"Kafka cannot run a Python class, so {_DEPENDS_ON_LEADER}",
                remedy="do without it while any voter is Kafka's",
            )


def _java_plugins(kafka: ComparedSettings) -> Iterator[MixedFinding]:
    classes = {key: kafka.values[key] for key in (AUTHORIZER, *POLICIES)}
    for name, listener in kafka.listeners.items():
        for key in (PRINCIPAL_BUILDER, LOGIN_HANDLER):
            classes[f"{key} of the listener {name}"] = listener.values.get(key, "")
    for key, value in classes.items():
        if value not in ("", STANDARD_AUTHORIZER, *BUILT_IN_CLASSES):
            yield MixedFinding(
                "java-plugin",
                Severity.NO_VOTE,
                f"{key} is {_shown(key, value)} on {_KAFKAS}.",
                why=f"Quorate cannot run a Java class, so {_DEPENDS_ON_LEADER}",
                remedy="do without it on Kafka's controllers, or keep Quorate's controller a standby",
            )


def _listeners(quorate: ComparedSettings, kafka: ComparedSettings) -> Iterator[MixedFinding]:
    ours = f"Quorate's controller {quorate.node_id}"
    first_of_quorate = next(iter(quorate.listeners), "")
    first_of_kafka = next(iter(kafka.listeners), "")
    if first_of_quorate != first_of_kafka:
        yield MixedFinding(
            "listener-name",
            Severity.REFUSED,
            f"controller.listener.names begins with {one_line(first_of_quorate)} on {ours}, and with "
            f"{one_line(first_of_kafka)} on {_KAFKAS}.",
            why="the controllers look up each other's addresses by that name",
            remedy="use the same names, in the same order, also in listeners and listener.security.protocol.map",
        )
        return
    for name, theirs in kafka.listeners.items():
        own = quorate.listeners.get(name)
        if own is None:
            yield MixedFinding(
                "listener-name",
                Severity.NO_VOTE,
                f"The listener {one_line(name)} is on {_KAFKAS}, but not on {ours}.",
                why="a broker that uses it could not reach a leader of Quorate",
                remedy="add it to listeners and controller.listener.names",
            )
        elif own.protocol != theirs.protocol:
            yield MixedFinding(
                "security-protocol",
                Severity.REFUSED if name == first_of_kafka else Severity.NO_VOTE,
                f"The listener {one_line(name)} uses {own.protocol} on {ours}, and {theirs.protocol} on {_KAFKAS}.",
                why="a node connects to all controllers with one protocol",
                remedy="give it the same protocol in listener.security.protocol.map",
            )
        else:
            yield from _mechanisms(name, ours, own, theirs)


def _mechanisms(name: str, ours: str, own: ListenerView, theirs: ListenerView) -> Iterator[MixedFinding]:
    enabled = (own.values.get(MECHANISMS) or "").split(",")
    for mechanism in (theirs.values.get(MECHANISMS) or "").split(","):
        if mechanism in enabled:
            continue
        if mechanism in mechanism_names.MECHANISMS:
            remedy = f"add it to {MECHANISMS}"
        else:
            remedy = f"Quorate has only {', '.join(mechanism_names.MECHANISMS)}: move that listener to these or to TLS"
        yield MixedFinding(
            "sasl-mechanism",
            Severity.NO_VOTE,
            f"The listener {one_line(name)} accepts {one_line(mechanism)} on {_KAFKAS}, but not on {ours}.",
            why="a node that logs in with it could not reach a leader of Quorate",
            remedy=remedy,
        )
