"""The warnings of `cluster health`, and its comparison of users. tests/e2e/kafka/test_lost_users.py has Kafka's bug."""

import shlex
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.configs import node_configs_request
from quorate.admin.client.min_isr import MIN_ISR
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.reader import ClusterReader
from quorate.cluster.node_client import API_VERSIONS
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.configs.codes import ConfigSource
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.credentials import (
    CredentialInfo,
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
)
from quorate.metadata.records.features import ELR_VERSION
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind
from quorate.network.sides import Side, Sides
from quorate.procedures.health import lost_users
from quorate.procedures.health.causes import Diagnosis
from quorate.procedures.health.findings import Survey
from quorate.procedures.health.lost_users import accepts_broker_settings
from quorate.procedures.health.problems import problems_of
from quorate.procedures.health.risks import add_risks
from quorate.procedures.replicas.throttle import RATES
from tests.cli.command import dev_cluster
from tests.rigs.waiting import wait_until

_DENIED = DescribeUserScramCredentialsResponse(error_code=ErrorCode.cluster_authorization_failed)
_SILENT = Failure(kind=FailureKind.TIMED_OUT, written=True, text="no response")


@pytest.fixture
def bootstrap(tmp_path):
    spec = ClusterSpec(controllers=1, brokers=1, metadata_version=21)
    with dev_cluster(tmp_path / "dev", spec) as ready:
        yield ready["bootstrap"]


@pytest.mark.slow
def test_health_warns_of_disabled_eligible_leaders_and_of_a_throttle_without_a_move(ask, run, bootstrap):
    def warnings(count):
        wait_until(lambda: len(ask("cluster health")[1]["warnings"]) == count)
        ran = run("cluster", "health", "--bootstrap", bootstrap)
        assert ran.code == 0
        return [line for line in ran.out.splitlines() if line.startswith("Warning: ")]

    assert "Eligible leader replicas are off" in warnings(1)[0]
    assert ask(f"features upgrade --metadata 4.1 --feature {ELR_VERSION}=1")[0] == 0
    assert warnings(0) == []

    for owner in ("--broker 101", "--broker-defaults"):
        assert ask(f"configs alter {owner} --add-config follower.replication.throttled.rate=100")[0] == 0
        (warning,) = warnings(1)
        assert "throttle is set on broker 101" in warning
        assert run(*shlex.split(warning.split("`")[1])[1:]).code == 0
        assert warnings(0) == []


def _users(*names, mechanism=1):
    infos = (CredentialInfo(mechanism=mechanism, iterations=4096),)
    results = (DescribeUserScramCredentialsResult(user=name, credential_infos=infos) for name in names)
    return DescribeUserScramCredentialsResponse(results=tuple(results))


@pytest.mark.parametrize(
    ("responses", "lost", "is_complete"),
    [
        ([_users("a"), _users("a")], {(2, "b")}, True),
        ([_users("a", "b", mechanism=2)] * 2, {(2, "a"), (2, "b"), (1, "a"), (1, "b")}, True),
        ([_users("a"), _users("a", "b")], set(), True),
        ([_DENIED], set(), True),
        ([_SILENT], set(), False),
    ],
    ids=["lost", "other mechanism", "lagging", "denied", "silent"],
)
async def test_without_the_metadata_the_brokers_are_compared(autojump_clock, responses, lost, is_complete):
    async def call_each(nodes, request_for):
        if isinstance(request_for(1), DescribeUserScramCredentialsRequest):
            return {1: _users("a", "b"), 2: remaining.pop(0)}
        return dict.fromkeys(nodes, ApiVersionsResponse())

    remaining = [*responses]
    probe = BrokerProbe(False, NodeState.RESPONDS, Address("localhost", 1))
    quorum = QuorumView(cluster_id="c", leader_id=9, leader_epoch=1, high_watermark=1, replicas=())
    survey = Survey(quorum=quorum, diagnosis=Diagnosis({1: probe, 2: probe}, {}), moves=1)

    await add_risks(
        ClusterReader(SimpleNamespace(call_each=call_each, broker_security=None, sides=None)), survey
    )

    assert (survey.lost_users, survey.is_complete) == (lost, is_complete)
    assert [problem.kind for problem in problems_of(survey)] == ["users"] * bool(lost)


