"""Converts a broker's server.properties from ZooKeeper mode to KRaft mode (pure).

It has the values that the old broker ran with, the dynamic ones too (`effective`). The operator's lines and comments
stay as they are. A comment explains each removed, renamed, changed or added key.

So a dynamic config that is deleted after the migration falls back to the value in this file. Listeners that were
dynamic then exist only in the file. Keys that the old release ignored are not migrated: Kafka 3 ignores host.name,
port, advertised.host.name and advertised.port, for example.
"""

import enum
import hashlib
import re
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.client.hold import HOLD, HOLD_MS
from quorate.admin.text.config_text import properties_text
from quorate.disks.kafka_disks.effective import (
    LISTENER_KEYS,
    OVERRIDE_PREFIX,
    OldConfig,
    is_illegal_thread_change,
    known,
    without_secrets,
)
from quorate.disks.kafka_disks.host_blockers import host_blocker
from quorate.disks.kafka_disks.source_release import (
    ACL_AUTHORIZER,
    ADDRESS_KEYS,
    SIMPLE_AUTHORIZER,
    derived_listeners,
)
from quorate.metadata.configs.codes import ConfigType, ResourceType
from quorate.metadata.configs.java_values import (
    listener_name,
    split_list,
    split_pairs,
)
from quorate.metadata.configs.keys import InvalidConfigValue, base_name, key_for
from quorate.metadata.findings import Category, Finding, Severity
from quorate.procedures.offline_migration.config_rules import JMX_REPORTER, is_timestamp_limit
from quorate.procedures.offline_migration.formats import Manifest, Target

FIXED_KEYS: Final = ("broker.id", "log.dir", "log.dirs", "metadata.log.dir", "node.id", "process.roles")
"""The keys that the operator cannot override, because the prepared directories depend on them."""

_IDENTITY_KEYS: Final = (
    "broker.id",
    "node.id",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
)
"""`_identity` replaces their values."""
_SETTLED_BY_SET: Final = ("authorizer", "invalid-value", "listener-name")
_HEAD: Final = "# For KRaft mode, by `quorate migrate offline {step}`. Checksum as written: "
_HIDDEN: Final = "${hidden}"
_MAP: Final = "listener.security.protocol.map"
_AUTHORIZER: Final = "authorizer.class.name"
_STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
_AHEAD: Final = "log.message.timestamp.after.max.ms"
_OLD_FORMAT: Final = re.compile(r"0\.(8|9|10)\b")

_NO_ZOOKEEPER: Final = "a KRaft broker does not use ZooKeeper"
_NO_GENERATED_IDS: Final = "KRaft does not generate ids"
_BY_HEARTBEATS: Final = "a KRaft broker shuts down through its heartbeats"
_NO_DEFAULT_QUOTA: Final = "Kafka 3.0 removed it; set a default quota for clients with kafka-configs instead"
_REMOVED_PREFIXES: Final = {
    "zookeeper.": _NO_ZOOKEEPER,
    "authorizer.zookeeper.": _NO_ZOOKEEPER,
    "password.encoder.": "KRaft stores dynamic passwords unencrypted in the metadata log",
}
_REMOVED: Final = {
    "broker.id.generation.enable": _NO_GENERATED_IDS,
    "reserved.broker.max.id": _NO_GENERATED_IDS,
    "inter.broker.protocol.version": "the feature metadata.version replaces it",
    "log.message.format.version": "new messages always get format v2",
    "controlled.shutdown.max.retries": _BY_HEARTBEATS,
    "controlled.shutdown.retry.backoff.ms": _BY_HEARTBEATS,
    "leader.imbalance.per.broker.percentage": "KRaft's controller moves leadership back at any imbalance",
    "quota.producer.default": _NO_DEFAULT_QUOTA,
    "quota.consumer.default": _NO_DEFAULT_QUOTA,
    "metadata.log.dir": "the broker keeps its copy of the metadata log in its first log directory",
}
_REMOVED_IN_4: Final = {
    "log.message.downconversion.enable": "Kafka 4 never converts messages to older formats",
    "offsets.commit.required.acks": "Kafka 4 always waits for all replicas in sync",
    "auto.include.jmx.reporter": "Kafka 4 has JmxReporter in metric.reporters",
}
_RENAMED: Final = {
    "delegation.token.master.key": "delegation.token.secret.key",
    "metrics.jmx.blacklist": "metrics.jmx.exclude",
    "metrics.jmx.whitelist": "metrics.jmx.include",
}


