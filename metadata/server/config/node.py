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

from quorate.metadata.configs.codes import ConfigType, ResourceType
from quorate.metadata.configs.effective import NodeConfigs, topic_defaults
from quorate.metadata.configs.keys import (
    BROKER_KEYS,
    GROUP_KEYS,
    TOPIC_KEYS,
    ConfigKey,
    base_name,
    is_sensitive,
)
from quorate.metadata.configs.validation import validate_topic_configs
from quorate.metadata.configs.validators import OneOf
from quorate.metadata.errors import RequestRejected
from quorate.metadata.ids import Endpoint, NodeId, uuid_from_text
from quorate.metadata.network import addresses
from quorate.metadata.network.addresses import Address, SecurityProtocol
from quorate.metadata.network.security.file_names import parse_path
from quorate.metadata.network.security.settings import USED as SECURITY_KEYS
from quorate.metadata.network.security.settings import (
    ClientSettings,
    Given,
    ListenerSettings,
    controller_client_settings,
    listener_settings,
    uses,
)
from quorate.metadata.server.access.authorizer import (
    USER,
    Authorizer,
    parse_authorizer_class,
    parse_super_users,
)
from quorate.metadata.server.config import files as config_files
from quorate.metadata.server.config import providers as config_providers
from quorate.metadata.server.config import settings
from quorate.metadata.server.config.quorum import QuorumSettings
from quorate.metadata.server.config.settings import (
    Reader,
    SettingsWarning,
    at_least,
    own_setting,
    plugin_setting,
    setting,
)
from quorate.metadata.server.config.source import ConfigSource
from quorate.metadata.server.config.timeouts import check_timeouts
from quorate.metadata.server.config.unused_keys import REFUSED_KEYS, REMOVED_KEYS, check_unused

_MEBIBYTE: Final = 1024 * 1024
_MAX_BATCH_BYTES: Final = 8 * _MEBIBYTE
_NO_TEXTS: Mapping[str, str] = MappingProxyType({})


def directory(text: str) -> pathlib.Path:
    """Parses a directory. The result is absolute, so that messages show how it was understood.

    Raises:
        ValueError: the text is not a usable path.
    """
    return parse_path(text).absolute()


