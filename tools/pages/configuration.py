"""Generates docs/configuration.md and configs/reference.toml from the declarations of the settings."""

import json
import re
import textwrap
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from quorate.broker.config import BrokerConfig
from quorate.controller.config import ControllerConfig
from quorate.metadata.configs.codes import ConfigType
from quorate.metadata.configs.keys import ConfigKey
from quorate.metadata.configs.validators import OneOf
from quorate.network.security.settings import USED as SECURITY_KEYS
from quorate.server.config.node import inherited_keys
from quorate.server.config.settings import Setting, settings_of
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from tools.pages import ROOT

PAGE: Final = ROOT / "docs" / "configuration.md"
REFERENCE: Final = ROOT / "configs" / "reference.toml"

_HEAD: Final = """# Configuration

Node configurations, client configurations (`--command-config`) and `--add-config-file` use the same file format.
`configs/` has a short file for each kind of node, and `configs/reference.toml` with every key. Keys have the same
names and meanings as in Kafka. Quorate-specific keys begin with `quorate.`.

## What a controller needs

Most keys have defaults that you can keep. A controller of a new cluster needs only these:

| key | example | why it is needed |
|---|---|---|
| `process.roles` | `controller` | It says what the process is. |
| `node.id` | `1` | It identifies the node among all controllers and brokers. |
| `metadata.log.dir` | `/var/lib/quorate/controller` | The controller keeps its log and its vote there. |
| `listeners` | `CONTROLLER://host1:9093` | Other nodes and commands connect to this address. |
| `controller.listener.names` | `CONTROLLER` | It names the listener that the quorum uses. |
| `controller.quorum.bootstrap.servers` | `host1:9093,host2:9093,host3:9093` | The node finds the leader there. |
| `quorate.bootstrap.voters` | `1@host1:9093,2@host2:9093,3@host3:9093` | These voters create the quorum. |

Before the first start, also set [`min.insync.replicas`](min-insync-replicas.md#a-new-cluster), and name the
[release of older brokers](bootstrapping.md#the-first-feature-levels-and-users). In production, add
[TLS and authentication](security.md), and `quorate.metrics.listener` for [monitoring](monitoring.md).
The [tables below](#keys) have every key.

## File formats

| file | format |
|---|---|
| `*.toml` | TOML; `node.id = 1` and `[node]` with `id = 1` are the same |
| any other name, or a pipe | Java's `.properties` |

- **Encoding** is UTF-8, or what the byte order mark says. Comments may have bytes of other encodings.
  Java reads `.properties` as Latin-1, so a password outside ASCII gets a warning unless it uses Unicode escapes.
- **Environment variables** override the configuration file: `QUORATE_NODE_ID` is `node.id`, `QUORATE_LOG_LEVEL` is
  `quorate.log.level`.
- **`${…}`** is replaced only by `config.providers` ([security.md](security.md)).
- **Relative paths** start in the working directory of the process.
- **Ignored with a warning**: Kafka keys that have no effect in Quorate, and unknown keys. For a misspelled key, the
  warning suggests the correct name. The same applies to client configurations. A controller prints one
  line for all keys that a Kafka controller ignores too, and one for the sizes of Kafka's threads and buffers.

## Addresses

| address | meaning |
|---|---|
| `:9093`, `0.0.0.0:9093` or `[::]:9093` to listen on | every interface, IPv4 and IPv6 |
| two listeners with one port | each has only the address family that it names |
| a host name to listen on | those of its addresses that the machine has |
| no host in `advertised.listeners` | the machine's host name, as `hostname` prints it |
| a controller's listener that is not advertised | its own address; for a wildcard, its host in the voter list |
| port 0 in `advertised.listeners` | the port that the listener is bound to |
| `PLAINTEXT://a:9092` as a bootstrap server | `a:9092`; the prefix does not choose the protocol |
| a wildcard as a bootstrap server | this machine |

The machine's host name can replace a controller's host from the voter list, with a warning, if that is a loopback
address or the controller has moved.

Listener names and security protocols may have any letter case. An IPv4 client has its IPv4 address in ACLs, quotas
and limits.

## Errors

A node refuses to start if its configuration has errors. All errors are reported together, with file and line.

| in the file | write |
|---|---|
| `node.id=1 # the first` in `.properties` | the comment on its own line; after a value, it is part of the value |
| `node.id="1"` in `.properties`, `QUORATE_NODE_ID='"1"'` | no quotation marks |
| `a:1,\\` with a space after the backslash | nothing after the backslash |
| `~/data`, `$HOME/data`, `C:\\data`, `file:///data`, `/one,/two` as `metadata.log.dir` | the path itself |
| `a:1 b:2` as servers | commas |
| `super.users=User:a,User:b` | `User:a;User:b`, because names may have commas |
| `cluster.id` of another cluster than the directory's | the right id, or none |
| a misspelt security key or `quorate.` key | the key that the error proposes |
| your own Java class for TLS, SASL or principals | nothing: it is not supported |

Passwords, `sasl.jaas.config`, `sasl.kerberos.*`, `broker.rack` and `ssl.principal.mapping.rules` are taken
literally, with every `#` and
quotation mark. A path that contains ` #` is written with `\\#`, or in TOML.
"""