class Protocol(enum.StrEnum):
    PLAINTEXT = "PLAINTEXT"
    SSL = "SSL"
    SASL_PLAINTEXT = "SASL_PLAINTEXT"
    SASL_SSL = "SASL_SSL"


@attrs.frozen(kw_only=True)
class Choices:
    """The operator's overrides for a broker's new configuration."""

    controller_security: Protocol | None = None
    """The controller listener's protocol. None uses the old file's mapping, or else the inter-broker protocol."""
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """The values of --set. They are final, and also resolve a blocker about their key."""


@attrs.frozen(kw_only=True)
class Change:
    """A key that was removed, renamed, changed or added. The value is left out, because it may be a password."""

    action: str
    key: str
    why: str
    new_key: str | None = None


@attrs.frozen(kw_only=True)
class NewConfig:
    """A broker's new server.properties, with its changes, notices and blockers."""

    content: bytes
    changes: tuple[Change, ...]
    notices: tuple[str, ...]
    """What clients and operators will notice."""
    blockers: tuple[Finding, ...]
    from_dynamic: Mapping[str, str] = attrs.field(repr=False)
    """The values of the keys that were dynamic configs."""
    secrets: tuple[str, ...]
    """The keys of `from_dynamic` that are or may be passwords."""


def rewrite(
    path: str,
    statements: Sequence[tuple[str | None, str]],
    old: OldConfig,
    broker_id: int,
    manifest: Manifest,
    choices: Choices,
) -> NewConfig:
    """Builds the KRaft configuration file. `statements` has the key and text of each logical line of the old file."""
    draft = _draft(path, old, manifest.target, choices)
    _identity(draft, broker_id, manifest)
    _convert(draft)
    _check_live_change(draft, manifest)
    for key in choices.settings:
        draft.set(OVERRIDE_PREFIX + key, "true", f"tells `verify` that {key} differs on purpose")
    from_dynamic = {key: draft.values[key] for key in old.dynamic if key in draft.values}
    secrets = tuple(key for key, value in without_secrets(from_dynamic).items() if value is None)
    hold = list(_hold(draft))
    notices = tuple(_notices(draft, manifest, secrets))
    body = "".join([*_lines(draft, statements, notices), *_hold_lines(hold)])
    return NewConfig(
        content=with_checksum(body.encode("utf-8", "surrogateescape"), "prepare"),
        changes=tuple((draft.changes | {change.key: change for change in hold}).values()),
        notices=notices,
        blockers=tuple(draft.blockers),
        from_dynamic=from_dynamic,
        secrets=secrets,
    )


def migrated_values(old: OldConfig, target: Target, choices: Choices | None = None) -> dict[str, str | None]:
    """Returns the new file's values, without the node identity and the `HOLD` overrides. Hidden values stay None."""
    shown = {key: _HIDDEN if value is None else value for key, value in old.values.items()}
    draft = _draft("", attrs.evolve(old, values=shown), target, choices or Choices())
    _convert(draft)
    return {
        key: None if value == _HIDDEN else value
        for key, value in draft.values.items()
        if key not in _IDENTITY_KEYS
    }


def controller_listener(names: str | None) -> str:
    """Returns the first of controller.listener.names, on which nodes connect to the controllers."""
    return next(iter(split_list(names)), "CONTROLLER").upper()


def listener_protocols(protocol_map: str | None) -> dict[str, str]:
    """Returns each listener's security protocol. It validates nothing, because the map may have placeholders."""
    return {name.upper(): protocol.upper() for name, protocol in split_pairs(protocol_map or "")}


def is_accepted(name: str, value: str, target: Target) -> bool:
    return _rejection(name, value, target.is_kafka_4) is None


