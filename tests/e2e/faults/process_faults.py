"""Faults of processes: killed, stopped, paused, and restarted with settings that may not work."""

from collections.abc import Mapping
from typing import Final

import trio

from tests.e2e.faults.nemesis import Deed, Nemesis, Victims, names
from tests.e2e.faults.settings import draw_any, overridden, words


async def _down(nemesis: Nemesis, what: str, victims: Victims, hold_s: float) -> None:
    async with nemesis.doing(what, names(victims)):
        for node in victims:
            node.kill()
        for node in victims:
            await node.wait()
        await trio.sleep(hold_s)
        for node in victims:
            await node.start()


async def _kill(nemesis: Nemesis, hold_s: float) -> None:
    await _down(nemesis, "kill -9", await nemesis.some(), hold_s)


async def _kill_leader(nemesis: Nemesis, hold_s: float) -> None:
    await _down(nemesis, "kill -9 of the leader", [await nemesis.leader()], hold_s)


async def _kill_all(nemesis: Nemesis, hold_s: float) -> None:
    everybody = [*nemesis.cluster.nodes.values()]
    await _down(nemesis, "kill -9 of all", everybody, min(hold_s, 3.0))


async def _kill_in_turn(nemesis: Nemesis, hold_s: float) -> None:
    """Kills each node while the previous one restarts, so that elections meet half-started voters."""
    victims = nemesis.rng.sample(nemesis.cluster.controllers, len(nemesis.cluster.controllers))
    async with nemesis.doing("kill -9 in turn", names(victims)):
        for node in victims:
            node.kill()
            await node.wait()
            await trio.sleep(min(hold_s, 2.0) * nemesis.rng.random())
            await node.start()


async def _terminate(nemesis: Nemesis, hold_s: float) -> None:
    victims = await nemesis.some()
    async with nemesis.doing("SIGTERM", names(victims)):
        await nemesis.terminate(victims)
        await trio.sleep(hold_s)
        for node in victims:
            await node.start()


async def _pause(nemesis: Nemesis, what: str, victims: Victims, hold_s: float) -> None:
    async with nemesis.doing(what, names(victims)):
        try:
            for node in victims:
                node.suspend()
            await trio.sleep(hold_s)
        finally:
            for node in victims:
                node.resume()


async def _pause_some(nemesis: Nemesis, hold_s: float) -> None:
    await _pause(nemesis, "SIGSTOP", await nemesis.some(), hold_s)


async def _pause_leader(nemesis: Nemesis, hold_s: float) -> None:
    await _pause(nemesis, "SIGSTOP of the leader", [await nemesis.leader()], max(hold_s, 3.0))


async def _reconfigure(nemesis: Nemesis, hold_s: float) -> None:
    """Timeouts and limits from the whole legal range. The nodes need not serve with them, but none may exit."""
    everybody = [*nemesis.cluster.nodes.values()]
    victims = everybody if nemesis.rng.random() < 0.4 else await nemesis.some()
    async with nemesis.doing("restarted with any legal settings", names(victims)):
        for node in victims:
            node.kill()
            await node.wait()
        drawn = {node.files: draw_any(nemesis.rng, node.files.role) for node in victims}
        with overridden(drawn):
            for node in victims:
                nemesis.say(f"  {node.name}: {words(drawn[node.files])}")
                await node.start()
            for node in victims:
                await nemesis.listens(node)
        await trio.sleep(max(hold_s, 3.0))
        await nemesis.terminate(victims)
        for node in victims:
            await node.start()


PROCESS_FAULTS: Final[Mapping[str, Deed]] = {
    "kill": _kill,
    "kill-leader": _kill_leader,
    "kill-all": _kill_all,
    "kill-in-turn": _kill_in_turn,
    "terminate": _terminate,
    "pause": _pause_some,
    "pause-leader": _pause_leader,
    "reconfigure": _reconfigure,
}