def _cluster_id(text: str) -> str:
    uuid_from_text(text)
    return text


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
        convert=_cluster_id,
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
    """0: the age of the last snapshot never triggers a new one."""
    retention_bytes: int = setting("metadata.max.retention.bytes", allowed=at_least(-1), unit="bytes")
    """Of log and snapshots together; -1: no limit."""
    retention_ms: int = setting("metadata.max.retention.ms", allowed=at_least(-1), unit="ms")
    """Of log and snapshots; -1: no limit."""

    connections_max_idle_ms: int = setting("connections.max.idle.ms", unit="ms")
    """Negative: idle connections are kept."""
    listen_backlog: int = setting("socket.listen.backlog.size")
    num_partitions: int = setting("num.partitions")
    default_replication_factor: int = setting("default.replication.factor", allowed=at_least(1, 32767))

    max_connections: int = own_setting(
        "max.connections",
        ConfigType.INT,
        "2000",
        "How many connections this node accepts at once, all listeners together. Further ones are closed.",
        allowed=at_least(1),
    )
    max_connections_per_ip: int = setting("max.connections.per.ip")
    max_connection_creation_rate: int = setting("max.connection.creation.rate", allowed=at_least(1))
    max_unread_bytes: int = own_setting(
        "max.unread.bytes",
        ConfigType.LONG,
        str(512 * _MEBIBYTE),
        "How many bytes of unread responses the node keeps. Beyond it the slowest client is disconnected.",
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
        "With less free space on the metadata disk, a leader rejects writes and hands over.",
        allowed=at_least(0),
        unit="bytes",
    )
    slow_flush_ms: int = own_setting(
        "slow.flush.ms",
        ConfigType.INT,
        "100",
        "A disk whose flushes take longer, by the median of the last 20, is reported as slow.",
        allowed=at_least(1),
        unit="ms",
    )
    shutdown_timeout_ms: int = own_setting(
        "shutdown.timeout.ms",
        ConfigType.INT,
        "30000",
        "How long an orderly shutdown may take before the process ends anyway.",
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
        "host:port where metrics are served over HTTP, such as 127.0.0.1:9464. Empty: no metrics endpoint.",
        convert=lambda text: addresses.parse_named_bind_address(text) if text else None,
    )

    delegation_token_secret_key: str | None = setting("delegation.token.secret.key", secret=True)
    """The secret for the HMACs of delegation tokens, equal on all nodes; None: tokens are disabled."""

    has_authorizer: bool = setting("authorizer.class.name", convert=parse_authorizer_class)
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

    static: Mapping[str, str] = attrs.field(default=_NO_TEXTS, repr=False)
    """The text values of the keys that have an effect."""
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
    ) -> tuple[Self, tuple[SettingsWarning, ...]]:
        """Loads a file, with the overrides of the environment. `host_name`: for listeners without a host.

        Raises:
            InvalidSettings: with all problems.
        """
        return cls.from_file(config_files.read(path), environ, host_name)

    @classmethod
    def from_file(
        cls, raw: settings.RawSettings, environ: Mapping[str, str], host_name: str | None = None
    ) -> tuple[Self, tuple[SettingsWarning, ...]]:
        """As `load`, for a file that was read already: a pipe can be read only once."""
        raw = settings.overlay(raw, environ, cls.known_keys())
        return cls.from_raw(config_providers.resolved(raw, environ), host_name)

    @classmethod
    def from_raw(
        cls,
        raw: settings.RawSettings,
        host_name: str | None = None,
        *,
        also_used: Collection[str] = (),
    ) -> tuple[Self, tuple[SettingsWarning, ...]]:
        """Validates raw settings. `also_used`: keys that another component reads from the same file.

        Raises:
            InvalidSettings: with all problems.
        """
        reader = Reader(_with_synonyms(_with_advice(raw.cleaned(cls._is_strict_key))))
        for _, declared in settings.settings_of(cls):
            reader.read(declared)
        for key in sorted(inherited_keys() - reader.values.keys()):
            if reader.given(key):
                reader.read(settings.Setting(key=key))
        _check_inherited(reader)
        cls.check_place(reader, host_name)
        _check_authorizer(reader)
        check_timeouts(reader)
        cls.check(reader)
        security = cls.check_security(reader)
        used = cls.used_keys().union(also_used)
        for key in raw.texts:
            check_unused(reader, key, used, cls.ROLE)
        reader.check()
        values = {name: reader.values[declared.key] for name, declared in settings.settings_of(cls)}
        return cls(
            **values, static=_static(reader.raw, used), source=ConfigSource(raw), **security
        ), reader.warnings

    @classmethod
    def check_place(cls, reader: Reader, host_name: str | None) -> None:
        """Checks the role, the quorum, the directory and the listeners."""
        _check_role(reader, cls.ROLE)
        _check_quorum(reader)
        _check_directory(reader)
        check_listeners(reader, cls.ROLE, host_name)

    @classmethod
    def check(cls, reader: Reader) -> None:
        """The additional checks of a role."""

    @classmethod
    def check_security(cls, reader: Reader) -> dict[str, Any]:
        """Checks the TLS and SASL keys, and returns the fields that are built from them."""
        listener_security, controller_security = _security(reader, cls.ROLE)
        return {"listener_security": listener_security, "controller_security": controller_security}

    @classmethod
    def own_keys(cls) -> Mapping[str, ConfigKey]:
        """The definitions of the keys that Kafka's brokers do not have, for DescribeConfigs."""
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
        return cls.used_keys() | BROKER_KEYS.keys() | REMOVED_KEYS | REFUSED_KEYS.keys()

    @property
    def authorizer(self) -> Authorizer | None:
        """None if clients may do everything."""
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
        """The part that the Raft node needs."""
        same = attrs.fields_dict(QuorumSettings).keys() - {"listener_name"}
        values = {name: getattr(self, name) for name in same}
        return QuorumSettings(listener_name=self.controller_listener_names[0], **values)


