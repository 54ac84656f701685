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
from quorate.metadata.network.security.settings import USED as SECURITY_KEYS
from quorate.metadata.server.config.node import inherited_keys
from quorate.metadata.server.config.settings import Setting, settings_of
from quorate.zookeeper_mode.broker_config import ZooKeeperBrokerConfig
from tools.pages import ROOT

PAGE: Final = ROOT / "docs" / "configuration.md"
REFERENCE: Final = ROOT / "configs" / "reference.toml"

_HEAD: Final = """# Configuration

The files of nodes, of clients (`--command-config`) and of commands (`--add-config-file`) have the same format.
`configs/` has a short file for each kind of node, and `configs/reference.toml` with every key. Keys are Kafka's, with
Kafka's meaning; keys of Quorate begin with `quorate.`.

| file | format |
|---|---|
| `*.toml` | TOML; `node.id = 1` and `[node]` with `id = 1` are the same |
| any other name, or a pipe | Java's `.properties` |

- **Encoding** is UTF-8, or what the byte order mark says. Comments may have bytes of other encodings.
- **Environment variables** override a node's file: `QUORATE_NODE_ID` is `node.id`, `QUORATE_LOG_LEVEL` is
  `quorate.log.level`.
- **`${…}`** is replaced only by `config.providers` ([security.md](security.md)).
- **Relative paths** start in the working directory of the process.
- **Ignored with a warning**: keys of Kafka without effect here, and unknown keys, which Kafka ignores too. The
  warning proposes the key that a misspelt one resembles. A client's file follows the same rule.

## Addresses

| address | meaning |
|---|---|
| `:9093`, `0.0.0.0:9093` or `[::]:9093` to listen on | every interface, IPv4 and IPv6 |
| two listeners with one port | each has only the address family that it names |
| a host name to listen on | those of its addresses that the machine has |
| no host in `advertised.listeners` | the machine's host name, as `hostname` prints it |
| a controller's listener that is not advertised | its own address; a wildcard becomes the machine's host name |
| port 0 in `advertised.listeners` | the port that the listener is bound to |
| `PLAINTEXT://a:9092` as a bootstrap server | `a:9092`; the prefix does not choose the protocol |
| a wildcard as a bootstrap server | this machine |

Listener names and security protocols may have any letter case. An IPv4 client has its IPv4 address in ACLs, quotas
and limits.

## Errors

A node refuses to start if its file has errors. All errors are reported together, with file and line.

| in the file | write |
|---|---|
| `node.id=1 # the first` in `.properties` | the comment on its own line; behind a value it is part of the value |
| `node.id="1"` in `.properties`, `QUORATE_NODE_ID='"1"'` | no quotation marks |
| `a:1,\\` with a blank behind the backslash | nothing behind the backslash |
| `~/data`, `$HOME/data`, `C:\\data`, `file:///data`, `/one,/two` as `metadata.log.dir` | the path itself |
| `a:1 b:2` as servers | commas |
| `super.users=User:a,User:b` | `User:a;User:b`, because names may have commas |
| `cluster.id` of another cluster than the directory's | the right id, or none |
| a misspelt security key or `quorate.` key | the key that the error proposes |
| `ssl.cipher.suites`, or your own Java class for TLS, SASL or principals | nothing: it is not supported |

Passwords, `sasl.jaas.config`, `broker.rack` and `ssl.principal.mapping.rules` are taken literally, with every `#` and
quotation mark. A path that contains ` #` is written with `\\#`, or in TOML.
"""

