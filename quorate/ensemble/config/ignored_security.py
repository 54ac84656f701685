"""Decides which settings outside zoo.cfg stop a member's start because they are not in effect (shell).

Other programs share the environment, and Kafka brokers even share KAFKA_OPTS. So a setting counts only if it is about
security, and is meant for a ZooKeeper server: no client reads its key, or its JAAS file has a server's section. If
zoo.cfg has the same key, the setting does not count, because zoo.cfg overrides a flag in Apache ZooKeeper too.
"""

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from quorate.ensemble.config.unused_keys import FIXED_VALUES, IGNORED, reason
from quorate.network.security import jaas
from quorate.network.security.file_names import parse_path
from quorate.server.config import files
from quorate.server.config.settings import InvalidSettings, SettingProblem, closest_key

JAAS_FILE: Final = "java.security.auth.login.config"
REQUIRE_SASL: Final = ("sessionRequireClientSASLAuth", "requireClientAuthScheme", "enforce.auth.enabled")
_SERVER_KEYS: Final = re.compile(
    r"authProvider\..*|\w+AuthenticationProvider\..*|superUser(\..*)?|letAnySaslUserDoX|allowSaslFailedClients|skipACL"
    r"|sasl\.serverconfig|security\.auth_to_local|kerberos\.remove\w+|ensembleAuthName|audit\.enable"
    r"|secureClientPort|sslQuorum|quorum\.auth\..*",
    re.IGNORECASE,
)
_SERVER_TLS_KEYS: Final = re.compile(r"ssl\.(clientAuth|authProvider|clientHostnameVerification)")
_SHARED_TLS_KEYS: Final = re.compile(
    r"ssl\.(crl|ocsp|ciphersuites|enabledProtocols|context\.supplier\.class)"
)
"""The TLS keys that ZooKeeper clients read too, so that they may be meant for another program."""
_BUILT_IN_PROVIDER: Final = re.compile(
    r"org\.apache\.zookeeper\.server\.auth\.(SASL|X509|Digest|IP)Authent\w+"
)
_DEFAULTS: Final = {
    **FIXED_VALUES,
    "DigestAuthenticationProvider.enabled": "true",
    "sasl.serverconfig": "Server",
    "ssl.clientAuth": "need",
    "ssl.quorum.clientAuth": "need",
    "ssl.quorum.hostnameVerification": "true",
    "ssl.quorum.clientHostnameVerification": "true",
}
"""The defaults of the security settings. A switch that is not listed here is off by default."""


class Requested(NamedTuple):
    """A setting in a JVM flag or in the variable of a container image, whether or not it is applied."""

    origin: str
    name: str
    """The flag's property, or the variable."""
    key: str
    value: str
    is_own: bool
    """Whether it comes from a place that only a ZooKeeper server uses, such as SERVER_JVMFLAGS or java.env."""
    reaches_server: bool = False
    """Whether zkServer.sh would pass it to the server."""


def ignored_security(
    requests: Iterable[Requested], in_effect: Mapping[str, str], remedy: str
) -> Iterator[SettingProblem]:
    """Yields a problem for each security setting that is meant for this server, but is missing from `in_effect`.

    The problems never show a setting's value, which may be a secret.
    """
    for request in requests:
        if request.key not in in_effect and _changes_security(request, in_effect):
            why = f"This security setting is meant for a ZooKeeper server, but is not in effect. {remedy}."
            if request.name.removeprefix("zookeeper.") != request.key:
                why += f" Its key is {request.key}."
            yield SettingProblem(origin=request.origin, key=request.name[:200], why=why)


def is_default(key: str, value: str) -> bool:
    defaults = (_DEFAULTS[key].lower(),) if key in _DEFAULTS else ("false", "no", "0")
    return value.lower() in ("", *defaults)


def _changes_security(request: Requested, in_effect: Mapping[str, str]) -> bool:
    key, value = request.key, request.value
    if is_default(key, value) or reason(IGNORED, key) is not None:
        return False
    if key == JAAS_FILE:
        return _is_servers_jaas_file(request, in_effect.get("sasl.serverconfig", "Server"))
    if key.startswith("authProvider."):
        return not _BUILT_IN_PROVIDER.fullmatch(value) and value not in in_effect.values()
    if key.startswith("ssl.quorum."):
        return in_effect.get("sslQuorum", "").lower() in ("true", "yes")
    if key.startswith("ssl."):
        is_for_server = _SERVER_TLS_KEYS.fullmatch(key) or (
            request.reaches_server and _SHARED_TLS_KEYS.fullmatch(key)
        )
        return bool(is_for_server) and "ssl.keyStore.location" in in_effect
    return bool(_SERVER_KEYS.fullmatch(key) or closest_key(key, REQUIRE_SASL))


def _is_servers_jaas_file(request: Requested, section: str) -> bool:
    """Tells whether a JAAS file is meant for the server, because it has the server's section.

    If the file cannot be read, it counts if its flag comes from a place that only a ZooKeeper server uses.
    """
    try:
        path = parse_path(request.value.removeprefix("=").removeprefix("file:"))
        return (
            jaas.has_section(files.read_text(path, strict=False), section)
            if os.path.isfile(path)
            else request.is_own
        )
    except InvalidSettings, ValueError:
        return request.is_own
