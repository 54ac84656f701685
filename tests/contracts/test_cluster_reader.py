"""`ClusterReader` returns the same values from every source, except for the gaps in `SOURCES`.

Real controllers and brokers respond. The replicas are on three more brokers, whose requests the test sends itself. So
the cluster stays in one state, and no process creates thousands of logs.
"""

import sys
import uuid
from typing import Final, NamedTuple

import pytest
import trio

from quorate.admin.client.cluster_values import (
    NO_LEADER,
    Fact,
    Partition,
    Selection,
    Source,
    Topic,
    TopicPattern,
)
from quorate.admin.client.min_isr import MIN_ISR
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import open_session
from quorate.cli.terminal.command import credentials_from
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.acls.permissions import ANY, CLUSTER_NAME, Operation, Permission, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import acls, brokers, configs, topics
from quorate.metadata.protocol.table import has_error
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK
from quorate.server.queries.topic_partitions import MAX_PARTITIONS_PER_PAGE
from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.kafka.kraft import kraft_cluster
from tests.rigs.nodes import Kind

pytestmark = pytest.mark.e2e

OLD, NEW = VERSIONS


class Sight(NamedTuple):
    """What a source shows."""

    source: Source
    has_fenced_brokers: bool
    has_all_listeners: bool
    """Whether it is known to list the brokers that lack the client's listener."""
    has_hidden_topics: bool
    """Whether it shows the topics that an ACL hides. If not, the reader must name that ACL."""


SOURCES: Final = {
    f"a Kafka {NEW} broker": Sight(Source.BROKERS, True, False, False),
    f"a Kafka {OLD} broker": Sight(Source.BROKERS, False, False, False),
    "a lightweight broker": Sight(Source.BROKERS, True, False, False),
    "a Quorate controller": Sight(Source.CONTROLLER, True, True, False),
    "the log": Sight(Source.LOG, True, True, True),
}

UP, FENCED, SPARE = 201, 202, 203
_RACKS: Final = {UP: "east", FENCED: "west", SPARE: None}
_ASSIGNMENTS: Final = {
    "offline": [(FENCED,)],
    "large": [
        (UP, SPARE) if index % 1_000 else (FENCED, UP) for index in range(MAX_PARTITIONS_PER_PAGE + 100)
    ],
    "__consumer_offsets": [(UP,)],
    "secret": [(UP, SPARE), (UP, FENCED)],
    "moving": [(UP,), (UP,)],
    "own-minimum": [(UP, FENCED)],
}
"""The topics are created in this order, which is not that of their names."""
_MOVE: Final = Partition("moving", 1, UP, (FENCED, UP), (UP,), (FENCED,), adding=(FENCED,), removing=(UP,))
_AT_CONTROLLERS, _CLUSTER_WIDE, _AT_BROKERS, _OWN = 1, 2, 3, 4
"""The values of min.insync.replicas. Only a cluster with eligible leader replicas has the cluster-wide one."""
_ALL_ACLS: Final = acls.DescribeAclsRequest(
    resource_type_filter=ANY, pattern_type_filter=ANY, operation=ANY, permission_type=ANY
)


class LogOnlyReader(ClusterReader):
    """Reads the log of a Quorate controller as if that were a Kafka controller."""

    async def source(self):
        self.has_topic_apis = False
        return Source.LOG