_KEYS: Final = """
## Keys

The tables are generated by `python -m tools.pages configuration`. The role is the node that
reads the key. "ZooKeeper" is a broker in [ZooKeeper mode](lightweight-brokers.md#zookeeper-mode), which reads the
keys of brokers and controllers as well.

"""

_SECURITY: Final = """
## TLS and SASL

All nodes read these keys. `listener.name.NAME.KEY` sets one for a single listener. [security.md](security.md)
shows their use.

"""

_ZOOKEEPER: Final = """
## ZooKeeper connection

Brokers in ZooKeeper mode and controllers that migrate from ZooKeeper read these keys, and so do `quorate zookeeper`
and `quorate migrate` with `--command-config`. They also read `zookeeper.session.timeout.ms` and `zookeeper.set.acl`.

"""

_INHERITED: Final = """
## Defaults of topics and groups

All nodes read these keys, with the same meanings and defaults as in Kafka. Topics and groups inherit them, and the
`group.*` keys with `min` or `max` limit the configs of groups.

"""


def _own(key: str, kind: ConfigType, default: str | None, meaning: str) -> Setting:
    return Setting(key=key, own=ConfigKey(name=key, type=kind, default=default, documentation=meaning))


_TEXT, _PASSWORD = ConfigType.STRING, ConfigType.PASSWORD
_WITHOUT_FIELD: Final = (
    Setting(
        key="process.roles",
        narrowed=OneOf(("broker", "controller")),
        own=ConfigKey(
            name="process.roles",
            type=_TEXT,
            default=None,
            documentation="The role of the node. A broker in ZooKeeper mode leaves it out.",
        ),
        required=True,
    ),
    _own(
        "broker.id", ConfigType.INT, None, "Another name for `node.id`; if both are set, they must be equal."
    ),
    _own("log.dirs", ConfigType.LIST, None, "Its first directory is the default of `metadata.log.dir`."),
    _own("log.dir", _TEXT, None, "Takes the place of `log.dirs` if that is not set."),
    Setting(key="config.providers"),
    Setting(key="sasl.mechanism.inter.broker.protocol"),
)
"""Keys that are read by a check, or as synonyms."""
_OF_PROVIDERS: Final = (
    _own(
        "config.providers.NAME.class",
        _TEXT,
        None,
        "Kafka's `FileConfigProvider`, `DirectoryConfigProvider` or `EnvVarConfigProvider`.",
    ),
    _own(
        "config.providers.NAME.param.allowed.paths",
        ConfigType.LIST,
        None,
        "The directories that the provider may read; empty: all.",
    ),
    _own(
        "config.providers.NAME.param.allowlist.pattern",
        _TEXT,
        None,
        "A regular expression for the environment variables that the provider may read.",
    ),
)
_OF_ZOOKEEPER: Final = (
    _own(
        "quorate.zookeeper.digest",
        _PASSWORD,
        None,
        "`NAME:PASSWORD` for digest authentication; Kafka has a JAAS file for it.",
    ),
    _own(
        "quorate.zookeeper.sasl.keytab",
        _TEXT,
        None,
        "The keytab for Kerberos; without it, the tickets of `kinit`.",
    ),
    _own(
        "quorate.zookeeper.sasl.mechanism",
        _TEXT,
        None,
        "`DIGEST-MD5` if it is not set, or `GSSAPI` for Kerberos.",
    ),
    _own(
        "quorate.zookeeper.sasl.password", _PASSWORD, None, "Password for SASL; Kafka has a JAAS file for it."
    ),
    _own(
        "quorate.zookeeper.sasl.principal",
        _TEXT,
        None,
        "The client's principal for Kerberos; a keytab requires it.",
    ),
    _own(
        "quorate.zookeeper.sasl.server.principal",
        _TEXT,
        None,
        "The servers' principal for Kerberos; `zookeeper/_HOST` if it is not set.",
    ),
    _own("quorate.zookeeper.sasl.username", _TEXT, None, "User name for SASL."),
    _own(
        "zookeeper.connection.timeout.ms",
        ConfigType.INT,
        None,
        "Connection timeout; defaults to the session timeout.",
    ),
    _own("zookeeper.ssl.client.enable", ConfigType.BOOLEAN, "false", "Whether the connection uses TLS."),
    _own(
        "zookeeper.ssl.endpoint.identification.algorithm",
        _TEXT,
        "HTTPS",
        "An empty value disables server hostname verification.",
    ),
    _own(
        "zookeeper.ssl.keystore.location",
        _TEXT,
        None,
        "JKS, PKCS12 or PEM file with the client's certificate and key.",
    ),
    _own("zookeeper.ssl.keystore.password", _PASSWORD, None, "Password of that store or key."),
    _own(
        "zookeeper.ssl.truststore.location",
        _TEXT,
        None,
        "JKS, PKCS12 or PEM file with the trusted authorities.",
    ),
    _own("zookeeper.ssl.truststore.password", _PASSWORD, None, "Password of a JKS or PKCS12 truststore."),
)
_OF_SECURITY: Final = tuple(Setting(key=key) for key in sorted(SECURITY_KEYS))
_OF_TOPICS_AND_GROUPS: Final = tuple(Setting(key=key) for key in sorted(inherited_keys()))

