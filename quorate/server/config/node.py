"""The configuration that controllers and brokers share, and how it is loaded from a file and the environment.

`NodeConfig` declares the common keys; `controller.config` and `broker.config` add their own. Loading validates each
key, then the rules between keys (`node_checks`), then the unused keys (`unused_keys`), and raises all problems at once.

`static` keeps the text values of the keys that have an effect. They override the defaults in effective configs, and
DescribeConfigs shows them as static.
"""
# ruff: noqa: RUF009  (setting() is attrs.field())

import functools
import pathlib
from collections.abc import Collection, Iterable, Mapping
from types import MappingProxyType
from typing import Any, ClassVar, Final, Self

import attrs

from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.java_values import trimmed_for_controller
from quorate.metadata.configs.keys import (
    BROKER_KEYS,
    GROUP_KEYS,
    TOPIC_KEYS,
    ConfigKey,
    base_name,
)
from quorate.metadata.configs.releases import (
    KAFKA_3_9,
)
from quorate.metadata.configs.validators import OneOf
from quorate.metadata.ids import Endpoint, NodeId, parse_cluster_id
from quorate.network import addresses
from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.security import jaas
from quorate.network.security.file_names import parse_path
from quorate.network.security.settings import (
    KERBEROS_RULES,
    KERBEROS_SERVICE,
    KEY_ALIAS,
    ClientSettings,
    ListenerSettings,
)
from quorate.network.security.settings import USED as SECURITY_KEYS
from quorate.server.access.authorizer import (
    Authorizer,
    is_python_class,
    parse_authorizer_class,
    parse_super_users,
)
from quorate.server.config import files as config_files
from quorate.server.config import node_checks, settings
from quorate.server.config import providers as config_providers
from quorate.server.config.quorum import QuorumSettings
from quorate.server.config.settings import (
    OWN_PREFIX,
    Reader,
    SettingProblem,
    at_least,
    own_setting,
    plugin_setting,
    setting,
)
from quorate.server.config.source import ConfigSource
from quorate.server.config.timeouts import check_timeouts
from quorate.server.config.unused_keys import REMOVED_KEYS, check_unused, grouped

_MEBIBYTE: Final = 1024 * 1024
_MAX_BATCH_BYTES: Final = 8 * _MEBIBYTE
_NO_TEXTS: Mapping[str, str] = MappingProxyType({})


def directory(text: str) -> pathlib.Path:
    """Parses a directory. The result is absolute, so that messages show how it was understood.

    Raises:
        ValueError: the text is not a usable path.
    """
    return parse_path(text).absolute()


