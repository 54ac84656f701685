"""Reads zoo.cfg, `myid` and the files that they name (shell).

Apache's server turns the keys that it does not know into system properties with the prefix `zookeeper.`. So both are
one set of keys here, with or without the prefix. Every key is used, ignored with a warning, or refused with its line.
The properties in the JVM's flags are keys too. zoo.cfg overrides them, as in Apache's server.
"""

import contextlib
import itertools
import pathlib
import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, TypeVar

import attrs

from quorate.ensemble import four_letter_words, zoo_keys
from quorate.ensemble.config import STANDALONE_ID, MemberConfig
from quorate.ensemble.limits import MAX_REQUEST_BYTES, ServerLimits
from quorate.ensemble.settings import LISTENER, MemberSettings, Server
from quorate.ensemble.zoo_keys import parse_host, parse_number, parse_switch
from quorate.metadata.clock import wall_ms
from quorate.metadata.ids import NodeId
from quorate.metadata.network.addresses import Address, is_wildcard, parse_bind_address
from quorate.metadata.network.security import jaas
from quorate.metadata.network.security.file_names import parse_path
from quorate.metadata.network.security.settings import StoreKeys, StoreSource, TlsSettings, TlsUse
from quorate.metadata.network.security.tls_contexts import TlsContexts
from quorate.metadata.server.config import files
from quorate.metadata.server.config.jvm_flags import read_jvm_flags
from quorate.metadata.server.config.settings import (
    InvalidSettings,
    Problem,
    SettingsWarning,
    Text,
    closest_key,
)
from quorate.metadata.zookeeper.acls import SCHEMES
from quorate.metadata.zookeeper.sessions import MAX_TIMEOUT_TICKS, MIN_TIMEOUT_TICKS, TICK_MS
from quorate.metadata.zookeeper.znodes import JUTE_MAXBUFFER

JAAS_FILE: Final = "java.security.auth.login.config"
OWN_KEYS: Final = {
    "quorate.election.timeout.ms": ("election_timeout_ms", 10, 600_000),
    "quorate.fetch.timeout.ms": ("fetch_timeout_ms", 20, 600_000),
    "quorate.snapshot.after.bytes": ("snapshot_after_bytes", 1024, 2**62),
    "quorate.retention.bytes": ("retention_bytes", 0, 2**62),
    "quorate.segment.bytes": ("segment_bytes", 1024, zoo_keys.MAX_INT),
    "quorate.free.space.floor.bytes": ("free_space_floor_bytes", 0, 2**62),
}
"""The field of `MemberConfig`, and its range."""
LIMIT_KEYS: Final = {
    "quorate.tree.max.bytes": ("tree_bytes", 1024, 2**62),
    "quorate.watches.max.bytes": ("watch_bytes", 1024, 2**62),
    "quorate.watches.connection.max.bytes": ("client_watch_bytes", 1024, 2**62),
    "quorate.watches.max.events": ("transaction_events", 1, 2**62),
}
"""The same for `ServerLimits`."""
_MIN_REQUEST_BYTES: Final = 64
"""A handshake has 45."""
_CLIENTS: Final = "ZOOKEEPER"
"""The name of the clients' listener."""
_SCHEMES: Final = sorted(SCHEMES)
_CLIENT_AUTH: Final = {"need": "required", "want": "requested", "none": "none"}
_TLS_VERSIONS: Final = ("TLSv1.2", "TLSv1.3")
_OWN_FILE: Final = re.compile(r"meta\.properties|(snapshot|journal)\.[0-9a-f]{16}")
"""Of this release, or of release 0.1.0."""
_SECRET: Final = re.compile(r"passw(or)?d$|superDigest|secret", re.IGNORECASE)

_Value = TypeVar("_Value")