OF_KAFKAS_KEYS: Final[Mapping[str, str]] = {
    "advertised.listeners": "The addresses under which others reach the listeners; by default those of `listeners`.",
    "alter.config.policy.class.name": "A Python class or entry point that may reject config changes.",
    "authorizer.class.name": "Empty: every client may do everything. Otherwise Kafka's `StandardAuthorizer`, "
    "or a Python class as `package.module:Class`.",
    "auto.create.topics.enable": "Whether a Metadata request for a missing topic creates it.",
    "auto.leader.rebalance.enable": "Whether leadership returns to the preferred replica by itself.",
    "broker.heartbeat.interval.ms": "Interval of the broker's heartbeats; two must fit into the session timeout.",
    "broker.rack": "The rack of the broker; replicas of a partition are spread over racks.",
    "broker.session.timeout.ms": (
        "A broker is fenced after this long without a heartbeat. The controllers' value applies."
    ),
    "config.providers": "The names of the providers that replace `${…}` ([details](security.md#config-providers)).",
    "connection.failed.authentication.delay.ms": "Response delay after failed authentication.",
    "connections.max.idle.ms": "Connections that are idle for longer are closed; negative: never.",
    "connections.max.reauth.ms": "Clients must reauthenticate after this time; 0: never.",
    "controlled.shutdown.enable": "Whether a broker moves its leaderships away before it stops.",
    "controller.listener.names": "The controllers' listeners; other nodes use the first.",
    "controller.quorum.auto.join.enable": (
        "Whether a controller that was formatted with `--no-initial-controllers` adds itself to the voters."
    ),
    "controller.quorum.bootstrap.servers": "Addresses of some controllers, through which the quorum is found.",
    "controller.quorum.voters": (
        "The voters, as `id@host:port`. After `storage format`, the first start joins their quorum, or creates a "
        "dynamic one if all are empty. They are also the default bootstrap servers (docs/bootstrapping.md)."
    ),
    "controller.quorum.election.backoff.max.ms": "Longest wait after a lost election.",
    "controller.quorum.election.timeout.ms": (
        "A voter without a leader starts an election after one to two times this. "
        "After three failed elections in a row, it waits up to five times as long for the votes."
    ),
    "controller.quorum.fetch.max.bytes": "Maximum size of a Fetch response; at least one batch is sent.",
    "controller.quorum.fetch.snapshot.max.bytes": "Maximum size of a FetchSnapshot response.",
    "controller.quorum.fetch.timeout.ms": (
        "A follower without a successful Fetch for this long looks for a new leader. A leader that a majority has"
        " not fetched from for one and a half times as long resigns. After three failed elections in a row, a new"
        " leader waits up to five times that period for the first fetches."
    ),
    "controller.quorum.request.timeout.ms": "Timeout of a request within the quorum.",
    "controller.quorum.retry.backoff.ms": "Wait before a request within the quorum is repeated.",
    "controller.quota.window.num": "Number of samples for the quota `controller_mutation_rate`.",
    "controller.quota.window.size.seconds": "Length of each `controller_mutation_rate` sample.",
    "create.topic.policy.class.name": "A Python class or entry point that may reject new topics.",
    "default.replication.factor": (
        "Default replication factor. A broker's value applies to topics that it auto-creates."
    ),
    "delegation.token.expiry.check.interval.ms": "Interval at which expired delegation tokens are removed.",
    "delegation.token.expiry.time.ms": "Time after which a delegation token expires unless it is renewed.",
    "delegation.token.max.lifetime.ms": "Time after which a delegation token cannot be renewed.",
    "delegation.token.secret.key": "The secret of delegation tokens, the same on every node; empty: no tokens.",
    "delete.topic.enable": "Whether topics can be deleted.",
    "initial.broker.registration.timeout.ms": "A broker exits if it cannot register within this time.",
    "inter.broker.listener.name": "The listener on which brokers reach each other.",
    "leader.imbalance.check.interval.seconds": "Interval of the check for preferred leaders.",
    "listener.security.protocol.map": "The security protocol of each listener, as `NAME:PROTOCOL`.",
    "listeners": "Where the node listens, as `NAME://host:port`; an empty host is every interface.",
    "max.connection.creation.rate": "Maximum new connections per second. Additional connections wait.",
    "max.connections.per.ip.overrides": "Per-host connection limits, as `host:count,…`. Names are resolved at startup.",
    "max.connections.per.ip": (
        "Maximum connections per IP address. At the limit, new clients are refused, and a cluster node's "
        "connection replaces a client's."
    ),
    "metadata.log.dir": "The directory of the metadata log; one of this and `log.dirs` is required.",
    "metadata.log.max.record.bytes.between.snapshots": (
        "A snapshot is written after this many bytes of records; snapshots larger than 5 MB are written more often."
    ),
    "metadata.log.max.snapshot.interval.ms": (
        "Maximum time between snapshots if there are new records. 0 disables time-based snapshots."
    ),
    "metadata.log.segment.bytes": "Size at which the log rolls to a new segment.",
    "metadata.log.segment.ms": "Age at which the log rolls to a new segment, if it has fewer than 32 segments.",
    "metadata.max.idle.interval.ms": "Interval of the no-op records that an idle active controller writes; 0: none.",
    "metadata.max.retention.bytes": "Maximum size of log and snapshots; the newest snapshot stays. -1: no limit.",
    "metadata.max.retention.ms": "Maximum age of segments and snapshots; the newest snapshot stays. -1: no limit.",
    "node.id": "The id of the node, unique among controllers and brokers. It never changes.",
    "num.partitions": "Default partition count. A broker's value applies to topics that it auto-creates.",
    "remote.log.storage.system.enable": "Whether topics may use tiered storage; the same as on the brokers.",
    "sasl.enabled.mechanisms": "Any of `GSSAPI`, `PLAIN`, `SCRAM-SHA-256` and `SCRAM-SHA-512`.",
    "sasl.jaas.config": "The node's credentials, and the PLAIN users.",
    "sasl.kerberos.principal.to.local.rules": "Rules that map a Kerberos principal to a user.",
    "sasl.kerberos.service.name": "The first part of the other nodes' Kerberos principals.",
    "sasl.mechanism.controller.protocol": "The SASL mechanism for authenticating to controllers.",
    "sasl.mechanism.inter.broker.protocol": "The SASL mechanism for inter-broker authentication.",
    "sasl.server.max.receive.size": "Maximum request size until a client has authenticated.",
    "security.inter.broker.protocol": "Selects the inter-broker listener by its protocol.",
    "socket.listen.backlog.size": "Connections that wait to be accepted.",
    "ssl.cipher.suites": "Java's names of the enabled [cipher suites](security-reference.md#cipher-suites).",
    "ssl.client.auth": "Whether clients must, may or need not have a certificate.",
    "ssl.enabled.protocols": "Versions of TLS that are enabled. Those before 1.2 are ignored.",
    "ssl.endpoint.identification.algorithm": "An empty value disables server hostname verification.",
    "ssl.key.password": "Password of the private key.",
    "ssl.keystore.certificate.chain": "Certificate chain in PEM, in place of a file.",
    "ssl.keystore.key": "Private key in PEM, in place of a file.",
    "ssl.keystore.location": "JKS, PKCS12 or PEM file with the node's certificate, its chain and its key.",
    "ssl.keystore.password": "Password of a JKS or PKCS12 keystore.",
    "ssl.keystore.type": "`JKS`, `PKCS12` or `PEM`, detected from the content.",
    "ssl.principal.mapping.rules": "Rules that map a certificate's subject to a principal.",
    "ssl.protocol": "Accepted without effect; `ssl.enabled.protocols` decides.",
    "ssl.truststore.certificates": "Trusted certificates in PEM, in place of a file.",
    "ssl.truststore.location": "JKS, PKCS12 or PEM file with the trusted authorities.",
    "ssl.truststore.password": "Password of a JKS or PKCS12 truststore.",
    "ssl.truststore.type": "As `ssl.keystore.type`.",
    "unclean.leader.election.interval.ms": "Interval of the check for partitions that need an unclean leader election.",
}
"""Descriptions of keys that Kafka defines, where its own text is too long for a table, or about its implementation."""

