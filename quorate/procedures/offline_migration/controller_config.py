"""Derives the KRaft controllers' configuration files from the ZooKeeper-mode brokers' configuration, and reports
the plugins, keystores and credentials that cannot be carried over (pure).

In ZooKeeper mode a broker authorizes and validates the requests that change metadata. In KRaft mode it forwards
them, and the active controller applies its own configuration.

Two settings are not simply copied. If the brokers use SCRAM, this module creates PLAIN credentials with which the
controllers authenticate to each other. With an authorizer and several controllers, it adds their principal, if known,
to super.users, unless the operator sets that key. It never adds the anonymous user.

Where the brokers disagree on a safety setting, the controllers get the safer value, such as the higher
min.insync.replicas.

SCRAM users are included in the backup, so brokers can authenticate immediately.
"""

import hashlib
import hmac
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.text.config_text import properties_text
from quorate.controller.mixed.compared_settings import (
    ALLOW_EVERYONE,
    AUTHORIZER,
    MIGRATED_KEYS,
    POLICIES,
    PRINCIPAL_BUILDER,
    SUPER_USERS,
    TOKEN_SECRET,
    ComparedSettings,
)
from quorate.controller.mixed.protections import rule_of
from quorate.controller.mixed.settings_check import Handover, differences, shown
from quorate.disks.kafka_disks.effective import (
    UNCLEAN_ELECTION,
    Configs,
    OldConfig,
    is_true,
    known,
    without_secrets,
)
from quorate.disks.kafka_disks.inventory import Inventory, secret_hash
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.configs.keys import BROKER_KEYS, base_name
from quorate.metadata.findings import Category
from quorate.network.security.jaas import parse_login_entry
from quorate.network.security.settings import USED as SECURITY_KEYS
from quorate.procedures.offline_migration import server_properties
from quorate.procedures.offline_migration.formats import Controller, ControllersOf, Target
from quorate.procedures.offline_migration.server_properties import (
    Choices,
    Protocol,
    controller_listener,
    listener_protocols,
)
from quorate.procedures.offline_migration.survey import Survey
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.config.node import inherited_keys
from quorate.server.config.unused_keys import BUILT_IN_CLASSES
from quorate.zookeeper.kafka_znodes.issues import FindingCollector

OWN_KEYS: Final = ("node.id", "process.roles", "listeners", "metadata.log.dir", "log.dirs")
"""The keys that differ between controllers, so that the operator cannot set them for all."""
LISTENER_NAMES: Final = "controller.listener.names"
DIRECTORY: Final = "/var/lib/quorate"
INCOMPLETE: Final = ("controller-secret", "controller-login")
"""The codes of blockers that concern only these files. An operator may have files of their own."""
JAVA_STORE: Final = "controller-store"

_FALSE_IS_SAFE: Final = (ALLOW_EVERYONE, "delete.topic.enable", UNCLEAN_ELECTION)
_MAP: Final = "listener.security.protocol.map"
_MECHANISM: Final = "sasl.mechanism.controller.protocol"
_ANONYMOUS: Final = "User:ANONYMOUS"
_MASTER_KEY: Final = "delegation.token.master.key"
_PLACEHOLDER: Final = re.compile(r"\$\{[\w.-]+:[^{}]*\}")
_MASKED_SLASH: Final = "\uffff"
_WHERE: Final = "the controllers' files"
_GIVE_FILE: Final = "Add --server-properties with a copy of a broker's file, or --controller-set KEY=VALUE"


@attrs.frozen(kw_only=True)
class ControllerChoices:
    """The operator's overrides for the controllers' configuration."""

    security: Protocol | None = None
    """The controller listener's security protocol, or None to use the inter-broker protocol."""
    settings: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """Final values, which also resolve a blocker about their key. An empty value omits the key."""

    @property
    def for_brokers(self) -> Choices:
        """The matching options that `prepare` needs for the brokers."""
        names = {key: value for key, value in self.settings.items() if key == LISTENER_NAMES and value}
        return Choices(controller_security=self.security, settings=names)


@attrs.frozen(kw_only=True)
class OldBroker:
    """A broker's configuration in ZooKeeper mode, with its location for messages."""

    where: str
    config: OldConfig


