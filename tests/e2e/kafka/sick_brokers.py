"""The incidents in which running brokers drop out of the ISRs, with a producer that notes each acknowledgement."""

import contextlib
import itertools
import random
import re

import confluent_kafka
import trio

from quorate.admin.client.partitions import topics_request
from quorate.disks.kafka_disks.kafka_broker_files import write_meta
from tests.e2e.broker_faults.faulty_host import FaultyHost, build_library
from tests.e2e.kafka.incidents import IncidentCluster
from tests.rigs.cluster import Layout
from tests.rigs.firewall import Firewall
from tests.rigs.nodes import Kind

LEADER, FOLLOWERS = 201, (202, 203)
BROKERS = (LEADER, *FOLLOWERS)
STALLING = ("orders", 0)
ORDERS = (STALLING, ("orders", 1), ("orders", 2))
LENIENT = ("lenient", 0)
"""With min.insync.replicas=1, its leader goes on acknowledging messages that no other replica has."""
_TOPICS = {
    "orders": "201:202:203,202:203:201,203:201:202 --config min.insync.replicas=2",
    "lenient": "201:202:203 --config min.insync.replicas=1",
}
_IDS = r"brokers? (\d+(?:, \d+)*)"


def layout(version, controller_kind, *, has_elr):
    feature = ("--feature", f"eligible.leader.replicas.version={int(has_elr)}")
    return Layout(
        version=version, controller_kind=controller_kind, controllers=1, brokers=3, first_broker_id=LEADER,
        format_options=() if version.startswith("3.") else feature,
        has_acls=False, jvm_options=("-XX:TieredStopAtLevel=1",),
        settings={"broker.session.timeout.ms": "30000", "min.insync.replicas": "2"},
        controller_settings={"auto.leader.rebalance.enable": "false"},
        broker_settings={
            "broker.heartbeat.interval.ms": "1000", "replica.lag.time.max.ms": "10000",
            # After a cut, a broker must not wait for TCP's backoff.
            "replica.socket.timeout.ms": "5000", "request.timeout.ms": "5000",
            "socket.connection.setup.timeout.ms": "2000", "socket.connection.setup.timeout.max.ms": "2000",
        },
    )  # fmt: skip


