"""Reads the zoo.cfg keys for client ports, four letter words, session timeouts, authentication and limits (shell)."""

from collections.abc import Mapping
from typing import Final

from quorate.ensemble.config.ignored_security import JAAS_FILE
from quorate.ensemble.config.key_reader import KeyReader, NumberKey
from quorate.ensemble.config.sasl_keys import read_client_sasl_settings
from quorate.ensemble.config.values import parse_host, parse_java_number, parse_list, parse_super_digest
from quorate.ensemble.inspection import four_letter_words
from quorate.ensemble.limits import MAX_REQUEST_BYTES, ServerLimits
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.ids import NodeId
from quorate.network.addresses import Address, is_wildcard
from quorate.zookeeper.acls import SCHEMES
from quorate.zookeeper.sessions import MAX_TIMEOUT_TICKS, MIN_TIMEOUT_TICKS
from quorate.zookeeper.znodes import JUTE_MAXBUFFER

PORT_UNIFICATION: Final = "client.portUnification"
LIMIT_KEYS: Final = {
    "quorate.tree.max.bytes": NumberKey("tree_bytes", lowest=1024),
    "quorate.watches.max.bytes": NumberKey("watch_bytes", lowest=1024),
    "quorate.watches.connection.max.bytes": NumberKey("client_watch_bytes", lowest=1024),
    "quorate.watches.max.events": NumberKey("transaction_events", lowest=1),
}
"""The keys that set a field of `ServerLimits`."""
_MIN_REQUEST_BYTES: Final = 64
"""A lower limit would keep clients from connecting: their first message alone has 45 bytes."""
_MIN_TIMEOUT_MS: Final = 20
_DEFAULT_TIMEOUT: Final = -1
_SCHEME_NAMES: Final = ", ".join(sorted(SCHEMES))
_AUTH_PROVIDERS: Final = {
    f"org.apache.zookeeper.server.auth.{name}AuthenticationProvider": name.lower()
    for name in ("SASL", "X509", "Digest", "IP")
}
"""The scheme that each of Apache's own providers offers, by the name of its class."""
_ENSEMBLE_PROVIDER: Final = "org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider"
"""Its scheme gives no identity, so no ACL can name it."""


# ---- ports -------------------------------------------------------------------------------------------


def read_addresses(
    keys: KeyReader, member_id: NodeId, in_line: Address | None
) -> tuple[Address | None, Address | None]:
    """Returns the addresses of the plain and the secure client port.

    The member's own server line can also give the plain address (`in_line`). If both are set, they must agree, and
    a host name replaces a wildcard.
    """
    plain = _read_address(keys, "clientPort")
    secure = _read_address(keys, "secureClientPort")
    if in_line is not None:
        if plain is not None and _contradict(plain, in_line):
            keys.problem("clientPort", f"It contradicts the client address {in_line} in server.{member_id}.")
        if plain is None or is_wildcard(plain.host):
            host = "" if is_wildcard(in_line.host) else in_line.host
            plain = Address(host, in_line.port)
    # After another problem, the port may only seem to be missing: it may stand in a line that could not be read.
    if plain is None and secure is None and not keys.problems:
        keys.problem("clientPort", "It is missing. Set it (usually 2181), or secureClientPort, or both.")
    return plain, secure


def _contradict(first: Address, second: Address) -> bool:
    if first.port != second.port:
        return True
    return first.host != second.host and not is_wildcard(first.host) and not is_wildcard(second.host)


def _read_address(keys: KeyReader, port_key: str) -> Address | None:
    host_key = f"{port_key}Address"
    host = keys.read(host_key, parse_host, "")
    port = keys.read_number(port_key, 0, lowest=0, highest=65535)
    if keys.is_given(port_key):
        return Address(host, port)
    if host:
        keys.problem(host_key, f"It needs {port_key}.")
    return None


def read_port_unification(keys: KeyReader) -> bool:
    """Tells whether the plain client port takes TLS too. It cannot without a certificate."""
    return keys.read_switch(PORT_UNIFICATION) and keys.is_given("ssl.keyStore.location")


def check_port_unification(keys: KeyReader) -> None:
    if keys.read_switch(PORT_UNIFICATION) and not read_port_unification(keys):
        keys.refuse(PORT_UNIFICATION, "It needs a certificate. Set ssl.keyStore.location.")


