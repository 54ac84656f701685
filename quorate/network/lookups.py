"""Runs forward and reverse DNS lookups in the background and caches their results, for trio tasks and for blocking
threads (shell). `address_cache.py` has the caching rules.

The system's resolver cannot be interrupted, and takes 5 s for each name server that is down. That is longer than the
timeout of a connection. So a lookup outlives the attempt that began it, and the next attempt uses its answer.
"""

import ipaddress
import socket
import threading
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio

from quorate.metadata import system
from quorate.network.address_cache import AddressCache, Answer
from quorate.network.addresses import Address

MAX_RUNNING: Final = 12
"""Lookups of each direction that run at once. Each holds one of trio's 40 threads, which snapshots need too."""
_NO_SUCH_NAME: Final = (socket.EAI_NONAME, socket.EAI_NODATA)


async def addresses_of(address: Address, patience_ms: int) -> Answer[Address]:
    """The IP addresses of a name, in the resolver's order. It waits for at most `patience_ms`."""
    if is_ip_address(address.host):
        await trio.lowlevel.checkpoint()
        return Answer(results=(address,), problem=None)
    return await _lookups_for_this_loop(_FORWARD, _resolve).ask(address, patience_ms)


async def addresses_of_all(addresses: Sequence[Address], patience_ms: int) -> dict[Address, Answer[Address]]:
    """Resolves several names concurrently, so that their delays do not add up."""
    answers: dict[Address, Answer[Address]] = {}

    async def ask(address: Address) -> None:
        answers[address] = await addresses_of(address, patience_ms)

    async with trio.open_nursery() as nursery:
        for address in addresses:
            nursery.start_soon(ask, address)
    return {address: answers[address] for address in addresses}


async def name_of(ip_address: str, patience_ms: int) -> Answer[str]:
    """The name of an address, by reverse DNS. It waits for at most `patience_ms`."""
    return await _lookups_for_this_loop(_REVERSE, _resolve_in_reverse).ask(ip_address, patience_ms)


def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


class _Lookups[Name, ResolvedAddress]:
    """The cached DNS lookups of one event loop, either forward or reverse."""

    def __init__(self, resolve: Callable[[Name], Awaitable[tuple[ResolvedAddress, ...]]]) -> None:
        self._resolve = resolve
        self._cache = AddressCache[Name, ResolvedAddress]()
        self._ended: dict[Name, trio.Event] = {}
        self._running = trio.CapacityLimiter(MAX_RUNNING)

    async def ask(self, name: Name, patience_ms: int) -> Answer[ResolvedAddress]:
        await trio.lowlevel.checkpoint()
        now_ms = round(trio.current_time() * 1000)
        if self._cache.begin(name, now_ms):
            self._ended[name] = trio.Event()
            trio.lowlevel.spawn_system_task(self._look_up, name)
        if wait_ms := self._cache.wait_ms(name, now_ms, patience_ms):
            with trio.move_on_after(wait_ms / 1000):
                await self._ended[name].wait()
        return self._cache.answer(name)

    async def _look_up(self, name: Name) -> None:
        try:
            async with self._running:
                resolved = await self._resolve(name)
        except Exception as error:  # noqa: BLE001  an invalid name or a lack of threads must not end the event loop
            _note_failure(self._cache, name, error)
        else:
            self._cache.on_found(name, resolved)
        self._ended.pop(name).set()


class BlockingLookups:
    """Cached DNS lookups for threads that must not depend on an event loop. Each lookup has a daemon thread."""

    def __init__(self) -> None:
        self._cache = AddressCache[Address, Address]()
        self._changed = threading.Condition()

    def addresses_of_all(self, names: Sequence[Address], patience_ms: int) -> dict[Address, Answer[Address]]:
        """Resolves several names concurrently, and blocks for at most `patience_ms`."""
        with self._changed:
            now_ms = round(system.elapsed_s() * 1000)
            end_ms = now_ms + patience_ms
            for name in names:
                if self._cache.begin(name, now_ms):
                    self._start(name)
            for name in names:
                while (wait_ms := self._cache.wait_ms(name, now_ms, end_ms - now_ms)) > 0:
                    self._changed.wait(wait_ms / 1000)
                    now_ms = round(system.elapsed_s() * 1000)
            return {name: self._cache.answer(name) for name in names}

    def _start(self, name: Address) -> None:
        if is_ip_address(name.host):
            self._cache.on_found(name, (name,))
            return
        try:
            threading.Thread(target=self._look_up, args=(name,), name="DNS lookup", daemon=True).start()
        except RuntimeError as error:  # Python is exiting, or has too many threads
            _note_failure(self._cache, name, error)

    def _look_up(self, name: Address) -> None:
        try:
            address_infos = socket.getaddrinfo(name.host, name.port, type=socket.SOCK_STREAM)
        except Exception as error:  # noqa: BLE001  otherwise the name would stay in flight for ever
            with self._changed:
                _note_failure(self._cache, name, error)
                self._changed.notify_all()
        else:
            with self._changed:
                self._cache.on_found(
                    name,
                    tuple(Address(_host_in(sockaddr), int(sockaddr[1])) for *_, sockaddr in address_infos),
                )
                self._changed.notify_all()


def _note_failure[Name, ResolvedAddress](
    cache: AddressCache[Name, ResolvedAddress], name: Name, error: Exception
) -> None:
    if isinstance(error, socket.gaierror) and error.errno in _NO_SUCH_NAME:
        cache.on_found(name, ())
    else:
        cache.on_failed(name, getattr(error, "strerror", None) or str(error))


_FORWARD: Final = trio.lowlevel.RunVar[_Lookups[Address, Address]]("lookups of names")
_REVERSE: Final = trio.lowlevel.RunVar[_Lookups[str, str]]("lookups of addresses")


def _lookups_for_this_loop[Name, ResolvedAddress](
    variable: trio.lowlevel.RunVar[_Lookups[Name, ResolvedAddress]],
    resolve: Callable[[Name], Awaitable[tuple[ResolvedAddress, ...]]],
) -> _Lookups[Name, ResolvedAddress]:
    try:
        return variable.get()
    except LookupError:
        variable.set(_Lookups(resolve))
        return variable.get()


async def _resolve(address: Address) -> tuple[Address, ...]:
    address_infos = await trio.socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
    return tuple(Address(_host_in(sockaddr), int(sockaddr[1])) for *_, sockaddr in address_infos)


def _host_in(sockaddr: tuple[object, ...]) -> str:
    """Returns the host of a socket address, with the interface that a link-local IPv6 address needs."""
    host = str(sockaddr[0])
    return f"{host}%{sockaddr[3]}" if len(sockaddr) > 3 and sockaddr[3] and "%" not in host else host


async def _resolve_in_reverse(ip_address: str) -> tuple[str, ...]:
    """Looks up the host name of an IP address.

    As in Java, the name must resolve back to the address, because the address's owner controls its reverse entry.
    """
    name, _ = await trio.socket.getnameinfo((ip_address, 0), socket.NI_NAMEREQD)
    address_infos = await trio.socket.getaddrinfo(name, 0, type=socket.SOCK_STREAM)
    return (name,) if any(sockaddr[0] == ip_address for *_, sockaddr in address_infos) else ()
