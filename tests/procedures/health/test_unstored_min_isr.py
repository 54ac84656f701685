"""`cluster health` fails while only the brokers' own configurations have a min.insync.replicas above 1."""

import json
import shlex
from collections import Counter
from types import SimpleNamespace

import pytest

import quorate.testing
from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.cluster_values import Fact
from quorate.admin.client.min_isr import MIN_ISR
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.quorum_health import QuorumView
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.protocol.cluster import ApiVersionsRequest
from quorate.metadata.records.features import ELR_VERSION
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind
from quorate.procedures.health import risks
from quorate.procedures.health.causes import Diagnosis
from quorate.procedures.health.findings import PartitionTotals, Survey
from quorate.procedures.health.problems import problems_of
from quorate.procedures.health.topic_health import Condition
from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

STORE = f"`quorate configs alter --broker-defaults --add-config {MIN_ISR}="
SILENT = Failure(kind=FailureKind.TIMED_OUT, written=True, text="no response")


def own(value, source=ConfigSource.STATIC_BROKER):
    config = SimpleNamespace(name=MIN_ISR, value=str(value), config_source=source)
    return SimpleNamespace(results=[SimpleNamespace(resource_name="", configs=[config])])


STORED = own(2, ConfigSource.DYNAMIC_DEFAULT_BROKER)
DENIED = SimpleNamespace(results=[SimpleNamespace(resource_name="", configs=[])])


@pytest.fixture
def surveyed(monkeypatch):
    """Surveys brokers 1, 2, … with these responses to DescribeConfigs. None stands for a broker that is down."""

    async def no_users(*_):
        return SimpleNamespace(unlisted={}, lost=set())

    monkeypatch.setattr(risks, "check_users", no_users)

    async def run(*responses, elr=1, lightweight=()):
        by_id = dict(enumerate(responses, start=1))
        finalized = [SimpleNamespace(name=ELR_VERSION, max_version_level=elr)]
        versions = SimpleNamespace(supported_features=(), finalized_features=finalized)

        async def call_each(nodes, request_for):
            if isinstance(request_for(1), ApiVersionsRequest):
                return dict.fromkeys(nodes, SILENT if elr is None else versions)
            return {id: by_id[id] for id in nodes}

        async def brokers():
            listed = {
                id: SimpleNamespace(host="b", port=id, kind="lightweight" if id in lightweight else "")
                for id in by_id
            }
            return BrokerList(by_id=listed, has_fenced=True)

        probes = {
            id: BrokerProbe(False, NodeState.RESPONDS, Address("b", id))
            if response
            else BrokerProbe(True, NodeState.DOWN)
            for id, response in by_id.items()
        }
        quorum = QuorumView(cluster_id="c", leader_id=9, leader_epoch=1, high_watermark=1, replicas=())
        survey = Survey(quorum=quorum, diagnosis=Diagnosis(probes, {}), totals=PartitionTotals(), moves=1)
        session = SimpleNamespace(call_each=call_each, broker_security=None, sides=None)
        await risks.add_risks(SimpleNamespace(session=session, brokers=brokers), survey)
        return survey

    return run


def config_problems(survey):
    return [problem for problem in problems_of(survey) if problem.kind == "configs"]


@pytest.mark.parametrize(
    ("responses", "options", "details", "value"),
    [
        ([own(2), own(2)], {}, ["It is 2 at brokers 1, 2."], "2"),
        ([own(1), own(3), own(1)], {}, ["It is 1 at brokers 1, 3; 3 at broker 2."], "N"),
        ([own(2), None], {}, ["It is 2 at broker 1.", "It is unknown at broker 2."], "2"),
        ([own(1), own(2)], {"lightweight": [1]}, ["It is 2 at broker 2."], "2"),
    ],
    ids=["equal", "different", "down", "lightweight"],
)
async def test_a_value_above_one_is_a_problem_with_the_command(surveyed, responses, options, details, value):
    (problem,) = config_problems(await surveyed(*responses, **options))

    assert problem.details[:-1] == details
    assert problem.remedy.endswith(f"{STORE}{value}`")


@pytest.mark.parametrize(
    ("responses", "options", "is_complete"),
    [
        ([own(1), own(1)], {}, True),
        ([own(2)], {"elr": 0}, True),
        ([own(2), STORED], {}, True),
        ([SILENT, STORED], {}, True),
        ([own(2), own(1)], {"lightweight": [1]}, True),
        ([own(1), SILENT], {}, False),
        ([DENIED], {}, False),
        ([own(2)], {"elr": None}, False),
    ],
    ids=["one", "off", "lagging", "stored", "lightweight", "silent", "denied", "no features"],
)
async def test_without_such_a_value_only_a_missing_answer_counts(surveyed, responses, options, is_complete):
    survey = await surveyed(*responses, **options)

    assert (config_problems(survey), survey.is_complete) == ([], is_complete)


@pytest.mark.parametrize(
    "state",
    [
        {"totals": PartitionTotals(counts=Counter({Condition.LEADERLESS: 1}))},
        {"totals": None},
        {"unchecked": {Fact.PARTITIONS: "some topics are hidden"}},
    ],
    ids=["offline", "unread", "hidden"],
)
async def test_no_command_is_printed_while_a_partition_may_be_offline(surveyed, state):
    survey = await surveyed(own(2))
    for name, value in state.items():
        setattr(survey, name, value)

    (problem,) = config_problems(survey)

    assert "alter" not in str(problem)
    assert "clears the eligible leader replicas" in problem.remedy


@pytest.mark.e2e
def test_the_printed_command_makes_a_new_cluster_healthy():
    with quorate.testing.cluster(controllers=1, brokers=2, broker_config={MIN_ISR: 2}) as cluster:

        def health(at):
            return call_main("cluster", "health", "--json", "--bootstrap", at)

        for at in (cluster.bootstrap_servers, cluster.bootstrap_controllers):
            ran = health(at)
            (problem,) = json.loads(ran.out)["problems"]
            assert (ran.code, problem["details"][0]) == (10, "It is 2 at brokers 101, 102.")
            assert MIN_ISR in call_main(*shlex.split(problem["command"])[1:]).checked().out

        call_main(*shlex.split(problem["remedy"].split("`")[1])[1:]).checked()

        wait_until(lambda: health(cluster.bootstrap_servers).code == 0, "the cluster is healthy")
