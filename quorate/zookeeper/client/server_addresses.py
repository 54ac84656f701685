"""Resolves the host names of ZooKeeper servers for kazoo, and validates connect strings (shell).

kazoo itself looks up all names in turn before it connects again, so a slow resolver would cost the session.
"""

import random
from collections.abc import Sequence
from typing import Final

import trio

from quorate.metadata.configs.connect_string import ConnectString
from quorate.network.addresses import Address, parse_server
from quorate.network.lookups import BlockingLookups
from quorate.zookeeper.paths import why_invalid

_DEFAULT_PORT: Final = 2181
_DNS_TIMEOUT_MS: Final = 500
"""How long to wait for DNS. A name that takes longer is left to kazoo's next round through the servers."""
_LOOKUPS: Final = trio.lowlevel.RunVar[BlockingLookups]("lookups of ZooKeeper's servers")
"""The DNS lookups that an event loop's clients share, so a new client knows the addresses while DNS is down."""


class ServerAddresses:
    """Resolves server names for kazoo. Create it in the event loop; `expand` runs in kazoo's thread, independently."""

    def __init__(self) -> None:
        self._lookups = _LOOKUPS.get(BlockingLookups())
        _LOOKUPS.set(self._lookups)
        self.problems: list[str] = []
        """A line for each name that had no address in the latest round."""

    def expand(self, servers: Sequence[tuple[str, int]]) -> list[tuple[str, str, int]]:
        """The name, IP address and port of each server. The order is random, to spread the clients."""
        addresses = [Address(host.strip(), port) for host, port in servers]
        lookups = self._lookups.addresses_of_all(addresses, _DNS_TIMEOUT_MS)
        self.problems = [
            f"{name.host}: {lookup.problem}" for name, lookup in lookups.items() if not lookup.results
        ]
        resolved = [
            (name.host, address.host, address.port)
            for name, lookup in lookups.items()
            for address in lookup.results
        ]
        random.shuffle(resolved)
        return resolved


def why_invalid_hosts(hosts: str) -> str | None:
    """Returns why a connect string is invalid, or None if it has the form HOST:PORT,…/CHROOT."""
    servers, chroot = ConnectString.parse(hosts)
    if not servers:
        return "it names no server; write HOST:PORT, such as localhost:2181"
    for text in servers:
        has_port = ":" in text and not text.endswith("]")
        try:
            server = parse_server(text if has_port else f"{text}:{_DEFAULT_PORT}")
        except ValueError as error:
            return str(error)
        if "[" in text and ":" not in server.host:
            return f"{text} has {server.host} in brackets, which is not an IPv6 address"
    if "//" in hosts or (chroot and hosts.endswith("/")):
        return "the chroot must be a path such as /kafka"
    why = why_invalid(chroot or "/")
    return None if why is None else f"the chroot is invalid: {why}"
