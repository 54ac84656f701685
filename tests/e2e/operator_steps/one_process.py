"""Lets the nodes and the commands of a cluster share one event loop, and a lightweight broker stand in for Kafka's."""

import collections
import contextlib
import contextvars
import functools
import itertools
import random
import types
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, Final
from unittest import mock

import attrs
import trio

from quorate.broker import main as broker_main
from quorate.cli import app
from quorate.cli.terminal import command
from quorate.controller import main as controller_main
from quorate.metadata.ids import NodeId
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.network import hosts
from quorate.network.ports import LOOPBACK
from quorate.network.security import peer_chains
from quorate.network.security.peer_verification import VerifyingContext
from quorate.network.security.settings import TlsSettings
from quorate.raft.core.effects import Peer
from quorate.raft.core.safeguards import addresses
from quorate.raft.core.state import CoreState
from quorate.raft.log.segments import LogConfig
from quorate.server import startup
from tests.e2e.operator_steps.simulated_time import RealTime
from tests.rigs.commands import Ran, call_main

OWN_HOST: Final = contextvars.ContextVar("own_host", default=LOOPBACK)
"""The loopback address from which a task connects. A controller chooses its certificate by the client's address."""

_verify_as = VerifyingContext.verify_as
# These two results depend only on the arguments, and would otherwise take a fifth of the time.
_cached_parser = functools.cache(app.root)
_cached_fields = functools.lru_cache(maxsize=256)(peer_chains._Fields.of)


async def run_command(time: RealTime, *args: object) -> Ran:
    """Runs a command line through `main`. A thread parses it, and its requests run in this event loop."""

    async def released(main: Callable[[], Awaitable[None]]) -> None:
        with time.holding(-1):
            await main()

    in_this_loop = types.SimpleNamespace(run=partial(trio.from_thread.run, released))
    with mock.patch.object(command, "trio", in_this_loop):
        return await time.in_thread(partial(call_main, *args))


@contextlib.contextmanager
def sharing_one_process(rng: random.Random) -> Iterator[None]:
    """Gives each node its source address and seeded random numbers. The other patches only save CPU time."""
    seeded = types.SimpleNamespace(Random=lambda: random.Random(rng.random()))
    with (
        mock.patch.object(hosts, "open_tcp_stream", _connect_from_own_host),
        mock.patch.object(controller_main, "random", seeded),
        mock.patch.object(broker_main, "random", seeded),
        mock.patch.object(app, "root", _cached_parser),
        mock.patch.object(startup, "LogConfig", partial(LogConfig, preallocate_bytes=64 * 1024)),
        mock.patch.object(VerifyingContext, "verify_as", _with_cheap_key_exchange),
        mock.patch.object(peer_chains._Fields, "of", _cached_fields),
    ):
        yield


def _with_cheap_key_exchange(context: VerifyingContext, settings: TlsSettings) -> None:
    """OpenSSL's default, which is post-quantum, doubles the cost of a history's hundreds of handshakes."""
    _verify_as(context, settings)
    context.set_ecdh_curve("X25519")


async def _connect_from_own_host(ip_address: str, port: int) -> trio.abc.Stream:
    sock = trio.socket.socket()
    try:
        await sock.bind((OWN_HOST.get(), 0))
        await sock.connect((ip_address, port))
        return trio.SocketStream(sock)
    except BaseException:
        sock.close()
        raise


@contextlib.contextmanager
def brokers_as_limited_as_kafkas() -> Iterator[None]:
    """A lightweight broker then registers as a Kafka broker does, and looks for a leader only at the servers that it
    lists. It has nothing to reload, because its files change only while it is stopped.
    """
    registration, any_server = broker_main._registration, addresses.any_server
    probe_voters = addresses.probe_voter_addresses
    turns = collections.defaultdict[int, Iterator[int]](
        itertools.count
    )  # Kafka too avoids a server that has failed

    def unmarked_registration(*args: Any) -> Any:
        request = registration(*args)
        return attrs.evolve(request, features=tuple(f for f in request.features if f.name != LIGHTWEIGHT))

    def any_listed_server(core: CoreState) -> Peer | None:
        if core.config.durable:
            return any_server(core)
        index = next(turns[core.config.replica.id]) % len(core.config.bootstrap)
        return Peer(NodeId(-2 - index), core.config.bootstrap[index])

    def probe_as_controller(core: CoreState, *args: Any, **options: Any) -> None:
        if core.config.durable:
            probe_voters(core, *args, **options)

    with (
        mock.patch.object(broker_main, "_registration", unmarked_registration),
        mock.patch.object(addresses, "any_server", any_listed_server),
        mock.patch.object(addresses, "probe_voter_addresses", probe_as_controller),
    ):
        yield