def read_zoo_cfg(
    path: pathlib.Path, overrides: Mapping[str, str] | None = None
) -> tuple[MemberConfig, list[SettingsWarning]]:
    """`overrides`: of the command line. Relative paths begin at the working directory, as in Apache's server.

    Raises:
        InvalidSettings: with all problems.
        TlsConfigError: a keystore or a truststore is unusable.
    """
    keys = _Keys(path, overrides or {})
    data_dir = keys.get("dataDir", parse_path, None)
    if not keys.is_given("dataDir"):
        keys.problem("dataDir", "It is missing. It must be the directory that has the file myid.")
    servers, clients = _servers(keys)
    member_id = _member_id(keys, data_dir, servers)
    tick_ms = keys.number("tickTime", TICK_MS, 10, 600_000)
    settings = _settings(keys, servers, tick_ms)
    plain, secure = _client_addresses(keys, member_id, clients.get(member_id))
    client_tls = _tls(keys, "ssl.", is_used=secure is not None, needs="secureClientPort")
    peer_tls = _tls(keys, "ssl.quorum.", is_used=keys.is_on("sslQuorum"), needs="sslQuorum")
    if peer_tls is not None and peer_tls.client_auth != "required":
        keys.problem("ssl.quorum.clientAuth", "It must be need: whoever reaches the peers' port is trusted.")
    config = MemberConfig(
        directory=_directory(keys, data_dir or path),
        data_dir=data_dir,
        member_id=member_id,
        settings=settings,
        tick_ms=tick_ms,
        client_address=plain,
        secure_client_address=secure,
        quorum_listen_address=_listen_address(keys, servers.get(member_id)),
        metrics_address=_metrics_address(keys),
        max_connections_per_host=keys.number("maxClientCnxns", 60, 0),
        max_connections=keys.number("maxCnxns", 0, -zoo_keys.MAX_INT),
        whitelist=_whitelist(keys),
        **_own_values(keys, OWN_KEYS),
    )
    _check_role(keys, config)
    _check_ports(keys, config)
    _warn_of_peers_port(keys, config, has_tls=peer_tls is not None)
    keys.judge_the_rest()
    if keys.problems:
        raise InvalidSettings(keys.problems.values(), keys.warnings)
    return _with_certificates(keys, config, client_tls, peer_tls), keys.warnings


