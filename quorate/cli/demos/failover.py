"""`quorate demo`: starts a cluster, kills its leader, and checks that no acknowledged write was lost.

Everything is real: five processes, their disks in a temporary directory, their ports on loopback, a client that
writes through a broker all the time. The times are measured, and the reasons come from the nodes' logs. Any failure
ends the demo with exit code 1.
"""

import random
import time
from typing import Annotated, Final

import trio
import typer

from quorate.admin.text.wording import plural
from quorate.cli.demos.failover_parts import (
    TOPIC,
    LeaderWatch,
    NodeLogs,
    Writer,
    create_topics,
    replicated_to,
    values_at_brokers,
    values_in_log,
)
from quorate.cli.demos.runs import chapter, run_until_stopped
from quorate.cli.terminal.help_text import App
from quorate.cli.terminal.output import say
from quorate.history.moments import Moment
from quorate.history.reader import LogReader
from quorate.history.stored_log import StoredLog
from quorate.local.cluster import Cluster, NodeProcess, running
from quorate.local.cluster_files import ClusterFiles, ClusterSpec, lay_out
from quorate.local.readiness import READY_WITHIN_S
from quorate.local.scratch import scratch_directory
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import Offset
from quorate.metadata.image.writer import digest
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.ports import HeldPorts
lazy from quorate.cli.demos.swap import swap_demo

app = App(rich_markup_mode=None, add_completion=False)

_TIMEOUT_S: Final = 300.0
_WRITE_BEFORE_S: Final = 1.5
_WRITE_AFTER_S: Final = 1.0


@app.command("demo")
def demo(
    kafka: Annotated[
        str | None,
        typer.Option(
            "--kafka",
            metavar="RELEASE",
            help="Instead, replace the controllers of this release of Apache Kafka (3.9.1 to 4.4) while a client "
            "writes, and roll back. Needs JDK 17 or newer, and Maven.",
        ),
    ] = None,
) -> None:
    """Starts 3 controllers and 2 brokers, kills the leader, and checks that no acknowledged write is lost.

    Needs no setup. All processes and files are removed at the end, also after Ctrl-C.
    """
    if kafka is not None:
        swap_demo(kafka)
        return
    with scratch_directory("quorate-demo-") as directory, HeldPorts() as ports:
        settings = {"quorate.log.format": "json"}
        files = lay_out(
            directory,
            ports,
            random.SystemRandom(),
            ClusterSpec(controller_settings=settings, broker_settings=settings),
        )
        trio.run(run_until_stopped, _Demo(files).run, _TIMEOUT_S)


