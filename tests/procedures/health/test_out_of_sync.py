"""Why `cluster health` says that running brokers are out of sync. See also tests/e2e/kafka."""

import uuid
from types import SimpleNamespace

import attrs
import pytest
import trio

from quorate.admin.client import replication
from quorate.admin.client.cluster_values import Partition, Topic
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.quorum_health import Implementation, QuorumView, Replica
from quorate.cli.commands.cluster import report
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResponse
from quorate.metadata.protocol.offsets import (
    ListOffsetsPartitionResponse,
    ListOffsetsResponse,
    ListOffsetsTopicResponse,
)
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind
from quorate.procedures.health import survey
from quorate.procedures.health.causes import Diagnosis
from quorate.procedures.health.problems import problems_of
from quorate.procedures.health.topic_health import TopicHealth
from quorate.server.observations import METADATA_LAGS, MetadataLag

_COMMITTED = 99
_LEADER = Replica(
    id=9, role="voter", address="c:1", kind=Implementation.QUORATE, leads=True, caught_up_ms_ago=0
)
_QUORUM = QuorumView(cluster_id="c", leader_id=9, leader_epoch=1, high_watermark=1, replicas=(_LEADER,))
_COMBINED = attrs.evolve(_QUORUM, replicas=(_LEADER, attrs.evolve(_LEADER, id=1, leads=False)))


def partition(leader, isr=(1, 2, 3), *, copying=(), elr=(), replicas=(1, 2, 3), min_isr=2):
    """`copying` has the followers whose log ends advance."""
    return SimpleNamespace(
        partition_index=0, leader_id=leader, replica_nodes=replicas, isr_nodes=isr, eligible_leader_replicas=elr,
        copying=copying, min_isr=min_isr,
    )  # fmt: skip


@attrs.define
class FakeCluster:
    """A reader and its session, with three brokers. Each partition is a topic, and a page."""

    partitions: list
    hung: tuple = ()
    """The brokers that have applied no metadata since the test began."""
    reports_lag: bool = True
    quorum: QuorumView = _QUORUM
    timeout_ms: int = 30_000
    unchecked: dict = attrs.Factory(dict)
    began_s: float = attrs.Factory(trio.current_time)

    def _topic(self, name):
        return SimpleNamespace(name=name, partitions=[self.partitions[int(name)]])

    def _partition(self, index):
        part = self.partitions[index]
        eligible = part.eligible_leader_replicas or ()
        return Partition(str(index), 0, part.leader_id, part.replica_nodes, part.isr_nodes, eligible=eligible)

    @property
    def session(self):
        return self

    def refresh(self):
        pass

    async def scan(self, visit, selection):
        for index in range(len(self.partitions)):
            await visit([Topic(str(index), uuid.UUID(int=1), False, 1, 3, [self._partition(index)])])

    async def call_each(self, nodes, request_for):
        await trio.lowlevel.checkpoint()
        return {id: self._respond(id, request_for(id)) for id in nodes}

    def _respond(self, id, request):
        elapsed_ms = int((trio.current_time() - self.began_s) * 1000)
        if isinstance(request, DescribeConfigsRequest):
            lags = {
                id: MetadataLag(_COMMITTED - 1, elapsed_ms) if id in self.hung else MetadataLag(_COMMITTED, 0)
                for id in (1, 2, 3)
            }
            reported = METADATA_LAGS.write(lags) if self.reports_lag else {}
            configs = [SimpleNamespace(name=name, value=value) for name, value in reported.items()]
            return DescribeConfigsResponse(
                results=(SimpleNamespace(error_code=ErrorCode.none, configs=configs),)
            )
        if isinstance(request, MetadataRequest):
            return SimpleNamespace(topics=[self._topic(topic.name) for topic in request.topics])
        ends = {
            topic.name: elapsed_ms * (id in self.partitions[int(topic.name)].copying)
            for topic in request.topics
        }
        return ListOffsetsResponse(
            topics=tuple(
                ListOffsetsTopicResponse(
                    name=name, partitions=(ListOffsetsPartitionResponse(partition_index=0, offset=end),)
                )
                for name, end in ends.items()
            )
        )

    async def read_metadata(self, result):
        probes = {id: BrokerProbe(False, NodeState.RESPONDS, Address("b", id)) for id in (1, 2, 3)}
        lags = await replication.read_metadata_lags(self, _QUORUM)
        result.diagnosis = Diagnosis(probes, {}, lags, result.replication)
        for index, part in enumerate(self.partitions):
            topic = TopicHealth(name=str(index), id=uuid.UUID(int=1), partitions=1)
            topic.add(self._partition(index), part.min_isr)
            result.diagnosis.add_topic(topic)

    async def problems(self):
        result = survey.Survey(quorum=self.quorum, unchecked=self.unchecked)
        await self.read_metadata(result)
        await survey._explain_running_brokers(self, result)
        problems = problems_of(result)
        assert not any(word in str(problems) for word in ("unclean", "longest", "elect"))
        return problems