async def test_a_cluster_without_users_gets_one_request_for_versions_and_one_for_configs(monkeypatch):
    elr = SimpleNamespace(name=ELR_VERSION, max_version_level=1)
    versions = SimpleNamespace(supported_features=(), finalized_features=[elr])
    min_isr = SimpleNamespace(name=MIN_ISR, value="2", config_source=ConfigSource.DYNAMIC_DEFAULT_BROKER)
    configs = SimpleNamespace(results=[SimpleNamespace(resource_name="1", configs=[min_isr])])
    call_each = AsyncMock(side_effect=[{1: versions}, {1: configs}])
    monkeypatch.setattr(lost_users, "_stored_credentials", AsyncMock(return_value=set()))
    probe = BrokerProbe(False, NodeState.RESPONDS, Address("localhost", 1))
    quorum = QuorumView(cluster_id="c", leader_id=9, leader_epoch=1, high_watermark=1, replicas=())
    survey = Survey(quorum=quorum, diagnosis=Diagnosis({1: probe}, {}), moves=0)
    session = SimpleNamespace(call_each=call_each, broker_security=None, sides=None)
    brokers = AsyncMock(return_value=BrokerList(by_id={}, has_fenced=True))

    await add_risks(SimpleNamespace(session=session, brokers=brokers), survey)

    requests = [call.args[1](1) for call in call_each.await_args_list]
    assert requests == [API_VERSIONS, node_configs_request(1, *RATES, MIN_ISR)]
    assert (survey.warnings, survey.is_complete) == ([], True)


@pytest.mark.parametrize(("ports", "is_evidence"), [((1,), False), ((1, 2), True), ((), False)])
def test_a_rejected_user_is_lost_only_if_another_broker_accepts_the_same_settings(ports, is_evidence):
    sides = Sides([Address("b", 1)], "right password", {Side.BROKERS: "mistyped password"})
    sides.note(Side.BROKERS, [Address("b", 1), Address("b", 2)])
    session = SimpleNamespace(sides=sides, broker_security=sides.security_of(Side.BROKERS))

    assert accepts_broker_settings(session, [Address("b", port) for port in ports]) == is_evidence


@pytest.mark.parametrize(
    ("stored", "brokers", "absent"),
    [
        ({("a", 1)}, [_users()], []),
        ({("b", 1)}, [_users()], ["a"]),
        (None, [_users(), _users("a")], []),
        (None, [_users(), _users()], ["a"]),
        (None, [_users(), _SILENT], None),
        (None, [_users()], None),
    ],
    ids=["lost by all", "not stored", "lost by one", "unknown to two", "other is silent", "only broker"],
)
async def test_one_broker_does_not_decide_that_a_user_is_absent(monkeypatch, stored, brokers, absent):
    monkeypatch.setattr(lost_users, "_stored_credentials", AsyncMock(return_value=stored))
    reader = AsyncMock()
    reader.session.read.return_value = brokers[0]
    reader.session.call_each.return_value = dict(enumerate(brokers))

    assert await lost_users.absent_users(reader, ["a"]) == absent


async def test_the_log_decides_at_a_kafka_controller_which_describes_no_users(monkeypatch):
    monkeypatch.setattr(lost_users, "_stored_credentials", AsyncMock(return_value={("a", 1)}))
    reader = AsyncMock()
    reader.session.read.side_effect = RequestRejected(ErrorCode.unsupported_version, "only brokers serve it")

    assert await lost_users.absent_users(reader, ["a", "b"]) == ["b"]
