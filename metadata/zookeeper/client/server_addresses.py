"""Looks up the servers of an ensemble for kazoo (shell).

kazoo itself looks up all names in turn before it connects again, so a slow resolver would cost the session.
"""

import random
from collections.abc import Sequence
from typing import Final

import trio

from quorate.metadata.network.addresses import Address, parse_server
from quorate.metadata.network.lookups import addresses_of_all, is_ip_address

_DEFAULT_PORT: Final = 2181
_PATIENCE_MS: Final = 500
"""A name that takes longer is left to kazoo's next round through the servers."""


class ServerAddresses:
    """It is created in the event loop, and kazoo's thread calls `expand`."""

    def __init__(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        self.problems: list[str] = []
        """A line for each name that had no address in the latest round."""

    def expand(self, servers: Sequence[tuple[str, int]]) -> list[tuple[str, str, int]]:
        """The name, IP address and port of each server. The order is random, to spread the clients."""
        addresses = [Address(host.strip(), port) for host, port in servers]
        if all(is_ip_address(one.host) for one in addresses):
            found = [(one.host, one.host, one.port) for one in addresses]
        else:
            found = self._look_up(addresses)
        random.shuffle(found)
        return found

    def _look_up(self, addresses: Sequence[Address]) -> list[tuple[str, str, int]]:
        try:
            answers = trio.from_thread.run(addresses_of_all, addresses, _PATIENCE_MS, trio_token=self._token)
        except (trio.RunFinishedError, trio.Cancelled):  # the process is ending
            return []
        self.problems = [
            f"{name.host}: {answer.problem}" for name, answer in answers.items() if not answer.found
        ]
        return [(name.host, one.host, one.port) for name, answer in answers.items() for one in answer.found]


def why_invalid_hosts(hosts: str) -> str | None:
    """Returns None if the text has the form HOST:PORT,…/CHROOT."""
    servers, slash, chroot = hosts.partition("/")
    for text in servers.split(","):
        try:
            server = parse_server(text if ":" in text else f"{text}:{_DEFAULT_PORT}")
        except ValueError as error:
            return str(error)
        if "[" in text and ":" not in server.host:
            return f"{text} has {server.host} in brackets, which is not an IPv6 address"
    if slash and (not chroot or chroot.endswith("/") or "//" in chroot):
        return "the chroot must be a path such as /kafka"
    return None