class _Keys:
    """The keys of a file. It notes which ones were asked for, and collects the problems."""

    def __init__(self, path: pathlib.Path, overrides: Mapping[str, str]) -> None:
        self.problems: Final[dict[str, Problem]] = {}
        self.warnings: Final[list[SettingsWarning]] = []
        self.texts: Final[dict[str, Text]] = {}
        self._file = str(path)
        self._asked: set[str] = set()
        self.add(self.read(path))
        self.add({key: Text(value, "-D") for key, value in overrides.items()})
        self._of_flags: set[str] = set()
        self._add_flags(path.parent)

    def _add_flags(self, directory: pathlib.Path) -> None:
        properties, warnings = read_jvm_flags(directory)
        self.warnings.extend(warnings)
        for key, text in {key.removeprefix("zookeeper."): text for key, text in properties.items()}.items():
            if zoo_keys.ONLY_IN_FILE.fullmatch(key):
                why = "it is ignored: Apache's server reads it only from zoo.cfg too"
            elif key not in self.texts:
                self.texts[key] = text
                self._of_flags.add(key)
                continue
            elif self.texts[key].value.strip() == text.value:
                continue
            else:
                why = f"it is ignored: {self.texts[key].origin} has another value"
            self.warnings.append(SettingsWarning(origin=text.origin, key=key[:200], why=why))

    def read(self, path: pathlib.Path) -> Mapping[str, Text]:
        raw = files.read_java_properties(path)
        for repeated in raw.warnings:
            if repeated.key.startswith("server."):
                why = "It is given twice. Each member needs an id of its own."
                self.problems[repeated.key] = Problem(origin=repeated.origin, key=repeated.key, why=why)
            else:
                self.warnings.append(attrs.evolve(repeated, why="it is given twice; the last value is used"))
        return raw.texts

    def add(self, texts: Mapping[str, Text]) -> None:
        for key, text in texts.items():
            if f"zookeeper.{key}" in texts:
                why = "it is given with and without the prefix zookeeper.; the last value is used"
                self.warnings.append(SettingsWarning(origin=text.origin, key=key[:200], why=why))
        self.texts.update({key.removeprefix("zookeeper."): text for key, text in texts.items()})

    def is_given(self, key: str) -> bool:
        self._asked.add(key)
        return key in self.texts and bool(self.texts[key].value.strip())

    def get(
        self,
        key: str,
        parse: Callable[[str], _Value],
        default: Any,
        on_error: Callable[[str, str], None] | None = None,
    ) -> _Value | Any:
        """`default`: also after an error. `on_error` replaces `problem`."""
        if not self.is_given(key):
            return default
        text = self.texts[key]
        try:
            if text.bare is not None and not key.endswith("password"):
                raise ValueError(
                    "Comments, quotation marks and invisible characters are part of a value, as in ZooKeeper. "
                    "Remove them; a comment needs a line of its own"
                )
            return parse(text.value.strip())
        except ValueError as error:
            (on_error or self.problem)(key, f"{error}.")
            return default

    def number(self, key: str, default: int, lowest: int, highest: int = zoo_keys.MAX_INT) -> int:
        return int(self.get(key, partial(parse_number, lowest=lowest, highest=highest), default))

    def is_on(self, key: str, default: bool = False) -> bool:
        return bool(self.get(key, parse_switch, default))

    def matching(self, pattern: str) -> list[str]:
        return [key for key in self.texts if re.fullmatch(pattern, key)]

    def problem(self, key: str, why: str, *, hide: bool = False) -> None:
        text = self.texts.get(key)
        value = None if text is None else "[hidden]" if hide or _SECRET.search(key) else text.value[:200]
        origin = self._file if text is None else text.origin
        self.problems.setdefault(key, Problem(origin=origin, key=key[:200], value=value, why=why))

    def refuse(self, key: str, why: str, *, hide: bool = False) -> None:
        """For what is not offered. A flag only gets a warning: other Java programs may share its variable."""
        if key in self._of_flags:
            self.warn(key, f"it is ignored. {why.removesuffix('.')}")
        else:
            self.problem(key, why, hide=hide)

    def ignore(self, key: str, why: str) -> None:
        self._asked.add(key)
        self.warn(key, f"it is ignored: {why}")

    def warn(self, key: str, why: str) -> None:
        self.warnings.append(SettingsWarning(origin=self.texts[key].origin, key=key[:200], why=why))

    def judge_the_rest(self) -> None:
        for key, why in zoo_keys.REFUSED_IF_ON.items():
            if self.is_on(key):
                self.refuse(key, why)
        for key, why in zoo_keys.IGNORED_IF_ON.items():
            if self.is_on(key):
                self.ignore(key, why)
        for key, only in zoo_keys.ONLY_VALUE.items():
            if self.get(key, str, only).lower() != only.lower():
                self.refuse(key, f"Only {only} is offered.")
        known = sorted(self._asked)
        for key in [key for key in self.texts if key not in self._asked]:
            self._judge(key, known)

    def _judge(self, key: str, known: list[str]) -> None:
        if (why := zoo_keys.reason(zoo_keys.REFUSED, key)) is not None:
            self.refuse(key, why)
        elif (why := zoo_keys.reason(zoo_keys.IGNORED, key)) is not None:
            self.ignore(key, why)
        elif key.startswith("quorum.auth.") or key == "quorum.cnxn.threads.size":
            self.ignore(key, "members do not use SASL")
        elif (meant := closest_key(key, known)) is not None:
            self.refuse(key, f"There is no such key. Did you mean {meant}?", hide=True)
        elif zoo_keys.ABOUT_SECURITY.search(key) or key.startswith("quorate."):
            self.refuse(
                key, "There is no such key here. Remove it; docs/ensemble.md lists the keys.", hide=True
            )
        else:
            self.ignore(key, "there is no such key here")


# ---- members -----------------------------------------------------------------------------------------


def _servers(keys: _Keys) -> tuple[dict[NodeId, Server], dict[NodeId, Address]]:
    """The server lines, and the client addresses in them."""
    _add_dynamic_file(keys)
    servers: dict[NodeId, Server] = {}
    clients: dict[NodeId, Address] = {}
    for key in keys.matching(r"server\..*"):
        server, client = keys.get(key, zoo_keys.parse_server, (None, None))
        try:
            member_id = zoo_keys.parse_member_id(key.removeprefix("server."))
        except ValueError:
            keys.problem(key, "The key must be server.N, where N is the number in that member's myid.")
            continue
        if server is None:
            keys.problem(key, "It is empty. It must be HOST:PORT:PORT.")
            continue
        for other_id, other in servers.items():
            if other_id == member_id:
                keys.problem(key, f"Member {member_id} is given twice. Each member needs an id of its own.")
            elif (other.host.lower(), other.port) == (server.host.lower(), server.port):
                keys.problem(key, f"server.{other_id} has the same host and port. Each member needs its own.")
        servers[member_id] = server
        if client is not None:
            clients[member_id] = client
    if servers and all(server.is_observer for server in servers.values()):
        keys.problem(f"server.{min(servers)}", "All members are observers. At least one must vote.")
    return servers, clients