class _Demo:
    """Runs the steps of the failover demo, and checks the outcome of each."""

    def __init__(self, files: ClusterFiles) -> None:
        self._files = files
        self._began = time.monotonic()

    async def run(self) -> None:
        chapter("1. Start a cluster")
        async with running(self._files) as cluster:
            leader = await self._start(cluster)
            async with Writer.writing(self._files) as writer:
                await self._write(writer)
                gap_s = await self._kill(cluster, leader, writer)
                await self._restart(cluster, leader, writer)
                await writer.stop()
            offset = await self._check_writes(cluster, writer)
        await self._check_disks(offset)
        self._summarize(writer, leader, gap_s)

    async def _start(self, cluster: Cluster[NodeProcess]) -> NodeProcess:
        began = time.monotonic()
        say("3 controllers and 2 brokers start: five processes, each with its own directory and port.")
        readiness = await cluster.ready(within_s=READY_WITHIN_S)
        for node in cluster.nodes.values():
            leads = "  <- leads" if node.files.id == readiness.active else ""
            say(f"  {node.name:<13} {node.files.address:<16} process {node.pid}{leads}")
        say(
            f"After {time.monotonic() - began:.1f} s a leader is elected, the brokers are registered, and all nodes "
            "hold the same metadata."
        )
        if readiness.active is None:
            raise Refused("There is no active controller, although the cluster reported that it is ready.")
        return cluster.node(readiness.active)

    async def _write(self, writer: Writer) -> None:
        chapter("2. Write to it")
        for name, partitions in await create_topics(self._files):
            say(f"  created topic {name} with {plural(partitions, 'partition')}, 2 replicas each")
        say(
            f"A client changes a config of topic {TOPIC} through a broker, one change after another. A change counts "
            "when it is\nacknowledged: a majority of the controllers has it on disk."
        )
        writer.go()
        await trio.sleep(_WRITE_BEFORE_S)
        p50, p99 = writer.latencies_ms()
        say(
            f"  {len(writer.acknowledged)} changes in {_WRITE_BEFORE_S:g} s, one at a time: "
            f"p50 {p50:.1f} ms, p99 {p99:.1f} ms"
        )

    async def _kill(self, cluster: Cluster[NodeProcess], leader: NodeProcess, writer: Writer) -> float:
        """Kills the leader while the client writes, and returns how long the client had to wait."""
        chapter(f"3. The leader is killed: kill -9 {leader.pid}, while the client writes")
        others = [node for node in cluster.controllers if node is not leader]
        logs = NodeLogs([node.files for node in others])
        async with LeaderWatch.watching([node.files for node in others], leader.files.id) as watch:
            before = len(writer.acknowledged)
            killed_wall, killed_at = time.time(), time.monotonic()
            leader.kill()
            await leader.wait()
            await watch.elected.wait()
            await writer.acknowledged_after(watch.found_at)
        gap_s = writer.longest_wait_since(killed_at, before)
        events = [
            *logs.since(killed_wall),
            (watch.found_at - killed_at, watch.new_leader_text()),
            (gap_s, "the client's next change is acknowledged"),
        ]
        say("Time since the kill, and what happened:")
        for at, text in sorted(events):
            say(f"  at {_ms(max(0.0, at))}  {text}")
        say(
            "The failover is fast because a killed process closes its connections. A follower whose connection is "
            "refused\nsuspects its leader, sends pre-votes (so that a short interruption changes nothing), and becomes "
            "a candidate."
        )
        await trio.sleep(_WRITE_AFTER_S)
        return gap_s

    async def _restart(self, cluster: Cluster[NodeProcess], dead: NodeProcess, writer: Writer) -> None:
        chapter(f"4. {dead.name} restarts on the same disk")
        missed = len(writer.acknowledged)
        began = time.monotonic()
        await dead.start()
        offset = await replicated_to(self._files, [dead.files.id], within_s=READY_WITHIN_S)
        await cluster.ready(within_s=READY_WITHIN_S)
        say(
            f"  process {dead.pid}: reads its log, finds the new leader, fetches what it missed (up to offset "
            f"{offset})"
        )
        say(
            f"After {time.monotonic() - began:.1f} s it is an ordinary follower. The client kept writing meanwhile "
            f"({len(writer.acknowledged) - missed} changes)."
        )

    async def _check_writes(self, cluster: Cluster[NodeProcess], writer: Writer) -> Offset:
        chapter("5. Check the data")
        acknowledged = [change.value for change in writer.acknowledged]
        logged = await values_in_log(self._files)
        missing = [value for value in acknowledged if value not in logged]
        if missing:
            raise Refused(
                f"{plural(len(missing), 'acknowledged change')} missing from the log.",
                why=f"the first one set {TOPIC} to {missing[0]}",
            )
        say(f"  all {len(acknowledged)} acknowledged changes are in the committed log")
        if writer.retries:
            say(
                f"  ({plural(writer.retries, 'change')} had no response when the leader was killed: "
                "the client retried)"
            )
        for broker, value in (await values_at_brokers(self._files)).items():
            if value != acknowledged[-1]:
                raise Refused(f"{broker} returns {value}, but {acknowledged[-1]} was acknowledged last.")
            say(f"  {broker} returns the last one: {value}")
        all_ids = [node.files.id for node in cluster.nodes.values()]
        return Offset(await replicated_to(self._files, all_ids, within_s=READY_WITHIN_S) - 1)

    async def _check_disks(self, offset: Offset) -> None:
        say("All nodes are stopped. The metadata images on their disks:")
        digests = {}
        for node in self._files.nodes:
            state = await LogReader(StoredLog.at(node.data), CollectedWarnings()).at(Moment(offset))
            digests[node.name] = digest(state.image).hex()
            say(f"  {node.name:<13} at offset {offset}: digest {digests[node.name][:16]}…")
        if len(set(digests.values())) != 1:
            raise Refused("The nodes' disks hold different metadata.", why=str(digests))

    def _summarize(self, writer: Writer, leader: NodeProcess, gap_s: float) -> None:
        chapter("Summary")
        say(f"  {len(writer.acknowledged)} changes acknowledged, 0 lost, same metadata on all five disks")
        say(f"  leader {leader.files.id} killed; the client waited {_ms(gap_s).strip()} for the next one")
        say(f"  {time.monotonic() - self._began:.1f} s in total; all processes and files were removed")
        say("Next: `quorate dev --dir DIR` runs such a cluster until you stop it.")


def _ms(seconds: float) -> str:
    return f"{seconds * 1000:4.0f} ms"
