"""A real controller beside a stand-in for Kafka's leader: its own findings, its status, and the way to its vote."""

import contextlib
import urllib.error
import urllib.request
import uuid

import pytest
import trio

from quorate.admin.client.quorum_health import Replica
from quorate.admin.client.quorum_view import with_identity
from quorate.cluster.node_client import API_VERSIONS, RequestOptions, call_node
from quorate.controller.mixed.compared_settings import settings_request
from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.protocol import raft
from quorate.metadata.protocol.table import encode_request
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.procedures.mixed_quorum.nodes import DescribedNode, unchecked_node_findings
from quorate.raft.core.messages import BeginQuorumEpochRequest
from quorate.raft.messages_codec import request_to_wire
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.controller.recorded_kafka import CLUSTER_ID, standby_of
from tests.disks.standby_directories import until_fetched
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka, json_beside, replica, run_beside
from tests.rigs.ports import free_port

FORMER_DIRECTORY = uuid.UUID(int=1001)
STOPPED_DIRECTORY = uuid.UUID(int=2001)
LONG_AGO_MS = 60_000
WITHIN_S = 60
REPLACE = ("quorum", "replace-controller", "5", "--bootstrap")


@contextlib.asynccontextmanager
async def replacement(kafka, tmp_path, *, caught_up_ms_ago=0, **settings):
    """Runs controller 5 at the address of Kafka's stopped voter 5. Yields its address and its directory id."""
    async with kafka.serving(), standby_of(kafka, tmp_path / "quorate", node_id="5", **settings) as address:
        await until_fetched(kafka)
        versions = await call_node(address, API_VERSIONS, RequestOptions(timeout_ms=WITHIN_S * 1000))
        stopped = {"fetched_ms_ago": LONG_AGO_MS, "caught_up_ms_ago": LONG_AGO_MS}
        kafka.voters.append(replica(5, FORMER_DIRECTORY, **stopped))
        kafka.listeners[5] = [("C0", address.port), ("C1", free_port())]
        kafka.observers = [
            replica(5, STOPPED_DIRECTORY, **stopped),
            replica(5, versions.replica_directory_id, caught_up_ms_ago=caught_up_ms_ago),
        ]
        yield address, versions.replica_directory_id


async def test_replace_adds_the_unregistered_controller_with_all_listeners_and_warns(run, tmp_path):
    kafka = DescribedKafka(num_partitions="3")
    async with replacement(kafka, tmp_path) as (_, directory_id):
        _, status = await json_beside(run, "quorum", "status", "--bootstrap", kafka.address)
        ran = await run_beside(run, *REPLACE, kafka.address)

    kinds = [(node["id"], node["role"], node["kind"]) for node in status["nodes"]]
    assert kinds == [
        (5, "voter", None),
        (70, "voter", "kafka"),
        (5, "observer", None),
        (5, "observer", "quorate"),
    ]
    assert ran.code == 0, ran.err
    assert "warning: num.partitions is 1 on Quorate controller 5, and 3 on Kafka controller 70." in ran.err
    removal, addition = kafka.changes
    assert isinstance(removal, raft.RemoveRaftVoterRequest)
    assert (removal.voter_directory_id, addition.voter_directory_id) == (FORMER_DIRECTORY, directory_id)
    assert [(listener.name, listener.port) for listener in addition.listeners] == kafka.listeners[5]


async def test_replace_changes_nothing_if_a_finding_rules_out_the_vote(run, tmp_path):
    kafka = DescribedKafka(create_topic_policy_class_name="com.example.Policy")
    async with replacement(kafka, tmp_path):
        ran = await run_beside(run, *REPLACE, kafka.address)

    assert (ran.code, kafka.changes) == (1, [])
    assert "create.topic.policy.class.name is com.example.Policy on Kafka controller 70" in ran.err


