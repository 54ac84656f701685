"""The keys of `--command-config FILE` for commands that use a ZooKeeper ensemble: Kafka's `zookeeper.` keys.

The file may be a broker's own: all other keys are ignored. An unknown `zookeeper.` key gets a warning,
unless it asks for security.
"""

import os
import pathlib

import attrs

from quorate.admin.errors import WrongUsage
from quorate.admin.reporting import Warn
from quorate.admin.timeouts import timeout_ms
from quorate.metadata.network.addresses import parse_server
from quorate.metadata.server.config import providers as config_providers
from quorate.metadata.server.config.files import read
from quorate.metadata.server.config.settings import InvalidSettings, Problem, Reader
from quorate.metadata.server.config.unused_keys import check_unknown
from quorate.metadata.zookeeper.connect_settings import IGNORED, KEYS, SECRET, SET_ACL, connect_settings
from quorate.metadata.zookeeper.interface import ConnectSettings

_PORT = 2181
"""The default port."""
_CONNECTION_TIMEOUT = "zookeeper.connection.timeout.ms"
_NOT_USED = frozenset({"zookeeper.connect", "zookeeper.metadata.migration.enable"})
"""Keys that the command line replaces, or that apply only to brokers."""
_KNOWN = KEYS | IGNORED | _NOT_USED
_UNSUPPORTED = frozenset(
    f"zookeeper.ssl.{name}" for name in ("cipher.suites", "crl.enable", "enabled.protocols", "ocsp.enable")
)
_PROTECTIVE = frozenset({SET_ACL, *_UNSUPPORTED, *(key for key in KEYS if key.startswith("zookeeper.ssl."))})


def load_zookeeper_settings(
    hosts: str, path: pathlib.Path | None, timeout_s: float | None = None, *, warn: Warn
) -> ConnectSettings:
    """The settings of the file, if there is one. `timeout_s` takes precedence over the file's timeout.

    Raises:
        InvalidSettings: lists all errors in the file.
    """
    if path is None:
        return ConnectSettings(hosts=hosts, connect_timeout_ms=timeout_ms(timeout_s, None))
    raw = config_providers.resolved(read(path), os.environ).cleaned(lambda key: key in KEYS - SECRET)
    warn(str(one) for one in config_providers.unresolved(raw) if one.key in KEYS)
    texts = {key: text.value.strip() for key, text in raw.texts.items()}
    reader = Reader(raw)
    problems: list[Problem] = []

    def reject(key: str, why: str) -> None:
        if key == SET_ACL:
            return  # most commands create nothing, and a broker's own file may have its login elsewhere
        if any(one.key == key for one in problems):
            return
        value = "[hidden]" if key in SECRET and key in texts else texts.get(key)
        problems.append(Problem(origin=str(path), key=key, value=value, why=why))

    for key in texts:
        if key in _UNSUPPORTED and key not in _KNOWN:
            if texts[key].lower() not in ("", "false"):
                reject(key, "Quorate does not support this setting of TLS; remove it")
        elif key.startswith(("zookeeper.", "quorate.zookeeper.")) and key not in _KNOWN:
            check_unknown(reader, key, _KNOWN | _UNSUPPORTED, _PROTECTIVE, "client of ZooKeeper")
    found = connect_settings(hosts, texts, reject, reader.warn)
    if problems or reader.problems:
        raise InvalidSettings([*reader.problems, *problems])
    warn(str(one) for one in reader.warnings if one not in raw.warnings)
    configured_ms = found.connect_timeout_ms if _CONNECTION_TIMEOUT in texts else None
    return attrs.evolve(found, connect_timeout_ms=timeout_ms(timeout_s, configured_ms))


def check_hosts(hosts: str) -> None:
    """Checks the form of a connection string.

    Raises:
        WrongUsage: it is not of the form HOST:PORT,…/CHROOT.
    """
    servers, slash, chroot = hosts.partition("/")
    try:
        for one in servers.split(","):
            _check_server(one)
    except ValueError as error:
        raise WrongUsage("Invalid --zookeeper.", where=hosts, why=str(error)) from None
    if slash and (not chroot or chroot.endswith("/") or "//" in chroot):
        raise WrongUsage("Invalid --zookeeper.", where=hosts, why="the chroot must be a path such as /kafka")


def _check_server(text: str) -> None:
    server = parse_server(text if ":" in text else f"{text}:{_PORT}")
    if "[" in text and ":" not in server.host:
        raise ValueError(f"{text} has {server.host} in brackets, which is not an IPv6 address")