@attrs.frozen(kw_only=True)
class NodeConfig:
    """The keys that nodes of both roles read. Times are in milliseconds, sizes in bytes."""

    ROLE: ClassVar[str]
    """The required value of process.roles."""

    node_id: NodeId = setting("node.id", convert=NodeId)
    cluster_id: str | None = plugin_setting(
        "cluster.id",
        ConfigType.STRING,
        None,
        "The id of the node's cluster. It must equal the id in the node's directory.",
        convert=lambda text: parse_cluster_id(text) if text else None,
    )
    listeners: tuple[Endpoint, ...] = setting("listeners", convert=addresses.parse_listeners)
    """Where this node listens. An empty host is every interface; port 0 is any free port."""
    advertised_listeners: tuple[Endpoint, ...] = setting(
        "advertised.listeners", convert=addresses.parse_advertised_listeners
    )
    """The addresses under which others reach the listeners; port 0 means the port that the listener was bound to."""
    security_protocols: Mapping[str, SecurityProtocol] = setting(
        "listener.security.protocol.map", convert=addresses.parse_protocol_map
    )
    controller_listener_names: tuple[str, ...] = setting(
        "controller.listener.names", convert=lambda names: tuple(name.upper() for name in names)
    )
    bootstrap_servers: tuple[Address, ...] = setting(
        "controller.quorum.bootstrap.servers", required=True, convert=addresses.parse_servers
    )
    metadata_log_dir: pathlib.Path = setting("metadata.log.dir", convert=directory)

    election_timeout_ms: int = setting(
        "controller.quorum.election.timeout.ms", allowed=at_least(1), unit="ms"
    )
    fetch_timeout_ms: int = setting("controller.quorum.fetch.timeout.ms", allowed=at_least(1), unit="ms")
    election_backoff_max_ms: int = setting(
        "controller.quorum.election.backoff.max.ms", allowed=at_least(1), unit="ms"
    )
    request_timeout_ms: int = setting("controller.quorum.request.timeout.ms", allowed=at_least(1), unit="ms")
    retry_backoff_ms: int = setting("controller.quorum.retry.backoff.ms", unit="ms")
    fetch_max_bytes: int = setting("controller.quorum.fetch.max.bytes", unit="bytes")
    fetch_snapshot_max_bytes: int = setting("controller.quorum.fetch.snapshot.max.bytes", unit="bytes")

    log_segment_bytes: int = setting(
        "metadata.log.segment.bytes", allowed=at_least(_MAX_BATCH_BYTES), unit="bytes"
    )
    log_segment_ms: int = setting("metadata.log.segment.ms", allowed=at_least(1), unit="ms")
    snapshot_after_bytes: int = setting("metadata.log.max.record.bytes.between.snapshots", unit="bytes")
    snapshot_interval_ms: int = setting("metadata.log.max.snapshot.interval.ms", unit="ms")
    """The age of the last snapshot that triggers a new one. 0 disables this trigger."""
    retention_bytes: int = setting("metadata.max.retention.bytes", allowed=at_least(-1), unit="bytes")
    """The size of log and snapshots together; -1: no limit."""
    retention_ms: int = setting("metadata.max.retention.ms", allowed=at_least(-1), unit="ms")
    """The age of segments and snapshots; -1: no limit."""

    connections_max_idle_ms: int = setting("connections.max.idle.ms", unit="ms")
    """The time after which an idle connection is closed. A negative value keeps idle connections open."""
    listen_backlog: int = setting("socket.listen.backlog.size", default="4096")
    """With Kafka's 50, most brokers that start at once would wait for seconds until TCP tries again."""
    num_partitions: int = setting("num.partitions")
    default_replication_factor: int = setting("default.replication.factor", allowed=at_least(1, 32767))

    max_connections: int = own_setting(
        "max.connections",
        ConfigType.INT,
        "20000",
        "How many connections this node accepts at once, all listeners together, "
        "if its limit of open files allows that many (docs/limits.md#open-files).",
        allowed=at_least(1),
    )
    max_connections_per_ip: int = setting("max.connections.per.ip")
    max_connections_per_ip_overrides: tuple[tuple[str, int], ...] = setting(
        "max.connections.per.ip.overrides", convert=node_checks.parse_host_limits
    )
    max_connection_creation_rate: int = setting("max.connection.creation.rate", allowed=at_least(1))
    max_unread_bytes: int = own_setting(
        "max.unread.bytes",
        ConfigType.LONG,
        str(512 * _MEBIBYTE),
        "How many bytes of unread responses the node keeps. Beyond it the slowest client is disconnected. "
        "Replicas have 64 MiB more.",
        allowed=at_least(_MEBIBYTE),
        unit="bytes",
    )
    max_in_flight_requests: int = own_setting(
        "max.in.flight.requests.per.connection",
        ConfigType.INT,
        "256",
        "How many requests of one connection may wait for responses. Then the node stops reading from it.",
        allowed=at_least(1),
    )
    max_frame_bytes: int = own_setting(
        "max.frame.bytes",
        ConfigType.INT,
        str(8 * _MEBIBYTE),
        "The largest request that is read. A connection that announces a larger one is closed.",
        allowed=at_least(_MEBIBYTE),
        unit="bytes",
    )
    free_space_floor_bytes: int = own_setting(
        "free.space.floor.bytes",
        ConfigType.LONG,
        str(128 * _MEBIBYTE),
        "With less free space on the metadata disk, a leader hands over, or rejects administrative writes.",
        allowed=at_least(0),
        unit="bytes",
    )
    slow_flush_ms: int = own_setting(
        "slow.flush.ms",
        ConfigType.INT,
        "100",
        "The disk is reported as slow if the median of the last 20 flushes exceeds this time.",
        allowed=at_least(1),
        unit="ms",
    )
    shutdown_timeout_ms: int = own_setting(
        "shutdown.timeout.ms",
        ConfigType.INT,
        "30000",
        "How long a graceful shutdown may take before the process exits anyway.",
        allowed=at_least(1),
        unit="ms",
    )
    log_format: str = own_setting(
        "log.format",
        ConfigType.STRING,
        "console",
        "The format of the node's log: text, or one JSON object on each line.",
        allowed=OneOf(("console", "json")),
    )
    log_level: str = own_setting(
        "log.level",
        ConfigType.STRING,
        "info",
        "The lowest level that the node logs.",
        allowed=OneOf(("debug", "info", "warning", "error")),
    )
    metrics_listener: Address | None = own_setting(
        "metrics.listener",
        ConfigType.STRING,
        "",
        "The `host:port` of /metrics, /livez and /readyz, such as 127.0.0.1:9464. Empty: none.",
        convert=lambda text: addresses.parse_named_bind_address(text) if text else None,
    )

    delegation_token_secret_key: str | None = setting("delegation.token.secret.key")
    """The secret for the HMACs of delegation tokens, equal on all nodes; None: tokens are disabled."""

    authorizer_class: str = setting("authorizer.class.name", convert=parse_authorizer_class)
    authorizer_timeout_ms: int = own_setting(
        "authorizer.timeout.ms",
        ConfigType.INT,
        "2000",
        "A request that a Python authorizer has not decided in this time gets a retriable error.",
        allowed=at_least(1),
        unit="ms",
    )
    super_users: frozenset[str] = plugin_setting(
        "super.users",
        ConfigType.STRING,
        "",
        "Principals that may do everything, such as User:admin;User:broker. The nodes themselves must be among them.",
        convert=parse_super_users,
    )
    allow_everyone_if_no_acl_found: bool = plugin_setting(
        "allow.everyone.if.no.acl.found",
        ConfigType.BOOLEAN,
        "false",
        "Whether every client may access a resource without ACLs.",
    )
    jaas_file: str | None = own_setting(
        jaas.FILE_KEY.removeprefix(OWN_PREFIX),
        ConfigType.STRING,
        None,
        "A JAAS file, whose section KafkaServer applies where sasl.jaas.config is not set. By default, the file that "
        "-Djava.security.auth.login.config names in KAFKA_OPTS.",
    )
    key_alias: str | None = own_setting(
        KEY_ALIAS.removeprefix(OWN_PREFIX),
        ConfigType.STRING,
        None,
        "The key to present, if a JKS or PKCS12 keystore has several. It can have the prefix of a listener.",
    )

    static: Mapping[str, str] = attrs.field(default=_NO_TEXTS, repr=False)
    """The text values of the keys that have an effect."""
    authorizer_configs: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """The keys of a Python authorizer. They may be secret, so they are not in `static`, which clients can describe."""
    listener_security: Mapping[str, ListenerSettings] = attrs.field(factory=dict, repr=False)
    """How each listener authenticates clients; a listener without an entry is PLAINTEXT."""
    controller_security: ClientSettings = attrs.field(factory=ClientSettings, repr=False)
    """How this node authenticates to the controllers."""
    source: ConfigSource = attrs.field(factory=ConfigSource, repr=False)

    @classmethod
    def of(cls, values: Mapping[str, str]) -> Self:
        """Loads a configuration from text values, for tests and tools.

        Raises:
            InvalidSettings: with all problems.
        """
        return cls.from_raw(settings.RawSettings.of(values))[0]

    @classmethod
    def load(
        cls, path: pathlib.Path, environ: Mapping[str, str], host_name: str | None = None
    ) -> tuple[Self, tuple[SettingProblem, ...]]:
        """Loads a file, with the overrides of the environment. `host_name`: for listeners without a host.

        Raises:
            InvalidSettings: with all problems.
        """
        return cls.from_file(config_files.read(path), environ, host_name)

    @classmethod
    def from_file(
        cls, raw: settings.RawSettings, environ: Mapping[str, str], host_name: str | None = None
    ) -> tuple[Self, tuple[SettingProblem, ...]]:
        """Loads the settings of a file that was already read, as `load` does. A pipe can be read only once."""
        raw = settings.overlay(raw, environ, cls.known_keys())
        return cls.from_raw(config_providers.resolved(raw, environ), host_name)

    @classmethod
    def from_raw(
        cls,
        raw: settings.RawSettings,
        host_name: str | None = None,
        *,
        also_used: Collection[str] = (),
    ) -> tuple[Self, tuple[SettingProblem, ...]]:
        """Validates raw settings. `also_used`: keys that another component reads from the same file.

        Raises:
            InvalidSettings: with all problems.
        """
        reader, fields = cls.examine(raw, host_name, also_used)
        config_providers.check_secrets(reader, raw.texts.keys() - reader.unused.keys())
        reader.check()
        values = {name: reader.values[declared.key] for name, declared in settings.settings_of(cls)}
        is_controller = node_checks.process_roles(raw) == ("controller",)
        warnings = tuple(grouped(reader.warnings, raw.file)) if is_controller else reader.warnings
        return cls(**values, **fields, source=ConfigSource(raw)), warnings

    @classmethod
    def examine(
        cls, raw: settings.RawSettings, host_name: str | None, also_used: Collection[str] = ()
    ) -> tuple[Reader, dict[str, Any]]:
        """Completes and checks the settings. Returns the reader with all problems, and the derived fields."""
        reader = Reader(
            node_checks.with_synonyms(node_checks.with_rename_advice(raw.cleaned(cls._is_strict_key)))
        )
        for _, declared in settings.settings_of(cls):
            reader.read(declared)
        for key in sorted(inherited_keys() - reader.values.keys()):
            if reader.given(key):
                # The brokers' release is not known yet, and 3.9 has the wider limits.
                reader.read(settings.Setting(key=key, own=KAFKA_3_9.broker_keys.get(key)))
        node_checks.check_inherited(reader)
        cls.check_deployment(reader, host_name)
        node_checks.check_authorizer(reader)
        node_checks.check_host_limits(reader)
        check_timeouts(reader)
        cls.check(reader)
        security = cls.check_security(reader)
        used = cls.used_keys().union(also_used)
        has_hook = is_python_class(reader.values.get("authorizer.class.name") or "")
        authorizer_configs = {}
        for key, text in raw.texts.items():
            if has_hook and key.startswith("authorizer."):
                authorizer_configs[key] = text.value
            else:
                check_unused(reader, key, used, cls.ROLE)
        return reader, {
            **security,
            "static": _static(reader.raw, used),
            "authorizer_configs": authorizer_configs,
        }

    @classmethod
    def check_deployment(cls, reader: Reader, host_name: str | None) -> None:
        """Checks the role, the quorum, the directory and the listeners."""
        node_checks.check_role(reader, cls.ROLE)
        node_checks.check_quorum(reader, cls.ROLE)
        node_checks.check_directory(reader)
        node_checks.check_listeners(reader, cls.ROLE, host_name)

    @classmethod
    def check(cls, reader: Reader) -> None:
        """The additional checks of a role."""

    @classmethod
    def check_security(cls, reader: Reader) -> dict[str, Any]:
        """Checks the TLS and SASL keys, and returns the fields that are built from them."""
        listener_security, controller_security = node_checks.security_settings(reader)
        return {"listener_security": listener_security, "controller_security": controller_security}

    @classmethod
    def own_keys(cls) -> Mapping[str, ConfigKey]:
        """Returns the definitions of the keys that Kafka brokers do not have, for DescribeConfigs."""
        return {declared.key: declared.own for _, declared in settings.settings_of(cls) if declared.own}

    @classmethod
    def _is_strict_key(cls, key: str) -> bool:
        """Whether ` #` and quotation marks are mistakes in this key's value. In passwords they are not."""
        name = base_name(key)
        fields = {declared.key: declared.definition for _, declared in settings.settings_of(cls)}
        definition = fields.get(name) or BROKER_KEYS.by_name.get(name)
        if definition is None or definition.sensitive or name in _FREE_TEXTS:
            return False
        return name in cls.used_keys()

    @classmethod
    def used_keys(cls) -> frozenset[str]:
        """Keys that have an effect on a node of this role."""
        fields = frozenset(declared.key for _, declared in settings.settings_of(cls))
        return fields | inherited_keys() | _SYNONYMS_OF_FIELDS | SECURITY_KEYS

    @classmethod
    def known_keys(cls) -> frozenset[str]:
        """Keys that a file may contain, whether they are used or not."""
        return cls.used_keys() | BROKER_KEYS.keys() | REMOVED_KEYS | {"zookeeper.connect"}

    @property
    def has_authorizer(self) -> bool:
        return bool(self.authorizer_class)

    @property
    def authorizer(self) -> Authorizer | None:
        """The built-in authorizer with this node's settings, or None if authorization is disabled."""
        if not self.has_authorizer:
            return None
        return Authorizer(super_users=self.super_users, allow_if_no_acl=self.allow_everyone_if_no_acl_found)

    @property
    def bootstrap_endpoints(self) -> tuple[Endpoint, ...]:
        """The bootstrap servers as endpoints of the first controller listener."""
        name = self.controller_listener_names[0]
        return tuple(Endpoint(name, server.host, server.port) for server in self.bootstrap_servers)

    @property
    def quorum(self) -> QuorumSettings:
        """The settings that the Raft node needs."""
        shared_fields = attrs.fields_dict(QuorumSettings).keys() - {"listener_name"}
        values = {name: getattr(self, name) for name in shared_fields}
        return QuorumSettings(listener_name=self.controller_listener_names[0], **values)


@functools.cache
def inherited_keys() -> frozenset[str]:
    """Kafka's keys that topics and groups inherit from a node, and the bounds of groups."""
    tables = (TOPIC_KEYS, GROUP_KEYS)
    inherited = {synonym.name for table in tables for key in table.values() for synonym in key.synonyms}
    bounds = {key for key in BROKER_KEYS if key.startswith("group.") and (".min." in key or ".max." in key)}
    return frozenset(inherited | bounds)


_FREE_TEXTS: Final = frozenset(
    {"broker.rack", "ssl.principal.mapping.rules", KERBEROS_RULES, KERBEROS_SERVICE}
)
_SYNONYMS_OF_FIELDS: Final = frozenset(
    {"process.roles", "broker.id", "log.dirs", "log.dir", "config.providers"}
)


def _static(raw: settings.RawSettings, used: Iterable[str]) -> Mapping[str, str]:
    return MappingProxyType(
        {key: trimmed_for_controller(key, raw.texts[key].value) for key in sorted(used) if key in raw.texts}
    )
