"""The table of incidents that `cluster health` must diagnose, and an operator who does what its remedy says."""

import json
import re
import shlex
from collections.abc import Awaitable, Callable

import attrs
import trio

from tests.e2e.kafka.cluster import OLDEST
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import call_main

HEALTHY, VICTIM = 201, 202
_TOPICS = {"orders": "201:202,202:201,201:202,202:201", "alone": "202", "moving": "201"}


def layout(version, controller_kind):
    return Layout(
        version=version, controller_kind=controller_kind, brokers=2, first_broker_id=HEALTHY, log_dirs=2,
        level=21 if version == OLDEST else None,
        has_acls=False, fetch_timeout_ms=3_000, jvm_options=("-XX:TieredStopAtLevel=1",),
        settings={"broker.session.timeout.ms": "6000"},
        controller_settings={"auto.leader.rebalance.enable": "false"},
        broker_settings={
            "broker.heartbeat.interval.ms": "500", "replica.high.watermark.checkpoint.interval.ms": "500",
        },
    )  # fmt: skip


class IncidentCluster(Cluster):
    """Three voters and two Kafka brokers. Each fault returns the ids of the nodes that it breaks."""

    async def run(self, line, at=None):
        args = [*shlex.split(line), *(("--bootstrap", at) if at else ())]
        return (await trio.to_thread.run_sync(call_main, *args)).noted_in(self.directory)

    @property
    def routes(self):
        """The address of a broker, and those of the controllers."""
        return self.nodes[HEALTHY].place.advertised, self.bootstrap_controllers

    async def prepare(self):
        await self.start()
        for name, assignment in _TOPICS.items():
            (
                await self.run(
                    f"topics create --topic {name} --replica-assignment {assignment} --timeout 120",
                    self.routes[0],
                )
            ).checked()
        await self.until(
            lambda: len([*self.directory.glob("broker-*/data*/orders-*")]) == 8, "the replicas exist"
        )
        await self.healthy()

    async def verdict(self, at, code, pattern, causes):
        """Returns the screen of `cluster health`, once it has this exit code, text and number of causes."""

        async def look():
            ran = await self.run("cluster health --timeout 6", at)
            is_expected = (ran.code, ran.out.count("what to do:")) == (code, causes)
            return is_expected and re.search(pattern, ran.out, re.DOTALL) and ran.out

        return await self.until(look, f"{pattern!r} at {at}; see commands.log")

    async def healthy(self):
        for at in self.routes:
            await self.verdict(at, 0, "6 in 3 topics.*Moves +none.*The cluster is healthy", 0)

    async def follow(self, screen):
        """Does what the remedy says, to the nodes and directories that the screen names."""
        remedy = re.search("what to do: (.*)", screen)[1]
        if command := re.search("run `quorate (.*?)`", remedy):
            for line in (command[1], command[1].removesuffix(" --dry-run")):
                (await self.run(f"{line} --timeout 120")).checked()
        verb, ids = re.search(r"\b(start|restart) (?:broker|controller)s? (\d+(?:, \d+)*)", remedy).groups()
        for node in (self.nodes[int(id)] for id in ids.split(", ")):
            if verb == "restart":
                await (node.crash() if "SIGKILL" in remedy else node.stop(60))
            if "correct advertised.listeners" in remedy:
                self.configure(node)
            if "repair the disk" in remedy:
                disk = self.directory / re.search(r"Offline on broker \d+: (.*)", screen)[1]
                disk.unlink()
                disk.with_suffix(".unmounted").rename(disk)
            assert not node.running, screen
            await node.start()

    async def kill_broker(self):
        await self.nodes[VICTIM].crash()
        return [VICTIM]

    async def hang_broker(self):
        await self.nodes[VICTIM].pause()
        return [VICTIM]

    async def advertise_closed_port(self):
        broker = self.nodes[VICTIM]
        await broker.stop(60)
        broker.override({"advertised.listeners": f"PLAINTEXT://127.0.0.1:{self.new_port()}"})
        await broker.start()
        return [VICTIM]

    async def fail_disk(self):
        disk = self.nodes[VICTIM].files.home / "data-1"
        disk.rename(disk.with_suffix(".unmounted"))
        disk.touch()
        return [VICTIM]

    async def kill_voters(self, count=1):
        leader = await self.leader()
        followers = [voter for voter in self.voters if voter is not leader][:count]
        for voter in followers:
            await voter.crash()
        return [voter.id for voter in followers]

    async def move_to_stopped_broker(self):
        await self.nodes[VICTIM].stop(60)
        plan = self.directory / "plan.json"
        plan.write_text(
            json.dumps(
                {"version": 1, "partitions": [{"topic": "moving", "partition": 0, "replicas": [VICTIM]}]}
            )
        )
        (
            await self.run(
                f"partitions reassign execute --reassignment-json-file {plan} --timeout 120", self.routes[0]
            )
        ).checked()
        return [VICTIM]


@attrs.frozen
class Incident:
    """A fault, and patterns for its diagnosis. `{ids}` stands for the broken nodes."""

    fault: Callable[[IncidentCluster], Awaitable[list[int]]]
    code: int
    verdict: str
    through_broker: str | None = None
    """The verdict through a broker, if it differs."""


INCIDENTS = {
    "dead broker": Incident(
        IncidentCluster.kill_broker, 10, "Broker {ids} is down.*  - 1 partition is leaderless, in topic alone"
    ),
    "hung broker": Incident(IncidentCluster.hang_broker, 10, "Broker {ids} is not responding"),
    "unreachable broker": Incident(
        IncidentCluster.advertise_closed_port,
        1,
        "Broker {ids} is running, but unreachable.*connect to 127.0.0.1",
    ),
    "failed disk": Incident(
        IncidentCluster.fail_disk, 10, "directory has failed on broker {ids}.*data-1.*under-replicated"
    ),
    "dead voter": Incident(IncidentCluster.kill_voters, 10, "2 of 3 in sync.*Voter {ids} does not respond"),
    "stuck move": Incident(
        IncidentCluster.move_to_stopped_broker,
        10,
        r"moving-0 waits for broker {ids} \(down\).*1 move is stuck",
    ),
    "no majority": Incident(
        lambda cluster: cluster.kill_voters(2),
        10,
        "There is no active controller.*start controllers {ids}",
        through_broker="There is no active controller.*with a controller's address",
    ),
}