def forecast(path: str, old: OldConfig, target: Target) -> Iterator[Finding]:
    """Yields the blockers that `rewrite` would report. Those that an option of `prepare` can resolve become
    warnings.
    """
    draft = _draft(path, old, target, Choices())
    for key in _IDENTITY_KEYS:
        draft.values.pop(key, None)
    _convert(draft)
    for blocker in draft.blockers:
        has_option = blocker.code in _SETTLED_BY_SET
        yield Finding(
            category=Category.BROKER_CONFIGS,
            severity=Severity.WARNING if has_option else Severity.BLOCKER,
            code=blocker.code,
            path=path,
            message=blocker.message,
            remedy=f"`prepare` refuses it; {blocker.remedy}" if has_option else blocker.remedy,
        )


def with_checksum(body: bytes, step: str) -> bytes:
    return f"{_HEAD.format(step=step)}{hashlib.sha256(body).hexdigest()[:16]}\n".encode() + body


def is_unedited(content: bytes, step: str = "prepare") -> bool:
    """Whether a file is as that step wrote it."""
    return content == with_checksum(content.partition(b"\n")[2], step)


def comment(text: str) -> str:
    lines = textwrap.wrap(text, 116, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)
    return "".join(f"# {line}\n" for line in lines)


@attrs.define
class _Draft:
    """A new configuration while it is being built. It records the reason for each change."""

    path: str
    file: Mapping[str, str | None]
    old: Mapping[str, str]
    """The broker's effective configuration in ZooKeeper mode."""
    is_kafka_4: bool
    choices: Choices
    values: dict[str, str]
    changes: dict[str, Change] = attrs.field(factory=dict)
    blockers: list[Finding] = attrs.field(factory=list)

    def set(self, key: str, value: str, why: str) -> None:
        if self.values.get(key) != value:
            self.values[key] = value
            self.changes[key] = Change(action="changed" if key in self.file else "added", key=key, why=why)

    def remove(self, key: str, why: str) -> None:
        self.changes.pop(key, None)
        self.values.pop(key, None)
        if key in self.file:
            self.changes[key] = Change(action="removed", key=key, why=why)

    def rename(self, key: str, new_key: str, why: str) -> None:
        if new_key in self.values:
            self.remove(key, f"{new_key} replaces it")
        elif key in self.values and key not in self.file:
            self.set(new_key, self.values[key], why)
            self.remove(key, why)
        elif key in self.values:
            self.values[new_key] = self.values.pop(key)
            self.changes[key] = Change(action="renamed", key=key, new_key=new_key, why=why)

    def block(self, code: str, message: str, remedy: str) -> None:
        self.blockers.append(host_blocker(code=code, path=self.path, message=message, remedy=remedy))

    def items(self, key: str) -> list[str]:
        return split_list(self.values.get(key))

    def was_on(self, key: str) -> bool:
        return self.old.get(key, "").lower() == "true"


def _draft(path: str, old: OldConfig, target: Target, choices: Choices) -> _Draft:
    values = known(old.values)
    draft = _Draft(path, old.file, values, target.is_kafka_4, choices, known(old.file))
    for key in old.ignored:
        draft.remove(key, "the broker's Kafka release ignored it")
    for key, value in values.items():
        draft.set(key, value, "the broker ran with this dynamic value, and must start with it")
    return draft


def _identity(draft: _Draft, broker_id: int, manifest: Manifest) -> None:
    draft.set("process.roles", "broker", "KRaft mode; the controllers are separate processes")
    if draft.old.get("broker.id") == str(broker_id):
        draft.rename("broker.id", "node.id", "its name in KRaft mode")
    else:
        draft.remove("broker.id", "node.id replaces it")
    draft.set("node.id", str(broker_id), "the broker's id, from meta.properties")
    servers = "controller.quorum.bootstrap.servers"
    draft.remove("controller.quorum.voters", f"{servers} replaces it")
    draft.set(servers, ",".join(controller.address for controller in manifest.controllers), "the controllers")


def _convert(draft: _Draft) -> None:
    _obsolete_keys(draft)
    _own_listeners(draft)
    _controller_listener(draft)
    _plugins(draft)
    _empty_entries(draft)
    for key, value in draft.choices.settings.items():
        draft.set(key, value, "given with --set")
    _check(draft)