@pytest.fixture(autouse=True)
def _fake_reads(monkeypatch):
    async def ask_leader(session, timeout_ms):
        return None, SimpleNamespace(high_watermark=_COMMITTED + 1)

    monkeypatch.setattr(replication, "ask_leader", ask_leader)
    monkeypatch.setattr(survey, "_read_metadata", FakeCluster.read_metadata)


_ALONE = partition(1, (1,), elr=(2, 3))
_BUSY = partition(2, copying=(1, 3))
_CUT_OFF = "Followers cannot reach broker 1,"
_UNDECIDED = "Brokers 2, 3 are out of sync with broker 1, and the evidence does not decide"


@pytest.mark.parametrize(
    ("partitions", "options", "text", "remedy"),
    [
        ([_ALONE, _BUSY], {}, _CUT_OFF, "repair the connection from brokers 2, 3 to broker 1."),
        ([partition(1, (1, 2), copying=(2,)), _BUSY], {}, _CUT_OFF, "connection from broker 3 to broker 1."),
        ([_ALONE, _BUSY], {"hung": (2, 3)}, "Brokers 2, 3 are not applying", "repair the disks of brokers 2, 3;"),
        ([_ALONE, _BUSY], {"hung": (1,)}, "Broker 1 is not applying", "repair the disks of broker 1;"),
        (
            [_ALONE, partition(2, (2, 1), copying=(1,)), partition(3, (3, 1), copying=(1,))], {},
            "Brokers 2, 3 cannot fetch", "repair the connection from brokers 2, 3 to brokers 1, 2, 3.",
        ),
        ([partition(1, (1,), copying=(2, 3)), _BUSY], {}, "Brokers 2, 3 are running, and catching up", "wait for"),
        ([_ALONE, partition(2)], {}, _UNDECIDED, "from brokers 2, 3 to broker 1, and the disks of brokers 2, 3."),
        ([_ALONE, _BUSY], {"reports_lag": False}, _UNDECIDED, "check both"),
        ([_ALONE, _BUSY], {"hung": (2, 3), "timeout_ms": 2_000}, _UNDECIDED, "check both"),
        ([_ALONE, _BUSY], {"hung": (1,), "timeout_ms": 2_000}, _UNDECIDED, "check both"),
        (
            [partition(1, (1, 2), min_isr=3), partition(2, (2, 3), copying=(3,)), partition(3, copying=(1, 2))], {},
            "Followers cannot reach brokers 1, 2,", "Keep brokers 1, 2 running",
        ),
    ],
    ids=["leader", "link", "disks", "leader's disk", "followers", "catching up", "idle", "no lag", "no time",
         "no time for the leader", "two leaders"],
)  # fmt: skip
async def test_the_evidence_names_one_cause_or_both_sides(autojump_clock, partitions, options, text, remedy):
    (problem,) = await FakeCluster(partitions, **options).problems()

    assert problem.text.startswith(text)
    assert remedy in problem.remedy
    assert ("SIGTERM" in problem.remedy) == (text == _CUT_OFF and partitions[0] is _ALONE)


