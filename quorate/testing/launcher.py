"""Creates the files of a `quorate.testing` cluster, starts and kills its controllers and brokers, and waits until
it has an active controller and ready brokers. This is the async code behind `LocalCluster`.
"""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator, Iterator
from typing import Final

import attrs
import trio

from quorate.disks.kafka_disks.kafka_broker_files import KafkaBrokerPlan, lay_out_broker
from quorate.local.cluster import NodeProcess
from quorate.local.cluster_files import FIRST_BROKER_ID, ClusterFiles, ClusterSpec, lay_out
from quorate.local.in_process import LOG, NodeTask
from quorate.local.kafka_process import KafkaProcess
from quorate.local.readiness import Readiness, poll_readiness, wait_until_ready
from quorate.metadata.command_errors import Refused
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.testing.isolation import collectable_afterwards, logging_to

Node = NodeTask | NodeProcess | KafkaProcess

_MAX_REPLICAS: Final = 3


@attrs.frozen(kw_only=True)
class KafkaBrokers:
    """The settings for running Apache Kafka brokers instead of lightweight ones."""

    count: int
    java: str
    class_path: str


class Nodes:
    """The nodes of a running cluster."""

    def __init__(self, files: ClusterFiles, nodes: list[Node]) -> None:
        self.files = files
        self.by_id: dict[int, Node] = {node.files.id: node for node in nodes}
        self.controllers: tuple[int, ...] = tuple(node.id for node in files.controllers)
        self.brokers = tuple(id for id in self.by_id if id not in self.controllers)
        self.paused: set[int] = set()
        self._client_security = files.client_security()

    def responsive(self, ids: tuple[int, ...]) -> list[Node]:
        return [self.by_id[id] for id in ids if self.by_id[id].running and id not in self.paused]

    def has_majority(self) -> bool:
        return 2 * len(self.responsive(self.controllers)) > len(self.controllers)

    async def start(self, timeout: float) -> None:
        """Starts all nodes, and waits until they are ready.

        A broker that finds no leader backs off, so in-process brokers start after the election. Processes are slow
        enough anyway.
        """
        in_process_brokers = [id for id in self.brokers if isinstance(self.by_id[id], NodeTask)]
        for id, node in self.by_id.items():
            if id not in in_process_brokers:
                await node.start()
        await self.settled((), timeout)
        for id in in_process_brokers:
            await self.by_id[id].start()
        await self.settled(self.brokers, timeout)

    async def kill(self, node: Node) -> None:
        if node.running:
            node.kill()
            await node.wait()
        self.paused.discard(node.files.id)

    async def settled(self, brokers: tuple[int, ...], timeout: float) -> int:
        """Waits until the controllers and these brokers have noticed every fault. Returns the active controller.

        Raises:
            Refused: a node has failed, or no majority runs. TimedOut: timeout.
        """
        readiness = await wait_until_ready(
            lambda: self._poll(brokers), within_s=timeout, directory=self.files.directory
        )
        assert readiness.active is not None  # a majority of the controllers was polled
        return readiness.active

    async def _poll(self, brokers: tuple[int, ...]) -> Readiness:
        """Polls one node before all of them: each request takes time from the nodes of this thread."""
        self._check_running()
        down = [id for id in self.by_id if not self.responsive((id,))]
        voters = [node.files for node in self.responsive(self.controllers)]
        others = [node.files for node in self.responsive(brokers)]
        first = await poll_readiness([] if others else voters[:1], others[-1:], self._client_security, down)
        return first if first.missing else await poll_readiness(voters, others, self._client_security, down)

    def _check_running(self) -> None:
        has_majority = self.has_majority()  # first, so that the loop sees an exit that has ended it
        for node in self.by_id.values():
            if node.exited_unexpectedly:
                raise Refused(f"{node.name} has exited.", why=node.last_output())
            if self.files.security and isinstance(node, KafkaProcess):
                node.check_login()
        if not has_majority:
            raise Refused(
                "The cluster has no leader.",
                why="no majority of the controllers is running",
                remedy="call start() or resume() for a controller",
            )


@contextlib.asynccontextmanager
async def launch(
    directory: pathlib.Path,
    spec: ClusterSpec,
    kafka: KafkaBrokers | None,
    *,
    processes: bool,
    timeout: float,
) -> AsyncIterator[Nodes]:
    """Starts a cluster, and waits until it is ready. Its nodes are killed at the end, without a controlled
    shutdown.
    """
    with HeldPorts() as ports, contextlib.ExitStack() as stack:
        files = lay_out(directory, ports, random.SystemRandom(), spec)
        if not processes:
            stack.enter_context(logging_to(directory / LOG))
            stack.enter_context(collectable_afterwards())
        async with trio.open_nursery() as nursery:
            nodes: list[Node] = [
                NodeProcess(node) if processes else NodeTask(node, nursery) for node in files.nodes
            ]
            if kafka is not None:
                nodes += _kafka_brokers(kafka, files, spec, ports)
            try:
                running = Nodes(files, nodes)
                await running.start(timeout)
                yield running
            finally:
                for node in nodes:
                    node.kill()
                with trio.CancelScope(shield=True):
                    for node in nodes:
                        await node.stop(0)


def _kafka_brokers(
    kafka: KafkaBrokers, files: ClusterFiles, spec: ClusterSpec, ports: HeldPorts
) -> Iterator[KafkaProcess]:
    rng = random.SystemRandom()
    for id in range(FIRST_BROKER_ID, FIRST_BROKER_ID + kafka.count):
        port = ports.reserve(rng)
        security = files.security.kafka_broker_settings(f"{LOOPBACK}:{port}") if files.security else {}
        plan = KafkaBrokerPlan(
            id=id,
            port=port,
            directory=files.directory / f"kafka-{id}",
            cluster_id=files.cluster_id,
            controllers=files.bootstrap_controllers,
            replication=min(kafka.count, _MAX_REPLICAS),
            settings={**security, **spec.broker_settings},
        )
        plan.directory.mkdir(mode=0o700, exist_ok=True)
        yield KafkaProcess(lay_out_broker(plan, rng), java=kafka.java, class_path=kafka.class_path)