def process_roles(raw: settings.RawSettings) -> tuple[str, ...]:
    """The value of process.roles, for commands that work with both roles; empty if it is not set."""
    text = raw.texts.get("process.roles")
    words = [] if text is None else text.cleaned.split(",")
    return tuple(sorted(word.strip() for word in words if word.strip()))


@functools.cache
def inherited_keys() -> frozenset[str]:
    """Kafka's keys that topics and groups inherit from a node, and the bounds of groups."""
    tables = (TOPIC_KEYS, GROUP_KEYS)
    inherited = {synonym.name for table in tables for key in table.values() for synonym in key.synonyms}
    bounds = {key for key in BROKER_KEYS if key.startswith("group.") and (".min." in key or ".max." in key)}
    return frozenset(inherited | bounds)


_KEYS_OF_DIRECTORIES: Final = ("metadata.log.dir", "log.dirs", "log.dir")
_FREE_TEXTS: Final = frozenset({"broker.rack", "ssl.principal.mapping.rules"})
_SYNONYMS_OF_FIELDS: Final = frozenset(
    {"process.roles", "broker.id", "log.dirs", "log.dir", "config.providers"}
)


def _static(raw: settings.RawSettings, used: Iterable[str]) -> Mapping[str, str]:
    return MappingProxyType({key: raw.texts[key].value for key in sorted(used) if key in raw.texts})


# --- rules between keys


def _with_advice(raw: settings.RawSettings) -> settings.RawSettings:
    """Warns that the node may have used a directory with the comment in its name: a new one would lack its votes."""
    advice = "\n    If this node has run with the longer name, rename its directory, too."
    problems = [
        attrs.evolve(one, why=one.why + advice) if one.key in _KEYS_OF_DIRECTORIES else one
        for one in raw.problems
    ]
    return attrs.evolve(raw, problems=tuple(problems))


def _with_synonyms(raw: settings.RawSettings) -> settings.RawSettings:
    """node.id and broker.id are synonyms, and metadata.log.dir defaults to the first of log.dirs."""
    texts = dict(raw.texts)
    for one, other in (("node.id", "broker.id"), ("broker.id", "node.id")):
        if other in texts:
            texts.setdefault(one, texts[other])
    directories = texts.get("log.dirs") or texts.get("log.dir")
    if directories is not None:
        first = settings.Text(directories.value.partition(",")[0].strip(), directories.origin)
        texts.setdefault("metadata.log.dir", first)
    return attrs.evolve(raw, texts=texts)


def _check_role(reader: Reader, role: str) -> None:
    roles = process_roles(reader.raw)
    if not roles:
        reader.problem("process.roles", f"It is missing. Here it must be {role}.")
    elif set(roles) == {"broker", "controller"}:
        reader.problem(
            "process.roles",
            "A node is either a controller or a broker; both in one process is not supported. "
            "Write two files, with different node ids, and start two processes.",
        )
    elif roles != (role,):
        known = roles in (("broker",), ("controller",))
        hint = f" Start this node with `quorate {roles[0]} start`." if known else ""
        reader.problem("process.roles", f"Here it must be {role}.{hint}")
    broker_id, node_id = reader.raw.texts.get("broker.id"), reader.raw.texts.get("node.id")
    if broker_id and node_id and broker_id.value.strip() != node_id.value.strip():
        reader.problem(
            "broker.id", f"It must be the same as node.id, which is {node_id.value}; leave it out."
        )


def _check_inherited(reader: Reader) -> None:
    """Inherited values must be valid for a topic; otherwise no topic could be created without overriding them."""
    static = {key: text.value for key, text in reader.raw.texts.items() if key in reader.values}
    defaults = topic_defaults(NodeConfigs(static=static))
    for name, text in defaults.items():
        try:
            validate_topic_configs({name: text}, defaults=defaults)
        except RequestRejected as rejection:
            given = next(synonym.name for synonym in TOPIC_KEYS[name].synonyms if synonym.name in static)
            reader.problem(given, f"Topics inherit it, and it is not valid for a topic: {rejection.message}.")