def old_brokers(
    survey: Survey, inventories: Sequence[Inventory], files: Sequence[Mapping[str, str]]
) -> list[OldBroker]:
    """Returns the brokers' old configurations, with secrets from matching `files`. Brokers with a file come first."""
    secrets = (file.get(key, "") for file in files for key in (TOKEN_SECRET, _MASTER_KEY))
    secrets_by_hash = {secret_hash(secret): secret for secret in secrets if secret}
    with_file, without = list[OldBroker](), list[OldBroker]()
    for inventory in inventories:
        matching_file = next((file for file in files if _belongs_to(file, inventory)), None)
        file = {**(inventory.file if matching_file is None else matching_file)}
        if inventory.token_secret is not None:
            file[TOKEN_SECRET if TOKEN_SECRET in file else _MASTER_KEY] = secrets_by_hash.get(
                inventory.token_secret
            )
        (without if matching_file is None else with_file).append(
            OldBroker(
                where=f"broker {inventory.broker_id}, {inventory.server_properties}",
                config=survey.old_config(inventory.broker_id, file),
            )
        )
    return with_file + without


def controller_settings(
    brokers: Sequence[OldBroker],
    target: Target,
    controllers_of: ControllersOf,
    choices: ControllerChoices,
    count: int,
    issues: FindingCollector,
    *,
    has_tokens: bool,
    has_acls: bool,
) -> dict[str, str | None]:
    """Returns the settings that all `count` controllers share. A missing value is None."""
    if has_acls:
        _check_authorizers(brokers, choices.settings.get(AUTHORIZER), issues)
    new = [
        server_properties.migrated_values(broker.config, target, choices.for_brokers) for broker in brokers
    ]
    if controllers_of is ControllersOf.QUORATE:
        for broker, values in zip(brokers, new, strict=True):
            _check_plugins(broker.where, values, choices, issues)
    settings: dict[str, str | None] = {**merge_broker_settings(new, issues)}
    if controllers_of is ControllersOf.KAFKA and new:
        settings |= _kafka_only_settings(new[0], brokers[0].config, issues)
    _add_listener_security(settings, {**(new[0] if new else {}), **choices.settings}, controllers_of, issues)
    if has_tokens and new:
        settings.setdefault(TOKEN_SECRET, None)
    settings |= choices.settings
    if controllers_of is ControllersOf.QUORATE:
        _check_login_entries(settings, issues)
    if settings.get(AUTHORIZER) and count > 1 and SUPER_USERS not in choices.settings:
        _extend_super_users(settings, issues)
    if any("${" in value for value in known(settings).values()) and new:
        providers = {key: value for key, value in new[0].items() if key.startswith("config.providers")}
        settings = providers | settings
    _check_complete(settings, controllers_of, issues)
    _check_choices(settings, new, choices, issues)
    return {key: value for key, value in settings.items() if value != "" or key.endswith(".algorithm")}


def check_stores(
    settings: Configs,
    choices: ControllerChoices,
    is_jceks: Callable[[str], bool | None],
    issues: FindingCollector,
) -> None:
    """Adds a blocker for each JCEKS keystore or truststore, which Quorate controllers cannot load.

    `is_jceks` examines a file, and returns None if the file is not available.

    The content decides the format, so the type and the name count only without the file.
    """
    prefix, protocol = _listener(settings)
    for store in ("ssl.keystore", "ssl.truststore") if "SSL" in protocol else ():
        path_key, type_key = (
            prefix + key if prefix + key in settings else key
            for key in (f"{store}.location", f"{store}.type")
        )
        path, kind = settings.get(path_key), (settings.get(type_key) or "").upper()
        if not path or (type_key in choices.settings and kind != "JCEKS"):
            continue  # the operator puts a store of that type on the controllers' hosts
        is_java = is_jceks(path)
        if is_java is None:
            by_name = path.rpartition(".")[2].upper()
            is_java = (by_name if path_key in choices.settings else kind or by_name) == "JCEKS"
        if is_java:
            message = f"{path_key} is {path}, a JCEKS store, with which Quorate controllers do not start"
            remedy = (
                "Convert it with `keytool -importkeystore -deststoretype PKCS12`, and add "
                f"--controller-set {path_key}=FILE --controller-set {type_key}=PKCS12"
            )
            issues.block(Category.CLUSTER, _WHERE, JAVA_STORE, message, remedy)


