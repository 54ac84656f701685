"""Reads the `admin.*` keys of zoo.cfg, which configure the AdminServer, ZooKeeper's HTTP status endpoint (shell).

Apache ZooKeeper opens that port by default, and earlier releases of Quorate ignored these keys. So the port opens only
if a key asks for it, and no value stops the start: whatever is wrong leaves the port closed, with a warning.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from quorate.ensemble.config.key_reader import KeyReader
from quorate.ensemble.config.member_config import AdminSettings
from quorate.ensemble.config.values import parse_host, parse_number, parse_switch
from quorate.network.addresses import Address

ENABLE: Final = "admin.enableServer"
PORT: Final = "admin.serverPort"
_DEFAULT_PORT: Final = 8080
STAYS_CLOSED: Final = "the AdminServer stays closed"


def read_admin_server(keys: KeyReader) -> AdminSettings | None:
    """Returns the settings of the AdminServer, or None if it stays closed."""
    invalid_keys = []

    def on_error(key: str, why: str) -> None:
        invalid_keys.append(key)
        keys.warn(key, f"{STAYS_CLOSED}. {why.removesuffix('.')}")

    def read(key: str, parse: Callable[[str], object], default: object) -> Any:
        return keys.read(key, parse, default, on_error)

    if not read(ENABLE, parse_switch, keys.is_given(PORT)):
        return None
    host = read("admin.serverAddress", parse_host, "")
    port = read(PORT, partial(parse_number, lowest=0, highest=65535), _DEFAULT_PORT)
    command_url = read("admin.commandURL", _parse_url, "/commands")
    for key in ("admin.forceHttps", "admin.needClientAuth"):
        if read(key, parse_switch, default=False):
            on_error(key, "It has no TLS")
    if invalid_keys:
        return None
    return AdminSettings(address=Address(host, port), command_url=command_url)


def _parse_url(value: str) -> str:
    if not value.startswith("/"):
        raise ValueError("It must begin with /")
    return value
