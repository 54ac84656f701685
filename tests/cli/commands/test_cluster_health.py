"""`cluster health` and `topics list` with pages, missing permissions and large damage. See also tests/e2e."""

import math
import uuid
from types import SimpleNamespace

import attrs
import pytest

from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.min_isr import BrokerDefaults, Setting
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.session import Session
from quorate.cli.commands.cluster import report
from quorate.cluster.node_client import API_VERSIONS
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.acls import DescribeAclsRequest
from quorate.metadata.protocol.cluster import (
    DescribeClusterRequest,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from quorate.metadata.protocol.topics import DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse
from quorate.network.failures import Failure, FailureKind
from quorate.procedures.health.causes import Diagnosis
from quorate.procedures.health.findings import Survey
from quorate.procedures.health.problems import problems_of
from quorate.procedures.health.topic_health import Condition, TopicHealth
from quorate.procedures.health.topic_scan import scan_health
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.conditions import ConditionKind
from tests.cli.command import dev_cluster


@pytest.fixture
def bootstrap(tmp_path):
    """A controller that denies a resource once it has ACLs, and takes snapshots all the time."""
    settings = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    settings |= {"broker.session.timeout.ms": "120000", "metadata.log.max.snapshot.interval.ms": "1"}
    with dev_cluster(
        tmp_path / "dev", ClusterSpec(controllers=1, brokers=1, controller_settings=settings)
    ) as ready:
        yield ready["bootstrap_controllers"]


@pytest.mark.slow
def test_what_is_hidden_from_the_principal_is_not_called_healthy(ask):
    assert ask("topics create --topic secret.plans")[0] == 0
    code, document = ask("cluster health")
    assert (code, document["not_checked"]) == (0, []), document
    deny = "acls add --deny-principal User:ANONYMOUS --operation Describe"

    assert ask(f"{deny} --topic secret. --resource-pattern-type prefixed")[0] == 0
    code, document = ask("cluster health")
    assert (code, document["healthy"], document["problems"]) == (1, False, [])
    assert document["not_checked"][0].startswith("partitions: this principal may not describe all topics")

    assert ask(f"{deny} --cluster")[0] == 0
    code, document = ask("cluster health")
    assert (code, document["voters"], document["moves"]) == (1, None, None)
    assert "voters: this principal lacks DESCRIBE on the cluster" in document["not_checked"]
    assert document["not_checked"][1].startswith("brokers: this principal lacks ALTER")

    assert ask("topics create --topic open")[0] == 0
    assert [topic["name"] for topic in ask("topics list")[1]["topics"]] == ["open"]
    assert ask("topics describe --under-min-isr-partitions") == (0, {"topics": []})


@attrs.define
class _Node:
    """The session of a principal that may only describe one under-replicated topic."""

    is_controller: bool
    timeout_ms: int = 1
    probe_ms: int = 1

    @property
    def client(self):
        return self

    async def call_controller(self, request, timeout_ms):
        return SimpleNamespace(topics=(), error_code=ErrorCode.cluster_authorization_failed)

    async def call_any(self, request, timeout_ms):
        return await self.read(request)

    async def call_each(self, nodes, request_for):
        return {}

    async def brokers(self):
        return SimpleNamespace(error_code=ErrorCode.cluster_authorization_failed, error_message=None), True

    async def read(self, request):
        if request is API_VERSIONS:
            return SimpleNamespace(replica_id=1 if self.is_controller else -1)
        denied = DescribeClusterRequest if self.is_controller else DescribeTopicPartitionsRequest
        assert not isinstance(request, denied), "the authorizer would log a denial"
        if isinstance(request, DescribeAclsRequest):
            assert self.is_controller, "the authorizer would log a denial"
            return SimpleNamespace(error_code=ErrorCode.cluster_authorization_failed)
        if isinstance(request, DescribeTopicPartitionsRequest):
            return DescribeTopicPartitionsResponse(topics=())
        part = MetadataResponsePartition(partition_index=0, leader_id=1, replica_nodes=(1, 2), isr_nodes=(1,))
        topics = (MetadataResponseTopic(name="t", partitions=(part,)),)
        return SimpleNamespace(
            topics=topics, brokers=(), controller_id=1, results=(), cluster_authorized_operations=0
        )


@pytest.mark.parametrize("is_controller", [False, True])
async def test_degraded_topics_are_listed_without_permissions_on_the_cluster(is_controller):
    topics = []
    await scan_health(ClusterReader(_Node(is_controller)), topics.append)
    assert [(topic.counts, topic.lacks_min_isr) for topic in topics] == [
        ({Condition.UNDER_REPLICATED: 1}, True)
    ]


def _fail_pages(monkeypatch, error):
    read = Session.read

    async def without_pages(session, request):
        if isinstance(request, DescribeTopicPartitionsRequest):
            raise error
        return await read(session, request)

    monkeypatch.setattr(Session, "read", without_pages)


@pytest.mark.slow
def test_topics_span_pages_and_a_failed_page_loses_none(ask, run, bootstrap, monkeypatch):
    assert ask("topics create --topic a,b,c --partitions 3")[0] == 0
    read = Session.read

    async def small_pages(session, request):
        if isinstance(request, DescribeTopicPartitionsRequest):
            if request.cursor and request.cursor.topic_name == "b":
                return DescribeTopicPartitionsResponse(topics=())
            request = attrs.evolve(request, response_partition_limit=2)
        return await read(session, request)

    monkeypatch.setattr(Session, "read", small_pages)

    assert [(topic["name"], topic["partitions"]) for topic in ask("topics list")[1]["topics"]] == [
        (name, 3) for name in "abc"
    ]
    assert run("kafka-topics.sh", "--list", "--bootstrap-server", bootstrap).out == "a\nb\nc\n"
    assert ask("topics delete --topic b")[0] == 0
    assert ask("log tail -n 1 --type REMOVE_TOPIC_RECORD")[1]["topic"] == "b"

    described = ask("topics describe")
    assert [topic["name"] for topic in described[1]["topics"]] == ["a", "c"]
    table = run("topics", "describe", "--bootstrap", bootstrap).out
    _fail_pages(monkeypatch, RequestRejected(ErrorCode.unsupported_version, "as in ZooKeeper mode"))
    assert run("topics", "describe", "--bootstrap", bootstrap).out == table


def _probe(state, kind=None, *, fenced=False):
    return BrokerProbe(fenced, state, failure=kind and Failure(kind=kind, written=False, text="why"))


_UP = _probe(NodeState.RESPONDS)
_DEAD = _probe(NodeState.DOWN, FailureKind.REFUSED, fenced=True)
_HIDDEN = _probe(NodeState.UNREACHABLE, FailureKind.REFUSED)


@pytest.mark.parametrize(
    ("probes", "failed_disks", "has_leader", "expected"),
    [
        ({1: _UP, 2: _DEAD}, {}, True, "Broker 2 is down"),
        ({1: _UP, 2: _DEAD}, {}, False, "Broker 2 is down"),
        ({1: _UP, 2: _probe(NodeState.DOWN, FailureKind.TIMED_OUT)}, {}, True, "Broker 2 is not responding"),
        ({1: _UP, 2: _probe(NodeState.RESPONDS, fenced=True)}, {}, True, "Broker 2 is fenced"),
        ({1: _UP}, {}, True, "Broker 2 is assigned replicas, but not listed"),
        ({1: _UP, 2: _UP}, {2: ["/data"]}, True, "A log directory has failed on broker 2"),
        ({1: _HIDDEN, 2: _UP}, {}, True, "Broker 1 is running, but unreachable"),
        ({1: _HIDDEN, 2: _HIDDEN}, {}, True, "Broker 2 is out of sync with broker 1"),
        ({1: _UP, 2: _UP}, {}, False, "No replica on brokers 1, 2 is eligible"),
    ],
)
def test_a_degraded_partition_is_a_consequence_of_one_cause(probes, failed_disks, has_leader, expected):
    diagnosis, topic = Diagnosis(probes, failed_disks), TopicHealth(name="t", id=uuid.UUID(int=1))
    topic.add(Partition("t", 0, 1 if has_leader else -1, (1, 2), (1,)), 2)
    diagnosis.add_topic(topic)

    (problem,) = problems_of(Survey(diagnosis=diagnosis))

    assert problem.text.startswith(expected)
    assert "1 partition is below min ISR, in topic t." in problem.details


@pytest.mark.parametrize(
    ("survey", "expected"),
    [
        (Survey(diagnosis=Diagnosis({1: _UP}, {})), []),
        (Survey(diagnosis=Diagnosis({}, {})), ["No broker is registered."]),
        (Survey(diagnosis=Diagnosis({1: _UP, 2: _DEAD}, {})), ["Broker 2 is down."]),
        (
            Survey(zookeeper_mode=True),
            ["No broker is the controller."],
        ),
    ],
)
def test_a_missing_broker_is_a_problem(survey, expected):
    assert [problem.text for problem in problems_of(survey)] == expected


def test_rejected_credentials_are_no_reason_to_restart_a_broker():
    probe = _probe(NodeState.UNREACHABLE, FailureKind.AUTHENTICATION_FAILED)
    screen = " ".join(report.lines(Survey(diagnosis=Diagnosis({1: probe}, {})), []))
    assert "--broker-command-config" in screen
    assert "restart" not in screen


def test_the_remedy_for_a_stuck_move_deletes_nothing():
    diagnosis = Diagnosis({1: _UP, 2: _DEAD}, {})
    diagnosis.add_move(Partition("t", 0, leader=1, isr=(1,), replicas=(2, 1), adding=(2,), removing=(1,)))
    (problem,) = problems_of(Survey(diagnosis=diagnosis))
    assert "reassign cancel --topic=t --dry-run`" in problem.remedy


def test_an_unreachable_broker_makes_the_check_incomplete():
    survey = Survey(diagnosis=Diagnosis({1: _UP, 2: _HIDDEN}, {}))
    document = report.document(survey, problems_of(survey))
    assert (document["healthy"], document["problems"], len(document["not_checked"])) == (False, [], 1)


@pytest.mark.parametrize(
    ("partition", "min_isr", "expected"),
    [
        (Partition("t", 0, -1, (1,), (1,), adding=()), None, "leaderless under_min_isr"),
        (Partition("t", 0, 1, (1, 2, 3), (1,), adding=()), 2, "under_min_isr under_replicated"),
        (Partition("t", 0, 1, (1, 2, 3), (1, 2), adding=()), 2, "under_replicated"),
        (Partition("t", 0, 1, (1, 2, 3), (1, 2), adding=(3,)), 2, ""),
        (Partition("t", 0, 1, (1, 2, 3), (1, 2), adding=(3,)), None, "unknown"),
    ],
)
def test_the_conditions_of_a_partition(partition, min_isr, expected):
    topic = TopicHealth(name="t", id=uuid.UUID(int=1))
    topic.add(partition, min_isr)
    assert [condition.key for condition in topic.counts] + [
        "unknown"
    ] * topic.lacks_min_isr == expected.split()


@pytest.mark.parametrize(
    ("source", "leader", "expected"),
    [
        (ConfigSource.TOPIC, 101, 2),
        (ConfigSource.STATIC_BROKER, 101, 3),
        (ConfigSource.STATIC_BROKER, 102, None),
        (ConfigSource.DYNAMIC_DEFAULT_BROKER, 102, 2),
    ],
)
def test_a_controllers_own_default_never_counts(source, leader, expected):
    assert BrokerDefaults({101: 3}, at_controller=True).effective(Setting(2, source), leader) == expected


@pytest.mark.parametrize("is_fenced", [True, False])
def test_the_remark_that_all_brokers_are_fenced_is_not_repeated_in_any_words(is_fenced):
    quorum = QuorumView(
        cluster_id="c",
        leader_id=1,
        leader_epoch=1,
        high_watermark=1,
        replicas=(),
        remarks=("Reworded.", "Another problem."),
        remark_kinds=frozenset({(ConditionKind.ALL_FENCED, "Reworded.")}),
    )
    diagnosis = Diagnosis({7: attrs.evolve(_DEAD, is_fenced=is_fenced)}, {})

    problem = problems_of(Survey("c", quorum, diagnosis=diagnosis))[0]

    assert [problem.text, *problem.details] == [*quorum.remarks[is_fenced:]]


def test_the_report_of_large_damage_is_short():
    diagnosis = Diagnosis(dict.fromkeys(range(1_001), _DEAD), {})
    for number in range(1_000):
        topic = TopicHealth(name=f"{number:0249}", id=uuid.UUID(int=number), partitions=1)
        topic.add(Partition(topic.name, 0, -1, (number, number + 1), ()), None)
        diagnosis.add_topic(topic)
    remarks = ("a voter does not respond",) * 100
    quorum = QuorumView(
        cluster_id="c", leader_id=1, leader_epoch=1, high_watermark=1, replicas=(), remarks=remarks
    )
    survey = Survey("c", quorum, diagnosis=diagnosis, moves=1_000)

    screen = "\n".join(report.lines(survey, problems_of(survey))).splitlines()

    assert sum(max(1, math.ceil(len(line) / 80)) for line in screen) <= 32
    assert all(f"  - 1,000 partitions are {condition}, in 1,000 topics." in screen for condition in Condition)


@pytest.mark.parametrize("quorum_problems", [[], ["voter 3 does not respond"]])
def test_a_broker_problem_does_not_hide_the_warnings_that_may_explain_it(monkeypatch, quorum_problems):
    monkeypatch.setattr(report, "_summaries", lambda survey: {})
    quorum = SimpleNamespace(
        warnings=["This quorum is new"],
        certain_problems=lambda: quorum_problems,
        remedy=None,
        voter_notes=list,
        unreachable_problems=list,
        unreachable_voters=(),
    )
    survey = Survey(quorum=quorum, diagnosis=Diagnosis({}, {}))

    assert "Warning: This quorum is new" in report.lines(survey, problems_of(survey))