def merge_broker_settings(brokers: Sequence[Configs], issues: FindingCollector) -> dict[str, str | None]:
    """Chooses one value for each key that moves to the controllers, from the brokers' new configurations."""
    moving = {*MIGRATED_KEYS, *inherited_keys()}
    settings: dict[str, str | None] = {}
    for key in sorted(moving.intersection(key for broker in brokers for key in broker)):
        if key == TOKEN_SECRET:  # the brokers' secrets are compared by their hashes
            settings[key] = next((broker[key] for broker in brokers if broker.get(key) is not None), None)
            continue
        default = "false" if key == ALLOW_EVERYONE else key in BROKER_KEYS and BROKER_KEYS[key].default
        values = [broker.get(key) or default or "" for broker in brokers]
        value = settings[key] = _merged_value(key, values)
        if not server_properties.is_accepted(key, value, Target.KAFKA_4_4) or not value:
            del settings[key]  # `prepare` refuses it, or only the brokers of 3.9 accept it
        elif len({_merged_value(key, [candidate]) for candidate in values}) > 1:
            message = f"The brokers have different values of {key}; the controllers get {value!r:.200}"
            remedy = "Choose another value with --controller-set KEY=VALUE"
            issues.warn(Category.BROKER_CONFIGS, _WHERE, "brokers-differ", message, remedy)
    return settings


def principals(super_users: str | None) -> list[str]:
    return split_list(super_users, ";")


def file_name(controller: Controller) -> str:
    return f"controller-{controller.id}.properties"


def controller_file(own: Controller, voters: Sequence[Controller], directory: str, common: Configs) -> bytes:
    """Returns the content of one controller's properties file. `directory` is its metadata.log.dir."""
    name = common.get(LISTENER_NAMES) or "CONTROLLER"
    identity = {
        "process.roles": "controller",
        "node.id": str(own.id),
        "listeners": f"{next(iter(split_list(name)), name)}://{own.address}",
        LISTENER_NAMES: name,
        "controller.quorum.bootstrap.servers": ",".join(voter.address for voter in voters),
        "metadata.log.dir": directory,
        "log.dirs": directory,  # Kafka controllers would look into /tmp/kafka-logs
    }
    others = {key: value for key, value in known(common).items() if key != LISTENER_NAMES}
    lines = [
        properties_text(identity),
        "\n# Broker settings that the controllers apply in KRaft mode. The file may contain passwords.\n",
        properties_text(others),
        *(server_properties.comment(f"MISSING: {key!a}") for key, value in common.items() if value is None),
    ]
    return server_properties.with_checksum("".join(lines).encode(), "convert")


def _check_authorizers(brokers: Sequence[OldBroker], chosen: str | None, issues: FindingCollector) -> None:
    """Adds a blocker for each broker whose file has no authorizer, and that would therefore not enforce the ACLs.

    Such a broker may have got its authorizer from `--override`, which the migration cannot see.
    """
    lacking = [broker for broker in brokers if not broker.config.values.get(AUTHORIZER)]
    kept = STANDARD_AUTHORIZER if len(lacking) < len(brokers) else ""
    # The operator's choice counts only if it agrees with the brokers: an authorizer on the controllers alone does not
    # protect the topics.
    if chosen is not None and bool(chosen) == bool(kept):
        return
    for broker in lacking:
        message = f"ZooKeeper has ACLs, and this file has no {AUTHORIZER}: every client would be allowed"
        remedy = (
            f"If the broker gets its authorizer from --override, write that, {SUPER_USERS} and {ALLOW_EVERYONE} into "
            f"its file, and inspect again. If it runs without one, add --controller-set {AUTHORIZER}={kept}"
        )
        issues.block(Category.ACLS, broker.where, "authorizer", message, remedy)


