"""Tries one mistake after the other on a cluster that keeps running.

The swept voter gets its chance when the leader is paused while only that voter has the last write: nobody else can win.
"""

import contextlib
import json
import math
import pathlib
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import trio

from tests.e2e.kafka.messages import Stream
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import background
from tests.e2e.mixed.judge import faults_in
from tests.e2e.mixed.writes import Writes
from tests.e2e.scraping import scrape
from tests.e2e.sweep.cluster import FETCH_TIMEOUT_S, TOPIC, SweptCluster
from tests.e2e.sweep.users import Users
from tests.e2e.sweep.variants import UNCHANGED, UNSEEN, Mistake, variants
from tests.rigs.nodes import Kind, Node
from tests.rigs.waiting import until

LEADS: Final = "leads"
_FOLLOWS_WITHIN_S: Final = 3 * FETCH_TIMEOUT_S
_WINS_WITHIN_S: Final = 8 * FETCH_TIMEOUT_S
"""It includes the time for which an unfit voter leaves the election to others."""


class Sweep:
    def __init__(self, cluster: SweptCluster, users: Users) -> None:
        self.cluster = cluster
        self._users = users
        self._writes = Writes(cluster)
        self._swept = cluster.swept
        self._right = cluster.settings(cluster.swept)
        self.variants = variants(cluster, self._right)

    async def run(self, name: str, *, at_election: bool = False) -> str:
        """Returns what the voter did, and fails if the cluster was harmed.

        `at_election`: the voter first starts with its mistake when the leader is gone already.
        """
        await self._leave_to_others()
        if at_election or not await self.cluster.has_right_endpoints():
            await self.mend()
        await self._users.begin_round()
        judged = {node: len(node.lines()) for node in self.cluster.nodes.values()}
        async with background() as nursery:
            nursery.start_soon(self._users.keep_trying_denied_writes)
            notes = [await self._try(self.variants[name], at_election=at_election)]
        self.cluster.check_alive()
        for node, count in judged.items():
            faults = faults_in(node.lines()[count:])
            assert not faults, f"{node} has faults: {faults[:3]}"
        assert name != UNCHANGED or notes == [LEADS], f"with the right file the voter {notes[0]}"
        is_unseen = name in UNSEEN[self.cluster.layout.controller_kind]
        allowed = await self._users.wrongly_allowed()
        assert not allowed or is_unseen, f"denied requests have succeeded: {allowed}"
        assert allowed or not is_unseen or notes != [LEADS], "the denied requests miss this mistake"
        if allowed:
            notes.append(f"allows {', '.join(allowed)}")
        if is_unseen and self.cluster.of_kind(Kind.KAFKA):
            notes.append(f"the check finds {await self._found_by_check(name)}")
        if self._users.saw_fencing:
            notes.append("the broker was fenced for a while")
        return "; ".join(notes)

    async def _leave_to_others(self) -> None:
        """Stops the swept voter, and lets all other nodes run, also after a variant has failed."""
        await self._swept.stop()
        for node in (*self.cluster.others, *self.cluster.brokers):
            if node.is_paused:
                node.resume()
            await node.start()
        await self._writes.write()

    async def mend(self) -> None:
        """Makes the cluster healthy, with the right file."""
        await self._leave_to_others()
        assert await self._restart({}), self._swept.last_output()
        await self._writes.settle(*self.cluster.voters)
        await self.cluster.until(self.cluster.has_right_endpoints, "the log has the right endpoints")

    async def _try(self, mistake: Mistake, *, at_election: bool) -> str:
        if not at_election:
            if not await self._restart(mistake):
                return "refuses to start"
            if not await self._follows():  # so it can win only with a log from before its mistake
                await self.mend()
                at_election = True
        leader, laggard = await self.cluster.until(
            self._pause_others, "only the swept voter has the last write"
        )
        has_started = await self._restart(mistake) if at_election else True
        won = await self._metric("quorum_elections_won_total")
        laggard.resume()

        async def has_won() -> bool:
            return await self._metric("quorum_elections_won_total") > won

        is_elected = has_started and await self._holds_within(has_won, _WINS_WITHIN_S)
        if is_elected:  # the former leader must not return before the new epoch has a majority
            committed = await self._metric("quorum_high_watermark")
            await self._holds_within(lambda: self._has_committed_above(committed), FETCH_TIMEOUT_S)
        leader.resume()
        if not has_started:
            return "refuses to start"
        await self._users.until_served()
        if not self._swept.running:
            return "exits"
        if await self._metric("controller_active"):
            return LEADS
        return "wins, and hands over" if is_elected else "does not win"

    async def _pause_others(self) -> tuple[Node, Node] | None:
        """Returns the leader and the voter that lacks its last write, or None if an election has interfered."""
        if await self._metric("controller_active"):
            await self._swept.stop()
            await self._writes.write()
            await self._start()
        leader = await self.cluster.leader()
        if leader is self._swept:
            return None
        (laggard,) = [voter for voter in self.cluster.others if voter is not leader]
        await laggard.pause()
        # The response to the laggard's open Fetch may have the first write.
        if await self._writes.write_at(leader) and await self._writes.write_at(leader):
            await leader.pause()
            return leader, laggard
        laggard.resume()
        return None

    async def _restart(self, mistake: Mistake) -> bool:
        await self._swept.stop()
        self._write_file(mistake)
        return await self._start()

    def _write_file(self, mistake: Mistake) -> None:
        settings = {**self._right, **mistake}
        self._swept.files.write({key: value for key, value in settings.items() if value is not None})

    async def _start(self) -> bool:
        """Returns False if the voter refuses to start."""

        async def has_decided() -> bool:
            return not self._swept.running or await self._metric("quorum_epoch") > 0

        await self._swept.start()
        await self.cluster.until(has_decided, "the swept voter starts or exits")
        assert self._swept.running or "Internal error" not in self._swept.last_output(), (
            self._swept.last_output()
        )
        return self._swept.running

    async def _follows(self) -> bool:
        """Also gives the voter two seconds of an idle leader's records, in which it may change its entry in the log."""
        end = (await self.cluster.report()).high_watermark
        return await self._holds_within(lambda: self._has_committed_above(end + 4), _FOLLOWS_WITHIN_S)

    async def _has_committed_above(self, offset: float) -> bool:
        return await self._metric("quorum_high_watermark") > offset

    async def _metric(self, name: str) -> float:
        """Returns 0 if the voter does not run. Its other listeners may reject this client."""
        try:
            return (await scrape(self.cluster.metrics))(f"quorate_{name}")
        except OSError:
            return 0

    async def _holds_within(self, condition: Callable[[], Any], seconds: float) -> bool:
        with trio.move_on_after(seconds):
            return await until(condition, within_s=math.inf, every_s=0.5)
        return False

    async def _found_by_check(self, name: str) -> list[str]:
        """Returns the codes that the check with Kafka's files has for this variant, and not for the right file."""
        codes = await self._check(self.variants[name]) - await self._check({})
        assert codes, "the check with Kafka's files does not find this mistake"
        return sorted(codes)

    async def _check(self, mistake: Mistake) -> set[str]:
        self._write_file(mistake)
        files = [f"--kafka-config={voter.files.config}" for voter in self.cluster.others]
        options = (*files, *manual.reach(self.cluster), "--output", "json")
        ran = await self.cluster.try_quorate("quorum", "check-controller", self._swept.files.config, *options)
        findings = json.loads(ran.out)["findings"]
        return {f"{one['code']} ({one['severity']})" for one in findings if one["severity"] != "unknown"}


@contextlib.asynccontextmanager
async def sweep_in(directory: pathlib.Path, others: Kind) -> AsyncIterator[Sweep]:
    """Yields a sweep whose broker carries messages. At the end each of them must be there exactly once."""
    async with SweptCluster(directory, others) as cluster:
        await cluster.start_with_topic()
        with Stream(cluster.bootstrap, TOPIC, partitions=1, per_second=2) as stream:
            sweep = Sweep(cluster, Users(cluster, stream))
            yield sweep
            await sweep.mend()
        await trio.to_thread.run_sync(stream.check)