_ROLES: Final = (
    ("controller", ControllerConfig),
    ("broker", BrokerConfig),
    ("ZooKeeper", ZooKeeperBrokerConfig),
)


def declared() -> dict[str, tuple[Setting, str]]:
    """Each key that a node reads, with its role; brokers in ZooKeeper mode are named where nobody else reads it."""
    fields = [setting for _, config in _ROLES for _, setting in settings_of(config)]
    by_key: dict[str, tuple[Setting, str]] = {}
    for setting in (*fields, *_WITHOUT_FIELD):
        roles = [role for role, config in _ROLES if setting.key in config.used_keys()]
        if "broker" in roles:
            roles = ["all"] if "controller" in roles else ["broker"]
        by_key.setdefault(setting.key, (setting, ", ".join(roles)))
    return by_key | {setting.key: (setting, "all") for setting in _OF_PROVIDERS}


def page() -> str:
    rows = [_row(setting, role) for _, (setting, role) in sorted(declared().items())]
    inherited = ", ".join(f"`{setting.key}`" for setting in _OF_TOPICS_AND_GROUPS)
    return "".join([
        _HEAD,
        _KEYS,
        *_table(("key", "type", "default", "role", "meaning"), rows),
        _SECURITY,
        *_table(("key", "type", "default", "meaning"), map(_row, _OF_SECURITY)),
        _ZOOKEEPER,
        *_table(("key", "type", "default", "meaning"), map(_row, _OF_ZOOKEEPER)),
        _INHERITED,
        textwrap.fill(inherited, 120) + ".\n",
    ])  # fmt: skip


