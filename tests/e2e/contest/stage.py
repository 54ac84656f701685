"""Three members, ours or Apache's, with a proxy on each link between them and on each link of a contender."""

import contextlib
import pathlib
import random
from collections.abc import Iterable, Iterator
from typing import Final

import trio

from quorate.local.ensemble import party_of
from quorate.local.proxy import Network, Party, Rule
from quorate.network.background import background_tasks
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.testing.isolation import in_thread
from tests.e2e.contest.contender import HEAVY, KINDS
from tests.rigs import zookeeper_servers

MEMBERS: Final = ("1", "2", "3")
SERVERS: Final = {"quorate": zookeeper_servers.quorate, "apache": zookeeper_servers.apache}


class Links:
    """The proxies, which run in a thread. A party is a member's id, or the kind of a contender."""

    def __init__(self, nursery: trio.Nursery, token: trio.lowlevel.TrioToken, ports: HeldPorts) -> None:
        self._nursery = nursery
        self._token = token
        self._ports = ports
        self._networks: list[Network] = []
        self.proxy_ports: dict[str, list[int]] = {}
        """The ports of all proxies in front of each member."""
        self.election_ports: list[int] = []
        """The election ports of Apache's servers, which elect no leader after these connections were forgotten."""

    def free_port(self) -> int:
        return self._ports.reserve(random.Random())

    def proxies(self, caller: str | None, real_ports: dict[str, int]) -> dict[str, int]:
        """Returns the ports at which `caller` reaches these members. None: each caller names itself, as ours do."""
        network = Network(random.Random(), party_of if caller is None else lambda _: Party(caller))
        self._networks.append(network)
        ports = {member: self.free_port() for member in real_ports}
        for member, port in ports.items():
            self.proxy_ports.setdefault(member, []).append(port)
            arguments = (network.serve, Party(member), port, real_ports[member])
            trio.from_thread.run(self._nursery.start, *arguments, trio_token=self._token)
        return ports

    def cut(self, senders: Iterable[str], receivers: Iterable[str], rule: Rule) -> None:
        """Cuts this direction only."""
        ends = ([Party(name) for name in senders], [Party(name) for name in receivers])
        for network in self._networks:
            trio.from_thread.run_sync(network.set, *ends, rule, trio_token=self._token)

    def reset(self, party: str) -> None:
        for network in self._networks:
            trio.from_thread.run_sync(network.reset, [Party(party)], trio_token=self._token)

    def heal(self) -> None:
        for network in self._networks:
            trio.from_thread.run_sync(network.heal, trio_token=self._token)


@contextlib.contextmanager
def running_links() -> Iterator[Links]:
    with HeldPorts() as ports, in_thread(background_tasks()) as (nursery, token):
        yield Links(nursery, token, ports)


class Stage:
    def __init__(self, members: list[zookeeper_servers.Server], links: Links) -> None:
        self.members: Final = dict(zip(MEMBERS, members, strict=True))
        self.links: Final = links
        self.direct_hosts: Final = ",".join(member.address for member in members)
        client_ports = {name: member.port for name, member in self.members.items()}
        self.hosts: Final = {
            kind: ",".join(f"{LOOPBACK}:{port}" for port in links.proxies(kind, client_ports).values())
            for kind in (*KINDS, HEAVY)
        }
        """The connect string of each contender."""
        self.hosts[HEAVY] = self.hosts[HEAVY].replace(LOOPBACK, "localhost")


@contextlib.contextmanager
def staged(directory: pathlib.Path, server: str, session_s: float) -> Iterator[Stage]:
    """A tick is half a session. That is the longest that Apache allows, and leaves a holder the least time."""
    timing = {"tickTime": round(session_s * 500), "initLimit": 5, "syncLimit": 2, "maxClientCnxns": 0}
    with running_links() as links:
        peers = _apache_peers(links) if server == "apache" else _quorate_peers(links)
        with zookeeper_servers.ensemble(
            directory, SERVERS[server], lambda id: timing | peers[str(id)]
        ) as members:
            yield Stage(members, links)


def _quorate_peers(links: Links) -> dict[str, dict[str, object]]:
    """Returns each member's keys. All share one set of voters, which has the addresses of the proxies."""
    hidden = {member: links.free_port() for member in MEMBERS}
    lines = {
        f"server.{member}": f"{LOOPBACK}:{port}:{links.free_port()}"
        for member, port in links.proxies(None, hidden).items()
    }
    return {
        member: {**lines, "quorate.quorum.listen.address": f"{LOOPBACK}:{hidden[member]}"}
        for member in MEMBERS
    }


def _apache_peers(links: Links) -> dict[str, dict[str, object]]:
    """Returns each member's keys, with proxies of its own for the others.

    Votes pass no proxy, because a member calls back at the address on which the caller listens.
    """
    real = {member: links.free_port() for member in MEMBERS}
    for_votes = {member: links.free_port() for member in MEMBERS}
    links.election_ports += for_votes.values()
    keys: dict[str, dict[str, object]] = {}
    for caller in MEMBERS:
        ports = real | links.proxies(caller, {member: real[member] for member in MEMBERS if member != caller})
        keys[caller] = {
            f"server.{member}": f"{LOOPBACK}:{ports[member]}:{for_votes[member]}" for member in MEMBERS
        }
    return keys