def _add_dynamic_file(keys: _Keys) -> None:
    path = keys.get("dynamicConfigFile", parse_path, None)
    if path is None:
        return
    for key in keys.matching(r"server\..*"):
        keys.problem(key, "With dynamicConfigFile, the server lines belong in that file only.")
    try:
        texts = keys.read(path)
    except InvalidSettings as error:
        keys.problem("dynamicConfigFile", " ".join(f"{one.origin}: {one.why}" for one in error.problems))
        return
    if not any(key.startswith("server.") for key in texts):
        keys.problem("dynamicConfigFile", "The file has no server lines.")
    keys.add({key: text for key, text in texts.items() if key != "version"})


def _member_id(keys: _Keys, data_dir: pathlib.Path | None, servers: Mapping[NodeId, Server]) -> NodeId:
    """Without server lines, `myid` is optional."""
    fallback = min(servers, default=STANDALONE_ID)
    if data_dir is None:
        return fallback
    path, ids = data_dir / "myid", ", ".join(map(str, sorted(servers)))
    try:
        member_id = zoo_keys.parse_member_id(files.read_text(path).strip())
    except InvalidSettings as error:
        if len(servers) <= 1 and not path.exists():
            return fallback
        why = f"{error.problems[0].why} Write this member's id into it" + (f": one of {ids}." if ids else ".")
    except ValueError:
        why = "It must hold only this member's id, a whole number, as in: echo 1 > myid"
    else:
        if not servers or member_id in servers or f"server.{member_id}" in keys.problems:
            return member_id
        why = f"It says {member_id}, but there is no line server.{member_id}. The members are {ids}."
    keys.problems["myid"] = Problem(origin=str(path), key="myid", why=why)
    return fallback


def _check_role(keys: _Keys, config: MemberConfig) -> None:
    is_observer = keys.get("peerType", zoo_keys.parse_is_observer, None)
    if keys.problems:
        return
    if is_observer is not None and is_observer != config.is_observer:
        keys.problem(
            "peerType", f"It contradicts server.{config.member_id}. An observer's line ends in :observer."
        )
    for peer in config.peers:
        if is_wildcard(config.settings.servers[peer].host):
            why = f"Member {config.member_id} cannot connect to this address. Only a member's own line may have it."
            keys.problem(f"server.{peer}", why)


def _listen_address(keys: _Keys, own: Server | None) -> Address | None:
    key = "quorate.quorum.listen.address"
    everywhere = Address("", own.port) if keys.is_on("quorumListenOnAllIPs") and own else None
    if own is None and keys.is_given(key):
        keys.ignore(key, "there are no server lines")
    address: Address | None = keys.get(key, parse_bind_address, everywhere)
    return address


def _directory(keys: _Keys, data_dir: pathlib.Path) -> pathlib.Path:
    """The log and its snapshots stay together."""
    directory: pathlib.Path = keys.get("dataLogDir", parse_path, data_dir)
    with contextlib.suppress(OSError):
        names = sorted(one.name for one in data_dir.iterdir() if _OWN_FILE.fullmatch(one.name))
        if names and directory.resolve() != data_dir.resolve():
            why = f"dataDir has this member's data ({names[0]}). Move all its files but myid here, or remove this key."
            keys.problem("dataLogDir", why)
    return directory


def _metrics_address(keys: _Keys) -> Address | None:
    provider = keys.get("metricsProvider.className", str, "")
    host = keys.get("metricsProvider.httpHost", parse_host, "")
    if keys.is_given("metricsProvider.httpPort") or provider.endswith(".PrometheusMetricsProvider"):
        return Address(host, keys.number("metricsProvider.httpPort", 7000, 1, 65535))
    for key in ("metricsProvider.className", "metricsProvider.httpHost"):
        if keys.is_given(key):
            keys.ignore(key, "metricsProvider.httpPort is not set")
    return None