class Scene:
    """Puts a cluster into the state that is read, and knows the right values."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.has_eligible = cluster.layout.version != OLD
        self.ports = {id: cluster.new_port() for id in _RACKS}
        self.topic_ids = {}
        self._epochs = {}
        self._acl_count = 0

    async def build(self):
        for id in _RACKS:
            await self._register(id)
            await self._heartbeat(id, want_fence=False)
        if self.has_eligible:
            await self._set_min_isr(ResourceType.BROKER, "", _CLUSTER_WIDE)
        for name, assignment in _ASSIGNMENTS.items():
            await self._create(name, assignment)
        await self._set_min_isr(ResourceType.TOPIC, "own-minimum", _OWN)
        target = topics.ReassignablePartition(partition_index=_MOVE.id, replicas=_MOVE.adding)
        moved = topics.ReassignableTopic(name=_MOVE.topic, partitions=(target,))
        await self._write(topics.AlterPartitionReassignmentsRequest(timeout_ms=60_000, topics=(moved,)))
        await self._heartbeat(FENCED, want_fence=True)
        await self.add_acl(Permission.ALLOW, Resource.CLUSTER, CLUSTER_NAME)
        await self.add_acl(Permission.ALLOW, Resource.TOPIC, "*")

    async def add_acl(self, permission, resource, name):
        """Returns when every node has the ACL, and so all earlier changes."""
        acl = acls.AclCreation(
            resource_type=resource,
            resource_name=name,
            principal="User:guest",
            host="*",
            operation=Operation.ALL,
            permission_type=permission,
        )
        await self._write(acls.CreateAclsRequest(creations=(acl,)))
        self._acl_count += 1

        async def have_it():
            responses = [await self.cluster.ask(node, _ALL_ACLS) for node in self.cluster.nodes.values()]
            return all(response and len(response.resources) == self._acl_count for response in responses)

        await self.cluster.until(have_it, "all nodes have the ACL")

    async def _write(self, request):
        response = await self.cluster.ask(await self.cluster.leader(), request)
        assert response is not None, request
        assert not any(has_error(response, code) for code in ErrorCode if code), response
        return response

    async def _register(self, id):
        features = tuple(
            brokers.Feature(
                name=key.name, min_supported_version=key.min_version, max_supported_version=key.max_version
            )
            for key in (await self._write(API_VERSIONS)).supported_features
        )
        listener = brokers.Listener(name="PLAINTEXT", host=LOOPBACK, port=self.ports[id], security_protocol=2)
        request = brokers.BrokerRegistrationRequest(
            broker_id=id,
            cluster_id=self.cluster.cluster_id,
            incarnation_id=uuid.uuid4(),
            features=features,
            listeners=(listener,),
            rack=_RACKS[id],
            log_dirs=(uuid.uuid4(),),
        )
        self._epochs[id] = (await self._write(request)).broker_epoch

    async def _heartbeat(self, id, *, want_fence):
        offset = (await self.cluster.report()).high_watermark
        request = brokers.BrokerHeartbeatRequest(
            broker_id=id, broker_epoch=self._epochs[id], current_metadata_offset=offset, want_fence=want_fence
        )
        assert (await self._write(request)).is_fenced == want_fence

    async def _create(self, name, assignment):
        assignments = tuple(
            topics.CreatableReplicaAssignment(partition_index=index, broker_ids=replicas)
            for index, replicas in enumerate(assignment)
        )
        topic = topics.CreatableTopic(
            name=name, num_partitions=-1, replication_factor=-1, assignments=assignments
        )
        response = await self._write(topics.CreateTopicsRequest(topics=(topic,), timeout_ms=60_000))
        self.topic_ids[name] = response.topics[0].topic_id

    async def _set_min_isr(self, kind, name, value):
        change = configs.IncrementalAlterableConfig(name=MIN_ISR, config_operation=0, value=str(value))
        resource = configs.IncrementalAlterConfigsResource(
            resource_type=kind, resource_name=name, configs=(change,)
        )
        await self._write(configs.IncrementalAlterConfigsRequest(resources=(resource,)))

    # ---- the right values

    def brokers(self):
        real = {id: node for id, node in self.cluster.nodes.items() if node.kind.role == "broker"}
        return {id: (node.place.address, None, False) for id, node in real.items()} | {
            id: (Address(LOOPBACK, self.ports[id]), rack, id == FENCED) for id, rack in _RACKS.items()
        }

    def topics(self, hidden):
        return [
            Topic(
                name,
                self.topic_ids[name],
                name.startswith("__"),
                len(assignment),
                len(assignment[0]),
                [self._partition(name, index, replicas) for index, replicas in enumerate(assignment)],
            )
            for name, assignment in sorted(_ASSIGNMENTS.items())
            if name not in hidden
        ]

    def _partition(self, topic, index, replicas):
        if (topic, index) == _MOVE.key:
            return _MOVE
        offline = (FENCED,) if FENCED in replicas else ()
        eligible = offline if self.has_eligible else ()
        if isr := tuple(id for id in replicas if id != FENCED):
            return Partition(topic, index, isr[0], replicas, isr, offline, eligible=eligible)
        isr = () if self.has_eligible else replicas
        return Partition(topic, index, NO_LEADER, replicas, isr, offline, eligible=eligible)

    def min_isr(self, topic):
        inherited = _CLUSTER_WIDE if self.has_eligible else _AT_BROKERS
        return _OWN if topic == "own-minimum" else inherited


_SELECTED: Final = {
    Selection.ALL: lambda part: True,
    Selection.DEGRADED: lambda part: FENCED in part.replicas,
    Selection.NONE: lambda part: False,
}


def _listed(topic):
    return topic._replace(partitions=[*topic.partitions])


async def _scanned(reader, selection):
    scanned = []

    async def visit(page):
        scanned.extend(map(_listed, page))

    await reader.scan(visit, selection)
    return scanned


def _broker_values(listing):
    return {
        id: (listing.addresses(id)[0], broker.rack, broker.is_fenced) for id, broker in listing.by_id.items()
    }


def _check_gaps(reader, hidden):
    """Also makes the reader forget them, so that the next read must report its own."""
    expected = [(Fact.PARTITIONS, [TopicPattern(name)]) for name in hidden]
    assert [(gap.fact, gap.hiding_acls) for gap in reader.gaps] == expected
    reader.refresh()


async def _check_partitions(reader, scene, hidden):
    expected = scene.topics(hidden)
    for selection, is_selected in _SELECTED.items():
        assert await _scanned(reader, selection) == [
            topic._replace(partitions=[*filter(is_selected, topic.partitions)]) for topic in expected
        ]
        _check_gaps(reader, hidden)

    plain = {
        topic.name: topic._replace(
            partitions=[part._replace(adding=(), removing=(), eligible=()) for part in topic.partitions]
        )
        for topic in expected
    }
    assert await reader.topics() == plain
    _check_gaps(reader, hidden)
    assert await reader.topics(["moving", "missing"]) == {"moving": plain["moving"]}
    assert await reader.moves() == {_MOVE.key: _MOVE}

    min_isr = await reader.min_isr(plain)
    for id in scene.brokers().keys() - _RACKS.keys():
        assert {name: min_isr.under(name, id) for name in plain} == {
            name: scene.min_isr(name) for name in plain
        }
    _check_gaps(reader, ())


async def _check_nodes(reader, scene, sight):
    quorum, leader = await reader.quorum(), await scene.cluster.leader()
    assert [(voter.id, voter.address, voter.leads, voter.kind) for voter in quorum.voters] == [
        (node.id, node.place.advertised, node is leader, node.kind.value) for node in scene.cluster.voters
    ]

    listing, expected = await reader.brokers(), scene.brokers()
    assert (listing.has_fenced, listing.is_complete) == (sight.has_fenced_brokers, sight.has_all_listeners)
    assert _broker_values(listing) == {
        id: broker for id, broker in expected.items() if id != FENCED or sight.has_fenced_brokers
    }
    assert _broker_values(await reader.with_fenced_brokers(quorum)) == expected
    _check_gaps(reader, ())


def _readers(cluster):
    """Yields the name of each source, with the node to connect to and the class that reads it."""
    for broker in cluster.brokers:
        yield f"a Kafka {cluster.layout.version} broker", broker, ClusterReader
    for broker in cluster.of_kind(Kind.LIGHTWEIGHT):
        yield "a lightweight broker", broker, ClusterReader
    voter = cluster.voters[-1]
    if voter.kind is Kind.QUORATE:
        yield "a Quorate controller", voter, ClusterReader
    yield "the log", voter, LogOnlyReader if voter.kind is Kind.QUORATE else ClusterReader


async def _check_sources(scene, denied):
    security = credentials_from(scene.cluster.client_config("guest"))
    for name, node, reader_class in _readers(scene.cluster):
        sys.stdout.write(f"Reading {name}, with the denied topics {denied}\n")
        sight, servers = SOURCES[name], [node.place.address]
        async with open_session(
            servers, reporter=CollectedWarnings(), security=security, timeout_ms=120_000
        ) as session:
            reader = reader_class(session)
            assert await reader.source() is sight.source
            await _check_partitions(reader, scene, () if sight.has_hidden_topics else denied)
            await _check_nodes(reader, scene, sight)


async def _check_cluster(cluster):
    scene = Scene(cluster)
    await scene.build()
    await _check_sources(scene, denied=[])
    await scene.add_acl(Permission.DENY, Resource.TOPIC, "secret")
    await _check_sources(scene, denied=["secret"])


@pytest.mark.parametrize(
    ("controller_kind", "kafka"),
    [
        (Kind.QUORATE, None),
        pytest.param(Kind.QUORATE, NEW, marks=pytest.mark.full),
        pytest.param(Kind.QUORATE, OLD, marks=pytest.mark.full),
        pytest.param(Kind.KAFKA, NEW, marks=pytest.mark.slow),
        pytest.param(Kind.KAFKA, OLD, marks=pytest.mark.full),
    ],
)
def test_every_source_gives_the_same_values(tmp_path, controller_kind, kafka):
    if kafka:
        needs("java")
        needs("mvn")
    is_quorate = controller_kind is Kind.QUORATE
    with kraft_cluster(
        tmp_path,
        kafka or NEW,
        logins=True,
        apart=is_quorate,
        controller_kind=controller_kind,
        controllers=2 if kafka else 1,
        brokers=1 if kafka else 0,
        lightweight_ids=(111,) if is_quorate else (),
        settings={MIN_ISR: str(_AT_BROKERS)},
        controller_settings={MIN_ISR: str(_AT_CONTROLLERS)},
    ) as cluster:
        trio.run(_check_cluster, cluster)
