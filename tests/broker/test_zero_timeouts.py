"""An admin write with a timeout of 0 or less is executed and then answered: on a controller, through a broker, and in
ZooKeeper mode."""

import attrs
import pytest
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import topics
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.features import FeatureUpdateKey, UpdateFeaturesRequest
from quorate.metadata.protocol.raft import AddRaftVoterRequest
from quorate.metadata.protocol.table import APIS, has_error
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.raft.core.events import TimePassed
from tests.broker import server_rig
from tests.broker.running_nodes import LONGEST_S, TIMEOUT_MS, broker_running, controller_running, formatted
from tests.broker.wire import leader
from tests.paper import voter_changes
from tests.zookeeper_mode.cluster import broker_cluster

CREATE = topics.CreateTopicsRequest(
    topics=(topics.CreatableTopic(name="t", num_partitions=1, replication_factor=1),)
)
GROW = topics.CreatePartitionsRequest(topics=(topics.CreatePartitionsTopic(name="t", count=2),), timeout_ms=1)
ELECT = topics.ElectLeadersRequest(topic_partitions=(topics.TopicPartitions(topic="t", partitions=(0,)),))
CANCEL = topics.AlterPartitionReassignmentsRequest(
    topics=(
        topics.ReassignableTopic(name="t", partitions=(topics.ReassignablePartition(partition_index=0),)),
    )
)
DELETE = topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name="t"),), timeout_ms=1)
UPGRADE = UpdateFeaturesRequest(feature_updates=(FeatureUpdateKey(feature="unknown", max_version_level=1),))

OF_TOPICS = [
    (CREATE, ErrorCode.none, [1]),
    (CREATE, ErrorCode.topic_already_exists, [1]),
    (GROW, ErrorCode.none, [2]),
    (ELECT, ErrorCode.election_not_needed, [2]),
    (CANCEL, ErrorCode.no_reassignment_in_progress, [2]),
    (DELETE, ErrorCode.none, []),
]
"""In order: a request, the code that only its handler gives, and the partition counts of the topics afterwards."""
OF_A_QUORUM = [*OF_TOPICS, (UPGRADE, ErrorCode.invalid_update_version, [])]


async def check_writes(ask, writes):
    for timeout_ms in (0, -1):
        for request, code, partitions in writes:
            response = await ask(attrs.evolve(request, timeout_ms=timeout_ms))

            assert has_error(response, code), response
            assert not has_error(response, ErrorCode.request_timed_out), response
            assert [
                len(one.partitions) for one in (await ask(MetadataRequest(topics=None))).topics
            ] == partitions


def test_every_write_with_a_timeout_has_a_case():
    timed = {api.request for api in APIS.values() if not api.reads and hasattr(api.request, "timeout_ms")}

    assert timed == {AddRaftVoterRequest, *(type(request) for request, _, _ in OF_A_QUORUM)}


async def test_controllers_and_brokers_execute_writes_without_a_timeout(tmp_path):
    place = formatted(tmp_path)
    with trio.fail_after(LONGEST_S):
        async with controller_running(place), broker_running(place.broker()) as broker:
            for port in (broker.endpoints["PLAINTEXT"].port, place.port):
                address = Address("127.0.0.1", port)
                async with open_client([address]) as client:
                    await check_writes(
                        lambda one, at=address: client.call_at(at, one, TIMEOUT_MS), OF_A_QUORUM
                    )


async def test_zookeeper_mode_executes_writes_without_a_timeout(autojump_clock):
    async with broker_cluster() as cluster:
        await check_writes((await cluster.leader()).ask, OF_TOPICS)


@pytest.mark.parametrize("timeout_ms", [0, -1])
async def test_a_write_without_a_timeout_waits_at_the_broker_for_a_slow_election(autojump_clock, timeout_ms):
    request = attrs.evolve(CREATE, timeout_ms=timeout_ms)
    async with server_rig.serving(active=None) as rig:
        await rig.client.send(request, 7, 1)
        await trio.sleep(20)
        rig.forwarder.leader_changed(leader(3001))

        assert server_rig.inner(await rig.forwarded()).body == request


@pytest.mark.parametrize("timeout_ms", [0, -1])
def test_add_voter_without_a_timeout_adds_the_voter(timeout_ms):
    rig = voter_changes.leading()
    voter_changes.ask(rig, attrs.evolve(voter_changes.ADD_4, timeout_ms=timeout_ms))
    asked = rig.last
    rig.step(TimePassed(), later_ms=100)
    rig.last = asked
    voter_changes.say_versions(rig)

    assert 4 in rig.core.voters.voters