def _check_ports(keys: _Keys, config: MemberConfig) -> None:
    own = config.quorum_listen_address or config.address(config.member_id)
    used = {
        f"server.{config.member_id}": None if config.is_standalone else own,
        "clientPort": config.client_address,
        "secureClientPort": config.secure_client_address,
        "metricsProvider.httpPort": config.metrics_address,
    }
    addresses = [(key, one) for key, one in used.items() if one is not None and one.port]
    for (first, one), (second, other) in itertools.combinations(addresses, 2):
        if one.port == other.port and (
            one.host == other.host or is_wildcard(one.host) or is_wildcard(other.host)
        ):
            keys.problem(second, f"{first} has this port too. Each needs its own.")


def _warn_of_peers_port(keys: _Keys, config: MemberConfig, *, has_tls: bool) -> None:
    """Apache's server ignores a single server line, so no firewall may cover its port."""
    if keys.is_on("standaloneEnabled", default=True) and len(config.settings.servers) == 1:
        (key, *_) = keys.matching(r"server\..*")
        who = "has a certificate of a member" if has_tls else "reaches it"
        keys.warn(
            key,
            "it opens the peers' port, which Apache's server does not for a single server line. "
            f"Whoever {who} can write as any client. Remove the line to close the port, "
            "or set standaloneEnabled=false to keep it without this warning",
        )


def _own_values(keys: _Keys, table: Mapping[str, tuple[str, int, int]]) -> dict[str, Any]:
    return {
        field: keys.number(key, lowest, lowest, highest)
        for key, (field, lowest, highest) in table.items()
        if keys.is_given(key)
    }


# ---- clients -----------------------------------------------------------------------------------------


def _client_addresses(
    keys: _Keys, member_id: NodeId, in_line: Address | None
) -> tuple[Address | None, Address | None]:
    plain, secure = _address(keys, "clientPort"), _address(keys, "secureClientPort")
    if plain is not None and in_line is not None:
        hosts = {host for host in (plain.host, in_line.host) if not is_wildcard(host)}
        if plain.port != in_line.port or len(hosts) > 1:
            keys.problem("clientPort", f"It contradicts the client address {in_line} in server.{member_id}.")
    if in_line is not None and (plain is None or is_wildcard(plain.host)):
        plain = Address("" if is_wildcard(in_line.host) else in_line.host, in_line.port)
    if plain is None and secure is None and not keys.problems:
        keys.problem("clientPort", "It is missing. Set it (usually 2181), or secureClientPort, or both.")
    return plain, secure


def _address(keys: _Keys, key: str) -> Address | None:
    host = keys.get(f"{key}Address", parse_host, "")
    if keys.is_given(key):
        return Address(host, keys.number(key, 0, 0, 65535))
    if host:
        keys.problem(f"{key}Address", f"It needs {key}.")
    return None


def _settings(keys: _Keys, servers: Mapping[NodeId, Server], tick_ms: int) -> MemberSettings:
    lowest, highest = keys.number("minSessionTimeout", -1, -1), keys.number("maxSessionTimeout", -1, -1)
    for key, value in (("minSessionTimeout", lowest), ("maxSessionTimeout", highest)):
        if 0 <= value < 20:
            keys.problem(key, "It must be at least 20 (milliseconds), or -1 for the default.")
    lowest = MIN_TIMEOUT_TICKS * tick_ms if lowest < 0 else lowest
    highest = MAX_TIMEOUT_TICKS * tick_ms if highest < 0 else highest
    if lowest > highest:
        key = "maxSessionTimeout" if keys.is_given("maxSessionTimeout") else "minSessionTimeout"
        keys.problem(key, f"The shortest session timeout, {lowest} ms, is above the longest, {highest} ms.")
    sasl_users = keys.get(JAAS_FILE, _sasl_users, {}, on_error=keys.refuse)
    supers = [("sasl", keys.get(key, str, "")) for key in keys.matching(r"superUser(\..*)?")]
    supers.append(("x509", keys.get("X509AuthenticationProvider.superUser", str, "")))
    return MemberSettings(
        servers=servers,
        min_timeout_ms=lowest,
        max_timeout_ms=highest,
        lifetime_check_ms=keys.number("znode.container.checkIntervalMs", 60_000, 1),
        super_digest=keys.get("DigestAuthenticationProvider.superDigest", zoo_keys.parse_super_digest, None),
        super_users=frozenset(one for one in supers if one[1]),
        sasl_users=sasl_users,
        schemes=_schemes(keys, has_users=bool(sasl_users)),
        required_schemes=_required_schemes(keys, has_users=bool(sasl_users)),
        limits=ServerLimits(request_bytes=_request_bytes(keys), **_own_values(keys, LIMIT_KEYS)),
    )


