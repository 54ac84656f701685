"""Three controllers and three brokers go through the manual's rolling restart, and no client's request fails."""

import contextlib
import itertools
import re

import pytest
import trio

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic
from quorate.metadata.records import UNCHANGED, PartitionChangeRecord
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.e2e.conftest import needs
from tests.e2e.kafka import messages
from tests.e2e.maintenance.application import PARTITIONS, REPLICAS, Application
from tests.e2e.maintenance.runbook import Operator
from tests.rigs.cluster import JOINING, Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

NO_REBALANCE = {"auto.leader.rebalance.enable": "false"}
"""The last step then has leaders to elect, however long the restart takes."""


async def restart_all(cluster, operator, application, while_stopped):
    async with application.running():
        (await operator.run_loop(cluster.voters, brokers_of(cluster), while_stopped)).checked()
        assert operator.restarted == [1, 2, 3, 101, 102, 103]
        assert await operator.elect_preferred_leaders() > 0

    async def are_all_topics_whole():
        topics = {
            topic["name"]: topic["partitions"]
            for topic in (await operator.run("topics", "describe"))["topics"]
        }
        partitions = [partition for name in application.topics for partition in topics.get(name, ())]
        return len(partitions) == len(application.topics) * PARTITIONS and all(map(is_whole, partitions))

    await cluster.until(are_all_topics_whole, "every partition has its replicas and its preferred leader")
    check_minimum_isr(cluster)


def brokers_of(cluster):
    return cluster.brokers or cluster.of_kind(Kind.LIGHTWEIGHT)


def check_minimum_isr(cluster):
    """Each broker has left ISRs, and no record of the metadata log leaves fewer than two replicas in one."""
    isrs = [
        record.isr
        for batch in LogFiles.at(cluster.voters[0].files.data).batches()
        for record in batch.records()
        if isinstance(record, PartitionChangeRecord) and record.isr is not UNCHANGED
    ]
    assert {frozenset(isr) for isr in isrs if len(isr) < REPLICAS} == {
        frozenset(pair) for pair in itertools.combinations((101, 102, 103), 2)
    }


def is_whole(partition):
    return len(partition["isr"]) == REPLICAS and partition["leader"] == partition["replicas"][0]


async def test_lightweight_brokers_create_topics_throughout_a_rolling_restart(tmp_path):
    layout = Layout(
        controller_kind=Kind.QUORATE, lightweight_ids=(101, 102, 103), controller_settings=NO_REBALANCE
    )
    async with Cluster(tmp_path, layout) as cluster:
        await cluster.start()
        application = Application(
            ",".join(node.place.advertised for node in cluster.of_kind(Kind.LIGHTWEIGHT))
        )
        operator = Operator(cluster, cluster.bootstrap_controllers)

        await restart_all(cluster, operator, application, while_stopped=application.add_topic)


@pytest.mark.full
@pytest.mark.parametrize("controllers", [Kind.QUORATE, Kind.KAFKA], ids=lambda kind: kind.value)
async def test_kafkas_brokers_lose_no_message_and_no_request_in_a_rolling_restart(tmp_path, controllers):
    needs("java")
    needs("mvn")
    settings = NO_REBALANCE | {"broker.session.timeout.ms": "30000"}
    async with Cluster(
        tmp_path, Layout(controller_kind=controllers, brokers=3, controller_settings=settings)
    ) as cluster:
        await cluster.start()
        application = Application(cluster.bootstrap, may_be_forwarded_twice=controllers is Kind.KAFKA)
        # Kafka's controllers describe no topics.
        bootstrap = cluster.bootstrap if controllers is Kind.KAFKA else cluster.bootstrap_controllers
        values, written = [f"{number:02}" for number in range(30)], []

        async def write_to_a_new_topic():
            written.append(await application.add_topic())
            await trio.to_thread.run_sync(messages.produce, cluster.bootstrap, written[-1], values)

        operator, streamed = Operator(cluster, bootstrap), await application.add_topic()
        await cluster.until(lambda: is_known_to_all_brokers(cluster, streamed), "the brokers know the topic")
        with messages.Stream(cluster.bootstrap, streamed, PARTITIONS, per_second=20) as stream:
            await restart_all(cluster, operator, application, while_stopped=write_to_a_new_topic)

        await trio.to_thread.run_sync(stream.check)
        for topic in written:
            stored = await trio.to_thread.run_sync(messages.everything, cluster.bootstrap, topic, PARTITIONS)
            assert sorted(stored) == values
        counts = f"{len(application.topics)} topics, {len(stream.acknowledged)} streamed messages"
        print(f"{counts}, {application.refusals} refusals during shutdowns")  # noqa: T201


async def is_known_to_all_brokers(cluster, topic):
    request = MetadataRequest(topics=(MetadataRequestTopic(name=topic),), allow_auto_topic_creation=False)
    responses = [await cluster.ask(broker, request) for broker in cluster.brokers]
    return all(len(response.topics[0].partitions) == PARTITIONS for response in responses)