def read_whitelist(keys: KeyReader) -> frozenset[str]:
    """Returns the four letter words that the member answers.

    As in ZooKeeper, `srvr` is always among them. So is `isro` if read-only mode is asked for, whose clients send it.
    """
    key = "4lw.commands.whitelist"
    commands = set(keys.read(key, parse_list, ()))
    if keys.read_switch("readonlymode.enabled"):
        commands.add("isro")
    not_offered = commands - four_letter_words.OFFERED - {"*"}
    if not_offered:
        keys.warn(key, f"these words are not offered: {', '.join(sorted(not_offered)):.200}")
    if "*" in commands:
        return four_letter_words.OFFERED
    return four_letter_words.OFFERED & {"srvr", *commands}


# ---- sessions and limits -----------------------------------------------------------------------------


def read_settings(keys: KeyReader, servers: Mapping[NodeId, Server], tick_ms: int) -> MemberSettings:
    """Returns all that the member's state machine needs. The server lines were read before."""
    min_timeout_ms, max_timeout_ms = _read_timeouts(keys, tick_ms)
    client_sasl = read_client_sasl_settings(keys)
    super_users = _read_super_users(keys)
    schemes = _read_schemes(keys, has_users=client_sasl.are_offered)
    return MemberSettings(
        servers=servers,
        min_timeout_ms=min_timeout_ms,
        max_timeout_ms=max_timeout_ms,
        lifetime_check_ms=keys.read_number("znode.container.checkIntervalMs", 60_000, lowest=1),
        super_digest=keys.read("DigestAuthenticationProvider.superDigest", parse_super_digest, None),
        super_users=super_users,
        sasl_users=client_sasl.users,
        kerberos=client_sasl.kerberos,
        any_sasl_user=keys.read("letAnySaslUserDoX", str, None),
        allows_failed_sasl=keys.read_switch("allowSaslFailedClients"),
        ensemble_names=_read_ensemble_names(keys),
        schemes=schemes,
        required_schemes=_read_required_schemes(keys, schemes, has_users=client_sasl.are_offered),
        skips_acls=_read_skip_acl(keys),
        limits=ServerLimits(request_bytes=_read_request_bytes(keys), **keys.read_fields(LIMIT_KEYS)),
    )


def _read_timeouts(keys: KeyReader, tick_ms: int) -> tuple[int, int]:
    """Returns the shortest and the longest session timeout. By default they are multiples of tickTime."""
    min_ms = keys.read_number("minSessionTimeout", _DEFAULT_TIMEOUT, lowest=_DEFAULT_TIMEOUT)
    max_ms = keys.read_number("maxSessionTimeout", _DEFAULT_TIMEOUT, lowest=_DEFAULT_TIMEOUT)
    for key, timeout_ms in (("minSessionTimeout", min_ms), ("maxSessionTimeout", max_ms)):
        if timeout_ms != _DEFAULT_TIMEOUT and timeout_ms < _MIN_TIMEOUT_MS:
            keys.problem(key, f"It must be at least {_MIN_TIMEOUT_MS} (milliseconds), or -1 for the default.")
    if min_ms == _DEFAULT_TIMEOUT:
        min_ms = MIN_TIMEOUT_TICKS * tick_ms
    if max_ms == _DEFAULT_TIMEOUT:
        max_ms = MAX_TIMEOUT_TICKS * tick_ms
    if min_ms > max_ms:
        key = "maxSessionTimeout" if keys.is_given("maxSessionTimeout") else "minSessionTimeout"
        keys.problem(key, f"The shortest session timeout, {min_ms} ms, is above the longest, {max_ms} ms.")
    return min_ms, max_ms


def _read_request_bytes(keys: KeyReader) -> int:
    """Returns the size limit of a request.

    A bad value only gets a warning, because Apache ZooKeeper starts with its default if it cannot read the value.
    """
    key = "jute.maxbuffer"
    text = keys.read_text(key)
    if not text:
        return JUTE_MAXBUFFER
    try:
        size = parse_java_number(text)
        if size < _MIN_REQUEST_BYTES:
            raise ValueError(f"It must be at least {_MIN_REQUEST_BYTES}")
    except ValueError as error:
        keys.warn(key, f"it is ignored, so a request has at most {JUTE_MAXBUFFER} bytes. {error}")
        return JUTE_MAXBUFFER
    if size > MAX_REQUEST_BYTES:
        keys.warn(key, f"it is above the limit, so a request has at most {MAX_REQUEST_BYTES} bytes (11 MiB)")
        return MAX_REQUEST_BYTES
    return size


# ---- authentication ----------------------------------------------------------------------------------