def _request_bytes(keys: _Keys) -> int:
    """No value stops the start: Apache's server takes its default for one that it cannot read."""
    key = "jute.maxbuffer"
    if not keys.is_given(key):
        return JUTE_MAXBUFFER
    try:
        size = zoo_keys.parse_java_number(keys.texts[key].value.strip())
        if size < _MIN_REQUEST_BYTES:
            raise ValueError(f"It must be at least {_MIN_REQUEST_BYTES}")
    except ValueError as error:
        keys.warn(key, f"it is ignored, so a request has at most {JUTE_MAXBUFFER} bytes. {error}")
        return JUTE_MAXBUFFER
    if size > MAX_REQUEST_BYTES:
        keys.warn(key, f"it is above the limit, so a request has at most {MAX_REQUEST_BYTES} bytes (11 MiB)")
    return min(size, MAX_REQUEST_BYTES)


def _schemes(keys: _Keys, *, has_users: bool) -> frozenset[str]:
    """ZooKeeper refuses an ACL of a scheme without a provider: nobody could use its znode."""
    implied = {"digest": True, "ip": True, "sasl": has_users, "x509": keys.is_given("secureClientPort")}
    schemes = {scheme for scheme, is_on in implied.items() if is_on}
    for key in keys.matching(r"authProvider\..*"):
        if (name := keys.get(key, str, None)) in zoo_keys.AUTH_PROVIDERS:
            schemes.add(zoo_keys.AUTH_PROVIDERS[name])
        elif name is not None:
            keys.refuse(
                key, f"Java classes cannot be loaded. The schemes {', '.join(_SCHEMES)} are built in."
            )
    if (skip := keys.get("skipACL", str, "no")) == "yes":
        why = "ACLs are always checked. Use DigestAuthenticationProvider.superDigest for an administrator."
        keys.refuse("skipACL", why)
    elif skip.lower() not in ("no", "false"):
        keys.ignore(
            "skipACL", "ACLs are always checked, and Apache's server skips them only for the value yes"
        )
    return frozenset(schemes)


def _sasl_users(text: str) -> Mapping[str, str]:
    try:
        return jaas.digest_users(files.read_text(parse_path(text)))
    except InvalidSettings as error:
        raise ValueError(error.problems[0].why.removesuffix(".")) from None


def _required_schemes(keys: _Keys, *, has_users: bool) -> frozenset[str]:
    key, is_enforced = "enforce.auth.schemes", keys.is_on("enforce.auth.enabled")
    schemes = frozenset(keys.get(key, _words, ()))
    required: str = keys.get("requireClientAuthScheme", str, "")
    if keys.is_on("sessionRequireClientSASLAuth") or required:
        if is_enforced and schemes != {"sasl"}:
            keys.problem(key, "It contradicts the key that requires SASL. Remove one of them.")
        key, schemes = "sessionRequireClientSASLAuth", frozenset({"sasl"})
        if required not in ("", "sasl"):
            keys.problem("requireClientAuthScheme", "Only sasl is offered; use enforce.auth.schemes.")
    elif not is_enforced:
        if schemes:
            keys.ignore(key, "enforce.auth.enabled is not true")
        return frozenset()
    if not schemes or not schemes <= SCHEMES:
        keys.problem(key, f"With enforce.auth.enabled, it must be one or more of {', '.join(_SCHEMES)}.")
    elif schemes == {"sasl"} and not has_users and JAAS_FILE not in keys.problems:
        keys.problem(
            key, f"No client could log in. Set {JAAS_FILE} to a file whose Server section has users."
        )
    return schemes


def _whitelist(keys: _Keys) -> frozenset[str]:
    """`srvr` is always in it, as in ZooKeeper."""
    key = "4lw.commands.whitelist"
    words = set(keys.get(key, _words, ()))
    if others := words - four_letter_words.OFFERED - {"*"}:
        keys.warn(key, f"these words are not offered: {', '.join(sorted(others)):.200}")
    return four_letter_words.OFFERED if "*" in words else four_letter_words.OFFERED & {"srvr", *words}


def _words(text: str) -> list[str]:
    return text.replace(",", " ").split()


# ---- TLS ---------------------------------------------------------------------------------------------


