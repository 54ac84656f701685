"""One of Kafka's brokers starts with an empty directory and fetches a long log, while a client writes.

`TESTS_FULL=1 python -m pytest -s tests/e2e/kafka/test_catching_up.py` prints the figures.
"""

import itertools
import pathlib
import random

import pytest
import trio

from quorate.disks.metadata_logs.kraft_directory import PARTITION
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC
from quorate.metadata.protocol import brokers, raft, topics
from quorate.network.cluster_client import ClusterClient, open_client
from quorate.network.ports import HeldPorts
from quorate.sim.history import Ending, History, OperationKind
from quorate.sim.sessions import ending_of, request_of
from tests.e2e.conftest import needs
from tests.e2e.faults.kafka_broker import registration
from tests.e2e.kafka.cluster import FIRST_ID, NEWEST, Cell, KafkaCluster, kafka_cluster

pytestmark = [pytest.mark.e2e, pytest.mark.full]

STAND_INS = (101, 102, 103)
TOPICS, PARTITIONS = 1_500, 100
TOPICS_A_REQUEST = 50
TIMEOUT_MS = 60_000
CAUGHT_UP_WITHIN_S = 300.0


async def stand_in(client: ClusterClient, request: brokers.BrokerRegistrationRequest, task_status) -> None:
    """A broker that only sends heartbeats. It has started when it is unfenced."""
    epoch = (await client.call_controller(request, TIMEOUT_MS)).broker_epoch
    beat = brokers.BrokerHeartbeatRequest(
        broker_id=request.broker_id, broker_epoch=epoch, current_metadata_offset=epoch
    )
    assert not (await client.call_controller(beat, TIMEOUT_MS)).is_fenced
    task_status.started()
    while True:
        await trio.sleep(0.5)
        await client.call_controller(beat, TIMEOUT_MS)


async def create_partitions(client: ClusterClient) -> None:
    for first in range(0, TOPICS, TOPICS_A_REQUEST):
        wanted = tuple(
            topics.CreatableTopic(name=f"topic-{number}", num_partitions=PARTITIONS, replication_factor=1)
            for number in range(first, first + TOPICS_A_REQUEST)
        )
        request = topics.CreateTopicsRequest(topics=wanted, timeout_ms=TIMEOUT_MS)
        response = await client.call_controller(request, TIMEOUT_MS)
        assert {one.error_code for one in response.topics} == {ErrorCode.none}


async def write(client: ClusterClient, waits_s: list[float]) -> None:
    """One config value after the other, until cancelled."""
    history = History()
    for moment in itertools.count():
        request, began_s = (
            request_of(history.begin(1, OperationKind.SET, "topic-0", moment)),
            trio.current_time(),
        )
        assert ending_of(await client.call_controller(request, TIMEOUT_MS)) is Ending.DONE
        waits_s.append(trio.current_time() - began_s)
        await trio.sleep(0.01)


async def quorum_of(client: ClusterClient):
    partition = raft.DescribeQuorumRequestPartitionData(partition_index=0)
    topic = raft.DescribeQuorumRequestTopicData(topic_name=METADATA_TOPIC, partitions=(partition,))
    response = await client.call_controller(raft.DescribeQuorumRequest(topics=(topic,)), TIMEOUT_MS)
    return response.topics[0].partitions[0]


async def fetched(client: ClusterClient, cluster: KafkaCluster, condition) -> float:
    """The moment at which the leader sees the broker's fetch offset meet the condition."""
    while True:
        cluster.check_alive()
        observers = (await quorum_of(client)).observers
        if any(one.replica_id == FIRST_ID and condition(one.log_end_offset) for one in observers):
            return trio.current_time()
        await trio.sleep(0.1)


async def test_a_broker_catches_up_on_150_000_partitions_in_one_epoch(tmp_path: pathlib.Path) -> None:
    needs("java")
    needs("mvn")
    rng, waits_s = random.Random(1), []
    async with kafka_cluster(tmp_path, Cell(version=NEWEST, level=30, brokers=1), start=False) as cluster:
        (broker,) = cluster.brokers
        servers = [node.place.address for node in cluster.voters]
        async with (
            open_client(servers) as client,
            open_client(servers) as writer,
            trio.open_nursery() as nursery,
        ):
            with HeldPorts() as ports:
                for id in STAND_INS:
                    await nursery.start(
                        stand_in, client, registration(id, cluster.cluster_id, ports.reserve(rng), rng)
                    )
            await create_partitions(writer)
            before = await quorum_of(client)
            assert not (broker.files.data / PARTITION).exists()

            nursery.start_soon(write, writer, waits_s)
            started_s = trio.current_time()
            await broker.start()
            with trio.fail_after(CAUGHT_UP_WITHIN_S):
                first_s = await fetched(client, cluster, lambda offset: offset >= 0)
                fetched_s = await fetched(client, cluster, lambda offset: offset >= before.high_watermark)
                await cluster.serving(within_s=CAUGHT_UP_WITHIN_S)
            serving_s, after = trio.current_time(), await quorum_of(client)
            nursery.cancel_scope.cancel()

        print(  # noqa: T201  the figures are what this test is run for
            f"\nKafka {NEWEST}: {before.high_watermark} records, epoch {before.leader_epoch} before and "
            f"{after.leader_epoch} after\n"
            f"fetched in {fetched_s - first_s:.1f} s; unfenced {serving_s - started_s:.1f} s after its start\n"
            f"{len(waits_s)} writes meanwhile; the longest wait was {max(waits_s):.3f} s"
        )
        assert before.high_watermark > TOPICS * PARTITIONS
        assert after.leader_epoch == before.leader_epoch
        assert {one.offset for node in cluster.voters for one in LogFiles.at(node.files.data).snapshots} <= {
            0
        }
        cluster.check_unharmed()
