"""Drops packets with nftables, inside a namespace of `namespaces.py`: outages, silent hosts, forgotten connections.

A killed process refuses connections, and a proxy that discards bytes still acknowledges them and answers keepalive
probes. Only dropped packets show what real networks cause: hanging connects, and TCP's exponential backoff.
"""

import collections
import contextlib
import itertools
import os
import pathlib
import statistics
import subprocess
from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple

from tests.rigs.namespaces import is_in_own_namespace

OUTAGE: Final = "outage"
FORGOTTEN: Final = "forgotten-connections"
POWER_LOSS: Final = "power-loss"
SILENT_FAULTS: Final = (OUTAGE, FORGOTTEN, POWER_LOSS)
"""What the fault runs call `Firewall.dropping`, `Firewall.forget`, and a kill within `Firewall.silencing`."""
OUTAGE_FACTOR: Final = 3
"""An outage lasts so many times as long as a run's other faults, so that TCP's backoff exceeds `_AIM_S`."""

_AIM_S: Final = 5.0
_LISTENING: Final = "0A"
# A new connection may reuse forgotten ports.
_RULES: Final = """
table inet faults
delete table inet faults
table inet faults {
    set silent_input { type inet_service; flags interval; }
    set silent_output { type inet_service; flags interval; }
    set forgotten { type inet_service . inet_service; flags dynamic; size 1000000; }
    set cut { type mark . inet_service; }
    chain input {
        type filter hook input priority 0;
        meta mark . tcp dport @cut drop
        tcp dport @silent_input drop
        tcp sport @silent_input drop
        tcp flags & syn == syn delete @forgotten { tcp sport . tcp dport }
        tcp sport . tcp dport @forgotten drop
    }
    chain output {
        type filter hook output priority 0;
        tcp dport @silent_output drop
        tcp sport @silent_output drop
    }
}
"""


class Firewall:
    """The firewall of this process's namespace. A new one passes all packets."""

    def __init__(self) -> None:
        _nft(_RULES)
        self._hooks = itertools.cycle(("input", "output"))
        self._cuts = collections.Counter[str]()

    @contextlib.contextmanager
    def dropping(self, ports: Collection[int] | None = None, *, hook: str | None = None) -> Iterator[None]:
        """Drops all packets from and to these ports, or all ports, within the block. Connections can survive it.

        The hook "input" loses them in the network. With "output", the sender's kernel keeps the data as unsent.
        By default, successive outages alternate between the two.
        """
        name = f"silent_{hook or next(self._hooks)}"
        elements = "1-65535" if ports is None else ", ".join(map(str, ports))
        _change_set("add", name, elements)
        try:
            yield
        finally:
            _change_set("delete", name, elements)

    @contextlib.contextmanager
    def cutting(self, marks: Collection[int], ports: Collection[int]) -> Iterator[None]:
        """Drops what sockets with these marks (SO_MARK) send to these ports, within the block. Cuts may overlap."""
        links = collections.Counter(f"{mark} . {port}" for mark in marks for port in ports)
        _change_set("add", "cut", ", ".join(links.keys() - self._cuts.keys()))
        self._cuts += links
        try:
            yield
        finally:
            self._cuts -= links
            _change_set("delete", "cut", ", ".join(links.keys() - self._cuts.keys()))

    def forget(
        self, ports: Collection[int] | None = None, *, pid: int | None = None, spared: Collection[int] = ()
    ) -> int:
        """Drops the packets of existing connections for good, like a NAT that has lost its table. New ones pass.

        `ports` and `pid` select the connections with such an end, and the `spared` ports exclude them.
        Returns the number of connections.
        """
        pairs = {
            pair
            for socket in _sockets(pid)
            if socket.state != _LISTENING and (ports is None or socket.port in ports)
            if socket.port not in spared and socket.peer_port not in spared
            for pair in (f"{socket.port} . {socket.peer_port}", f"{socket.peer_port} . {socket.port}")
        }
        _change_set("add", "forgotten", ", ".join(pairs))
        return len(pairs) // 2

    @contextlib.contextmanager
    def silencing(self, pid: int, proxy_ports: Collection[int] = ()) -> Iterator[None]:
        """Makes a process that the block kills look like a host without power: no peer gets a reset or a refusal."""
        ports = {socket.port for socket in _sockets(pid) if socket.state == _LISTENING}
        with self.dropping({*ports, *proxy_ports}, hook="input"):
            self.forget(pid=pid)
            self.forget(proxy_ports)
            yield


class Recoveries:
    """The seconds until a new write was acknowledged after each silent fault.

    They count from the end of an outage, and from the start of the other faults, which a majority must outlive.
    """

    def __init__(self) -> None:
        self.seconds: dict[str, list[float]] = {}

    def add(self, fault: str, seconds: float) -> str:
        """Records a recovery, and returns a line about it."""
        self.seconds.setdefault(fault, []).append(seconds)
        return f"  writes resumed after {seconds:.1f} s, at a load average of {os.getloadavg()[0]:.1f}"

    def lines(self) -> list[str]:
        return [
            f"writes resumed after {fault}: median {statistics.median(times):.1f} s, longest {max(times):.1f} s, "
            f"{sum(seconds <= _AIM_S for seconds in times)} of {len(times)} within {_AIM_S:g} s"
            for fault, times in sorted(self.seconds.items())
        ] or ["no packets were dropped"]


def redirect(mark: int, ports: Mapping[int, int]) -> None:
    """Sends the connections with this mark (SO_MARK) to other ports. It replaces earlier redirections."""
    rules = "".join(f"meta mark {mark} tcp dport {port} redirect to :{to}; " for port, to in ports.items())
    chain = f"chain output {{ type nat hook output priority -100; {rules}}}"
    _nft(f"table ip redirects\ndelete table ip redirects\ntable ip redirects {{ {chain}; }}\n")


def firewall_if_possible() -> Firewall | None:
    return Firewall() if is_in_own_namespace() else None


class _Socket(NamedTuple):
    port: int
    peer_port: int
    state: str


def _sockets(pid: int | None) -> Iterator[_Socket]:
    """Yields the TCP sockets of a process, or of the whole namespace. Java's are listed under IPv6."""
    open_files = set()
    for link in () if pid is None else pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            open_files.add(os.readlink(link))
    for table in pathlib.Path("/proc/self/net").glob("tcp*"):
        for line in table.read_text().splitlines()[1:]:
            _, local, peer, state, *_, inode = line.split()[:10]
            if pid is None or f"socket:[{inode}]" in open_files:
                yield _Socket(int(local[-4:], 16), int(peer[-4:], 16), state)


def _change_set(verb: str, name: str, elements: str) -> None:
    if elements:
        _nft(f"{verb} element inet faults {name} {{ {elements} }}\n")


def _nft(script: str) -> None:
    if not is_in_own_namespace():
        raise RuntimeError("A firewall needs a namespace of its own; use tests.rigs.namespaces.")
    subprocess.run(["nft", "-f", "-"], input=script, text=True, check=True)