def _check_choices(
    settings: Configs, brokers: Sequence[Configs], choices: ControllerChoices, issues: FindingCollector
) -> None:
    """Warns about the protections that the operator gives up with --controller-set."""
    controllers = ComparedSettings.of(-1, {key: value for key, value in settings.items() if value != ""})
    before = ComparedSettings.of(-1, merge_broker_settings(brokers, FindingCollector(frozenset())))
    for diff in differences(controllers, before, Handover.MIGRATION) if brokers else ():
        if diff.key in choices.settings and diff.blocks(Handover.MIGRATION):
            message = (
                f"{diff.key} is {shown(diff.key, diff.new)} on the controllers, "
                f"and {shown(diff.key, diff.old)} on the brokers: {rule_of(diff.key).why}"
            )
            remedy = "If that is not intended, leave this key out of --controller-set"
            issues.warn(Category.BROKER_CONFIGS, _WHERE, "accepted-difference", message, remedy)


def _check_complete(settings: Configs, controllers_of: ControllersOf, issues: FindingCollector) -> None:
    missing = [key for key, value in settings.items() if value is None]
    in_jaas_file = [
        key for key in missing if controllers_of is ControllersOf.KAFKA and key.endswith(".jaas.config")
    ]
    if in_jaas_file:
        message, remedy = (
            f"The files lack {', '.join(in_jaas_file)}",
            f"Start the controllers with a JAAS file. Or: {_GIVE_FILE}",
        )
        issues.warn(Category.CLUSTER, _WHERE, "controller-jaas", message, remedy)
    if lacking := [key for key in missing if key not in in_jaas_file]:
        message = (
            f"The files lack {', '.join(lacking)}: "
            "secrets come only from a broker's file, not from JAAS or --override"
        )
        remedy = f"{_GIVE_FILE}. An empty value leaves a key out"
        issues.block(Category.CLUSTER, _WHERE, "controller-secret", message, remedy)


def _belongs_to(file: Mapping[str, str], inventory: Inventory) -> bool:
    """Returns whether a properties file belongs to an inventory's broker. It may have extra ZooKeeper credentials."""
    shown = without_secrets({key: text for key, text in file.items() if not key.startswith("quorate.")})
    return shown == {key: text for key, text in inventory.config.items() if not key.startswith("quorate.")}


def _merged_value(key: str, values: Sequence[str]) -> str:
    """Merges the brokers' values of one key into the controllers' value, preferring one that loses no protection."""
    if key == SUPER_USERS:
        return ";".join(sorted({principal for value in values for principal in principals(value)}))
    if key in _FALSE_IS_SAFE and not any("${" in value for value in values):
        return str(all(map(is_true, values))).lower()
    if key in (AUTHORIZER, *POLICIES):
        return next(filter(None, values), "")
    loses = rule_of(key).blocks
    safe = [value for value in values if not any(loses(value, other) for other in values if other != value)]
    return Counter(safe or values).most_common(1)[0][0]


def _java_classes(values: Configs) -> Iterator[tuple[str, str]]:
    for key, value in known(values).items():
        is_plugin = key in (AUTHORIZER, *POLICIES) or base_name(key) == PRINCIPAL_BUILDER
        if is_plugin and value not in ("", STANDARD_AUTHORIZER, *BUILT_IN_CLASSES):
            yield key, value


def _check_plugins(where: str, values: Configs, choices: ControllerChoices, issues: FindingCollector) -> None:
    for key, value in _java_classes(values):
        if base_name(key) in choices.settings:
            continue
        if key in POLICIES:
            other = f"a Python class, or none, with --controller-set {key}=CLASS"
        elif key == AUTHORIZER:
            other = (
                f"a Python authorizer (quorate.metadata.acls.authorizers) with --controller-set {key}=MODULE:CLASS, "
                f"or Kafka's ACLs with --controller-set {key}={STANDARD_AUTHORIZER}"
            )
        else:
            other = (
                f"Kafka's default principals, also on the brokers, with --controller-set {PRINCIPAL_BUILDER}="
            )
        message = f"{key} is {value!r:.200}, and Quorate controllers cannot load Java classes"
        remedy = f"Use Kafka controllers with --controllers-of kafka; or choose {other}"
        issues.block(Category.BROKER_CONFIGS, where, "java-plugin", message, remedy)