async def test_replace_keeps_the_former_voter_until_the_new_one_has_caught_up(run, tmp_path):
    kafka = DescribedKafka()
    async with replacement(kafka, tmp_path, caught_up_ms_ago=LONG_AGO_MS):
        ran = await run_beside(run, *REPLACE, kafka.address, "--timeout", "4")

    assert (ran.code, kafka.changes) == (3, [])
    assert "it is still fetching the log" in ran.err


async def test_replace_does_not_take_kafkas_running_voter_for_the_new_controller(run, tmp_path):
    kafka = DescribedKafka()
    kafka.observers = [replica(70, STOPPED_DIRECTORY)]
    async with kafka.serving():
        words = ("quorum", "replace-controller", "70", "--bootstrap", kafka.address, "--timeout", "4")
        ran = await run_beside(run, *words)

    assert (ran.code, kafka.changes) == (3, [])
    assert "still runs there; keep voter 70 running" in ran.err


@pytest.mark.parametrize("is_leaders", [False, True])
async def test_replace_refuses_a_controller_that_is_not_at_its_advertised_address(run, tmp_path, is_leaders):
    kafka = DescribedKafka()
    advertised = kafka.address if is_leaders else f"127.0.0.1:{free_port()}"
    async with replacement(kafka, tmp_path, advertised_listeners=f"C0://{advertised}") as (address, _):
        ran = await run_beside(run, *REPLACE, kafka.address)

    assert (ran.code, kafka.changes) == (1, [])
    assert f"responds at {address}, but advertises {advertised}" in ran.err


async def test_status_reports_a_voter_that_has_the_address_of_kafkas_leader(run):
    kafka = DescribedKafka().with_followers()
    kafka.listeners[71] = kafka.listeners[70]
    async with kafka.serving():
        ran = await run_beside(run, "quorum", "status", "--bootstrap", kafka.address)

    assert ran.code == 10
    assert f"the process at {kafka.address} is another node" in ran.out + ran.err


def fetch(url):
    try:
        with urllib.request.urlopen(url, timeout=WITHIN_S) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.read().decode()


async def page_with(port, path, text):
    """Returns the page once it has this text."""
    with trio.fail_after(WITHIN_S):
        while True:
            page = await trio.to_thread.run_sync(fetch, f"http://127.0.0.1:{port}{path}")
            if text in page:
                return page


async def test_a_standby_that_only_cannot_vote_is_ready_and_counts_its_findings(tmp_path, node_log):
    kafka = DescribedKafka(create_topic_policy_class_name="com.example.Policy", num_partitions="3")
    port = free_port()
    async with (
        kafka.serving(),
        standby_of(kafka, tmp_path / "one", node_id="5", quorate_metrics_listener=f"127.0.0.1:{port}"),
    ):
        metrics = await page_with(port, "/metrics", 'mixed_quorum_findings{effect="no-vote"} 1')
        await page_with(port, "/readyz", "[+]kafka ok")

    assert 'mixed_quorum_findings{effect="warning"} 1' in metrics
    assert 'mixed_quorum_findings{effect="refused"} 0' in metrics
    levels = [line["log_level"] for line in node_log if "com.example.Policy" in line["event"]]
    assert levels == ["info"]


async def test_a_refusal_fails_the_readiness_and_the_status_of_a_running_controller(run, tmp_path):
    kafka = DescribedKafka(listener_security_protocol_map="C0:SSL")
    port = free_port()
    metrics = {"quorate_metrics_listener": f"127.0.0.1:{port}"}
    async with kafka.serving(), standby_of(kafka, tmp_path / "one", node_id="5", **metrics) as address:
        await page_with(port, "/readyz", "[-]kafka failed: The listener C0 uses PLAINTEXT")
        await page_with(port, "/metrics", 'mixed_quorum_findings{effect="refused"} 1')
        ran = await run_beside(run, "quorum", "status", "--bootstrap", f"{kafka.address},{address}")

    assert ran.code == 10
    assert "KIND" in ran.out
    assert "The listener C0 uses PLAINTEXT" in ran.err


