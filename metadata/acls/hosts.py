"""Parses the hosts of ACLs, and matches them with client addresses (KIP-1276) (pure).

A host is `*`, an address or a network. Any other text matches no client.

Networks are not scanned: the client's network is looked up for each prefix length. `AclIndex` caches the result for
each client until ACLs with such hosts change.
"""

import re
from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import ClassVar, Final

import attrs
from immutables import Map

from quorate.metadata.acls.permissions import WILDCARD, Acl, Permission

type ParsedHost = IPv4Address | IPv6Address | tuple[int, int, int]
"""An address, or a network: (4 or 6, length of the prefix, the prefix)."""

_PREFIX_LENGTH: Final = re.compile(r"[0-9]{1,3}")
_LEADING_ZEROS: Final = re.compile(r"\b0+(?=[0-9])")


def parse_host(host: str) -> ParsedHost | None:
    """Parses the host of an ACL; None if it is neither an address nor a network.

    A network may be named by any address in it. Hosts from Kafka's logs keep their meaning.
    """
    text, slash, length = host.partition("/")
    if not slash:
        return _parse_unmapped_ip(text)
    address = _parse_ip(text if ":" in text else _LEADING_ZEROS.sub("", text))
    if address is None or _is_mapped(address) or "%" in text:
        return None
    if not _PREFIX_LENGTH.fullmatch(length) or int(length) > address.max_prefixlen:
        return None
    return address.version, int(length), int(address) >> address.max_prefixlen - int(length)


def can_match_a_client(host: str) -> bool:
    """Whether an ACL with this host can match any client."""
    return host == WILDCARD or parse_host(host) is not None


def java_spelling(host: str) -> str:
    """Spells an address as Kafka up to 4.4 needs it in an ACL: `::1` is `0:0:0:0:0:0:0:1`. Other hosts are kept."""
    text, percent, scope = host.partition("%")
    address = parse_host(text)
    if isinstance(address, IPv6Address):
        return ":".join(group.lstrip("0") or "0" for group in address.exploded.split(":")) + percent + scope
    return str(address) if isinstance(address, IPv4Address) and ":" in host else host


def hosts_overlap(host: str, other: str) -> bool:
    """Whether some client can match both hosts."""
    if host == other or WILDCARD in (host, other):
        return True
    first, second = _network(host), _network(other)
    if first is None or second is None or first[0] != second[0]:
        return False
    length = min(first[1], second[1])
    return first[2] >> first[1] - length == second[2] >> second[1] - length


def _network(host: str) -> tuple[int, int, int] | None:
    parsed = parse_host(host)
    if parsed is None or isinstance(parsed, tuple):
        return parsed
    return parsed.version, parsed.max_prefixlen, int(parsed)


def sample_addresses(hosts: Iterable[str]) -> list[str]:
    """Returns an address for each combination of these hosts that a client can match.

    The hosts cut the addresses into ranges, and these are the first addresses of the ranges.
    """
    starts = {(4, 0), (6, 0)}
    for version, length, prefix in filter(None, map(_network, hosts)):
        bits = 32 if version == 4 else 128
        starts |= {(version, (number << bits - length) % 2**bits) for number in (prefix, prefix + 1)}
    return [
        str(IPv4Address(start) if version == 4 else IPv6Address(start)) for version, start in sorted(starts)
    ]


def unmatched_host_warnings(acls: Iterable[Acl], at_most: int = 10) -> Iterator[str]:
    """Yields warnings about ACLs whose host matches no client. `at_most` limits the hosts listed in one warning."""
    hosts: dict[int, set[str]] = {Permission.DENY: set(), Permission.ALLOW: set()}
    for acl in acls:
        hosts.get(acl.permission_type, set()).add(acl.host)
    for permission, verb in ((Permission.DENY, "deny"), (Permission.ALLOW, "allow")):
        unmatched_hosts = sorted(host for host in hosts[permission] if not can_match_a_client(host))
        if unmatched_hosts:
            more = f" and {len(unmatched_hosts) - at_most} more" if len(unmatched_hosts) > at_most else ""
            yield (
                f"ACLs {verb} nothing for the host {', '.join(map(repr, unmatched_hosts[:at_most]))}{more}: no client "
                f"has such an address. Remove them, and add them for an address, a network or {WILDCARD}"
            )


@attrs.frozen(eq=False)
class HostIndex:
    """Indexes the ACL hosts that a string comparison with a client's address would miss: networks and IPv6
    addresses.
    """

    EMPTY: ClassVar[HostIndex]

    _hosts: Map[ParsedHost, Map[str, int]] = attrs.field(repr=False)
    """The number of ACLs for each host text."""

    def changed(self, removed: Iterable[Acl], added: Iterable[Acl]) -> HostIndex:
        """Returns the index after a change, or the same object if the change does not affect it."""
        hosts = self._hosts
        for acls, increment in ((removed, -1), (added, 1)):
            for acl in acls:
                parsed = parse_host(acl.host) if "/" in acl.host or ":" in acl.host else None
                if parsed is not None:
                    hosts = _adjust_count(hosts, parsed, acl.host, increment)
        return self if hosts is self._hosts else HostIndex(hosts)

    def matching(self, client: str) -> tuple[str, ...]:
        """The hosts in ACLs that match a client address, except `*`."""
        address = _parse_unmapped_ip(client)
        if address is None:
            return (client,)
        matching_hosts = [client, str(address)]
        for parsed in _enclosing_networks(address) if self._hosts else ():
            matching_hosts += sorted(self._hosts.get(parsed, ()))
        return tuple(dict.fromkeys(matching_hosts))


HostIndex.EMPTY = HostIndex(Map())


def _enclosing_networks(address: IPv4Address | IPv6Address) -> Iterator[ParsedHost]:
    yield address
    version, bits, number = address.version, address.max_prefixlen, int(address)
    for length in range(bits, -1, -1):
        yield version, length, number >> bits - length


def _adjust_count(
    hosts: Map[ParsedHost, Map[str, int]], parsed: ParsedHost, host: str, increment: int
) -> Map[ParsedHost, Map[str, int]]:
    counts = hosts.get(parsed, Map())
    count = counts.get(host, 0) + increment
    counts = counts.set(host, count) if count else counts.delete(host)
    return hosts.set(parsed, counts) if counts else hosts.delete(parsed)


def _parse_unmapped_ip(text: str) -> IPv4Address | IPv6Address | None:
    """Parses an IP address. An IPv4-mapped IPv6 address from a dual-stack socket counts as IPv4."""
    address = _parse_ip(text)
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:
        return address.ipv4_mapped
    return address


def _parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(text)
    except ValueError:
        return None


def _is_mapped(address: IPv4Address | IPv6Address) -> bool:
    return isinstance(address, IPv6Address) and address.ipv4_mapped is not None
