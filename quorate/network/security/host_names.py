"""Checks that a certificate names a host, as Java or ZooKeeper does (pure; RFC 2818).

OpenSSL's check rejects names that Kafka clients accept: `kafka-*.example.com`, `*.kafka`, a host with a final dot.
Certificates are in the form of `getpeercert`.
"""

import fnmatch
import ipaddress
import re
import unicodedata
from collections.abc import Mapping
from typing import Any, Final

_MAX_NAMES_SHOWN: Final = 5
_LABEL: Final = re.compile(r"(?!-)[a-z0-9*-]{1,63}(?<!-)")
_NUMERIC: Final = re.compile(r"[0-9.]*")
"""Matches hosts that Java treats as IP addresses, such as `127.1`."""


def host_mismatch(certificate: Mapping[str, Any], host: str, *, as_zookeeper: bool = False) -> str | None:
    """Why a certificate is not valid for a host; None: it is.

    An address must be among its IP addresses. A name must match a DNS name, or the last common name if there is none.
    For ZooKeeper, an IP address rules out the common name too.
    """
    alternatives = certificate.get("subjectAltName", ())
    addresses = [value.strip() for kind, value in alternatives if kind == "IP Address"]
    names = [value for kind, value in alternatives if kind == "DNS"]
    candidates = [name for name in names if name.isascii()]
    if not names and not (as_zookeeper and addresses):
        names = candidates = _common_name(certificate)
    matches, bare = _matches_in_zookeeper if as_zookeeper else _matches, host.removesuffix(".")
    if (address := _address(host)) is not None:
        if address in map(_address, addresses):
            return None
    elif not _NUMERIC.fullmatch(host) and any(matches(bare, name) for name in candidates):
        return None
    valid_for = [*(f"DNS:{name}" for name in names), *(f"IP:{ip}" for ip in addresses)]
    shown = ", ".join(
        [*valid_for[:_MAX_NAMES_SHOWN], *(["..."] if len(valid_for) > _MAX_NAMES_SHOWN else [])]
    )
    why = f"its certificate is not valid for the host {host!r}, but for {shown or 'no host'!r}"
    return why + ("; as in Java, a host name has no _" if "_" in host and not as_zookeeper else "")


def caller_mismatch(certificate: Mapping[str, Any], address: str, name: str | None) -> str | None:
    """Returns why ZooKeeper would reject a member that connects from `address`, or None if it would accept it.

    `name` is the reverse DNS name of the address.
    """
    why = host_mismatch(certificate, address, as_zookeeper=True)
    return why if why is None or name is None else host_mismatch(certificate, name, as_zookeeper=True)


def _common_name(certificate: Mapping[str, Any]) -> list[str]:
    """Returns the subject's most specific common name, or none if that part of the subject has two."""
    parts = (
        [value for kind, value in part if kind == "commonName"]
        for part in certificate.get("subject", ())[::-1]
    )
    names = next(filter(None, parts), [])
    return names if len(names) == 1 and unicodedata.is_normalized("NFKC", names[0]) else []


def _address(text: str) -> bytes | None:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        return None
    return (getattr(address, "ipv4_mapped", None) or address).packed


def _matches(host: str, name: str) -> bool:
    """Matches a host to a certificate's name by Java's rules.

    A `*` stands for any part of the first of several labels, but not for a part of its Punycode.
    """
    labels, patterns = _labels(host), _labels(name)
    if not labels or not patterns or labels[1:] != patterns[1:] or "*" in patterns[-1] or "*" in host:
        return False
    label, pattern = labels[0], patterns[0]
    return pattern in ("*", label) if label.startswith("xn--") else fnmatch.fnmatchcase(label, pattern)


def _labels(name: str) -> list[str]:
    """Splits a host name into lowercase IDNA labels. Returns an empty list if it is not a host name."""
    try:
        labels = name.encode("idna").decode().lower().split(".")
    except UnicodeError:
        return []
    return labels if all(map(_LABEL.fullmatch, labels)) else []


def _matches_in_zookeeper(host: str, name: str) -> bool:
    """Matches a host to a certificate's name as ZooKeeper does: the first `*` stands for any text without a dot."""
    before, star, after = name.partition("*")
    if not star:
        return name.isascii() and host.lower() == name.lower()
    return re.fullmatch(f"{re.escape(before)}[^.]*{re.escape(after)}", host.lower()) is not None
