"""Kafka controllers with the real JMX exporter, and then Quorate controllers, go through the same events."""

import os
import pathlib
import re
from collections.abc import AsyncIterator

import pytest
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import topics
from quorate.network.addresses import Address
from tests.controller.jmx.pages import Series, series_of
from tests.e2e.conftest import needs
from tests.e2e.java import artifacts
from tests.e2e.mixed.stand_ins import SETTINGS, StandIns
from tests.e2e.scraping import ask
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import WITHIN_S, Kind, Node, Place
from tests.rigs.waiting import until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

DEFAULT_NAMES = """
includeObjectNames:
  - kafka.controller:*
  - kafka.server:type=raft-*
  - kafka.server:type=MetadataLoader,*
  - kafka.s?rver:name=*,type=SnapshotEmitter
"""
TYPED_NAMES = r"""
lowercaseOutputName: true
lowercaseOutputLabelNames: true
rules:
  - {pattern: 'raft-metrics><>current-state: (\p{Lower}+)', name: current_state_info, value: 1, labels: {Is: $1}}
  - {pattern: 'type=(raft[\w-]+)><>([^:]+-(total|max)):', name: $1.$2, type: COUNTER}
  - {pattern: 'type=(raft[\w-]+)><>([^:]+):', name: $1.$2, type: GAUGE, cache: true}
  - {pattern: 'name=(\w+)><>(\d+)thPercentile', name: k_$1, labels: {quantile: 0.$2}, valueFactor: 0.001}
  - {pattern: 'name=(?<what>\w+?)(PerSec)?><>Count', name: 'k_${what}_events', type: COUNTER}
  - {pattern: 'name=(\w++)(, (\w+)=(\w+))?><>Value', name: k_$1, labels: {$3: $4}, type: GAUGE}
"""
ODD_NAMES = r"""
blacklistObjectNames: ['*:name=MetadataErrorCount,*']
excludeObjectNameAttributes: {'kafka.server:type=raft-metrics': [number-of-voters]}
rules:
  - {pattern: GlobalTopicCount, name: clash, type: GAUGE}
  - {pattern: '(?i)globalPARTITIONcount', name: clash_total, type: COUNTER, valueFactor: 2}
  - {pattern: '(OfflinePartitionsCount)\Q><>\EValue: ([1-9])', name: 9$1, value: $20, labels: {n: '\$"$2'}}
  - {pattern: '(FencedBrokerCount)><>(.*)', name: $1_$2, cache: true, type: gauge}
  - {pattern: '(\w+)=(ActiveBrokerCount)><>([\w&&[^l]]+)', name: '$1:$2__$3'}
  - {pattern: ControlledShutdown, name: ''}
  - {pattern: 'Imbalance', name: imbalance, value: none}
  - {pattern: '.*', attrNameSnakeCase: true}
"""
RULE_FILES = [DEFAULT_NAMES + TYPED_NAMES, DEFAULT_NAMES + ODD_NAMES, DEFAULT_NAMES]

EQUAL = re.compile(
    r"(?i)ActiveControllerCount|OfflinePartitions|Imbalance|Global|BrokerCount|MetadataError|RegistrationState"
    r"|UncleanLeaderElections|current_state|number_of_voters"
)
PRESENT = re.compile(
    r"(?i)_latency_|records_rate|(byte|request|response)(_total)?$|SinceLastHeartbeat|NewActive|Last\w+Record|Unclean"
    r"|high_watermark|current_(leader|vote|epoch)|log_end|number_of_observers"
)
GAUGES = ("GlobalPartition", "FencedBroker", "ActiveBroker", "OfflinePartitions", "PreferredReplicaImbalance")
COUNTS = (
    *(f'kafka_controller_KafkaController_Value{{name="{name}Count"}}' for name in GAUGES),
    'kafka_controller_ControllerStats_Count{name="UncleanLeaderElectionsPerSec"}',
)
Page = dict[str, Series]


class Monitored(Cluster):
    """Each Quorate controller has one of the rule files. The real exporter reloads its file, so it gets them all."""

    def __init__(self, directory: pathlib.Path, kind: Kind, voters: int) -> None:
        layout = Layout(controller_kind=kind, controllers=voters, first_controller_id=0, settings=SETTINGS)
        super().__init__(directory, layout)
        self.metrics = {id: Address("127.0.0.1", self.new_port()) for id in self.places}

    def new_node(self, kind: Kind, location: Place) -> Node:
        node = super().new_node(kind, location)
        rules, address = node.files.home / "rules.yml", self.metrics[node.id]
        rules.write_text(RULE_FILES[node.id])
        if kind is Kind.KAFKA:
            jar = artifacts.class_path(artifacts.JMX_EXPORTER, artifacts.JMX_EXPORTER_POM)
            node.use_kafka(self.layout.version, [f"-javaagent:{jar}={address}:{rules}"])
        else:
            node.override(
                {"quorate.metrics.listener": str(address), "quorate.metrics.jmx.exporter.config": str(rules)}
            )
        return node

    async def page(self, node: Node, rules: str | None = None) -> Page:
        if rules is not None:
            file = node.files.home / "rules.yml"
            later = file.stat().st_mtime + 10
            file.write_text(rules)
            os.utime(file, (later, later))
        status, _, text = await trio.to_thread.run_sync(ask, self.metrics[node.id])
        assert status == 200, text
        others = ("quorate_", "process_", "jvm_", "jmx_")
        return {name: series for name, series in series_of(text).items() if not name.startswith(others)}