def _check_quorum(reader: Reader) -> None:
    voters = reader.raw.texts.get("controller.quorum.voters")
    if voters is not None and voters.value.strip():
        servers = addresses.servers_of_voters(part.strip() for part in voters.value.split(","))
        example = f" = {servers}" if servers else " as host:port,..."
        reader.problem(
            "controller.quorum.voters",
            "Static voters (kraft.version 0) are not supported: the voters are kept in the metadata log. "
            "Remove this key, name the first voters once with `quorate storage format`, and set "
            f"controller.quorum.bootstrap.servers{example}",
        )
        if not reader.given("controller.quorum.bootstrap.servers"):
            return
    if reader.values.get("controller.quorum.bootstrap.servers") == ():
        reader.problem(
            "controller.quorum.bootstrap.servers",
            f"{'It is empty' if reader.given('controller.quorum.bootstrap.servers') else 'It is missing'}. "
            "List host:port of the controllers; this node finds the quorum through any of them.",
        )


def _check_authorizer(reader: Reader) -> None:
    """Warns of authorization settings that have no effect."""
    for key in ("super.users", "allow.everyone.if.no.acl.found"):
        if reader.values.get("authorizer.class.name") is False and reader.values.get(key):
            reader.warn(key, "it has no effect without authorizer.class.name: every client may do everything")
    for principal in sorted(reader.values.get("super.users") or ()):
        if not principal.startswith(f"{USER}:"):
            reader.warn(
                "super.users", f"all principals have the type {USER}, so no client matches {principal}"
            )


def _check_directory(reader: Reader) -> None:
    if reader.values.get("metadata.log.dir") is None:
        reader.problem(
            "metadata.log.dir",
            "It is missing. Name the directory that holds this node's metadata log (or set log.dirs, whose "
            "first directory is used).",
        )
    directories = reader.raw.texts.get("log.dirs")
    if directories is not None and "," in directories.value:
        used = reader.raw.texts["metadata.log.dir"].value
        reader.warn("log.dirs", f"this node stores metadata only, so it uses only the directory {used}")


def check_listeners(reader: Reader, role: str, host_name: str | None) -> None:
    """Checks listeners, protocols and advertised addresses, unless one of these keys is invalid by itself."""
    names = reader.values.get("controller.listener.names")
    listeners = reader.values.get("listeners")
    protocols = reader.values.get("listener.security.protocol.map")
    if names is None or listeners is None or protocols is None:
        return
    own = [listener.name for listener in listeners]
    if not reader.given("listener.security.protocol.map"):
        protocols = _default_protocols(protocols, names, own)
        reader.values["listener.security.protocol.map"] = protocols
    if role == "controller":
        _check_controller_names(reader, own, names)
    else:
        _check_broker_names(reader, own, names)
    _check_protocols(reader, [*own, *names], protocols)
    if "listeners" in reader.values:
        _check_advertised(reader, listeners, host_name)


def _default_protocols(
    protocols: Mapping[str, SecurityProtocol], controller_names: Iterable[str], own: Iterable[str]
) -> Mapping[str, SecurityProtocol]:
    """Without a protocol map, and without TLS or SASL, controller listeners are PLAINTEXT (Kafka's rule)."""
    if any(
        protocols.get(name, 0) != SecurityProtocol.PLAINTEXT
        for name in (*controller_names, *own)
        if name in protocols
    ):
        return protocols
    return MappingProxyType({**dict.fromkeys(controller_names, SecurityProtocol.PLAINTEXT), **protocols})


def _check_controller_names(reader: Reader, own: list[str], names: tuple[str, ...]) -> None:
    others = [name for name in own if name not in names]
    missing = [name for name in names if name not in own]
    if not reader.given("listeners"):
        reader.problem("listeners", f"It is missing. Add listeners = {names[0]}://:9093, or another port.")
        return
    if others:
        reader.problem(
            "listeners",
            f"A controller has only the listeners named in controller.listener.names ({', '.join(names)}); "
            f"{', '.join(others)} is not among them.",
        )
    if missing:
        reader.problem(
            "controller.listener.names",
            f"A controller listens on all of them; {', '.join(missing)} is not in listeners.",
        )