def _read_super_users(keys: KeyReader) -> frozenset[tuple[str, str]]:
    """Returns the scheme and the id of each SASL user and certificate that has all permissions."""
    identities = [("sasl", keys.read(key, str, "")) for key in keys.matching(r"superUser(\..*)?")]
    identities.append(("x509", keys.read("X509AuthenticationProvider.superUser", str, "")))
    return frozenset((scheme, name) for scheme, name in identities if name)


def _read_schemes(keys: KeyReader, *, has_users: bool) -> frozenset[str]:
    """Returns the schemes that a new ACL may name: those with which a client can authenticate here.

    ZooKeeper refuses an ACL of any other scheme too, because nobody could use its znode.
    """
    schemes = {"ip"}
    if keys.read_switch("DigestAuthenticationProvider.enabled", default=True):
        schemes.add("digest")
    if has_users:
        schemes.add("sasl")
    if keys.is_given("secureClientPort") or read_port_unification(keys):
        schemes.add("x509")
    for key in keys.matching(r"authProvider\..*"):
        class_name = keys.read(key, str, None)
        if class_name in _AUTH_PROVIDERS:
            schemes.add(_AUTH_PROVIDERS[class_name])
        elif class_name not in (None, _ENSEMBLE_PROVIDER):
            keys.refuse(key, f"Java classes cannot be loaded. The schemes {_SCHEME_NAMES} are built in.")
    return frozenset(schemes)


def _read_ensemble_names(keys: KeyReader) -> frozenset[str] | None:
    """Returns the names of this ensemble, or None if no key names the provider that compares them."""
    key = "ensembleAuthName"
    providers = [keys.read_text(provider_key) for provider_key in keys.matching(r"authProvider\..*")]
    if _ENSEMBLE_PROVIDER not in providers:
        if key in keys.texts:
            keys.ignore(key, f"no authProvider.N is {_ENSEMBLE_PROVIDER}")
        return None
    names: str = keys.read(key, str, "")
    return frozenset(name.strip() for name in names.split(",") if name.strip())


def _read_skip_acl(keys: KeyReader) -> bool:
    key = "skipACL"
    value: str = keys.read(key, str, "no")
    if value == "yes":
        keys.warn(key, "ACLs are not checked, so every client can read, change and delete every znode")
    elif value.lower() not in ("no", "false"):
        keys.ignore(key, "only the value yes turns off the checks of ACLs, as in Apache's server")
    return value == "yes"


def _read_required_schemes(keys: KeyReader, offered: frozenset[str], *, has_users: bool) -> frozenset[str]:
    """Returns the schemes of which a client needs an identity, or an empty set if it needs none.

    The keys `enforce.auth.*` can name any schemes. Two older keys can require only SASL.
    """
    key = "enforce.auth.schemes"
    is_enforced = keys.read_switch("enforce.auth.enabled")
    schemes = frozenset(keys.read(key, parse_list, ()))
    older_scheme: str = keys.read("requireClientAuthScheme", str, "")
    requires_sasl = keys.read_switch("sessionRequireClientSASLAuth")
    if requires_sasl or older_scheme:
        if is_enforced and schemes != {"sasl"}:
            keys.problem(key, "It contradicts the key that requires SASL. Remove one of them.")
        if older_scheme not in ("", "sasl"):
            keys.problem("requireClientAuthScheme", "Only sasl is offered; use enforce.auth.schemes.")
        # A problem below is then reported for this key.
        key = "sessionRequireClientSASLAuth" if requires_sasl else "requireClientAuthScheme"
        schemes = frozenset({"sasl"})
    elif not is_enforced:
        if schemes:
            keys.ignore(key, "enforce.auth.enabled is not true")
        return frozenset()
    if not schemes or not schemes <= SCHEMES:
        keys.problem(key, f"With enforce.auth.enabled, it must be one or more of {_SCHEME_NAMES}.")
    elif schemes == {"sasl"} and not has_users and JAAS_FILE not in keys.problems:
        _report_missing_users(keys, key, has_provider="sasl" in offered)
    return schemes


def _report_missing_users(keys: KeyReader, key: str, *, has_provider: bool) -> None:
    """Reports that SASL is required, but no client can authenticate.

    Like Apache ZooKeeper, the member starts all the same if a key names the SASL provider and there is no JAAS file.
    """
    remedy = f"Set {JAAS_FILE} to a file whose Server section has users"
    if has_provider and not keys.is_given(JAAS_FILE):
        keys.warn(key, f"no client can authenticate, so every request is refused. {remedy}")
    else:
        keys.problem(key, f"No client could authenticate. {remedy}.")
