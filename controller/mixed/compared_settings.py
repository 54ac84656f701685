"""The settings by which a controller of either kind decides, in one form whatever their source (pure).

They come from a file, from the DescribeConfigs of Kafka's controller, or from the report of Quorate's. Kafka hides the
value of every key that its broker does not define, so `super.users` is as invisible from outside as a password.
"""

import json
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.controller.mixed.findings import MixedFinding
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.configs.effective import NodeConfigs, topic_defaults
from quorate.metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS, ConfigKey, InvalidConfigValue
from quorate.metadata.network.addresses import SecurityProtocol, parse_protocol_map
from quorate.metadata.network.security.jaas import parse_login
from quorate.metadata.network.security.settings import SASL_PROTOCOLS, TLS_PROTOCOLS, listener_prefix
from quorate.metadata.protocol.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
    DescribeConfigsResult,
)

Texts = Mapping[str, str | None]
"""The values of the keys that are set. None: the key is set, but its value cannot be seen."""

AUTHORIZER: Final = "authorizer.class.name"
POLICIES: Final = ("alter.config.policy.class.name", "create.topic.policy.class.name")
SUPER_USERS: Final = "super.users"
ALLOW_EVERYONE: Final = "allow.everyone.if.no.acl.found"
TOKEN_SECRET: Final = "delegation.token.secret.key"
AUTO_JOIN: Final = "controller.quorum.auto.join.enable"
PRINCIPAL_BUILDER: Final = "principal.builder.class"
MECHANISMS: Final = "sasl.enabled.mechanisms"
LOGIN_HANDLER: Final = "sasl.server.callback.handler.class"
PLAIN_USERS: Final = "sasl.jaas.config"
SECRETS: Final = (TOKEN_SECRET, PLAIN_USERS)
DECISIVE: Final = (
    "auto.leader.rebalance.enable", "broker.session.timeout.ms", "controller.quorum.election.timeout.ms",
    "controller.quorum.fetch.timeout.ms", "controller.quota.window.num", "controller.quota.window.size.seconds",
    "default.replication.factor", "delegation.token.expiry.check.interval.ms", "delegation.token.expiry.time.ms",
    "delegation.token.max.lifetime.ms", "delete.topic.enable", "leader.imbalance.check.interval.seconds",
    "num.partitions", "remote.log.storage.system.enable", "unclean.leader.election.interval.ms",
)  # fmt: skip
"""Plain values by which the leader decides, besides the defaults of topics."""
OBSERVED_REPORT: Final = "quorate.observed.mixed.quorum"
"""The config under which a controller of Quorate describes its `NodeReport`."""


@attrs.frozen(kw_only=True)
class ListenerView:
    """One controller listener, with the keys that decide who a client is."""

    protocol: str
    values: Texts = attrs.field(repr=False)


@attrs.frozen(kw_only=True)
class ComparedSettings:
    """The compared values of one controller. Equal values have equal texts, and defaults are filled in."""

    node_id: int
    values: Texts = attrs.field(repr=False)
    topic_defaults: Mapping[str, str]
    """By the topic's key; only those that differ from Kafka's defaults."""
    listeners: Mapping[str, ListenerView]
    """In the order of controller.listener.names. The voters use the first among themselves."""

    @classmethod
    def of(cls, node_id: int, texts: Texts) -> "ComparedSettings":
        keys = (*DECISIVE, AUTHORIZER, *POLICIES, SUPER_USERS, ALLOW_EVERYONE, TOKEN_SECRET, AUTO_JOIN)
        visible = {key: text for key, text in texts.items() if text is not None}
        inherited = topic_defaults(NodeConfigs(static=visible))
        names = [name.strip().upper() for name in visible.get("controller.listener.names", "").split(",")]
        return cls(
            node_id=node_id,
            values={key: _canonical(key, texts.get(key, _default(key))) for key in keys},
            topic_defaults={
                key: _parsed_text(TOPIC_KEYS.by_name, key, text) for key, text in inherited.items()
            },
            listeners={name: _listener(name, texts) for name in names if name},
        )

    def without_secrets(self) -> "ComparedSettings":
        """Returns the same settings, in which a secret is only known to be set."""
        listeners = {
            name: attrs.evolve(listener, values=_without_secrets(listener.values))
            for name, listener in self.listeners.items()
        }
        return attrs.evolve(self, values=_without_secrets(self.values), listeners=listeners)


