"""Faults of the network, made by the proxies."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

import trio

from quorate.local.proxy import CLIENTS, Rule
from tests.e2e.faults.nemesis import Deed, Nemesis, names


@asynccontextmanager
async def _network(nemesis: Nemesis, what: str, victims: Sequence[str], hold_s: float) -> AsyncIterator[None]:
    """Holds the fault that the block injects, for a random time."""
    async with nemesis.doing(what, victims):
        yield
        await trio.sleep(hold_s)
        nemesis.network.heal()


async def _isolate(nemesis: Nemesis, hold_s: float) -> None:
    """Clients still reach the isolated nodes, so a deposed leader must not serve stale reads."""
    victims, rule = await nemesis.some(), nemesis.broken()
    async with _network(nemesis, f"cut off from other nodes, {_way(rule)}", names(victims), hold_s):
        nemesis.network.separate(nemesis.parties(victims), nemesis.other_nodes(victims), rule)


async def _isolate_leader(nemesis: Nemesis, hold_s: float) -> None:
    victims, rule = [await nemesis.leader()], nemesis.broken()
    async with _network(nemesis, f"leader cut off, {_way(rule)}", names(victims), hold_s):
        nemesis.network.separate(nemesis.parties(victims), nemesis.other_nodes(victims), rule)


async def _one_way(nemesis: Nemesis, hold_s: float) -> None:
    victims, rule = await nemesis.some(), nemesis.broken()
    ours, theirs = nemesis.parties(victims), nemesis.other_nodes(victims)
    is_deaf = nemesis.rng.random() < 0.5
    what = f"{'deaf' if is_deaf else 'mute'} to other nodes, {_way(rule)}"
    async with _network(nemesis, what, names(victims), hold_s):
        if is_deaf:
            nemesis.network.set(theirs, ours, rule)
        else:
            nemesis.network.set(ours, theirs, rule)


async def _one_pair(nemesis: Nemesis, hold_s: float) -> None:
    one, other = nemesis.rng.sample(nemesis.cluster.controllers, 2)
    rule, both_ways = nemesis.broken(), nemesis.rng.random() < 0.5
    what = f"one pair apart{'' if both_ways else ' one way'}, {_way(rule)}"
    async with _network(nemesis, what, names([one, other]), hold_s):
        nemesis.network.set(nemesis.parties([one]), nemesis.parties([other]), rule)
        if both_ways:
            nemesis.network.set(nemesis.parties([other]), nemesis.parties([one]), rule)


async def _clients_apart(nemesis: Nemesis, hold_s: float) -> None:
    victims, rule = await nemesis.some(), nemesis.broken()
    async with _network(nemesis, f"cut off from clients, {_way(rule)}", names(victims), hold_s):
        nemesis.network.separate(nemesis.parties(victims), [CLIENTS], rule)


async def _slow_network(nemesis: Nemesis, hold_s: float) -> None:
    least, most = nemesis.rng.uniform(0.0, 0.1), nemesis.rng.uniform(0.1, 1.0)
    victims = await nemesis.some() if nemesis.rng.random() < 0.7 else nemesis.cluster.controllers
    what = f"late by {least * 1000:.0f} to {most * 1000:.0f} ms"
    async with _network(nemesis, what, names(victims), hold_s):
        rule = Rule(delay_s=(least, most))
        nemesis.network.separate(nemesis.parties(victims), nemesis.everybody(), rule)


async def _resets(nemesis: Nemesis, hold_s: float) -> None:
    victims = await nemesis.some()
    async with nemesis.doing("connections reset", names(victims)):
        until = trio.current_time() + hold_s
        while trio.current_time() < until:
            nemesis.network.reset(nemesis.parties(victims))
            await trio.sleep(nemesis.rng.uniform(0.02, 1.5))


async def _half_closes(nemesis: Nemesis, hold_s: float) -> None:
    victims = await nemesis.some()
    async with nemesis.doing("connections half-closed", names(victims)):
        until = trio.current_time() + hold_s
        while trio.current_time() < until:
            nemesis.network.half_close(nemesis.parties(victims))
            await trio.sleep(nemesis.rng.uniform(0.3, 3.0))
        nemesis.network.reset(nemesis.parties(victims))  # ends requests that still wait on a connection


async def _flapping(nemesis: Nemesis, hold_s: float) -> None:
    victims, rule = await nemesis.some(), nemesis.broken()
    async with nemesis.doing(f"cut off now and then, {_way(rule)}", names(victims)):
        until = trio.current_time() + max(hold_s, 2.0)
        while trio.current_time() < until:
            nemesis.network.separate(nemesis.parties(victims), nemesis.other_nodes(victims), rule)
            await trio.sleep(nemesis.rng.uniform(0.1, 1.5))
            nemesis.network.heal()
            await trio.sleep(nemesis.rng.uniform(0.05, 0.7))


def _way(rule: Rule) -> str:
    return "stalled" if rule.stalled else "swallowed"


NETWORK_FAULTS: Final[Mapping[str, Deed]] = {
    "isolate": _isolate,
    "isolate-leader": _isolate_leader,
    "one-way": _one_way,
    "one-pair": _one_pair,
    "clients-apart": _clients_apart,
    "slow-network": _slow_network,
    "resets": _resets,
    "half-closes": _half_closes,
    "flapping": _flapping,
}
