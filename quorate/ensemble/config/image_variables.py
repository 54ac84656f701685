"""Warns about the variables from which Apache ZooKeeper container images write their zoo.cfg (pure).

A deployment that only changes its image still has them, and would silently lose authentication or TLS. They come
from the Docker and Bitnami images (`ZOO_*`) and the Confluent image (`ZOOKEEPER_*`). No warning shows a value.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from quorate.ensemble.config.ignored_security import JAAS_FILE, Requested
from quorate.ensemble.config.unused_keys import reason
from quorate.server.config.settings import SettingProblem

_JAAS: Final = "in the JAAS file that java.security.auth.login.config names"
_REMEDIES: Final = {
    r"ZOO_(ENABLE_AUTH|SERVER_(USERS|PASSWORDS))(_FILE)?|ZOOKEEPER_SASL_ENABLED": f"Define the users {_JAAS}",
    r"ZOO_(ENABLE_QUORUM_AUTH|QUORUM_(LEARNER|SERVER)_)\w*": f"Set quorum.auth.* in zoo.cfg, with the users {_JAAS}",
    r"(ZOO_TLS|ZOOKEEPER_SSL)_QUORUM\w*": "Set sslQuorum and ssl.quorum.* in zoo.cfg",
    r"(ZOO_TLS|ZOOKEEPER_(SSL|SECURE))_\w+": "Set secureClientPort and ssl.* in zoo.cfg",
    r"ZOO(KEEPER)?_\w+|JVMFLAGS_FILE": "Put its setting into zoo.cfg",
}
"""Each entry has a pattern of variables, and what to do in their place. The first match counts."""
_NO_SETTING: Final = re.compile(
    r"\w+_(HOME|PREFIX|VERSION|(BASE|BIN|CONF|VOLUME)_DIR|CONF|HEAP_SIZE|OPTS|SERVICE_(HOST|PORT\w*)|PORT_\d+_\w+)"
    r"|ZOO(KEEPER)?_((LOG|DAEMON_)\w*|USER|CLIENT_(USER|PASSWORD)|CONNECT|HOSTS?|URL)"
)
"""Matches variables that are not server settings: they describe an installation, a JVM, a client or a Kubernetes
service.
"""
_LINK: Final = "tcp://"
"""Kubernetes gives NAME_PORT such a value for each service."""
_OFF_BY_DEFAULT: Final = re.compile(r"ZOO_(ENABLE_(QUORUM_)?AUTH|TLS_\w+_ENABLE)|ZOOKEEPER_SASL_ENABLED")
_SECURITY_KEYS: Final = {
    "ZOO_ENABLE_AUTH": JAAS_FILE,
    "ZOO_ENABLE_QUORUM_AUTH": "quorum.auth.serverRequireSasl",
    "ZOO_TLS_CLIENT_ENABLE": "secureClientPort",
    "ZOO_TLS_QUORUM_ENABLE": "sslQuorum",
    "ZOOKEEPER_SASL_ENABLED": JAAS_FILE,
    "ZOOKEEPER_SECURE_CLIENT_PORT": "secureClientPort",
    "ZOOKEEPER_SSL_QUORUM": "sslQuorum",
    "ZOOKEEPER_REQUIRE_CLIENT_AUTH_SCHEME": "requireClientAuthScheme",
    "ZOOKEEPER_SESSION_REQUIRE_CLIENT_SASL_AUTH": "sessionRequireClientSASLAuth",
    "ZOOKEEPER_ENFORCE_AUTH_ENABLED": "enforce.auth.enabled",
    "ZOOKEEPER_QUORUM_AUTH_ENABLE_SASL": "quorum.auth.enableSasl",
    "ZOOKEEPER_QUORUM_AUTH_SERVER_REQUIRE_SASL": "quorum.auth.serverRequireSasl",
}
"""The variables of other images that enable a security feature, each with the equivalent key of zoo.cfg."""


def requested_by_images(environment: Mapping[str, str]) -> Iterator[Requested]:
    """Yields the protections that the variables turn on, and the keys in ZOO_CFG_EXTRA."""
    for name, key in _SECURITY_KEYS.items():
        if _is_setting(name, value := environment.get(name, "").strip()):
            yield Requested("the environment", name, key, value, is_own=True)
    for entry in environment.get("ZOO_CFG_EXTRA", "").split():
        key, _, value = entry.strip("\"'").partition("=")
        yield Requested(
            "ZOO_CFG_EXTRA", key, key.removeprefix("zookeeper."), value, is_own=True, reaches_server=True
        )


def unused_image_variables(environment: Mapping[str, str]) -> list[SettingProblem]:
    """Returns a warning for each variable that would configure an Apache ZooKeeper image."""
    warnings = []
    for name, value in sorted(environment.items()):
        remedy = reason(_REMEDIES, name)
        if remedy is not None and _is_setting(name, value.strip()):
            why = f"it is ignored: only container images of Apache's server read it. {remedy}, and unset the variable"
            warnings.append(
                SettingProblem(origin="the environment", key=name[:200], why=why, is_warning=True)
            )
    return warnings


def _is_setting(name: str, value: str) -> bool:
    if not value or value.startswith(_LINK) or _NO_SETTING.fullmatch(name):
        return False
    return not (_OFF_BY_DEFAULT.fullmatch(name) and value.lower() in ("no", "false", "0"))