async def announce_leader(address, directory_id):
    """Sends BeginQuorumEpoch for the voter with this directory, as Kafka's leader does: without Quorate's handshake."""
    voter = ReplicaKey(NodeId(5), directory_id)
    request = request_to_wire(
        BeginQuorumEpochRequest(epoch=1, leader_id=70, voter=voter, endpoints=()), CLUSTER_ID
    )
    async with await trio.open_tcp_stream(address.host, address.port) as stream:
        await stream.send_all(encode_request(request, 1, 1, "raft-client-70"))
        await stream.receive_some()
    return await call_node(address, API_VERSIONS, RequestOptions(timeout_ms=WITHIN_S * 1000))


async def test_a_controller_that_denies_kafkas_voters_says_so_and_gets_no_vote(run, tmp_path):
    kafka = DescribedKafka(authorizer_class_name=STANDARD_AUTHORIZER, super_users="User:ANONYMOUS")
    kafka.log_voter(5, FORMER_DIRECTORY)
    port = free_port()
    settings = {
        "authorizer_class_name": STANDARD_AUTHORIZER,
        "super_users": "User:anonymous",
        "quorate_metrics_listener": f"127.0.0.1:{port}",
    }
    async with replacement(kafka, tmp_path, **settings) as (address, _):
        await page_with(port, "/readyz", "[+]metadata ok")
        await page_with(port, "/readyz", "[+]kafka ok")  # it has learned that its leader is Kafka's
        before = await run_beside(run, *REPLACE, kafka.address)
        after_a_stranger = await announce_leader(address, uuid.UUID(int=7))
        after_the_leader = await announce_leader(address, FORMER_DIRECTORY)
        after = await run_beside(run, *REPLACE, kafka.address)
        await page_with(port, "/readyz", "kafka ok")
        await page_with(port, "/metrics", 'mixed_quorum_findings{effect="no-vote"} 1')

    assert (before.code, after.code, kafka.changes) == (1, 1, [])
    assert "Controller 5 denies the requests of this client, which Kafka controllers admit" in before.err
    assert "Controller 5 denies the requests of Kafka voters" in after.err
    assert not after_a_stranger.denies_voters
    voter = Replica(
        id=5, role="voter", address=str(address), directory_id=after_the_leader.replica_directory_id
    )
    assert "correct its super.users" in with_identity(voter, after_the_leader, None).no_vote


async def test_a_listed_host_is_served_where_all_others_are_refused(run, tmp_path):
    limits = {"max_connections_per_ip": "0", "max_connections_per_ip_overrides": "localhost:50"}
    kafka = DescribedKafka(**limits)
    async with replacement(kafka, tmp_path, **limits):
        ran = await run_beside(run, *REPLACE, kafka.address)

    assert (ran.code, len(kafka.changes)) == (0, 2), ran.err


async def test_a_controller_that_cannot_be_asked_gets_no_vote(run, tmp_path):
    kafka = DescribedKafka()
    async with (
        replacement(kafka, tmp_path, max_connections_per_ip="1") as (address, _),
        open_client([address]) as occupant,
    ):
        await occupant.call_at(address, settings_request(5), WITHIN_S * 1000)
        ran = await run_beside(run, *REPLACE, kafka.address, "--timeout", "3")

    assert kafka.changes == []
    assert "it does not describe its settings" in ran.err


def test_a_controller_that_responds_without_a_report_counts_as_unchecked():
    silent = DescribedNode(node_id=1, address=Address("controller-1", 9093))
    described = DescribedNode(node_id=2, address=Address("controller-2", 9093), texts={})

    (finding,) = unchecked_node_findings([silent, described])

    assert finding.severity == "unknown"
    assert finding.what == "Controller 1 did not describe its settings: its response has no report."