def _obsolete_keys(draft: _Draft) -> None:
    removed = _REMOVED | (_REMOVED_IN_4 if draft.is_kafka_4 else {})
    for key in draft.old:
        why = next(
            (why for prefix, why in _REMOVED_PREFIXES.items() if key.startswith(prefix)), removed.get(key)
        )
        if why is not None:
            draft.remove(key, why)
    for key, new_key in _RENAMED.items():
        draft.rename(key, new_key, "Kafka 4 knows only the new name")
    difference = "log.message.timestamp.difference.max.ms"
    if draft.is_kafka_4 and difference in draft.old:  # in 3.9 its heirs would override a topic's limit
        draft.remove(difference, "one limit for each direction replaces it")
        for key in ("log.message.timestamp.before.max.ms", "log.message.timestamp.after.max.ms"):
            if not is_timestamp_limit(draft.old.get(key)):
                draft.set(key, draft.old[difference], f"the value of {difference}")
    if draft.is_kafka_4 and _AHEAD not in draft.values:
        draft.set(
            _AHEAD, str(2**63 - 1), "the old default; Kafka 4 would reject timestamps over an hour ahead"
        )


def _own_listeners(draft: _Draft) -> None:
    old = draft.old
    for key, listener in derived_listeners(old).items():
        prefix = key.removesuffix("listeners")
        draft.set(key, listener, f"from {prefix}host.name and {prefix}port")
    for key in filter(old.__contains__, ADDRESS_KEYS):
        draft.remove(key, "Kafka 3.0 removed it; listeners and advertised.listeners have the addresses")
    if "control.plane.listener.name" in old:
        draft.remove("control.plane.listener.name", "KRaft's controllers do not connect to brokers")
    if control_plane := old.get("control.plane.listener.name", "").upper():
        for key in ("listeners", "advertised.listeners"):
            if key in draft.values:
                remaining = [
                    listener for listener in draft.items(key) if listener_name(listener) != control_plane
                ]
                draft.set(key, ",".join(remaining), f"without the control plane's listener {control_plane}")


def _controller_listener(draft: _Draft) -> None:
    key, old = "controller.listener.names", draft.old
    names = draft.choices.settings.get(key, "CONTROLLER")
    name = controller_listener(names)
    draft.set(key, names, "the controllers' listener; the broker connects to it and does not listen on it")
    entries = draft.items(_MAP) or [f"{standard}:{standard}" for standard in Protocol]
    protocols = listener_protocols(",".join(entries))
    inter_broker = old.get(
        "inter.broker.listener.name", old.get("security.inter.broker.protocol", "PLAINTEXT")
    ).upper()
    chosen = draft.choices.controller_security
    protocol = chosen or protocols.get(name) or protocols.get(inter_broker, inter_broker)
    if protocols.get(name) != protocol:
        source = "as --controller-security says" if chosen else f"like {inter_broker} between brokers"
        remaining = [entry for entry in entries if listener_name(entry) != name]
        draft.set(_MAP, ",".join([*remaining, f"{name}:{protocol}"]), f"{name} uses {protocol}, {source}")
    mechanism = "sasl.mechanism.controller.protocol"
    if protocol.startswith("SASL") and mechanism not in old:
        inherited = old.get("sasl.mechanism.inter.broker.protocol", "GSSAPI")
        draft.set(mechanism, inherited, "the broker authenticates to controllers as it does to brokers")
    old_prefix, new_prefix = f"listener.name.{inter_broker.lower()}.", f"listener.name.{name.lower()}."
    if protocol != Protocol.PLAINTEXT and not any(old_key.startswith(new_prefix) for old_key in old):
        for old_key in old:
            if old_key.startswith(old_prefix):
                draft.set(
                    new_prefix + old_key.removeprefix(old_prefix),
                    old[old_key],
                    f"a copy of {old_key}, to reach the controllers",
                )