def _check_broker_names(reader: Reader, own: list[str], names: tuple[str, ...]) -> None:
    shared = [name for name in names if name in own]
    if shared:
        reader.problem(
            "controller.listener.names",
            f"On a broker this key names the controllers' listeners, not its own; {', '.join(shared)} is "
            "in listeners too.",
        )
    if len(names) > 1:
        reader.warn("controller.listener.names", f"a broker uses only the first of them, {names[0]}")


def _check_protocols(reader: Reader, names: Iterable[str], protocols: Mapping[str, SecurityProtocol]) -> None:
    for name in dict.fromkeys(names):
        protocol = protocols.get(name)
        if protocol is None:
            reader.problem(
                "listener.security.protocol.map",
                f"It has no protocol for the listener {name}; add {name}:PLAINTEXT, "
                "or the protocol that the listener should use.",
            )


def _security(reader: Reader, role: str) -> tuple[Mapping[str, ListenerSettings], ClientSettings]:
    """The security settings of this node's listeners, and of its connections to the controllers."""
    protocols = reader.values.get("listener.security.protocol.map") or {}
    listeners = reader.values.get("listeners") or ()
    names = reader.values.get("controller.listener.names") or ()
    texts = {key: text.value for key, text in reader.raw.texts.items()}
    given = Given(
        texts, lambda key, why: reader.problem(key, why, hide=is_sensitive(ResourceType.BROKER, key))
    )
    own = {
        one.name: listener_settings(given, one.name, protocols[one.name])
        for one in listeners
        if one.name in protocols
    }
    _warn_of_unused_security_keys(
        reader, {protocols[name] for name in (*own, *names[:1]) if name in protocols}
    )
    if not names or names[0] not in protocols:
        return own, ClientSettings()
    client = controller_client_settings(
        given, names[0], protocols[names[0]], is_controller=role == "controller"
    )
    if (why := client.password_warning()) is not None:
        reader.warn("sasl.jaas.config", why)
    return own, client


def _warn_of_unused_security_keys(reader: Reader, in_use: Collection[SecurityProtocol]) -> None:
    """Warns of TLS and SASL keys that no listener or connection uses: they suggest a protection that is missing."""
    for key in sorted(SECURITY_KEYS):
        if reader.given(key) and not any(uses(protocol, key) for protocol in in_use):
            reader.warn(
                key,
                "it has no effect: no listener of this node uses "
                + ("TLS" if key.startswith("ssl.") else "SASL"),
            )


def _check_advertised(reader: Reader, listeners: tuple[Endpoint, ...], host_name: str | None) -> None:
    """Checks advertised.listeners, or derives it from the listeners."""
    key = "advertised.listeners"
    advertised: tuple[Endpoint, ...] | None = reader.values.get(key)
    if advertised is None and reader.given(key):
        return
    own = {listener.name: listener for listener in listeners}
    unknown = [endpoint.name for endpoint in advertised or () if endpoint.name not in own]
    if unknown:
        reader.problem(
            key,
            f"{', '.join(unknown)} is not in listeners ({', '.join(own)}); only a listener can be advertised.",
        )
        return
    if advertised == ():
        reader.problem(key, "It is empty. Leave it out to advertise every listener as it is.")
        return
    if advertised is None:
        advertised = tuple(_reachable(reader, listener, host_name) for listener in listeners)
    if key not in {problem.key for problem in reader.problems}:
        reader.values[key] = advertised


def _reachable(reader: Reader, listener: Endpoint, host_name: str | None) -> Endpoint:
    if not addresses.is_wildcard(listener.host):
        return listener
    if listener.host == "" and host_name is not None:
        return attrs.evolve(listener, host=host_name)
    reader.problem(
        "advertised.listeners",
        f"It is missing, and the listener {listener.name} has no host that others could connect to. Add "
        f"advertised.listeners = {listener.name}://<name or address of this machine>:{listener.port or '<port>'}",
    )
    return listener
