"""`quorate migrate demo`: migrates a cluster from ZooKeeper to the quorum under load, and rolls another one back.

Everything is real: a ZooKeeper server, three brokers that keep their metadata there, three controllers, all processes
with their own disks and ports. A controller is killed on the way, and a ZooKeeper session expires. Any failure ends the
demo with exit code 1.
"""

import os
import pathlib
import time
from typing import Annotated, Final

import attrs
import trio
import typer

from quorate.admin.text.wording import plural
from quorate.cli.demos import migration_page as page
from quorate.cli.demos import migration_parts as parts
from quorate.cli.demos.failover_parts import KEY, TOPIC, Writer
from quorate.cli.demos.kafka_migration import kafka_demo
from quorate.cli.demos.migration_parts import Deployment
from quorate.cli.demos.runs import chapter, run_until_stopped
from quorate.cli.terminal.make_command import refuse_dash
from quorate.cli.terminal.output import say
from quorate.controller.migration.plan import PlanOptions, planned
from quorate.local.ensemble import MAX_MEMBERS
from quorate.local.scratch import scratch_directory
from quorate.local.zookeeper_cluster import SESSION_MS
from quorate.metadata.command_errors import Refused
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.protocol import migration
from quorate.network.ports import HeldPorts
from quorate.zookeeper.kafka_znodes.configs import decode_config
from quorate.zookeeper.kafka_znodes.paths import topic_config
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import ReadOptions

_TIMEOUT_S: Final = 300.0
_PAGE: Final = pathlib.Path("quorate-migrate-demo.html")

PageOption = Annotated[
    pathlib.Path, typer.Option("--page", metavar="FILE", help="Write a report as one HTML page.")
]
MembersOption = Annotated[
    int,
    typer.Option("--members", metavar="N", min=1, max=MAX_MEMBERS, help="Size of the ZooKeeper ensemble."),
]
KafkaOption = Annotated[
    str | None,
    typer.Option(
        "--kafka",
        metavar="RELEASE",
        help="Instead, migrate this Apache Kafka release (2.0.0 to 3.9.x) to 4.4 offline. Needs a JDK and Maven.",
    ),
]


def demo(page: PageOption = _PAGE, members: MembersOption = 1, kafka: KafkaOption = None) -> None:
    """Migrates a demo cluster under load, and rolls one back.

    Needs no setup, and takes a minute or two. All processes and data are removed at the end, also after Ctrl-C. The
    report stays.
    """
    refuse_dash([page])
    if kafka is None:
        trio.run(run_until_stopped, _Demo(page, members).run, _TIMEOUT_S)
    elif (page, members) != (_PAGE, 1):
        raise typer.BadParameter("it cannot be combined with --page or --members", param_hint="--kafka")
    else:
        kafka_demo(kafka)