_KEYS: Final = """
## Keys

Written from the declarations by `python -m tools.pages configuration`. The role is the node that
reads the key. "ZooKeeper" is a broker in [ZooKeeper mode](zookeeper-mode.md), which reads the keys of brokers and
controllers as well.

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

All nodes read these keys of Kafka, with Kafka's meaning and defaults. Topics and groups inherit them, and the `group.*`
keys with `min` or `max` limit the configs of groups.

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
        "Timeout of connecting; by default that of the session.",
    ),
    _own("zookeeper.ssl.client.enable", ConfigType.BOOLEAN, "false", "Whether the connection uses TLS."),
    _own(
        "zookeeper.ssl.endpoint.identification.algorithm",
        _TEXT,
        "HTTPS",
        "Empty: the server's certificate need not name its host.",
    ),
    _own(
        "zookeeper.ssl.keystore.location",
        _TEXT,
        None,
        "PKCS12 or PEM file with the client's certificate and key.",
    ),
    _own("zookeeper.ssl.keystore.password", _PASSWORD, None, "Password of that store or key."),
    _own(
        "zookeeper.ssl.truststore.location", _TEXT, None, "PKCS12 or PEM file with the trusted authorities."
    ),
    _own("zookeeper.ssl.truststore.password", _PASSWORD, None, "Password of a PKCS12 truststore."),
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
    "broker.session.timeout.ms": "A broker without a heartbeat for this long is fenced; the controllers' value counts.",
    "config.providers": "The names of the providers that replace `${…}` ([details](security.md#config-providers)).",
    "connection.failed.authentication.delay.ms": "Delay of the response to a failed login.",
    "connections.max.idle.ms": "Connections that are idle for longer are closed; negative: never.",
    "connections.max.reauth.ms": "Clients must log in again after this time; 0: never.",
    "controlled.shutdown.enable": "Whether a broker moves its leaderships away before it stops.",
    "controller.listener.names": "The controllers' listeners; other nodes use the first.",
    "controller.quorum.auto.join.enable": (
        "Whether a controller that was formatted with `--no-initial-controllers` adds itself to the voters."
    ),
    "controller.quorum.bootstrap.servers": "Addresses of some controllers, through which the quorum is found.",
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
    "controller.quota.window.size.seconds": "Length of such a sample.",
    "create.topic.policy.class.name": "A Python class or entry point that may reject new topics.",
    "default.replication.factor": "Replication factor by default. At a broker: of topics that it creates on demand.",
    "delegation.token.expiry.check.interval.ms": "Interval at which expired delegation tokens are removed.",
    "delegation.token.expiry.time.ms": "Time after which a delegation token expires unless it is renewed.",
    "delegation.token.max.lifetime.ms": "Time after which a delegation token cannot be renewed.",
    "delegation.token.secret.key": "The secret of delegation tokens, the same on every node; empty: no tokens.",
    "delete.topic.enable": "Whether topics can be deleted.",
    "initial.broker.registration.timeout.ms": "A broker that cannot register for this long ends.",
    "inter.broker.listener.name": "The listener on which brokers reach each other.",
    "leader.imbalance.check.interval.seconds": "Interval of the check for preferred leaders.",
    "listener.security.protocol.map": "The security protocol of each listener, as `NAME:PROTOCOL`.",
    "listeners": "Where the node listens, as `NAME://host:port`; an empty host is every interface.",
    "max.connection.creation.rate": "Connections accepted in a second; further ones wait.",
    "max.connections.per.ip.overrides": "Limits of single hosts: `host:count,…`. Names are resolved at the start.",
    "max.connections.per.ip": "Connections from one address. Further clients are refused; a node replaces a client.",
    "metadata.log.dir": "The directory of the metadata log; one of this and `log.dirs` is required.",
    "metadata.log.max.record.bytes.between.snapshots": (
        "A snapshot is written after this many bytes of records; one above 5 MB follows the log more closely."
    ),
    "metadata.log.max.snapshot.interval.ms": (
        "A snapshot is written at this age of the last one if there are new records; 0: not for age."
    ),
    "metadata.log.segment.bytes": "Size at which a new segment is begun.",
    "metadata.log.segment.ms": "Age at which a new segment is begun, while the log has fewer than 32.",
    "metadata.max.idle.interval.ms": "Interval of the no-op records that an idle active controller writes; 0: none.",
    "metadata.max.retention.bytes": "Maximum size of log and snapshots; the newest snapshot stays. -1: no limit.",
    "metadata.max.retention.ms": "Maximum age of segments and snapshots; the newest snapshot stays. -1: no limit.",
    "node.id": "The id of the node, unique among controllers and brokers. It never changes.",
    "num.partitions": "Partitions of a new topic by default. At a broker: of topics that it creates on demand.",
    "remote.log.storage.system.enable": "Whether topics may use tiered storage; the same as on the brokers.",
    "sasl.enabled.mechanisms": "`PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`; Kafka's default is not supported.",
    "sasl.jaas.config": "The node's own login, and the users of PLAIN.",
    "sasl.mechanism.controller.protocol": "The mechanism with which nodes log in to controllers.",
    "sasl.mechanism.inter.broker.protocol": "The mechanism with which brokers log in to each other.",
    "sasl.server.max.receive.size": "Maximum size of a request before and during a login.",
    "security.inter.broker.protocol": "Names the listener between brokers by its protocol.",
    "socket.listen.backlog.size": "Connections that wait to be accepted.",
    "ssl.client.auth": "Whether clients must, may or need not have a certificate.",
    "ssl.enabled.protocols": "Versions of TLS that are enabled. Those before 1.2 are ignored.",
    "ssl.endpoint.identification.algorithm": "Empty: the server's certificate need not name its host.",
    "ssl.key.password": "Password of the private key.",
    "ssl.keystore.certificate.chain": "Certificate chain in PEM, in place of a file.",
    "ssl.keystore.key": "Private key in PEM, in place of a file.",
    "ssl.keystore.location": "PKCS12 or PEM file with the node's certificate, its chain and its key.",
    "ssl.keystore.password": "Password of a PKCS12 keystore.",
    "ssl.keystore.type": "The content decides between `PKCS12` and `PEM`. A JKS file must be converted.",
    "ssl.principal.mapping.rules": "Rules that make a principal of a certificate's name.",
    "ssl.protocol": "Accepted without effect; `ssl.enabled.protocols` decides.",
    "ssl.truststore.certificates": "Trusted certificates in PEM, in place of a file.",
    "ssl.truststore.location": "PKCS12 or PEM file with the trusted authorities.",
    "ssl.truststore.password": "Password of a PKCS12 truststore.",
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
    fields = [one for _, config in _ROLES for _, one in settings_of(config)]
    found: dict[str, tuple[Setting, str]] = {}
    for one in (*fields, *_WITHOUT_FIELD):
        roles = [role for role, config in _ROLES if one.key in config.used_keys()]
        if "broker" in roles:
            roles = ["all"] if "controller" in roles else ["broker"]
        found.setdefault(one.key, (one, ", ".join(roles)))
    return found | {one.key: (one, "all") for one in _OF_PROVIDERS}


def page() -> str:
    rows = [_row(one, role) for _, (one, role) in sorted(declared().items())]
    inherited = ", ".join(f"`{one.key}`" for one in _OF_TOPICS_AND_GROUPS)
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


def _row(one: Setting, *role: str) -> tuple[str, ...]:
    definition = one.definition
    secret = definition.type is ConfigType.PASSWORD
    default = "required" if definition.required else f"`{definition.default}`" if definition.default else ""
    kind = "password" if secret else re.sub("^an? ", "", one.allowed)
    return (f"`{one.key}`", kind, "" if secret else default.replace(",", ", "), *role, _linked(sentence(one)))


def _linked(text: str) -> str:
    """A description is also read in a terminal, so it names a page as `docs/NAME.md`."""
    return re.sub(r"docs/([\w-]+\.md)(#[\w-]+)?", r"[\1](\1\2)", text)


def sentence(one: Setting) -> str:
    """The description in the key's declaration. For a key of Kafka it is ours, or the first sentence of Kafka's."""
    text = one.definition.documentation
    if one.own is not None:
        return text
    if one.key in OF_KAFKAS_KEYS:
        return OF_KAFKAS_KEYS[one.key]
    return re.split(r"(?<=\.)\s", re.sub(r"<[^>]+>", "", text))[0].rstrip(".") + "."


_REFERENCE_HEAD: Final = """# Every key of controllers and brokers with its default; an empty value: no default.
# Copy the lines that you change into the file of a node. docs/configuration.md has types and limits.
# Written by `python -m tools.pages configuration`.
"""


def reference() -> str:
    """configs/reference.toml."""

    def of_role(wanted: str) -> list[Setting]:
        return [one for _, (one, role) in sorted(declared().items()) if role == wanted]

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
        for one in settings:
            required = "Required. " if one.definition.required else ""
            text = f"{required}{_plain(sentence(one))}"
            comment = textwrap.fill(text, 118, initial_indent="# ", subsequent_indent="# ")
            lines.append(f"\n{comment}\n#{one.key} = {_toml(one)}\n")
    lines.append("\n# --- Defaults of topics and groups, with Kafka's meaning ---\n\n")
    lines += [f"#{one.key} = {_toml(one)}\n" for one in _OF_TOPICS_AND_GROUPS]
    return "".join(lines)


def _plain(markdown: str) -> str:
    return re.sub(r"\[([^]]*)\]\(([^)]*)\)", r"\1: docs/\2", markdown).replace("`", "")


def _toml(one: Setting) -> str:
    """The default as TOML; where there is none, an empty text or list."""
    definition = one.definition
    default = definition.default or ""
    if definition.type is ConfigType.LIST:
        return json.dumps([part for part in default.split(",") if part])
    if definition.type in _UNQUOTED and default:
        return default
    return json.dumps(default)


_UNQUOTED: Final = {ConfigType.BOOLEAN, ConfigType.SHORT, ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE}