def _kafka_only_settings(values: Configs, old: OldConfig, issues: FindingCollector) -> Configs:
    """Returns the extra settings for Kafka controllers: the principal builder and the thread counts.

    Like brokers, they apply the cluster's dynamic thread counts as a live change.
    """
    plugins = dict(_java_classes(values))
    if plugins:
        message = (
            f"The controllers need the JAR files of {', '.join(sorted(set(plugins.values())))}, "
            "and the keys that these plugins read"
        )
        issues.warn(
            Category.CLUSTER, _WHERE, "java-plugin", message, "Add the keys with --controller-set KEY=VALUE"
        )
    threads = {
        key: value for key, value in old.defaults.items() if key in ("num.io.threads", "num.network.threads")
    }
    builders = [value for key, value in plugins.items() if base_name(key) == PRINCIPAL_BUILDER]
    return threads | ({PRINCIPAL_BUILDER: builders[0]} if builders else {})


def _add_listener_security(
    settings: dict[str, str | None], broker: Configs, controllers_of: ControllersOf, issues: FindingCollector
) -> None:
    """Adds the listener's security, as the brokers' new files expect it."""
    prefix, protocol = _listener(broker)
    settings[_MAP] = f"{controller_listener(broker.get(LISTENER_NAMES))}:{protocol}"
    kinds = ("ssl.",) * protocol.endswith("SSL") + ("sasl.",) * protocol.startswith("SASL")
    for key, value in broker.items():
        base = base_name(key)
        is_own = key.startswith(prefix) or (key == base and "inter.broker" not in key)
        if (
            is_own
            and base.startswith(kinds)
            and (controllers_of is ControllersOf.KAFKA or base in SECURITY_KEYS)
        ):
            settings[key] = value
    if protocol.endswith("SSL"):
        message = (
            "The files name a broker's keystore and truststore. "
            "Each controller needs them at those paths, with a key for its own host"
        )
        issues.warn(
            Category.CLUSTER, _WHERE, "controller-tls", message, "Or set other paths with --controller-set"
        )
    if protocol.startswith("SASL"):
        mechanism = broker.get(_MECHANISM) or "GSSAPI"
        if controllers_of is ControllersOf.QUORATE:
            _check_credentials(broker, prefix, mechanism, issues)
        _configure_sasl(settings, prefix, mechanism)


def _listener(settings: Configs) -> tuple[str, str]:
    """Returns the key prefix and the security protocol of the controller listener."""
    name = controller_listener(settings.get(LISTENER_NAMES))
    return f"listener.name.{name.lower()}.", listener_protocols(settings.get(_MAP)).get(name, "PLAINTEXT")


def _has_users(mechanism: str) -> bool:
    return mechanism == "PLAIN" or mechanism.startswith("SCRAM-")


def _check_credentials(broker: Configs, prefix: str, mechanism: str, issues: FindingCollector) -> None:
    handler = f"{prefix}{mechanism.lower()}.sasl.server.callback.handler.class"
    if mechanism == "GSSAPI" and broker.get(handler, "") == "":
        message = (
            "Each controller needs the Kerberos principal and the keytab of its own host, not a broker's"
        )
        issues.warn(
            Category.CLUSTER, _WHERE, "controller-jaas", message, "Correct the JAAS entry in its file"
        )
        return
    if mechanism != "GSSAPI" and not _has_users(mechanism):
        how = mechanism
    elif broker.get(handler, "") != "":
        how = f"a Java class ({handler})"
    else:
        return
    message = f"The brokers authenticate to each other with {how}, which Quorate controllers do not support"
    remedy = (
        "Use Kafka controllers with --controllers-of kafka; or do without SASL: --controller-security SSL"
    )
    issues.block(Category.CLUSTER, _WHERE, "controller-login", message, remedy)