def _with_certificates(
    keys: _Keys, config: MemberConfig, of_clients: TlsSettings | None, of_peers: TlsSettings | None
) -> MemberConfig:
    certificates = {}
    if of_clients is not None:
        certificates[_CLIENTS] = TlsContexts(of_clients, TlsUse(name=_CLIENTS, serves=True))
        config = attrs.evolve(config, client_tls=certificates[_CLIENTS].server)
    if of_peers is not None and not config.is_standalone:
        host = config.address(config.member_id).host
        use = TlsUse(name=LISTENER, serves=True, connects=True, host=None if is_wildcard(host) else host)
        certificates[LISTENER] = TlsContexts(of_peers, use)
    for name, contexts in certificates.items():
        for fault in contexts.faults(wall_ms() / 1000):
            key = "ssl.keyStore.location" if name == _CLIENTS else "ssl.quorum.keyStore.location"
            keys.warn(key, f"connections may fail with this certificate: {fault.why}")
    return attrs.evolve(config, certificates=certificates)


def _tls(keys: _Keys, prefix: str, *, is_used: bool, needs: str) -> TlsSettings | None:
    stores = r"(key|trust)Store\.(location|password|passwordPath|type)"
    if not is_used:
        hosts = "(h|clientH)ostnameVerification|allowReverseDnsLookup"
        pattern = rf"{re.escape(prefix)}({stores}|clientAuth|enabledProtocols|{hosts})"
        for key in keys.matching(pattern):
            keys.ignore(key, f"{needs} is not set")
        return None
    identity, trusted = _store(keys, f"{prefix}keyStore"), _store(keys, f"{prefix}trustStore")
    client_auth = _CLIENT_AUTH.get(keys.get(f"{prefix}clientAuth", str.lower, "need"))
    if client_auth is None:
        keys.problem(f"{prefix}clientAuth", "It must be need, want or none.")
    if identity is None:
        why = f"It is missing: {needs} needs a certificate with its key. Set it to a PKCS12 or PEM file."
        keys.problem(f"{prefix}keyStore.location", why)
    if trusted is None and client_auth != "none":
        why = "It is missing: certificates are verified against its authorities. Set it to a PKCS12 or PEM file."
        keys.problem(f"{prefix}trustStore.location", why)
    wanted = keys.get(f"{prefix}enabledProtocols", _words, _TLS_VERSIONS)
    versions = tuple(version for version in _TLS_VERSIONS if version in wanted)
    if not versions:
        keys.problem(f"{prefix}enabledProtocols", f"It must have one or both of {', '.join(_TLS_VERSIONS)}.")
    of_peers = prefix != "ssl."
    check_host = not of_peers or keys.is_on(f"{prefix}hostnameVerification", default=True)
    return TlsSettings(
        identity=identity,
        trusted=trusted,
        client_auth=client_auth or "required",
        versions=versions,
        check_host=check_host,
        check_caller=of_peers
        and keys.is_on(f"{prefix}clientHostnameVerification", default=True)
        and check_host,
        reverse_dns=not of_peers or keys.is_on(f"{prefix}allowReverseDnsLookup", default=True),
        as_zookeeper=True,
    )


def _store(keys: _Keys, store: str) -> StoreSource | None:
    """Its content decides its format. One password opens the store and its key, as in ZooKeeper."""
    path = keys.get(f"{store}.location", parse_path, None)
    password = keys.get(f"{store}.passwordPath", _first_line, keys.get(f"{store}.password", str, None))
    if keys.is_given(f"{store}.passwordPath") and keys.is_given(f"{store}.password"):
        keys.ignore(f"{store}.password", f"{store}.passwordPath is set too")
    if keys.get(f"{store}.type", str.upper, "PEM") not in ("PEM", "PKCS12", "JKS"):
        keys.problem(f"{store}.type", "It must be PEM or PKCS12.")
    if path is None:
        return None
    names = StoreKeys(
        location=f"{store}.location", store_password=f"{store}.password", key_password=f"{store}.password"
    )
    return StoreSource(
        path=path.absolute(),
        store_password=password or "",
        key_password=password,
        keys=names,
        as_zookeeper=True,
    )


def _first_line(text: str) -> str:
    try:
        return (files.read_text(parse_path(text)).splitlines() or [""])[0]
    except InvalidSettings as error:
        raise ValueError(error.problems[0].why.removesuffix(".")) from None
