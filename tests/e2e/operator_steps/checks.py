"""Carries out the steps of a history, and checks that each verdict of a command holds."""

import collections
import contextlib
import math
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Final

import structlog
import trio

from quorate.network.security.tls_contexts import READ_EVERY_MS
from tests.e2e.operator_steps.cluster import Cluster, Host
from tests.e2e.operator_steps.steps import (
    Damage,
    Edit,
    Health,
    History,
    Manner,
    MoveLeader,
    Reload,
    Restart,
    Role,
    Step,
    Target,
)
from tests.rigs.commands import Ran

CRASH_IS_HARMLESS: Final = "the leader's crash does no harm after health has passed"
RESTART_IS_HARMLESS: Final = "a node restarts without harm after a yes"
NO_EXIT: Final = "no node exits"
_VERDICT_LAG_S: Final = 3.0
"""How long a controller may take to read a changed store, and the leader to learn of it."""
_LAST_CHECKS: Final = 2
_HEALTH: Final = {0: "passed", 10: "failed"}
_ANSWERS: Final = {0: "yes", 10: "no"}

_log = structlog.get_logger("operator")


class Violation(Exception):
    """A verdict was wrong. `rule` names the promise that it broke."""

    def __init__(self, rule: str, details: str) -> None:
        super().__init__(f"{rule}: {details}")
        self.rule = rule