@attrs.define
class _Demo:
    """Runs both parts of the demo: a complete migration, and a migration that is rolled back."""

    path: pathlib.Path
    members: int
    report: page.DemoReport = attrs.Factory(page.DemoReport)
    began: float = attrs.Factory(time.monotonic)

    async def run(self) -> None:
        say(page.KAFKA_NOTICE)
        self._chapter("From ZooKeeper to the quorum")
        with scratch_directory("quorate-migrate-") as directory, HeldPorts() as ports:
            async with parts.running_deployment(directory, ports, self.members) as deployment:
                await self._migrate(deployment)
        self._chapter("Migration and rollback to ZooKeeper")
        with scratch_directory("quorate-migrate-") as directory, HeldPorts() as ports:
            async with parts.running_deployment(directory, ports, self.members) as deployment:
                await self._migrate_and_roll_back(deployment)
        self._summarize()

    # --- the two demos

    async def _migrate(self, deployment: Deployment) -> None:
        await self._begin(deployment)
        async with parts.writing(deployment) as client:
            await client.more_changes()
            await self._plan(deployment)
            await self._quorum(deployment)
            await self._copy(deployment, client)
            await self._kill_controller(deployment, client)
            await self._lose_session(deployment, client)
            await self._move_brokers(deployment, client, parts.BROKERS)
            await client.more_changes()
        await self._compare(deployment, client)
        await self._finalize(deployment)

    async def _migrate_and_roll_back(self, deployment: Deployment) -> None:
        await self._begin(deployment)
        async with parts.writing(deployment) as client:
            await client.more_changes()
            await self._quorum(deployment)
            await self._copy(deployment, client)
            await self._move_brokers(deployment, client, (1,))
            await client.more_changes()
            await self._roll_back(deployment, client)
            await client.more_changes()
        await self._check_written(deployment, client, in_quorum=False)
        holder = await deployment.controller_znode()
        self._print(f"Broker {None if holder is None else holder[0]} is the controller, in ZooKeeper mode.")

    # --- their steps

    async def _begin(self, deployment: Deployment) -> None:
        self._print(
            "A ZooKeeper server and three lightweight brokers are running."
            if self.members == 1
            else f"A ZooKeeper ensemble of {self.members} members and three lightweight brokers are running."
        )
        await parts.create_metadata(deployment)
        holder = await deployment.controller_znode()
        self._print(
            "Topics, a config, a quota and an ACL were created through the brokers. Broker "
            f"{None if holder is None else holder[0]} is the controller."
        )
        self._print("From now on, a client keeps changing a topic config and listing the topics.")

    async def _plan(self, deployment: Deployment) -> None:
        self._step("Plan the migration")
        tree = await deployment.tree()
        ids = tuple(parts.FIRST_CONTROLLER + index for index in range(3))
        options = PlanOptions(reading=ReadOptions(), controller_ids=ids, entropy=os.urandom)
        plan = planned(tree, read(tree, options.reading), options)
        for issue in plan.issues:
            self._print(f"  {issue.severity.value}: {issue.path}: {issue.message}")
        if not plan.can_run:
            raise Refused("The plan found blockers in a new cluster.")
        self._print(
            f"The plan checked {plural(plan.znodes, 'znode')}, and found nothing that blocks the migration."
        )

    async def _quorum(self, deployment: Deployment) -> None:
        self._step("Start the controllers")
        await parts.start_quorum(deployment)
        assert deployment.controllers is not None
        bootstrap = deployment.controllers.files.bootstrap_controllers
        self._print("Three controllers started with zookeeper.metadata.migration.enable.")
        for node in deployment.brokers.brokers:
            await parts.restart(
                deployment, node, parts.zookeeper_mode(deployment, node.files, controllers=bootstrap)
            )
        self._print(
            "The brokers were restarted one by one with the same setting. They are still in ZooKeeper mode."
        )
        await deployment.until("WAIT_FOR_ORDER")
        self._print("All brokers have registered with the quorum, so the cluster is ready to migrate.")

    async def _copy(self, deployment: Deployment, client: Writer) -> None:
        self._step("Copy the metadata")
        await deployment.steer(migration.RUN)
        await deployment.until("DUAL_WRITE")
        holder = await deployment.controller_znode()
        self._print(
            f"Controller {None if holder is None else holder[0]} took over the cluster, and copied its metadata "
            "in one transaction."
        )
        self._print(
            "Every change now goes to both the quorum and ZooKeeper. This dual write allows a rollback."
        )
        await client.more_changes()
        async with (
            client.paused()
        ):  # on a slow machine, a write during the comparison makes both sides differ
            await self._compare_sides(deployment)

    async def _kill_controller(self, deployment: Deployment, client: Writer) -> None:
        self._step("Kill the active controller")
        assert deployment.controllers is not None
        holder = await deployment.controller_znode()
        active = deployment.controllers.node(-1 if holder is None else holder[0])
        active.kill()
        await active.wait()
        before = len(client.acknowledged)
        await deployment.until("DUAL_WRITE")
        await client.more_changes()
        now = await deployment.controller_znode()
        self._print(
            f"Controller {active.files.id} was killed. Controller {None if now is None else now[0]} took over and "
            f"resumed dual write. The client has made {len(client.acknowledged) - before} changes since the kill."
        )
        await active.start()

    async def _lose_session(self, deployment: Deployment, client: Writer) -> None:
        self._step("Expire a ZooKeeper session")
        broker = deployment.brokers.node(2)
        broker.suspend()
        try:
            await trio.sleep(SESSION_MS * 1.6 / 1000)
        finally:
            broker.resume()
        await deployment.brokers.ready(within_s=30.0)
        await client.more_changes()
        self._print(
            "Broker 2 was paused for longer than its session timeout, and then rejoined the cluster. "
            f"The client's longest wait so far was {client.longest_latency_s:.1f} s."
        )

    async def _move_brokers(
        self, deployment: Deployment, client: Writer, broker_ids: tuple[int, ...]
    ) -> None:
        self._step(
            "Restart the brokers in KRaft mode" if len(broker_ids) > 1 else "Restart one broker in KRaft mode"
        )
        assert deployment.controllers is not None
        bootstrap = deployment.controllers.files.bootstrap_controllers
        for broker_id in broker_ids:
            node = deployment.brokers.node(broker_id)
            await parts.restart(deployment, node, parts.kraft_mode(node.files, bootstrap))
            await client.more_changes(3)
        status = await deployment.until("DUAL_WRITE")
        migrated = sum(broker["mode"] == "kraft" for broker in status["brokers"])
        self._print(f"Brokers in KRaft mode: {migrated} of {len(parts.BROKERS)}. The client kept working.")

    async def _compare(self, deployment: Deployment, client: Writer) -> None:
        self._step("Verify the metadata")
        await self._compare_sides(deployment)
        await self._check_written(deployment, client, in_quorum=True)

    async def _finalize(self, deployment: Deployment) -> None:
        self._step("Finalize")
        await deployment.steer(migration.FINALIZE)
        await deployment.until("FINISHED")
        self._print("Dual write has ended, and the migration is final.")
        await deployment.server.stop()
        await parts.write_once(deployment)
        stopped = "server" if self.members == 1 else "ensemble"
        self._print(f"The ZooKeeper {stopped} was stopped; the cluster still accepts changes.")

    async def _roll_back(self, deployment: Deployment, client: Writer) -> None:
        self._step("Roll back")
        assert deployment.controllers is not None
        await deployment.steer(migration.ROLL_BACK)
        await deployment.until("ROLLBACK_WAIT_FOR_BROKERS")
        self._print("The rollback has begun. It waits until no broker is in KRaft mode.")
        node = deployment.brokers.node(1)
        bootstrap = deployment.controllers.files.bootstrap_controllers
        await parts.restart(
            deployment, node, parts.zookeeper_mode(deployment, node.files, controllers=bootstrap)
        )
        status = await deployment.until("ROLLED_BACK")
        if not status["verified"]["equal"]:
            raise Refused("ZooKeeper and the quorum differ after the rollback.")
        self._print(
            "Broker 1 was restarted in ZooKeeper mode. The quorum verified that ZooKeeper has all the metadata, "
            "and handed the cluster back."
        )
        await client.more_changes()
        await deployment.controllers.stop()
        self._print(
            "The controllers are stopped. One of the brokers is the controller again, and the client keeps working."
        )

    # --- output

    async def _check_written(self, deployment: Deployment, client: Writer, *, in_quorum: bool) -> None:
        in_zookeeper = decode_config((await deployment.tree())[topic_config(TOPIC)].data).get(KEY)
        last = client.acknowledged[-1].value
        values = [("ZooKeeper", in_zookeeper)]
        if in_quorum:
            values.append(
                ("the quorum", (await deployment.image()).configs.of(ResourceType.TOPIC, TOPIC).get(KEY))
            )
        for side, value in values:
            if value != last:
                raise Refused(
                    "An acknowledged change is missing.",
                    why=f"{side} has {value}, the client wrote {last}",
                )
        self._print(
            f"The client had {plural(len(client.acknowledged), 'change')} acknowledged and read the topics "
            f"{client.reads} times. The last value, {last}, is in {' and in '.join(side for side, _ in values)}. "
            f"It never waited longer than {client.longest_latency_s:.1f} s."
        )

    async def _compare_sides(self, deployment: Deployment) -> None:
        """Compares ZooKeeper with the log."""
        verification = await deployment.compare_metadata()
        if not verification.is_equal:
            raise Refused("ZooKeeper and the log differ.", why=str(verification.differences[:1]))
        rows = [
            page.Row(
                tally.category.value,
                tally.zookeeper,
                tally.log,
                is_equal=(tally.zookeeper, tally.digest_zookeeper) == (tally.log, tally.digest_log),
            )
            for tally in verification.categories
            if tally.zookeeper or tally.log
        ]
        self.report.add_comparison(rows)
        for line in page.table(rows).lines():
            say(f"    {line}")

    def _chapter(self, title: str) -> None:
        """Begins a part of the demo, and its first step, whose duration includes the start of the processes."""
        self.report.add_chapter(title)
        chapter(title.upper())
        self._step("Start a cluster on ZooKeeper")

    def _step(self, title: str) -> None:
        chapter(self.report.add_step(title, time.monotonic() - self.began))

    def _print(self, text: str) -> None:
        self.report.add_text(text)
        say(f"  {text}")

    def _summarize(self) -> None:
        took = time.monotonic() - self.began
        self.path.write_text(self.report.html(took), encoding="utf-8")
        say(f"\n{page.verdict(took)} Report: {self.path}")