def _plugins(draft: _Draft) -> None:
    authorizer = draft.old.get(_AUTHORIZER, "")
    if authorizer in (SIMPLE_AUTHORIZER, ACL_AUTHORIZER):
        draft.set(_AUTHORIZER, _STANDARD_AUTHORIZER, "the old one reads ACLs from ZooKeeper")
    elif authorizer not in ("", _STANDARD_AUTHORIZER) and _AUTHORIZER not in draft.choices.settings:
        remedy = f"name one that works without ZooKeeper, this one or another: --set {_AUTHORIZER}=CLASS"
        draft.block("authorizer", f"the authorizer {authorizer} is not Kafka's own", remedy)
    if draft.old.get("principal.builder.class", "").endswith(".auth.DefaultPrincipalBuilder"):
        draft.remove("principal.builder.class", "Kafka 3.0 removed that class; the default does the same")
    reporters = draft.items("metric.reporters")
    had_jmx = draft.old.get("auto.include.jmx.reporter", "true").lower() == "true"
    if draft.is_kafka_4 and "metric.reporters" in draft.old and had_jmx and JMX_REPORTER not in reporters:
        draft.set(
            "metric.reporters", ",".join([*reporters, JMX_REPORTER]), "Kafka 4 has JMX only if it is listed"
        )


def _empty_entries(draft: _Draft) -> None:
    for name, value in list(draft.values.items()):
        key, entries = key_for(ResourceType.BROKER, name), ",".join(draft.items(name))
        is_list = key is not None and key.type is ConfigType.LIST
        if (
            is_list
            and _rejection(name, value, draft.is_kafka_4)
            and not _rejection(name, entries, draft.is_kafka_4)
        ):
            draft.set(name, entries, "Kafka 4 rejects the empty entries of a list")


def _check(draft: _Draft) -> None:
    old = draft.old
    if old.get("authorizer.zookeeper.url", old.get("zookeeper.connect")) != old.get("zookeeper.connect"):
        remedy = "copy the ACLs to the cluster's ZooKeeper, remove the key, and run `inspect` afterwards"
        draft.block(
            "authorizer-zookeeper", "authorizer.zookeeper.url: the ACLs are in another ZooKeeper", remedy
        )
    if draft.was_on("zookeeper.metadata.migration.enable"):
        message = "zookeeper.metadata.migration.enable: the broker takes part in Kafka's own migration"
        draft.block("live-migration", message, "finish that migration, or roll it back and remove the key")
    for name in {*map(listener_name, draft.items("controller.listener.names"))} & {
        *map(listener_name, draft.items("listeners"))
    }:
        remedy = (
            "give the controllers' listener another name, on them too: --set controller.listener.names=NAME"
        )
        draft.block("listener-name", f"the broker's listener {name} has the name of the controllers'", remedy)
    for name, value in draft.values.items():
        if (rejection := _rejection(name, value, draft.is_kafka_4)) is not None:
            message = f"{name}={value!r:.80} would keep the new broker from starting: {rejection[0]}"
            if name in FIXED_KEYS:
                remedy = f"in that file, remove it or give it {rejection[1]}"
            else:
                remedy = f"give it {rejection[1]}: --set {name}=VALUE"
            draft.block("invalid-value", message, remedy)


def _check_live_change(draft: _Draft, manifest: Manifest) -> None:
    """Blocks a --set value if Kafka would reject the change from it to the dynamic config that overrides it."""
    stored = {*manifest.broker_configs.get("", ()), *manifest.broker_configs.get(draft.values["node.id"], ())}
    for key, value in draft.choices.settings.items():
        dynamic = draft.old.get(key, value).strip()
        if key not in stored or dynamic == value:
            continue
        too_far = is_illegal_thread_change(key, value, dynamic)
        if too_far or (too_far is None and key != base_name(key)):
            message = f"the dynamic {key} differs too much from --set: the broker would reject all its dynamic configs"
            draft.block(
                "set-dynamic", message, "leave it out, and change it with kafka-configs after the move"
            )


def _rejection(name: str, value: str, is_kafka_4: bool) -> tuple[str, str] | None:
    """Returns why Kafka would reject a value and which values it allows, or None."""
    key = key_for(ResourceType.BROKER, name)
    if key is None or "${" in value:  # a plugin's key, or a value from a config provider
        return None
    try:
        (key if is_kafka_4 else attrs.evolve(key, validator=None)).parse(value)  # the limits are 4's
    except InvalidConfigValue as error:
        return error.reason, key.allowed
    return None


