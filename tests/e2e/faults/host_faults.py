"""Faults of a node's host. They may hit every controller at once, and none may exit."""

import contextlib
import pathlib
import resource
import signal
import socket
from collections.abc import Callable, Mapping
from typing import Final

import trio

from tests.e2e.faults.nemesis import Deed, Nemesis, Victims, names
from tests.e2e.faults.nodes import PipedNode

_SIGNALS: Final = (signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGPIPE)
_NOT_KAFKA: Final = b"GET /metrics HTTP/1.1\r\n\r\n"
"""A node logs a warning about it."""
_BEYOND_THE_LIMIT: Final = 50


async def _started(nemesis: Nemesis) -> Victims:
    """Some controllers or all nodes, once they respond: an interpreter that is still starting handles no signal."""
    everybody = nemesis.rng.random() < 0.5
    victims = [*nemesis.cluster.nodes.values()] if everybody else await nemesis.some()
    return [node for node in victims if await nemesis.answers(node, "before a fault of its host")]


async def _still_serve(nemesis: Nemesis, victims: Victims, hold_s: float, when: str) -> None:
    for node in victims:
        await node.send(_NOT_KAFKA)
    await trio.sleep(hold_s)
    for node in victims:
        await nemesis.answers(node, when)
    await nemesis.acknowledges(when)


async def _signals(nemesis: Nemesis, hold_s: float) -> None:
    victims = await _started(nemesis)
    async with nemesis.doing(", ".join(one.name for one in _SIGNALS), names(victims)):
        for number in nemesis.rng.sample(_SIGNALS * 2, 2 * len(_SIGNALS)):
            for node in victims:
                node.signal(number)
            await trio.sleep(min(hold_s, 2.0) / 8)
        await _still_serve(nemesis, victims, 0, "after signals")


def _broken_pipe(what: str, broken: Callable[[PipedNode], contextlib.AbstractContextManager[None]]) -> Deed:
    async def deed(nemesis: Nemesis, hold_s: float) -> None:
        victims = await _started(nemesis)
        async with nemesis.doing(what, names(victims)):
            with contextlib.ExitStack() as stack:
                for node in victims:
                    stack.enter_context(broken(node))
                await _still_serve(nemesis, victims, hold_s, f"with its {what}")

    return deed


async def _log_full(nemesis: Nemesis, hold_s: float) -> None:
    victims = await nemesis.some()
    async with nemesis.doing("restarted with a full log sink", names(victims)):
        for node in victims:
            node.kill()
            await node.wait()
            await node.start(pathlib.Path("/dev/full"))
        await _still_serve(nemesis, victims, hold_s, "with a full log sink")
        await nemesis.terminate(victims)
        for node in victims:
            await node.start()


async def _idle_connections(nemesis: Nemesis, hold_s: float) -> None:
    """Opens more idle connections than the node may open files. It may refuse clients meanwhile."""
    victims = [node for node in await _started(nemesis) if node.open_files is not None]
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    async with nemesis.doing("idle connections beyond the limit of open files", names(victims)):
        with contextlib.ExitStack() as held:
            for node in victims:
                for _ in range(node.open_files + _BEYOND_THE_LIMIT):
                    idle = held.enter_context(socket.socket())
                    idle.setblocking(False)
                    idle.connect_ex((node.address.host, node.address.port))
                    await trio.sleep(0.001)
            await trio.sleep(hold_s)
        await _still_serve(nemesis, victims, 0, "after idle connections were closed")


HOST_FAULTS: Final[Mapping[str, Deed]] = {
    "signals": _signals,
    "log-closed": _broken_pipe("log sink closed", PipedNode.log_closed),
    "log-not-read": _broken_pipe("log sink not read", PipedNode.log_not_read),
    "log-full": _log_full,
    "idle-connections": _idle_connections,
}