class SickCluster(IncidentCluster):
    """Three Kafka brokers whose disks can hang, and whose connections can be cut. It needs a network namespace."""

    def __init__(self, directory, layout):
        super().__init__(directory, layout)
        self.busy = ORDERS
        """The partitions that the producer writes to."""
        self.acknowledged = {partition: set() for partition in (*ORDERS, LENIENT)}
        self._firewall, self._library = Firewall(), build_library(self.directory)
        self._hosts = {}
        self._faults = {}
        """By the id of a broker whose disks hang, or by the two ids of a cut connection."""

    def settings(self, node):
        own = {"metadata.log.dir": str(node.files.home / "metadata")} if node.kind is Kind.BROKER else {}
        return super().settings(node) | own

    async def add_broker(self, id):
        broker = await super().add_broker(id)
        if not (metadata := broker.files.home / "metadata").exists():
            metadata.mkdir()
            write_meta(metadata, cluster_id=self.cluster_id, broker_id=id, rng=random.Random())
        self._hosts[id] = FaultyHost(self._library, broker.files.home, mark=id)
        broker.command = [*self._hosts[id].launcher, *broker.command]
        return broker

    @contextlib.asynccontextmanager
    async def in_use(self):
        await self.start()
        for name, options in _TOPICS.items():
            await self._must(f"topics create --topic {name} --replica-assignment {options}")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._produce)
            await self.healthy()
            yield
            nursery.cancel_scope.cancel()

    async def _must(self, line):
        (await self.run(f"{line} --timeout 120", self.routes[0])).checked()

    # ---- clients

    async def _produce(self):
        producer = confluent_kafka.Producer({
            "bootstrap.servers": self.bootstrap, "acks": "all", "message.timeout.ms": 0, "log_level": 0,
            "request.timeout.ms": 4000, "socket.timeout.ms": 5000, "topic.metadata.refresh.interval.ms": 2000,
        })  # fmt: skip

        def note(error, message):
            if error is None:
                self.acknowledged[message.topic(), message.partition()].add(message.value())

        try:
            for number in itertools.count():
                for topic, index in self.busy:
                    producer.produce(topic, b"%d" % number, partition=index, on_delivery=note)
                producer.poll(0)
                await trio.sleep(0.3)
        finally:
            producer.purge()

    async def writes_succeed(self):
        counts = {partition: len(self.acknowledged[partition]) for partition in self.busy}
        await self.until(
            lambda: all(len(self.acknowledged[partition]) > count + 3 for partition, count in counts.items()),
            "writes succeed",
        )

    async def check_messages(self):
        """Fails unless each message that was acknowledged so far can be read."""
        missing = {partition: set(values) for partition, values in self.acknowledged.items()}
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self.bootstrap, "group.id": "none", "log_level": 0,
                                             "enable.auto.commit": False})  # fmt: skip

        def are_all_read():
            for message in consumer.consume(10_000, 0):
                if message.error() is None:
                    missing[message.topic(), message.partition()].discard(message.value())
            return not any(missing.values())

        with contextlib.closing(consumer):
            start = confluent_kafka.OFFSET_BEGINNING
            consumer.assign([confluent_kafka.TopicPartition(*partition, start) for partition in missing])
            await self.until(are_all_read, "all acknowledged messages are read", within_s=90)

    # ---- faults

    def _begin(self, key, fault):
        self._faults[key] = contextlib.ExitStack()
        self._faults[key].enter_context(fault)

    def _cut(self, sources, targets):
        for source, target in itertools.product(sources, targets):
            if source != target:
                port = self.nodes[target].place.advertised_port
                self._begin((source, target), self._firewall.cutting([source], [port]))

    def cut_off_leader(self):
        self._cut(FOLLOWERS, [LEADER])

    def cut_off_followers(self):
        self._cut(FOLLOWERS, BROKERS)

    def hang_followers(self):
        for id in FOLLOWERS:
            self._begin(id, self._hosts[id].hanging(self.nodes[id].files.data))

    async def is_leader_alone(self):
        """Tells whether `LEADER` has dropped both followers wherever it leads and gets messages."""
        response = await self.ask(self.nodes[LEADER], topics_request({topic for topic, _ in self.busy}))
        partitions = [part for topic in response.topics for part in topic.partitions] if response else []
        return {tuple(part.isr_nodes) for part in partitions if part.leader_id == LEADER} == {(LEADER,)}

    # ---- the operator

    def repair(self, keys=None):
        for key in self._faults.keys() & (self._faults if keys is None else keys):
            self._faults.pop(key).close()

    async def follow(self, screen):
        """Repairs the connections and the disks that the screen names, and nothing else."""
        text = " ".join(screen.split())
        for sources, targets in re.findall(f"the connection from {_IDS} to {_IDS}", text):
            self.repair(itertools.product(_ids(sources), _ids(targets)))
        for ids in re.findall(f"the disks of {_IDS}", text):
            self.repair(_ids(ids))

    async def replace_leader(self, screen):
        """Sets the mark, and restarts the broker, as the screen says."""
        pattern = r"run `quorate (.*?)`, stop broker (\d+) with SIGTERM, and start it again"
        mark, id = re.search(pattern, " ".join(screen.split())).groups()
        (await self.run(f"{mark} --timeout 120")).checked()
        await self.nodes[int(id)].stop(180)
        await self.nodes[int(id)].start()

    async def healthy(self):
        """Waits until all is as at the start, and checks that no message is lost."""
        await self.verdict(self.routes[1], 0, "The cluster is healthy", 0)
        if self.layout.controller_kind is Kind.QUORATE:
            await self.run(f"guardrails remove leads.last.{LEADER} --timeout 120", self.routes[1])

        async def do_first_replicas_lead():
            await self.run(
                "partitions elect-leaders --election-type preferred --all-topic-partitions", self.routes[0]
            )
            response = await self.ask(self.nodes[LEADER], topics_request(_TOPICS))
            partitions = [part for topic in response.topics for part in topic.partitions] if response else []
            return partitions and all(
                (part.leader_id, len(part.isr_nodes)) == (part.replica_nodes[0], 3) for part in partitions
            )

        await self.until(do_first_replicas_lead, "the first replicas lead")
        await self.writes_succeed()
        await self.check_messages()


def _ids(text):
    return [int(id) for id in text.split(", ")]
