"""Everyday commands at Kafka nodes, which serve fewer requests than Quorate's, and require more permissions."""

import pytest

from quorate.admin.client.session import open_session
from quorate.cluster.live_log import LeaderUnreachable
from quorate.metadata.protocol import cluster, credentials, raft
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.addresses import parse_server
from quorate.network.cluster_client import DiscoveryDenied, NoResponse
from tests.controller.recorded_kafka import CLUSTER_ID, LEADER_ID
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, json_beside, run_beside


class WithMetadata(DescribedKafka):
    """A node that serves Metadata, and names `leader` as the controller."""

    serves = DescribedKafka.serves | {cluster.MetadataRequest.api_key}
    leader = None

    def handle(self, call):
        if not isinstance(call.request, cluster.MetadataRequest):
            return super().handle(call)
        port, id = (self.leader.port, LEADER_ID) if self.leader else (self.port, -1)
        node = cluster.MetadataResponseBroker(node_id=LEADER_ID, host="127.0.0.1", port=port)
        return call.respond(
            cluster.MetadataResponse(cluster_id=CLUSTER_ID, controller_id=id, brokers=(node,), topics=())
        )


def session_with(*nodes):
    return open_session([parse_server(node.address) for node in nodes], reporter=CollectedWarnings())


@pytest.mark.slow
@pytest.mark.parametrize("command", ["cluster health", "quorum status"])
async def test_a_missing_permission_is_not_reported_as_a_missing_leader(run, command):
    kafka, stopped = DescribedKafka(), DescribedKafka()
    kafka.denies_cluster = True
    options = ("--bootstrap", f"{kafka.address},{stopped.address}", "--timeout", "3")
    async with kafka.serving():
        code, document = await json_beside(run, *command.split(), *options)

    assert code == 1
    assert "requires ALTER on the cluster" in document["error"]["why"]


async def test_a_denial_does_not_hide_that_another_voter_knows_no_leader():
    kafka, voter = DescribedKafka(), WithMetadata()
    kafka.denies_cluster = True
    async with kafka.serving(), voter.serving(), session_with(voter, kafka) as session:
        await session.cluster_id()
        with pytest.raises(NoResponse) as raised:
            await session.client.describe(200, needs_controller=True)

    assert not isinstance(raised.value, DiscoveryDenied)


async def test_a_follower_serves_the_read_that_a_kafka_leader_lacks():
    kafka, voter = DescribedKafka(), WithMetadata()
    voter.leader = kafka
    async with kafka.serving(), voter.serving(), session_with(kafka, voter) as session:
        assert (await session.write(cluster.MetadataRequest(topics=()))).cluster_id == CLUSTER_ID


@pytest.mark.parametrize("has_quorum", [True, False])
async def test_brokers_list_says_if_it_may_lack_fenced_brokers(run, monkeypatch, has_quorum):
    async def without_fenced(session):
        return cluster.DescribeClusterResponse(), False

    monkeypatch.setattr("quorate.admin.client.session.Session.brokers", without_fenced)
    broker = WithMetadata()
    broker.leader = broker
    if not has_quorum:
        broker.serves = broker.serves - {raft.DescribeQuorumRequest.api_key}
    async with broker.serving():
        ran = await run_beside(run, "brokers", "list", "--bootstrap", broker.address)

    assert (ran.code, "does not list fenced brokers" in ran.err) == (0, has_quorum)
    assert ("No registered brokers" in ran.out) != has_quorum


def test_users_are_sorted_although_kafka_lists_them_in_hash_order(run, monkeypatch):
    async def read(session, request):
        users = (
            credentials.DescribeUserScramCredentialsResult(user=name) for name in ("bob", "admin", "alice")
        )
        return credentials.DescribeUserScramCredentialsResponse(results=tuple(users))

    monkeypatch.setattr("quorate.admin.client.session.Session.read", read)
    ran = run("users", "list", "--json", "--bootstrap", DescribedKafka().address)

    assert [user["name"] for user in ran.json()["users"]] == ["admin", "alice", "bob"]


def test_a_backup_with_a_brokers_credentials_does_not_suspect_a_missing_leader(run, monkeypatch, tmp_path):
    async def read(session):
        raise LeaderUnreachable(NoResponse("No response", {}))

    monkeypatch.setattr("quorate.cli.commands.snapshot.read_from_leader", read)
    ran = run("snapshot", "save", str(tmp_path / "backup"), "--bootstrap", DescribedKafka().address)

    assert ran.err.startswith("Only the leader's controller listener")