def _table(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    yield f"| {' | '.join(head)} |\n|{'---|' * len(head)}\n"
    for row in rows:
        yield f"| {' | '.join(row)} |\n"


def _row(setting: Setting, *role: str) -> tuple[str, ...]:
    definition = setting.definition
    secret = definition.type is ConfigType.PASSWORD
    default = "required" if definition.required else f"`{definition.default}`" if definition.default else ""
    kind = "password" if secret else re.sub("^an? ", "", setting.allowed)
    return (
        f"`{setting.key}`",
        kind,
        "" if secret else default.replace(",", ", "),
        *role,
        _linked(sentence(setting)),
    )


def _linked(text: str) -> str:
    """A description is also read in a terminal, so it names a page as `docs/NAME.md`."""
    return re.sub(r"docs/([\w-]+\.md)(#[\w-]+)?", r"[\1](\1\2)", text)


def sentence(setting: Setting) -> str:
    """The description in the key's declaration. For a key of Kafka it is ours, or the first sentence of Kafka's."""
    text = setting.definition.documentation
    if setting.own is not None:
        return text
    if setting.key in OF_KAFKAS_KEYS:
        return OF_KAFKAS_KEYS[setting.key]
    return re.split(r"(?<=\.)\s", re.sub(r"<[^>]+>", "", text))[0].rstrip(".") + "."


_REFERENCE_HEAD: Final = """# Every key of controllers and brokers with its default; an empty value: no default.
# Copy the lines that you change into the file of a node. docs/configuration.md has types and limits.
# Written by `python -m tools.pages configuration`.
"""


def reference() -> str:
    """configs/reference.toml."""

    def of_role(wanted: str) -> list[Setting]:
        return [setting for _, (setting, role) in sorted(declared().items()) if role == wanted]

    parts = {
        "Controllers and brokers": of_role("all"),
        "Controllers": of_role("controller"),
        "Brokers": of_role("broker"),
        "TLS and SASL": _OF_SECURITY,
        "Controllers that migrate, and brokers in ZooKeeper mode": (
            *of_role("controller, ZooKeeper"),
            *_OF_ZOOKEEPER,
        ),
        "Brokers in ZooKeeper mode": of_role("ZooKeeper"),
    }
    lines = [_REFERENCE_HEAD]
    for title, settings in parts.items():
        lines.append(f"\n# --- {title} ---\n")
        for setting in settings:
            required = "Required. " if setting.definition.required else ""
            text = f"{required}{_plain(sentence(setting))}"
            comment = textwrap.fill(text, 118, initial_indent="# ", subsequent_indent="# ")
            lines.append(f"\n{comment}\n#{setting.key} = {_toml(setting)}\n")
    lines.append("\n# --- Defaults of topics and groups, with Kafka's meaning ---\n\n")
    lines += [f"#{setting.key} = {_toml(setting)}\n" for setting in _OF_TOPICS_AND_GROUPS]
    return "".join(lines)


def _plain(markdown: str) -> str:
    return re.sub(r"\[([^]]*)\]\(([^)]*)\)", r"\1: docs/\2", markdown).replace("`", "")


def _toml(setting: Setting) -> str:
    """The default as TOML; where there is none, an empty text or list."""
    definition = setting.definition
    default = definition.default or ""
    if definition.type is ConfigType.LIST:
        return json.dumps([part for part in default.split(",") if part])
    if definition.type in _UNQUOTED and default:
        return default
    return json.dumps(default)


_UNQUOTED: Final = {ConfigType.BOOLEAN, ConfigType.SHORT, ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE}
