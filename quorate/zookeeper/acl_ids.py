"""Validates and matches the ids of each ACL scheme, by the rules of ZooKeeper's authentication providers (pure)."""

import ipaddress
import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from quorate.metadata.memo import Memo, by_key_length
from quorate.zookeeper.java_text import number

_IPV6_GROUPS: Final = 8
_KERBEROS_NAME: Final = re.compile(r"[^@]*+|[^/@]*+(/[^/@]*+)?@[^/@]*+")
_KEYWORD: Final = (
    r"CN|C|L|ST?|OU?|T|IP|STREET|DC|DNQ(?:UALIFIER)?|SURNAME|GIVENNAME|INITIALS|GENERATION|EMAIL(?:ADDRESS)?|UID"
    r"|SERIALNUMBER|(?:OID\.)?[0-9]++(?:\.[0-9]++)+"
)
_ATTRIBUTE: Final = rf"""\s*+(?:{_KEYWORD})\s*+=\s*+(?>"(?:[^"\\]++|\\.)*"\s*+|(?:[^,;+"<>\\]++|\\.)*)"""
_SUBJECT: Final = re.compile(rf"(?:{_ATTRIBUTE}(?:[,;+]{_ATTRIBUTE})*)?", re.IGNORECASE | re.DOTALL)
"""The outline of what Java's X500Principal takes. Escapes and hexadecimal values are not examined."""


class _Network(NamedTuple):
    address: bytes
    bits: int


def is_in_network(host: str, network: str) -> bool:
    """Whether the host is in `network`, which is an address with or without `/BITS`."""
    client, subnet = _STORED_NETWORKS[host], _STORED_NETWORKS[network]
    if client is None or subnet is None or len(client.address) != len(subnet.address):
        return False
    shift = client.bits - subnet.bits
    return int.from_bytes(client.address) >> shift == int.from_bytes(subnet.address) >> shift


def java_host_address(host: str) -> str:
    """Formats a host address as Java does, with all groups of an IPv6 address written out."""
    bare, percent, zone = host.partition("%")
    address = _ipv6(bare) if ":" in bare else None
    if address is None:
        return host
    return ":".join(group.lstrip("0") or "0" for group in address.hex(":", 2).split(":")) + percent + zone


def _network(text: str, parse: Callable[[str], bytes | None]) -> _Network | None:
    host, slash, given_bits = text.partition("/")
    address = parse(host)
    if address is None:
        return None
    bits = number(given_bits) if slash else 8 * len(address)
    return _Network(address, bits) if bits is not None and 0 <= bits <= 8 * len(address) else None


def _address(text: str) -> bytes | None:
    return _ipv6(text) if ":" in text else _ipv4(text)


def _stored_address(text: str) -> bytes | None:
    """Parses an address in a stored ACL. It may have a zone or an IPv4 suffix, which release 0.2.0 accepted."""
    try:
        return _address(text) or ipaddress.ip_address(text).packed
    except ValueError:
        return None


def _ipv4(text: str) -> bytes | None:
    parts = [number(part) for part in text.split(".", 4)]
    valid = [octet for octet in parts if octet is not None and 0 <= octet <= 255]
    return bytes(valid) if len(valid) == len(parts) == 4 else None


def _ipv6(text: str) -> bytes | None:
    before, gap, after = text.partition("::")
    head, tail = (half.split(":", _IPV6_GROUPS) if half else [] for half in (before, after))
    missing = _IPV6_GROUPS - len(head) - len(tail)
    if missing < 0 or bool(missing) != bool(gap):
        return None
    groups = [number(group, 16) if len(group) <= 4 else None for group in (*head, *["0"] * missing, *tail)]
    valid = [(group & 0xFFFF).to_bytes(2) for group in groups if group is not None]
    return b"".join(valid) if len(valid) == _IPV6_GROUPS else None


_STORED_NETWORKS: Final = Memo[str, _Network | None](
    lambda text: _network(text, _stored_address), by_key_length
)
"""A cache of parsed networks, because every access to a znode may check each network in its ACL."""
_NEW_NETWORKS: Final = Memo[str, _Network | None](lambda text: _network(text, _address), by_key_length)

IS_VALID: Final[Mapping[str, Callable[[str], bool]]] = {
    "digest": lambda text: text.rstrip(":").count(":") == 1,  # Java's split drops empty parts at the end
    "ip": lambda text: _NEW_NETWORKS[text] is not None,
    "sasl": lambda text: _KERBEROS_NAME.fullmatch(text) is not None,
    "x509": lambda text: _SUBJECT.fullmatch(text) is not None,
}
"""For each scheme, a function that checks whether a new ACL may have an id."""
