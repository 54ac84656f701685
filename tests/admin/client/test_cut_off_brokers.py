"""What `quorum status` says at a Kafka broker that forwards no request. tests/e2e/maintenance has a lightweight one."""

from types import SimpleNamespace

import pytest

from quorate.admin.client import cut_off_brokers
from quorate.admin.client.quorum_health import QuorumView, Replica
from quorate.cli.commands.quorum.status import headline
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse, MetadataRequest
from quorate.metadata.protocol.configs import DescribeConfigsRequest, DescribeConfigsResponse
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.network.addresses import Address
from quorate.network.failures import Failure, FailureKind

BROKER, CONTROLLER = Address("broker", 9092), Address("controller", 9093)
SILENT = Failure(kind=FailureKind.TIMED_OUT, written=True, text="no response")
REJECTED = RequestRejected(ErrorCode.unknown_server_error, "")
LEADERLESS = QuorumView(
    cluster_id="c",
    leader_id=None,
    leader_epoch=None,
    high_watermark=None,
    replicas=(Replica(id=None, role="asked", address=str(BROKER), leaderless=True),),
)


def report(leader_id):
    partition = SimpleNamespace(error_code=ErrorCode.none, leader_id=leader_id, current_voters=[1])
    code = ErrorCode.none if leader_id >= 0 else ErrorCode.not_leader_or_follower
    return DescribeQuorumResponse(error_code=code, topics=(SimpleNamespace(partitions=[partition]),))


@pytest.fixture
def status(monkeypatch):
    async def run(first, at_controller, *, at_broker=SILENT, replica_id=-1):
        async def quorum_view(_):
            if isinstance(first, Exception):
                raise first
            return first

        def respond(address, request):
            if isinstance(request, ApiVersionsRequest):
                metadata = SimpleNamespace(api_key=MetadataRequest.api_key)
                return ApiVersionsResponse(replica_id=replica_id, api_keys=(metadata,))
            if isinstance(request, MetadataRequest):
                brokers = [
                    SimpleNamespace(node_id=id, host=f"other-name-{id}", port=9092) for id in (101, 102)
                ]
                return SimpleNamespace(cluster_id="c", brokers=brokers)
            if isinstance(request, DescribeConfigsRequest):
                config = SimpleNamespace(name="controller.quorum.voters", value=f"1@{CONTROLLER}")
                codes = {"101": ErrorCode.invalid_request, "102": ErrorCode.none}
                return DescribeConfigsResponse(
                    results=tuple(
                        SimpleNamespace(error_code=codes[resource.resource_name], configs=[config])
                        for resource in request.resources
                    )
                )
            return {BROKER: at_broker, CONTROLLER: at_controller}[address]

        async def call_nodes(requests, _):
            return {key: respond(*request) for key, request in requests.items()}

        monkeypatch.setattr(cut_off_brokers, "quorum_view", quorum_view)
        monkeypatch.setattr(cut_off_brokers, "call_nodes", call_nodes)
        session = SimpleNamespace(servers=[BROKER], request_options=None, note_side=lambda *_: None)
        return await cut_off_brokers.diagnosed_view(session)

    return run


@pytest.mark.parametrize("first", [REJECTED, RequestRejected(ErrorCode.request_timed_out, ""), LEADERLESS])
async def test_a_broker_is_blamed_if_this_host_reaches_the_leader(status, first):
    view = await status(first, report(1))

    assert view.problems() == [
        "the broker at broker:9092 cannot reach the controllers, although controller 1 leads",
        "the controllers configured there are controller:9093",
    ]
    assert "Keep the controllers running" in view.remedy
    assert headline(view) == "Cluster c has no active controller that the given brokers can reach."


@pytest.mark.parametrize("first", [REJECTED, LEADERLESS])
async def test_both_causes_are_named_if_this_host_reaches_no_controller(status, first):
    view = await status(first, SILENT)

    assert view.problems()[0] == (
        "there is no active controller, or the broker at broker:9092 cannot reach the controllers"
    )
    assert "with a controller's address" in view.remedy


async def test_the_broker_is_not_blamed_for_an_election(status):
    assert (await status(LEADERLESS, report(-1))).problems() == ["there is no active controller"]
    assert (await status(LEADERLESS, report(1), at_broker=report(1))).cut_off is None


async def test_other_rejections_and_those_of_a_controller_are_raised(status):
    with pytest.raises(RequestRejected):
        await status(RequestRejected(ErrorCode.cluster_authorization_failed, ""), report(1))
    with pytest.raises(RequestRejected):
        await status(REJECTED, report(1), replica_id=1)