def _configure_sasl(settings: dict[str, str | None], prefix: str, mechanism: str) -> None:
    """Adds the SASL settings with which controllers authenticate to each other."""
    settings.pop(f"{prefix}sasl.enabled.mechanisms", None)
    settings |= {"sasl.enabled.mechanisms": mechanism, _MECHANISM: mechanism}
    if not _has_users(mechanism):
        return
    jaas_config = settings.get(f"{prefix}{mechanism.lower()}.sasl.jaas.config")
    if mechanism != "PLAIN":
        # A controller learns the SCRAM users only after joining the quorum. Every run derives the same credentials.
        user, password = (
            hmac.new((jaas_config or "").encode(), label, hashlib.sha256).hexdigest()
            for label in (b"u", b"p")
        )
        user = f"controller{user[:8]}"
        jaas_config = jaas_config and (
            "org.apache.kafka.common.security.plain.PlainLoginModule required "
            f'username="{user}" password="{password}" user_{user}="{password}";'
        )
        settings |= {"sasl.enabled.mechanisms": f"PLAIN,{mechanism}", _MECHANISM: "PLAIN"}
    settings[f"{prefix}plain.sasl.jaas.config"] = jaas_config


def _check_login_entries(settings: Configs, issues: FindingCollector) -> None:
    """Warns about a JAAS entry with which Quorate controllers do not start."""
    key = f"{_listener(settings)[0]}plain.sasl.jaas.config"
    text = settings.get(key)
    if not text or _PLACEHOLDER.search(text) or settings.get(_MECHANISM) != "PLAIN":
        return
    try:
        parse_login_entry(text)
    except ValueError:  # The reason may quote a part of a password.
        message = (
            f"The controllers will not start: {key} is not one PlainLoginModule entry with distinct options"
        )
        remedy = f"Give such an entry with --controller-set {key}=ENTRY, or use --controllers-of kafka"
        issues.warn(Category.CLUSTER, _WHERE, "controller-jaas", message, remedy)


def _node_principal(settings: Configs, issues: FindingCollector) -> str | None:
    """Returns the principal with which the controllers connect to each other, if their settings show it."""
    prefix, protocol = _listener(settings)
    if not protocol.startswith("SASL"):
        client_auth = settings.get(f"{prefix}ssl.client.auth") or settings.get("ssl.client.auth") or "none"
        return _ANONYMOUS if client_auth.lower() == "none" else None
    mechanism = settings.get(_MECHANISM) or ""
    key = f"{prefix}{mechanism.lower()}.sasl.jaas.config"
    jaas_config = settings.get(key)
    if not jaas_config or not _has_users(mechanism):
        return None
    user = _username(jaas_config)
    if user and principals(user) == [user]:
        return f"User:{user}"
    message = f"The user in {key} cannot be added to {SUPER_USERS}. Unless it is there, no leader is elected"
    remedy = f"List all super users with --controller-set {SUPER_USERS}=PRINCIPALS"
    issues.warn(Category.ACLS, _WHERE, "controller-principal", message, remedy)
    return None


def _username(jaas_config: str) -> str | None:
    """Returns the user of a JAAS entry. It keeps placeholders, which config providers replace in super.users too."""
    # Kafka replaces placeholders before it parses the entry, so a slash in one begins no comment.
    masked = _PLACEHOLDER.sub(lambda match: match[0].replace("/", _MASKED_SLASH), jaas_config)
    try:
        user = parse_login_entry(masked, modules=None).username
    except ValueError:
        return None
    return user and user.replace(_MASKED_SLASH, "/")


def _extend_super_users(settings: dict[str, str | None], issues: FindingCollector) -> None:
    """Adds the nodes' principal to super.users, because controllers elect a leader before they know any ACL."""
    nodes, users = _node_principal(settings, issues), principals(settings.get(SUPER_USERS))
    if nodes is None or nodes in users:
        return
    if nodes != _ANONYMOUS:
        settings[SUPER_USERS] = ";".join([*users, nodes])
        return
    message = (
        f"The controllers do not authenticate to each other, so {_ANONYMOUS} would have to be a super user: "
        "a client without credentials could then change all metadata, also through a broker"
    )
    remedy = (
        "Give the nodes credentials with --controller-security and --controller-set (docs/offline-migration.md"
        f"#tls-and-sasl). If no client can connect without credentials, list {_ANONYMOUS} with the other super "
        f"users in --controller-set {SUPER_USERS}=PRINCIPALS"
    )
    issues.block(Category.ACLS, _WHERE, "anonymous-super-user", message, remedy)