class Operator:
    """`counts` shows how often each check applied."""

    def __init__(self, cluster: Cluster, counts: collections.Counter[str]) -> None:
        self._cluster = cluster
        self._counts = counts
        self._reloaded_s = -math.inf
        self._patience_s = 300 if cluster.kafka else 30
        """The time for something that must happen, such as the start of a JVM on a busy machine."""

    async def start_cluster(self) -> None:
        cluster = self._cluster
        for host in cluster.hosts.values():
            await cluster.start(host)
        if not await self._until(
            lambda: all(map(cluster.has_joined, cluster.hosts.values())), self._patience_s
        ):
            raise Violation("the cluster starts", "a node has not joined")

    async def follow(self, history: History) -> None:
        """Takes the steps. Once a wrong one has cut a node off, the fault is not hidden any more, and only the last
        checks follow. They end as well when the quorum is lost.
        """
        cluster, steps, is_broken = self._cluster, history.steps, False
        for index, step in enumerate(steps):
            if is_broken and index < len(steps) - _LAST_CHECKS:
                continue
            await self._take(step)
            if cluster.leader is None and index >= history.correct_steps:
                self._counts["wrong sequence that ended without a leader"] += 1
                return
            is_broken = index >= history.correct_steps and not all(
                map(cluster.has_joined, cluster.hosts.values())
            )
        self._counts["wrong sequence that ended with a node cut off"] += is_broken

    async def _take(self, step: Step) -> None:
        _log.info(f"STEP {step}")
        match step:
            case Reload():
                await self._reload(step)
            case Restart():
                await self._restart(step)
            case MoveLeader():
                await self._move_leader(step)
            case Damage():
                await self._damage(step)
            case Health():
                await self._check_health(step)

    # ---- the steps

    async def _reload(self, step: Reload) -> None:
        host = self._host(step.node)
        self._edit(host, step.edit, "by a reload")
        self._reloaded_s = trio.current_time()
        await trio.sleep(READ_EVERY_MS / 1000 * (2 if self._cluster.kafka else 1.05))

    async def _restart(self, step: Restart) -> None:
        cluster, host = self._cluster, self._host(step.node)
        role = "controller" if host.is_voter else "broker"
        wait = ("--wait", f"--timeout={self._patience_s}") if step.manner is Manner.WAITS else ()
        ran = await self._command("cluster", "ok-to-stop", f"--{role}={host.id}", *wait)
        self._counts[f"ok-to-stop of a {role}: {_ANSWERS.get(ran.code, 'cannot tell')}"] += 1
        if ran.code and step.manner is Manner.WAITS:
            raise Violation("a correct sequence may stop its nodes", ran.transcript)
        if ran.code and step.manner is Manner.OBEYS:
            return
        self._counts[f"restart of a {role} {'without' if ran.code else 'after'} a yes"] += 1
        rule = None if ran.code else RESTART_IS_HARMLESS
        had_joined, had_refused = cluster.has_joined(host), host.is_voter and host.has_refused_files
        async with self._without_harm(rule, ran, host):
            await host.process.stop(cluster.session_s)
            self._edit(host, step.edit, "at a restart")
            has_joined = await self._start(host)
        if rule and not has_joined and self._fits(host):  # the other voters may have been late too
            has_joined = await self._until(partial(cluster.has_joined, host), self._patience_s)
        if rule and not has_joined and self._fits(host):
            raise Violation(
                rule, f"node {host.id} has not returned, although its files fit\n{ran.transcript}"
            )
        if not rule or not had_joined or has_joined:
            return
        if had_refused:
            raise Violation(
                rule, f"controller {host.id} had refused its files, and has not returned\n{ran.transcript}"
            )
        if not host.is_voter:
            self._counts["left out: a broker did not return with files that do not fit"] += 1
        elif step.edit.trusts or step.edit.issuer:
            self._counts["left out: a controller did not return with files that it got after the yes"] += 1
        else:
            self._counts[
                "left out: a controller had loaded its files, but another voter's did not fit them"
            ] += 1

    async def _move_leader(self, step: MoveLeader) -> None:
        timeout_s = self._patience_s if step.must_succeed else self._cluster.session_s
        ran = await self._command(
            "quorum", "move-leader", self._host(step.node).id, "--wait", f"--timeout={timeout_s}"
        )
        self._counts[f"move-leader: {'failed' if ran.code else 'succeeded'}"] += 1
        if ran.code and step.must_succeed:
            raise Violation("a correct sequence may move the leadership", ran.transcript)
        await self._settle()

    async def _damage(self, step: Damage) -> None:
        host = self._cluster.hosts[step.node]
        if not await self._until(lambda: self._cluster.old_files(host, step.part), 30):
            self._counts["damage: the node had no such file"] += 1
            return
        files = self._cluster.old_files(host, step.part)
        position, index = math.modf(step.position * len(files))
        with files[int(index)].open("r+b") as file:
            content = file.read().rstrip(b"\0")
            offset = int(position * len(content))
            file.seek(offset)
            file.write(bytes([content[offset] ^ 1]))
        _log.info(f"flipped a bit of byte {offset} in {file.name}")
        self._counts[f"damage: {step.part.value}"] += 1

    async def _check_health(self, step: Health) -> None:
        cluster = self._cluster
        ran = await self._command(
            "cluster", "health", through=cluster.brokers[0] if step.through_broker else None
        )
        if (
            ran.code and step.must_pass
        ):  # a voter may still catch up, for which the manual's loop waits like this
            await self._command("quorum", "watch", "--until-healthy", f"--timeout={self._patience_s}")
            ran = await self._command("cluster", "health")
        when = "after a correct sequence" if step.must_pass else "in a wrong sequence"
        self._counts[f"health {when}: {_HEALTH.get(ran.code, 'cannot tell')}"] += 1
        if ran.code and step.must_pass:
            raise Violation("health passes after a correct sequence", ran.transcript)
        if ran.code:
            return
        rule, leader = CRASH_IS_HARMLESS, cluster.leader
        if leader is None:
            raise Violation(rule, f"there is no leader\n{ran.transcript}")
        _log.info(f"KILL controller {leader.id}")
        self._counts["kill of the leader"] += 1
        async with self._without_harm(rule, ran, leader):
            await cluster.kill(leader)
        await self._start(leader)
        await self._settle()

    # ---- harm

    @contextlib.asynccontextmanager
    async def _without_harm(self, rule: str | None, verdict: Ran, stopping: Host) -> AsyncIterator[None]:
        """Checks that the quorum has a leader after the block, and that this serves all other brokers that were
        served before. Without a `rule` it only counts the harm, which shows that the refusals have reasons.
        """
        cluster = self._cluster
        leader, first_fence = cluster.leader, len(cluster.fences)
        served = {id for id in cluster.unfenced if cluster.has_arrived(id)} - {stopping.id}
        left_out = {id: self._why_left_out(cluster.hosts[id]) for id in served}
        yield
        await self._settle()
        harmed = {id for id in served if id in cluster.fences[first_fence:] or not cluster.has_arrived(id)}
        lacks_leader = leader is not None and cluster.leader is None
        if rule is None:
            self._counts["harm by a restart without a yes"] += bool(harmed or lacks_leader)
        elif lacks_leader:
            raise Violation(rule, f"the quorum has no leader\n{verdict.transcript}")
        elif ids := sorted(id for id in harmed if not left_out[id]):
            raise Violation(rule, f"brokers {ids} are fenced, or reach no leader\n{verdict.transcript}")
        else:
            self._counts.update(f"left out: {left_out[id]}" for id in harmed)

    def _why_left_out(self, broker: Host) -> str | None:
        """Returns the documented limit of the verdicts that applies to this broker now."""
        cluster, leader = self._cluster, self._cluster.leader
        if len(cluster.listed_voters(broker)) == 1:
            return "a fenced broker listed only one voter"
        if leader is not None:
            established = {*leader.voters_at_start.values()} - {leader.voters_at_start[leader.id]}
            if not established <= {*broker.trusts}:
                return "the leader had started during a change of CA, and a broker was fenced"
        return None

    def _fits(self, host: Host) -> bool:
        """Whether all other voters work, and the node's files let it connect to each of them."""
        cluster = self._cluster
        has_list = host.is_voter or len(cluster.listed_voters(host)) > 1
        return has_list and all(
            voter.accepts(host) and cluster.has_joined(voter) for voter in cluster.voters if voter is not host
        )

    # ---- waiting

    async def _start(self, host: Host) -> bool:
        """Starts a node, and returns whether it has joined."""
        cluster = self._cluster
        await cluster.start(host)
        has_joined = partial(cluster.has_joined, host)
        if await self._until(has_joined, cluster.session_s / 3):
            return True
        return self._fits(host) and await self._until(has_joined, self._patience_s)

    async def _settle(self) -> None:
        """Waits until there is a leader, and each broker has either reached it or been fenced."""
        cluster = self._cluster

        def has_settled() -> bool:
            return cluster.leader is not None and all(map(cluster.has_arrived, cluster.unfenced))

        if await self._until(lambda: cluster.leader, 1.5 * cluster.session_s):
            await self._until(has_settled, 4 * cluster.session_s)

    async def _until(self, condition: Callable[[], object], within_s: float) -> bool:
        with trio.move_on_after(within_s):
            while True:
                for host in self._cluster.hosts.values():
                    if host.process.exited_unexpectedly:
                        raise Violation(NO_EXIT, f"node {host.id}: {host.process.last_output()}")
                if condition():
                    return True
                await trio.sleep(0.25)
        return False

    # ---- helpers

    def _host(self, target: Target) -> Host:
        cluster = self._cluster
        if not isinstance(target, Role):
            return cluster.hosts[target]
        leader = cluster.leader
        return sorted(cluster.voters, key=lambda voter: voter is not leader)[list(Role).index(target)]

    def _edit(self, host: Host, edit: Edit, how: str) -> None:
        self._cluster.edit(host, edit)
        role = "controller" if host.is_voter else "broker"
        changes = {
            "truststore": edit.trusts,
            "certificate": edit.issuer,
            "port": edit.moves,
            "list": edit.lists,
        }
        self._counts.update(f"new {name} of a {role}, {how}" for name, value in changes.items() if value)

    async def _command(self, *args: object, through: Host | None = None) -> Ran:
        await trio.sleep_until(self._reloaded_s + _VERDICT_LAG_S)
        ran = await self._cluster.command(*args, through=through)
        files = {host.id: f"{host.issuer}/{host.trusts}" for host in self._cluster.hosts.values()}
        _log.info(f"COMMAND with certificates/truststores {files}\n{ran.transcript}")
        return ran
