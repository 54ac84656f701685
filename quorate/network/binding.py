"""Opens the listening sockets of every server (shell).

As in Java, a wildcard address accepts IPv4 and IPv6, however it is written. Each family has a socket of its own, so an
IPv4 client has its IPv4 address in ACLs, quotas and limits, and never a mapped one (::ffff:10.0.0.1).
"""

import errno
import ipaddress
import socket
from collections.abc import Sequence
from typing import Any, Final

import attrs
import structlog
import trio

from quorate.network.addresses import Address, is_wildcard
from quorate.network.keepalive import configure_keepalive
from quorate.network.lookups import is_ip_address

_MAX_BACKLOG: Final = 0xFFFF
_PORT_ATTEMPTS: Final = 20
_LOOKUP_TIMEOUT_S: Final = 30
_LOOKUP_PAUSE_S: Final = 2
_NOT_ON_THIS_MACHINE: Final = (errno.EAFNOSUPPORT, errno.EPROTONOSUPPORT, errno.EADDRNOTAVAIL)

_log = structlog.get_logger("network")


@attrs.frozen
class _Target:
    """One address to bind."""

    family: socket.AddressFamily
    address: tuple[Any, ...]
    is_implied: bool = False
    """Whether this is the wildcard address of the family that the configuration does not name."""


async def listen(
    bind_address: Address, *, backlog: int = _MAX_BACKLOG, one_family: bool = False
) -> list[trio.SocketListener]:
    """Listens on those addresses of the host that this machine has, all with the same port.

    `one_family`: 0.0.0.0 is IPv4 only and [::] is IPv6 only, because another listener has the same port.

    Raises:
        OSError: the host is unknown, this machine has none of its addresses, or the port cannot be used.
    """
    targets = await _targets(bind_address, one_family)
    for _ in range(_PORT_ATTEMPTS if bind_address.port == 0 else 0):
        try:
            return _listen_on_all(targets, 0, backlog, may_skip_implied=False)
        except OSError as error:  # the free port of the first address may be in use at the second
            if error.errno != errno.EADDRINUSE:
                raise
    return _listen_on_all(targets, bind_address.port, backlog, may_skip_implied=True)


def remedy_for(error: OSError, setting: str) -> str:
    """Returns advice for an error from `listen`. `setting` is the key or option that sets the address."""
    if isinstance(error, socket.gaierror) and error.errno == socket.EAI_AGAIN:
        return f"DNS gives no answer for the host name in {setting}; check the name servers and the name"
    if isinstance(error, socket.gaierror):
        return f"the host name does not resolve on this machine; correct {setting}"
    if error.errno in _NOT_ON_THIS_MACHINE:
        return f"this machine does not have that address; use one of its own, or 0.0.0.0, for {setting}"
    if error.errno == errno.EACCES:
        return f"this user may not use that port; choose one above 1023 for {setting}"
    if error.errno == errno.EADDRINUSE:
        return f"stop the program that uses the port, or change {setting}"
    return f"check {setting}"


def warn_if_only_loopback(bind_address: Address, sources: Sequence[trio.SocketListener], remedy: str) -> None:
    """Warns if a listener's host name resolves only to loopback addresses, which peers cannot reach.

    Debian's /etc/hosts maps a machine's own name to 127.0.1.1.
    """
    labels = bind_address.host.lower().split(".")
    if is_ip_address(bind_address.host) or "localhost" in labels:
        return
    bound = [source.socket.getsockname()[0] for source in sources]
    if all(ipaddress.ip_address(host).is_loopback for host in bound):
        _log.warning(
            "this name resolves to a loopback address here, so other machines cannot connect",
            address=str(bind_address),
            listens_on=", ".join(bound),
            what_to_do=f"correct the name in /etc/hosts, or {remedy}",
        )


async def _targets(bind_address: Address, one_family: bool) -> list[_Target]:
    if is_wildcard(bind_address.host):
        configured_family = socket.AF_INET6 if ":" in bind_address.host else socket.AF_INET
        targets = [
            _Target(family, (host, 0), is_implied=bool(bind_address.host) and family != configured_family)
            for family, host in ((socket.AF_INET, "0.0.0.0"), (socket.AF_INET6, "::"))
        ]
        return [target for target in targets if not (one_family and target.is_implied)]
    address_infos = await _look_up(bind_address.host)
    # A hosts file may list an address twice.
    return list(dict.fromkeys(_Target(family, address) for family, _, _, _, address in address_infos))


async def _look_up(host: str) -> Sequence[tuple[Any, ...]]:
    """Resolves a host. It retries temporary DNS failures, which are common while a machine or container starts."""
    deadline = trio.current_time() + _LOOKUP_TIMEOUT_S
    while True:
        try:
            return await trio.socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)
        except socket.gaierror as error:
            if error.errno != socket.EAI_AGAIN or trio.current_time() >= deadline:
                raise
        _log.warning("DNS gives no answer for a listener's host name; trying again", host=host)
        await trio.sleep(_LOOKUP_PAUSE_S)


def _listen_on_all(
    targets: list[_Target], port: int, backlog: int, *, may_skip_implied: bool
) -> list[trio.SocketListener]:
    sockets: list[socket.socket] = []
    skipped: list[OSError] = []
    for target in targets:
        try:
            sockets.append(_listening_socket(target, port, backlog))
        except OSError as error:
            is_shared = may_skip_implied and target.is_implied and error.errno == errno.EADDRINUSE
            if not is_shared and error.errno not in _NOT_ON_THIS_MACHINE:
                for sock in sockets:
                    sock.close()
                raise
            skipped.append(error)
        else:
            port = sockets[-1].getsockname()[1]
    if not sockets:
        raise skipped[-1]
    if any(error.errno == errno.EADDRINUSE for error in skipped):
        family = "IPv6" if sockets[0].family == socket.AF_INET else "IPv4"
        _log.warning("another program has this port in one address family", port=port, family=family)
    return [trio.SocketListener(trio.socket.from_stdlib_socket(sock)) for sock in sockets]


def _listening_socket(target: _Target, port: int, backlog: int) -> socket.socket:
    sock = socket.socket(target.family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        configure_keepalive(sock)
        if target.family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        sock.bind((target.address[0], port, *target.address[2:]))
        sock.listen(min(backlog, _MAX_BACKLOG))
    except OSError:
        sock.close()
        raise
    return sock
