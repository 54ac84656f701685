"""Three voters and a broker with TLS, in this process. Each node has its own keystore and truststore.

The broker registers without the mark of a lightweight broker, and its files change only while it is stopped. So the
controllers see what they would see of a Kafka broker, which never reloads them.
"""

import contextlib
import random
import re
from functools import partial
from types import SimpleNamespace

import trio

from quorate.admin.text.config_text import properties_text
from quorate.broker import main as broker_main
from quorate.controller import main
from quorate.controller.fitness.watch import FitnessWatch
from quorate.local.in_process import NodeTask
from quorate.network.background import background_tasks
from quorate.network.ports import HeldPorts
from tests.rigs.cluster import new_id
from tests.rigs.commands import call_main
from tests.rigs.pki import authority, issue
from tests.rigs.waiting import until

VOTERS = (1, 2, 3)
BROKER = 7
OLD_CA, NEW_CA = authority("old"), authority("new")
BOTH = OLD_CA.pem + NEW_CA.pem
OLD_KEY, NEW_KEY = issue("node", OLD_CA).keystore(), issue("node", NEW_CA).keystore()
_LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="right"'
_IS_LATE = re.compile(r"not in sync|has not caught up|lags by|has stopped fetching|has a slow disk")
"""What a command says if a busy machine has delayed a voter."""
soon = partial(until, within_s=90, every_s=0.05)


class TlsQuorum:
    """`watches` has the present process of each voter."""

    def __init__(self, directory, nursery, ports, protocol):
        self._directory, self._nursery, self._protocol = directory, nursery, protocol
        self._addresses = {id: f"127.0.0.1:{ports.reserve(random.Random())}" for id in (*VOTERS, BROKER)}
        self._bootstrap = ",".join(self._addresses[id] for id in VOTERS)
        self.tasks, self.watches = {}, {}
        self.was_fenced = False

    def on_start(self, config, machine, node, mixed):
        def note():
            broker = machine.image.cluster.broker(BROKER)
            self.was_fenced |= node.active_epoch is not None and broker is not None and broker.fenced

        machine.follow(note)
        watch = FitnessWatch(config, machine, node, mixed)
        self.watches[node.id] = SimpleNamespace(node=node, machine=machine, mixed=mixed, fitness=watch)
        return watch

    def write_stores(self, name, key=None, trust=None):
        for kind, text in (("key", key), ("trust", trust)):
            if text is not None:
                (self._directory / "next").write_text(text)
                (self._directory / "next").replace(self._directory / f"{kind}-{name}.pem")

    def _security(self, name):
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": f"{self._directory}/key-{name}.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": f"{self._directory}/trust-{name}.pem",
        }

    def format(self):
        client = {"security.protocol": self._protocol, **self._security("admin")}
        if self._protocol == "SASL_SSL":
            client |= {"sasl.mechanism": "PLAIN", "sasl.jaas.config": f"{_LOGIN};"}
        (self._directory / "admin.properties").write_text(properties_text(client))
        (self._directory / "plain.properties").touch()
        cluster_id, voters = new_id(), ",".join(f"{id}@{self._addresses[id]}:{new_id()}" for id in VOTERS)
        for id in (*VOTERS, BROKER):
            path = self._directory / f"{id}.properties"
            path.write_text(properties_text(self._settings(id)))
            how = ["--no-initial-controllers"] if id == BROKER else ["--initial-controllers", voters]
            call_main("storage", "format", path, "--cluster-id", cluster_id, *how).checked()

    def _settings(self, id):
        settings = self._security(id) | {
            "node.id": str(id),
            "process.roles": "broker" if id == BROKER else "controller",
            "listeners": f"{'PLAINTEXT' if id == BROKER else 'CONTROLLER'}://{self._addresses[id]}",
            "metadata.log.dir": str(self._directory / str(id)),
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": f"CONTROLLER:{self._protocol},PLAINTEXT:PLAINTEXT",
            "controller.quorum.bootstrap.servers": self._bootstrap,
            "controller.quorum.fetch.timeout.ms": "10000",
            "controller.quorum.request.timeout.ms": "10000",
            "broker.heartbeat.interval.ms": "300",
            "broker.session.timeout.ms": "30000",
            "quorate.free.space.floor.bytes": "0",
        }
        if self._protocol == "SSL":
            return settings | {"ssl.client.auth": "required"}
        return settings | {
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": f'{_LOGIN} user_node="right";',
        }

    async def restart(self, id, **stores):
        if id in self.tasks:
            await self.tasks[id].stop(30)
        self.write_stores(id, **stores)
        self.watches.pop(id, None)
        role = "broker" if id == BROKER else "controller"
        files = SimpleNamespace(name=f"{role}-{id}", role=role, config=self._directory / f"{id}.properties")
        self.tasks[id] = NodeTask(files, self._nursery, nodes=4)
        await self.tasks[id].start()
        if id != BROKER:
            await soon(lambda: id in self.watches, self.tasks[id].last_output)

    async def reload(self, ids, **stores):
        """Replaces stores of these voters, and waits until each has loaded them."""
        before = {id: self.watches[id].mixed.certificates().digest for id in ids}
        for id in ids:
            self.write_stores(id, **stores)
        await soon(lambda: all(self.watches[id].mixed.certificates().digest != before[id] for id in ids))

    def _settled_leader(self):
        running = {id: watch for id, watch in self.watches.items() if self.tasks[id].running}
        for id, leader in running.items():
            if leader.node.active_epoch is None:
                continue
            peers, others = leader.mixed.peers, running.keys() - {id}
            knows_voters = all(
                other in peers.refusals()
                or (
                    peers.is_current(other)
                    and peers.answers[other].certificates.digest == running[other].mixed.certificates().digest
                    and not peers.lacks_certificates_of(other)
                )
                for other in others
            )
            is_followed = {voter.id for voter in leader.node.fit_followers()} >= others
            connections = [
                link for _, link in leader.fitness.connections.of_unfenced_brokers() if link.is_open()
            ]
            if knows_voters and is_followed and len(connections) == 2:
                return id
        return None

    async def settled(self):
        """Waits until a leader serves the broker and knows the voters' certificates. Returns it, then the others."""
        leader = await soon(self._settled_leader)
        return leader, *(id for id in VOTERS if id != leader)

    async def command(self, line, at=None):
        """Returns the exit code, and the output as one line. `at` is a voter to name as the only bootstrap server."""
        options = (
            *("--bootstrap", self._addresses[at] if at else self._bootstrap, "--timeout", 90),
            *("--command-config", self._directory / "admin.properties"),
            *("--broker-command-config", self._directory / "plain.properties"),
        )
        return await _verdict(line, options)

    async def through_broker(self, line):
        """Runs a command without the controllers' client settings. Returns its exit code."""
        options = ("--bootstrap", self._addresses[BROKER], "--timeout", 90)
        code, _ = await _verdict(line, options)
        return code

    async def expect(self, line, code, text="", at=None):
        """Runs a command, which must exit with this code and print this text. Returns its output."""
        actual, output = await self.command(line, at)
        assert (actual, text in output) == (code, True), output
        return output


