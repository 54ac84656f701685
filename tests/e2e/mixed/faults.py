"""Kills, pauses, cuts and dropped packets on a mixed quorum, while brokers with many partitions are fenced and return.

In each round one broker changes its state, and faults strike while the leader is at that work.
"""

import collections
import pathlib
import random
import time
from collections.abc import Callable
from typing import Final

import attrs
import trio

from quorate.local.proxy import Rule
from tests.e2e.mixed import manual, stand_ins
from tests.e2e.mixed.cluster import Cell, MixedCluster, background, mixed_cluster, party
from tests.e2e.mixed.elections import hand_over
from tests.e2e.mixed.judge import Judge
from tests.e2e.mixed.stand_ins import Checkpoint, StandIns
from tests.e2e.mixed.writes import Writes
from tests.rigs.firewall import (
    FORGOTTEN,
    OUTAGE,
    OUTAGE_FACTOR,
    POWER_LOSS,
    SILENT_FAULTS,
    Recoveries,
    firewall_if_possible,
)
from tests.rigs.nodes import Kind, Node

_BROKER_IDS: Final = (201, 202, 203, 204)
_CELL: Final = Cell(has_proxies=True, jvm_options=("-Xmx1g",), settings=stand_ins.SETTINGS)
_KINDS: Final = ("kill", "kill", "stop", "pause", "cut", "cut inbound", "cut outbound", "cut one link")
_SWAP: Final = "kill and swap"
_ROUNDS_OF_A_TURN: Final = 3
"""After so many rounds the lead goes to one of Quorate's voters. A single one wins few elections by itself."""


@attrs.frozen(kw_only=True)
class Plan:
    seed: int
    seconds: float
    ours: int
    partitions: int
    is_static: bool = False


@attrs.frozen(kw_only=True)
class Fault:
    kind: str
    hits_leader: bool
    follower_index: int
    delay_s: float
    duration_s: float


def draw_fault(rng: random.Random, kinds: tuple[str, ...]) -> Fault:
    return Fault(
        kind=rng.choice(kinds),
        hits_leader=rng.random() < 0.75,
        follower_index=rng.randrange(2),
        delay_s=rng.uniform(0.0, 2.0) ** 2,
        duration_s=rng.uniform(0.3, 2.5) * _CELL.fetch_timeout_ms / 1000,
    )