@pytest.mark.parametrize(
    ("other", "options", "may_stop"),
    [
        (partition(1), {}, True),
        (partition(1, (1,), elr=(3,)), {}, True),
        (partition(1, (1,)), {}, False),
        (partition(1, (1,), elr=None), {}, False),
        (partition(1, (1,), min_isr=1), {}, False),
        (partition(1, (1,), replicas=(1,)), {}, False),
        (partition(1, (1,), elr=(4,)), {}, False),
        (partition(2, (2, 1), replicas=(2, 1, 4)), {}, False),
        (partition(1), {"unchecked": {"partitions": "some topics are hidden"}}, False),
        (partition(1), {"quorum": _COMBINED}, False),
    ],
    ids=["idle", "eligible", "none eligible", "no ELR", "min ISR 1", "one replica", "silent", "other damage", "hidden",
         "voter"],
)  # fmt: skip
async def test_the_leader_may_stop_only_if_each_partition_has_a_successor(
    autojump_clock, other, options, may_stop
):
    remedy = (await FakeCluster([_ALONE, _BUSY, other], **options).problems())[-1].remedy

    assert ("`quorate guardrails set leads.last.1`, stop broker 1 with SIGTERM" in remedy) == may_stop
    assert ("Keep broker 1 running" in remedy) != may_stop


async def test_a_follower_that_rejoins_while_it_is_watched_is_no_problem(autojump_clock):
    cluster = FakeCluster([_ALONE, _BUSY])

    async def rejoin():
        await trio.sleep(1)
        cluster.partitions[0] = partition(1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(rejoin)
        assert await cluster.problems() == []


@pytest.mark.parametrize(
    ("is_fenced", "lag_ms", "texts"),
    [
        (False, 9_999, []),
        (False, 10_000, ["Broker 1 is not applying metadata, which points to a hung disk."]),
        (True, 10_000, ["Broker 1 is fenced, but may be running."]),
    ],
)
def test_a_stalled_broker_is_named_although_its_frozen_metadata_shows_full_isrs(is_fenced, lag_ms, texts):
    lags = {1: MetadataLag(5, lag_ms)}
    diagnosis = Diagnosis({1: BrokerProbe(is_fenced, NodeState.RESPONDS)}, {}, lags)

    assert [problem.text for problem in problems_of(survey.Survey(diagnosis=diagnosis))] == texts


def test_a_follower_that_does_not_respond_gets_no_second_remedy_while_its_lag_is_unknown():
    failure = Failure(kind=FailureKind.TIMED_OUT, written=True, text="b:2 did not respond")
    silent = BrokerProbe(False, NodeState.UNREACHABLE, failure=failure)
    result = survey.Survey(diagnosis=Diagnosis({1: BrokerProbe(False, NodeState.RESPONDS), 2: silent}, {}))
    topic = TopicHealth(name="orders", id=uuid.UUID(int=1), partitions=1)
    topic.add(Partition("orders", 0, 1, (1, 2), (1,)), 2)
    result.diagnosis.add_topic(topic)

    screen = "\n".join(report.lines(result, problems_of(result)))

    assert "Broker 2 is unfenced; b:2 did not respond." in screen
    assert "the disks of broker 2" in screen
    assert "advertised.listeners" not in screen


@pytest.mark.parametrize("broker_id", [1, 2])
def test_the_lag_of_a_broker_that_does_not_fetch_metadata_is_not_blamed_on_its_disks(broker_id):
    probes = dict.fromkeys((1, 2), BrokerProbe(False, NodeState.RESPONDS))
    diagnosis = Diagnosis(probes, {}, {broker_id: MetadataLag(5, 60_000)}, not_fetching={broker_id})
    assert not diagnosis.damage  # the leader's report is the problem

    topic = TopicHealth(name="orders", id=uuid.UUID(int=1), partitions=1)
    topic.add(Partition("orders", 0, 1, (1, 2), (1,)), 2)
    diagnosis.add_topic(topic)

    (problem,) = problems_of(survey.Survey(diagnosis=diagnosis))
    assert problem.text.startswith(f"Broker {broker_id} is not fetching the metadata log")
    assert "disk" not in str(problem)