class BrokersWithCredentials(Cluster):
    """The brokers authenticate at a second listener of the controllers, so only they depend on User:broker."""

    def __init__(self, directory, layout):
        super().__init__(directory, layout)
        self._second = {id: f"127.0.0.1:{self.new_port()}" for id in self.places}

    def settings(self, node):
        settings = super().settings(node) | {
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,BROKERS:SASL_PLAINTEXT"
        }
        key = "listener.name.brokers.plain.sasl.jaas.config"
        module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
        if node.kind.role == "broker":
            return settings | {
                "offsets.topic.replication.factor": str(REPLICAS),
                "controller.listener.names": "BROKERS",
                "controller.quorum.bootstrap.servers": ",".join(self._second.values()),
                "sasl.mechanism.controller.protocol": "PLAIN",
                key: f'{module} username="broker" password="secret";',
            }
        return settings | {
            "listeners": f"{settings['listeners']},BROKERS://{self._second[node.id]}",
            "controller.listener.names": "CONTROLLER,BROKERS",
            "sasl.enabled.mechanisms": "PLAIN",
            "super.users": "User:ANONYMOUS;User:broker",
            key: f'{module} user_broker="secret";',
        }

    async def start_with(self, kind, ids=(101, 102, 103)):
        async def have_both_listeners():
            response = await self.ask(await self.leader(), DESCRIBE_QUORUM)
            return response and all(len(node.listeners) == 2 for node in response.nodes)

        await self.start()
        await self.until(have_both_listeners, "the voters have published both listeners")
        for id in ids:
            await self.launch(self.new_node(kind, self.new_place(id)), JOINING)
        await self.until(self.is_healthy, "the brokers are unfenced")

    async def is_healthy(self):
        ran = await self.try_quorate("cluster", "health", "--bootstrap", self.bootstrap_controllers, "--json")
        return ran.code == 0 and ran.json()["brokers"]["total"] == len(self.nodes) - len(self.voters)


@pytest.mark.full
@pytest.mark.parametrize("kind", [Kind.LIGHTWEIGHT, Kind.BROKER])
async def test_a_typo_stops_the_loop_before_the_last_good_voter_and_its_correction_is_rolled_out(
    tmp_path, kind
):
    if kind.runs_kafka:
        needs("java")
        needs("mvn")
    layout = Layout(controller_kind=Kind.QUORATE, controller_settings={"broker.session.timeout.ms": "18000"})
    async with BrokersWithCredentials(tmp_path, layout) as cluster:
        await cluster.start_with(kind)
        operator = Operator(cluster, cluster.bootstrap_controllers)
        topic = await Application(",".join(node.place.advertised for node in brokers_of(cluster))).add_topic()

        async def roll_out(super_users):
            for voter in cluster.voters:
                voter.override({"super.users": f"User:ANONYMOUS;{super_users}"})
            return await operator.run_loop(cluster.voters, brokers_of(cluster))

        stream = contextlib.nullcontext()
        if kind.runs_kafka:
            await cluster.until(lambda: is_known_to_all_brokers(cluster, topic), "the brokers know the topic")
            stream = messages.Stream(cluster.bootstrap, topic, PARTITIONS, per_second=20)
        with stream:
            assert (
                "Controller 1 does not serve all brokers" in (await roll_out("User:brokers")).checked(1).out
            )
            assert operator.restarted == [1, 2]
            at = ("--bootstrap", cluster.bootstrap_controllers)
            (await cluster.try_quorate("quorum", "move-leader", 2, "--wait", *at)).checked(1)
            question = ("cluster", "ok-to-stop", "--controller", 3, "--wait", "--json", *at)
            assert (await cluster.try_quorate(*question)).checked(10).json()["voters"] == [1, 2]

            # The correction differs from the last good voter's settings too.
            (await roll_out("User:broker;User:ops")).checked()
            assert operator.restarted == [1, 2, 3, 101, 102, 103]

        check_minimum_isr(cluster)
        if kind.runs_kafka:
            await trio.to_thread.run_sync(stream.check)
            print(f"{len(stream.acknowledged)} streamed messages")  # noqa: T201


_PASSWORDS = "listener.name.brokers.plain.sasl.jaas.config"
_WRONG_PASSWORD = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_broker="typo";'


@pytest.mark.full
async def test_the_drill_tries_each_voter_and_finds_a_password_that_health_cannot_see(tmp_path):
    layout = Layout(controller_kind=Kind.QUORATE, controller_settings={"broker.session.timeout.ms": "12000"})
    async with BrokersWithCredentials(tmp_path, layout) as cluster:
        await cluster.start_with(Kind.LIGHTWEIGHT, ids=(101,))
        operator = Operator(cluster, cluster.bootstrap_controllers)

        passed = (await operator.run_drill()).checked().out
        assert re.findall(r"Every unfenced broker has reached it.\n.*?leader (\d)", passed, re.DOTALL) == [
            *"1231"
        ]
        assert passed.endswith("The cluster is healthy.\n")
        assert "The list " not in passed

        cluster.nodes[2].override({_PASSWORDS: _WRONG_PASSWORD})
        await operator.restart(cluster.nodes[2], trio.lowlevel.checkpoint)
        await cluster.until(cluster.is_healthy, "health passes")
        assert "Controller 2 does not serve all brokers" in (await operator.run_drill()).checked(1).out


@pytest.mark.full
async def test_the_status_at_a_broker_that_cannot_authenticate_blames_that_broker(tmp_path):
    async with BrokersWithCredentials(
        tmp_path, Layout(controller_kind=Kind.QUORATE, controllers=1)
    ) as cluster:
        await cluster.start_with(Kind.LIGHTWEIGHT, ids=(101,))
        cluster.nodes[1].override({_PASSWORDS: _WRONG_PASSWORD})
        await Operator(cluster, cluster.bootstrap_controllers).restart(
            cluster.nodes[1], trio.lowlevel.checkpoint
        )
        broker = cluster.nodes[101].place.advertised

        async def diagnosis():
            ran = await cluster.try_quorate(
                "quorum", "status", "--json", "--bootstrap", broker, "--timeout", 4
            )
            return ran.code == 10 and "although" in ran.out and ran.json()["problems"]

        problems = await cluster.until(diagnosis, "the status names the leader")

    assert problems[0] == f"the broker at {broker} cannot reach the controllers, although controller 1 leads"
    assert problems[1].startswith("the controllers configured there are 127.0.0.1:")