class _Run:
    def __init__(self, cluster: MixedCluster, plan: Plan, say: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._plan = plan
        self._say = say
        self._rng = random.Random(plan.seed)
        self._writes = Writes(cluster)
        self._judge = Judge(cluster, self._writes)
        self._brokers = StandIns(cluster, _BROKER_IDS)
        self._checkpoints: list[Checkpoint] = []
        self._struck: collections.Counter[str] = collections.Counter()
        self._firewall = firewall_if_possible()
        self._kinds = _KINDS + SILENT_FAULTS * 2 if self._firewall else _KINDS
        if plan.is_static:
            self._kinds += (_SWAP,) * (len(self._kinds) // 2)
        self._recoveries = Recoveries()

    async def prepare(self) -> None:
        replace = manual.swap if self._plan.is_static else manual.replace
        for voter in self._cluster.voters[: self._plan.ours]:
            await replace(self._cluster, voter)
            await self._writes.settle()
        await self._brokers.register()
        await self._brokers.create_partitions(self._plan.partitions)
        await self._judge.check()
        self._say(f"the voters {self._cluster.voters} have {self._plan.partitions} partitions")

    async def strike(self) -> None:
        deadline = time.monotonic() + self._plan.seconds
        async with self._writes.continuing():
            while time.monotonic() < deadline:
                candidates = self._cluster.of_kind(Kind.QUORATE)
                if candidates and len(self._checkpoints) % _ROUNDS_OF_A_TURN == 0:
                    successor = self._rng.choice(candidates)
                    await hand_over(self._cluster, self._writes, successor)
                await self._round()

    async def judge(self) -> None:
        await self._judge.check()
        witness = self._cluster.of_kind(Kind.KAFKA)[-1]
        faults = await trio.to_thread.run_sync(stand_ins.faults_at, self._checkpoints, witness)
        assert not faults, "\n".join(faults)
        by_kind = collections.Counter(kind.value for kind in self._writes.acknowledged.values())
        report = await self._cluster.report()
        self._say(f"faults: {dict(sorted(self._struck.items()))}")
        for line in self._recoveries.lines():
            self._say(line)
        self._say(f"no write is lost of those that each kind acknowledged: {dict(by_kind)}")
        self._say(f"no fenced broker leads after any of the {len(self._checkpoints)} rounds")
        self._say(f"the logs are equal up to offset {report.high_watermark}, in epoch {report.leader_epoch}")
        self._say("no node has exited or reported a fault, and MetadataErrorCount is 0")

    async def _round(self) -> None:
        broker_id = self._rng.choice(sorted(self._brokers.fenced) or _BROKER_IDS)
        is_fenced = broker_id not in self._brokers.fenced
        faults = [draw_fault(self._rng, self._kinds) for _ in range(self._rng.choice((1, 1, 2)))]
        leader = await self._cluster.leader()
        self._say(f"{leader} leads; broker {broker_id} {'is fenced' if is_fenced else 'returns'}")
        async with background() as nursery:
            is_over = trio.Event()
            nursery.start_soon(self._inflict_all, faults, is_over)
            await self._brokers.set_fenced(broker_id, is_fenced=is_fenced)
            await is_over.wait()
        await self._writes.write()
        checkpoint = await self._brokers.checkpoint()
        self._checkpoints.append(checkpoint)
        self._say(f"  acknowledged; the high watermark is {checkpoint.end}")

    async def _inflict_all(self, faults: list[Fault], is_over: trio.Event) -> None:
        for fault in faults:
            leader = await self._cluster.leader()
            followers = [voter for voter in self._cluster.voters if voter is not leader]
            victim = leader if fault.hits_leader else followers[fault.follower_index]
            if fault.kind == "stop" and victim.kind is Kind.KAFKA:
                # Kafka closes its log before its controller has replayed it, and reports a fault if that is behind.
                fault = attrs.evolve(fault, kind="kill")
            await trio.sleep(fault.delay_s)
            if fault.kind in SILENT_FAULTS:
                await self._drop_packets(fault, victim)
                continue
            role = "leader" if fault.hits_leader else "follower"
            if fault.kind == _SWAP:
                await self._swap(victim)
                continue
            self._say(f"  {fault.kind}: the {role} {victim}, for {fault.duration_s:.0f} s")
            self._struck[f"{fault.kind} {victim.kind.value}"] += 1
            await self._inflict(fault, victim)
        is_over.set()

    async def _swap(self, victim: Node) -> None:
        """The last voter stays a Kafka controller, because the verdict needs one log that reaches back to the start."""
        voters = self._cluster.voters
        if victim is voters[-1]:
            victim = voters[len(self._checkpoints) % 2]
        await self._cluster.ready()  # the command's checks ask the other voters
        self._say(f"  {_SWAP}: {victim}")
        self._struck[f"{_SWAP} {victim.kind.value}"] += 1
        await manual.swap(self._cluster, victim, crashes=True)

    async def _drop_packets(self, fault: Fault, victim: Node) -> None:
        await self._writes.settle()  # a voter that is still starting would count towards this fault's time
        self._struck[fault.kind] += 1
        if fault.kind == OUTAGE:
            self._say(f"  {OUTAGE}, for {OUTAGE_FACTOR * fault.duration_s:.0f} s")
            with self._firewall.dropping():
                await trio.sleep(OUTAGE_FACTOR * fault.duration_s)
            await self._time_recovery(OUTAGE)
        elif fault.kind == FORGOTTEN:
            self._say(f"  {FORGOTTEN}")
            self._firewall.forget()
            await self._time_recovery(FORGOTTEN)
        else:
            self._say(f"  {POWER_LOSS}: {victim}")
            with self._firewall.silencing(victim.pid, [victim.place.advertised_port]):
                await victim.crash()
                await self._time_recovery(POWER_LOSS)
            await victim.start()

    async def _time_recovery(self, kind: str) -> None:
        since = time.monotonic()
        await self._writes.write()
        self._say(self._recoveries.add(kind, time.monotonic() - since))

    async def _inflict(self, fault: Fault, victim: Node) -> None:
        assert not victim.exited_unexpectedly, f"{victim} has exited:\n{self._cluster.trouble()}"
        network = self._cluster.network
        others = [party(voter) for voter in self._cluster.voters if voter is not victim]
        match fault.kind:
            case "kill":
                await victim.crash()
            case "stop":
                await victim.stop()
            case "pause":
                await victim.pause()
            case "cut":
                network.separate([party(victim)], others, Rule(stalled=True))
            case "cut inbound":
                network.set(others, [party(victim)], Rule(swallows=True))
            case "cut outbound":
                network.set([party(victim)], others, Rule(swallows=True))
            case "cut one link":
                network.separate([party(victim)], [others[fault.follower_index]], Rule(swallows=True))
        await trio.sleep(fault.duration_s)
        assert not victim.exited_unexpectedly, f"{victim} has exited:\n{self._cluster.trouble()}"
        network.heal()
        victim.resume()
        await victim.start()


async def run_faults(directory: pathlib.Path, plan: Plan, say: Callable[[str], None]) -> None:
    """Raises AssertionError if a verdict fails."""
    async with mixed_cluster(directory, attrs.evolve(_CELL, is_static=plan.is_static)) as cluster:
        run = _Run(cluster, plan, say)
        await run.prepare()
        await run.strike()
        await run.judge()