async def _verdict(line, options):
    """Runs a command, and repeats it a few times while it fails because a voter is late."""
    for _ in range(5):
        ran = await trio.to_thread.run_sync(call_main, *line.split(), *options)
        output = " ".join(ran.output.split())
        if ran.code == 0 or not _IS_LATE.search(output):
            break
    return ran.code, output


@contextlib.asynccontextmanager
async def running(directory, monkeypatch, *, protocol="SSL", broker_key=OLD_KEY, broker_trust=BOTH):
    """The voters begin with certificates of the old CA, and trust both CAs."""
    monkeypatch.setattr(
        broker_main, "features", SimpleNamespace(**vars(broker_main.features) | {"LIGHTWEIGHT": "other"})
    )
    with HeldPorts() as ports:
        async with background_tasks() as nursery:
            quorum = TlsQuorum(directory, nursery, ports, protocol)
            monkeypatch.setattr(main, "FitnessWatch", quorum.on_start)
            for id in VOTERS:
                quorum.write_stores(id, OLD_KEY, BOTH)
            quorum.write_stores("admin", NEW_KEY, BOTH)
            quorum.write_stores(BROKER, broker_key, broker_trust)
            quorum.format()
            for id in (*VOTERS, BROKER):
                await quorum.restart(id)
            # A registration makes the voters ask each other again.
            machines = [watch.machine for watch in quorum.watches.values()]
            await soon(lambda: all(len(machine.image.cluster.controllers) == 3 for machine in machines))
            await quorum.settled()
            # Each voter must have seen the others' first CA, which it takes as established.
            await soon(lambda: all(len(watch.mixed.peers.answers) == 2 for watch in quorum.watches.values()))
            quorum.was_fenced = False
            yield quorum
