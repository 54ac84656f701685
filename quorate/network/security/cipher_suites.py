"""The cipher suites that `ssl.cipher.suites` can enable, by Java's names (pure).

OpenSSL gets only the names of these tables, never a user's text, in which it would find operators and groups of suites.
"""

import re
from collections.abc import Mapping
from typing import Final

_CIPHERS: Final = {
    "AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "CHACHA20_POLY1305_SHA256": "CHACHA20-POLY1305",
    "AES_128_CBC_SHA": "AES128-SHA",
    "AES_256_CBC_SHA": "AES256-SHA",
    "AES_128_CBC_SHA256": "AES128-SHA256",
}
_OF_ECDHE: Final = _CIPHERS | {"AES_256_CBC_SHA384": "AES256-SHA384"}
_OF_DHE: Final = _CIPHERS | {"AES_256_CBC_SHA256": "AES256-SHA256"}

SUITES: Final[Mapping[str, Mapping[str, str]]] = {
    "TLSv1.2": {
        f"TLS_{exchange}_WITH_{in_java}": f"{exchange.replace('_', '-')}-{in_openssl}"
        for exchange, ciphers in (("ECDHE_ECDSA", _OF_ECDHE), ("ECDHE_RSA", _OF_ECDHE), ("DHE_RSA", _OF_DHE))
        for in_java, in_openssl in ciphers.items()
    },
    "TLSv1.3": {
        name: name
        for name in ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
    },
}
"""For each TLS version, OpenSSL's name of each suite by Java's name."""

_NEVER_NEGOTIATED: Final = re.compile(
    r"""TLS_EMPTY_RENEGOTIATION_INFO_SCSV
    | TLS_(RSA|DHE_DSS|ECDH_(RSA|ECDSA)|(EC)?DH_anon)_WITH_AES_(128|256)_(CBC|GCM)_SHA(256|384)?
    | (TLS|SSL)_(RSA|DHE_(RSA|DSS)|ECDHE?_(RSA|ECDSA)|(EC)?DH_anon)(_EXPORT)?
        _WITH_((3DES_EDE|DES|DES40)_CBC|RC4_(40|128)|NULL)_(MD5|SHA|SHA256)""",
    re.VERBOSE,
)
"""The other names that Java accepts: suites without forward secrecy or authentication, with DSA, or with a weak
cipher. Like the suites that `java.security` disables, they may be listed.
"""


def is_java_name(name: str) -> bool:
    return any(name in suites for suites in SUITES.values()) or _NEVER_NEGOTIATED.fullmatch(name) is not None


def is_for_listeners(name: str) -> bool:
    """Whether a server can negotiate a suite of `SUITES`. Python's has no parameters for DHE."""
    return not name.startswith("TLS_DHE_")