def _hold(draft: _Draft) -> Iterator[Change]:
    for key, why in HOLD.items():
        value = draft.values.get(key, "")
        if key not in draft.choices.settings and not (
            value.isdecimal() and len(value) < 20 and int(value) >= HOLD_MS
        ):
            yield Change(action="changed" if key in draft.file else "added", key=key, why=why)


def _hold_lines(hold: Sequence[Change]) -> Iterator[str]:
    """Yields the temporary `HOLD` overrides. They end the file, so that deleting them restores the earlier values."""
    if hold:
        yield "\n# Remove the rest of this file once `verify` has passed. If it stays, it only costs disk space.\n"
    yield from (_explained(change, {change.key: str(HOLD_MS)}) for change in hold)


def _notices(draft: _Draft, manifest: Manifest, secrets: Sequence[str]) -> Iterator[str]:
    values, old = draft.values, draft.old
    if draft.is_kafka_4:
        yield "Kafka 4 needs Java 17 and a Log4j 2 configuration, and rejects clients older than Kafka 2.1."
        yield "Once Kafka 4 has started, a cluster with groups can go back only to Kafka 3.4.1 or newer."
    if any(
        _OLD_FORMAT.match(old.get(key, ""))
        for key in ("log.message.format.version", "inter.broker.protocol.version")
    ):
        yield "Messages of the formats v0 and v1 stay readable. New ones get v2, which needs clients from 0.11 on."
    if values.get(_AUTHORIZER):
        yield "The broker's principal on the controllers' listener must be a super user, or have CLUSTER_ACTION."
    listener = controller_listener(values["controller.listener.names"]).lower()
    mechanism = values.get("sasl.mechanism.controller.protocol", "").lower()
    protocol = listener_protocols(values.get(_MAP)).get(listener.upper(), "")
    jaas_key = f"listener.name.{listener}.{mechanism}.sasl.jaas.config"
    if protocol.startswith("SASL") and jaas_key not in values:
        yield f"Put the credentials for the controllers in the JAAS section KafkaServer or {listener}.KafkaServer."
    if any("file.delete.delay.ms" in topic.configs for topic in manifest.topics.values()):
        yield "A topic's own file.delete.delay.ms overrides the delay: its deleted segments may not wait for `verify`."
    if values.get("principal.builder.class"):
        yield "The class in principal.builder.class must implement KafkaPrincipalSerde: brokers forward requests."
    if old.keys() & {"quota.producer.default", "quota.consumer.default"}:
        yield "The quotas of quota.producer.default and quota.consumer.default no longer apply."
    if any(None in configs.values() for configs in manifest.broker_configs.values()):
        yield "Dynamic passwords are unencrypted in __cluster_metadata-0 on every node."
    if secrets:
        yield f"This file has dynamic passwords in clear text, so only its owner may read it: {', '.join(secrets)}."
    for key in LISTENER_KEYS:
        if key in manifest.broker_configs.get(values["node.id"], ()):
            yield f"Delete the broker's dynamic {key} after the start: it overrides this file, and blocks changes."
    yield "Tools need --bootstrap-server: --zookeeper no longer reaches the cluster."


def _lines(
    draft: _Draft, statements: Sequence[tuple[str | None, str]], notices: Sequence[str]
) -> Iterator[str]:
    yield "#\n# What clients and operators will notice:\n"
    yield from (comment(f"- {notice}") for notice in notices)
    yield "\n"
    last = {key: at for at, (key, _) in enumerate(statements)}
    for at, (key, text) in enumerate(statements):
        change = None if key is None else draft.changes.get(key)
        if change is None:
            yield text
        elif at == last[key]:
            yield _explained(change, draft.values)
    yield "\n"
    yield from (
        _explained(change, draft.values) for change in draft.changes.values() if change.action == "added"
    )


def _explained(change: Change, values: Mapping[str, str]) -> str:
    key = change.new_key or change.key
    to = "" if change.new_key is None else f" to {key}"
    text = comment(f"{change.action.capitalize()} {change.key}{to}: {change.why}.")
    return text if change.action == "removed" else text + properties_text({key: values[key]})