@attrs.frozen(kw_only=True)
class NodeReport:
    """What a running controller of Quorate tells the commands that change the voters."""

    settings: ComparedSettings
    findings: tuple[MixedFinding, ...] | None
    """What its log says against a mixed quorum; None until it has replayed that log."""
    unmarked_voters: tuple[int, ...] = ()
    """The voters that have registered without Quorate's mark. So a voter of Kafka is known while it is stopped."""

    def text(self) -> str:
        """Returns the value of `OBSERVED_REPORT`, which has no secrets."""
        findings = None if self.findings is None else [finding.document() for finding in self.findings]
        settings = attrs.asdict(self.settings.without_secrets())
        return json.dumps(
            {"settings": settings, "findings": findings, "unmarked_voters": self.unmarked_voters}
        )

    @classmethod
    def parse(cls, text: str) -> "NodeReport":
        document = json.loads(text)
        fields = document["settings"]
        settings = ComparedSettings(
            node_id=fields["node_id"],
            values=fields["values"],
            topic_defaults=fields["topic_defaults"],
            listeners={
                name: ListenerView(protocol=listener["protocol"], values=listener["values"])
                for name, listener in fields["listeners"].items()
            },
        )
        listed = document["findings"]
        findings = None if listed is None else tuple(map(MixedFinding.from_document, listed))
        return cls(settings=settings, findings=findings, unmarked_voters=tuple(document["unmarked_voters"]))


def settings_request(node_id: int, keys: tuple[str, ...] | None = None) -> DescribeConfigsRequest:
    """Returns the request for a node's own configs. Only the synonyms have the values of its file."""
    resource = DescribeConfigsResource(
        resource_type=ResourceType.BROKER, resource_name=str(node_id), configuration_keys=keys
    )
    return DescribeConfigsRequest(resources=(resource,), include_synonyms=True)


def described_texts(result: DescribeConfigsResult) -> Texts:
    """Returns what a node's file sets. Dynamic configs are left out: they are in the log, so all nodes have them."""
    return {
        synonym.name: synonym.value
        for config in result.configs
        for synonym in config.synonyms
        if synonym.source == ConfigSource.STATIC_BROKER
    }


def _listener(name: str, texts: Texts) -> ListenerView:
    prefix = listener_prefix(name)

    def value(key: str, mechanism: str = "") -> str | None:
        spellings = [prefix + key, key]
        if mechanism:
            spellings.insert(0, f"{prefix}{mechanism.lower()}.{key}")
        text = next((texts[spelling] for spelling in spellings if spelling in texts), _default(key))
        return _canonical(key, text)

    protocol = _protocol(name, texts)
    keys = [PRINCIPAL_BUILDER]
    if protocol in TLS_PROTOCOLS:
        keys += ["ssl.client.auth", "ssl.principal.mapping.rules"]
    if protocol in SASL_PROTOCOLS:
        keys.append(MECHANISMS)
    values = {key: value(key) for key in keys}
    for mechanism in filter(None, (values.get(MECHANISMS) or "").split(",")):
        if values.get(LOGIN_HANDLER, "") == "":
            values[LOGIN_HANDLER] = value(LOGIN_HANDLER, mechanism)
        if mechanism == "PLAIN":
            values[PLAIN_USERS] = value(PLAIN_USERS, mechanism)
    return ListenerView(protocol=protocol.name, values=values)


def _protocol(name: str, texts: Texts) -> SecurityProtocol:
    """Kafka's rule: a controller listener that no map names is PLAINTEXT."""
    key = "listener.security.protocol.map"
    try:
        return parse_protocol_map(texts.get(key) or _default(key)).get(name, SecurityProtocol.PLAINTEXT)
    except ValueError:
        return SecurityProtocol.PLAINTEXT


def _default(key: str) -> str:
    definition = BROKER_KEYS.by_name.get(key)
    return "" if definition is None else definition.default or ""


def _canonical(key: str, text: str | None) -> str | None:
    if text is None:
        return None
    if key == SUPER_USERS:
        return _sorted_list(text, ";")
    if key == MECHANISMS:
        return _sorted_list(text, ",")
    if key == ALLOW_EVERYONE:
        return str(text.strip().lower() == "true").lower()
    if key == PLAIN_USERS:
        return _users(text)
    return _parsed_text(BROKER_KEYS.by_name, key, text)


def _sorted_list(text: str, separator: str) -> str:
    return separator.join(sorted({part.strip() for part in text.split(separator)} - {""}))


def _users(login: str) -> str:
    """Only the accepted users count: each controller may log in under a name of its own."""
    try:
        return json.dumps(sorted(parse_login(login).users.items()))
    except ValueError:
        return login.strip()


def _parsed_text(definitions: Mapping[str, ConfigKey], key: str, text: str) -> str:
    """Gives `TRUE` and `true`, or `09` and `9`, one spelling."""
    try:
        value = definitions[key].parse(text)
    except (KeyError, InvalidConfigValue):
        return text.strip()
    return str(value).lower() if isinstance(value, bool | int) else text.strip()


def _without_secrets(values: Texts) -> Texts:
    return {key: None if key in SECRETS and value else value for key, value in values.items()}