async def events(cluster: Monitored) -> AsyncIterator[tuple[int, ...]]:
    """Causes each event, and yields the `COUNTS` that follow it."""
    await cluster.start()
    brokers = StandIns(cluster, (11, 12))
    await brokers.register()
    replicas = topics.CreatableReplicaAssignment(partition_index=0, broker_ids=(11, 12))
    create = topics.CreateTopicsRequest(topics=(topics.CreatableTopic(name="t", assignments=(replicas,)),))
    created = (ErrorCode.none, ErrorCode.topic_already_exists)
    await brokers.repeat(create, lambda response: response.topics[0].error_code in created)
    yield 1, 0, 2, 0, 0, 0
    await brokers.set_fenced(11, is_fenced=True)
    yield 1, 1, 1, 0, 1, 0
    await brokers.shut_down(12)
    yield 1, 2, 0, 1, 1, 0
    await brokers.set_fenced(11, is_fenced=False)
    partition = topics.TopicPartitions(topic="t", partitions=(0,))
    elect = topics.ElectLeadersRequest(election_type=1, topic_partitions=(partition,))
    await brokers.repeat(elect, lambda response: response.error_code is ErrorCode.none)
    yield 1, 1, 1, 0, 0, 1
    if len(cluster.voters) > 1:
        await (await cluster.leader()).stop()
        await brokers.set_fenced(11, is_fenced=False)
        yield 1, 1, 1, 0, 0, 1


async def kafka_pages(cluster: Monitored, counts: tuple[int, ...]) -> dict[tuple[int, bool], Page]:
    """Returns the pages by rule file and by whether the controller leads, once they show the event."""

    async def settled() -> dict[tuple[int, bool], Page] | None:
        before, pages = await cluster.report(), {}
        by_role = {node.id == before.leader_id: node for node in cluster.voters if node.running}
        for leads, node in by_role.items():
            page = await cluster.page(node, DEFAULT_NAMES)
            if tuple(page[name].value for name in COUNTS) != counts:
                return None
            for number in cluster.places:
                pages[number, leads] = await cluster.page(node, RULE_FILES[number])
            if f'current_state{{is="{"leader" if leads else "follower"}"}}' not in pages[0, leads]:
                return None
        return pages if (await cluster.report()).leader_epoch == before.leader_epoch else None

    return await cluster.until(settled, f"Kafka's counts are {counts}")


def differences(ours: Page, kafka: Page, *, leads: bool) -> list[str]:
    different = []
    for name in sorted(ours.keys() | kafka.keys()):
        if EQUAL.search(name) and not re.search("(?i)rate", name):
            agrees = ours.get(name) == kafka.get(name)
        elif name in ours:
            agrees = name in kafka and ours[name].type == kafka[name].type
        else:
            is_queue_time = leads and re.search("(?i)EventQueue", name)
            agrees = "reauthentication" in name or not (PRESENT.search(name) or is_queue_time)
        if not agrees:
            different.append(f"{name}: {ours.get(name)}, but Kafka has {kafka.get(name)}")
    return different


async def expect_pages(cluster: Monitored, expected: dict[tuple[int, bool], Page]) -> None:
    different: list[str] = []

    async def agree() -> bool:
        leader, latest = await cluster.leader(), []
        for node in cluster.voters:
            if node.running:
                leads = node is leader
                latest += differences(await cluster.page(node), expected[node.id, leads], leads=leads)
        different[:] = latest
        return not latest

    await until(agree, lambda: "\n".join(different), within_s=WITHIN_S, every_s=0.25)


@pytest.mark.parametrize("voters", [1, pytest.param(3, marks=pytest.mark.full)])
async def test_names_labels_types_and_counts_equal_the_real_exporters(tmp_path, voters) -> None:
    needs("java")
    needs("mvn")
    async with Monitored(tmp_path / "kafka", Kind.KAFKA, voters) as cluster:
        expected = [await kafka_pages(cluster, counts) async for counts in events(cluster)]
    async with Monitored(tmp_path / "quorate", Kind.QUORATE, voters) as cluster:
        async for _ in events(cluster):
            await expect_pages(cluster, expected.pop(0))
