"""A whole broker beside a whole controller, in one event loop, over loopback and real files."""

import pathlib
import socket
from functools import partial
from types import SimpleNamespace

import attrs
import pytest
import trio
from structlog.testing import capture_logs

from quorate.broker.main import CannotJoin, run_broker
from quorate.controller.main import run_controller
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import ApiVersionsRequest, DescribeClusterRequest, MetadataRequest
from quorate.metadata.protocol.raft import (
    DescribeQuorumRequest,
    DescribeQuorumRequestPartitionData,
    DescribeQuorumRequestTopicData,
)
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicState,
)
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.server.startup import CannotListen
from tests.broker.running_nodes import (
    BROKER,
    CLUSTER_ID,
    CONTROLLER,
    LONGEST_S,
    TIMEOUT_MS,
    NodeDirectories,
    broker_running,
    client_of,
    controller_running,
    formatted,
    place,
)

__all__ = ["place"]  # a fixture


CANNOT_JOIN = """\
Broker 1 is exiting: the registration did not succeed in time; the last attempt failed with: no active controller \
is known to this broker
  why: the last result from each controller:
    127.0.0.1:PORT: cannot connect to 127.0.0.1:PORT: the connection was refused. Check that the node is running and \
listens on this port.
  what to do: check that a majority of the controllers is running and that controller.quorum.bootstrap.servers \
names some of them;
    if they reject this broker, their log and the text above say why"""


async def test_a_broker_registers_serves_forwards_and_shuts_down(place: NodeDirectories) -> None:
    with trio.fail_after(LONGEST_S):
        async with controller_running(place):
            async with broker_running(place.broker()) as running, client_of(running) as client:
                assert running.cluster_id == CLUSTER_ID
                # A broker responds only once it is unfenced.
                view = await client.describe(TIMEOUT_MS)
                assert (view.cluster_id, view.controller_id) == (CLUSTER_ID, BROKER)
                assert [(n.id, n.address.port) for n in view.nodes] == [
                    (BROKER, running.endpoints["PLAINTEXT"].port)
                ]
                topic = CreatableTopic(name="t", num_partitions=3, replication_factor=1)
                made = await client.call_controller(CreateTopicsRequest(topics=(topic,)), TIMEOUT_MS)
                assert made.topics[0].error_code is ErrorCode.none
                metadata = await client.call_any(MetadataRequest(topics=None), TIMEOUT_MS)
                assert [(t.name, len(t.partitions)) for t in metadata.topics] == [("t", 3)]
                assert {p.leader_id for t in metadata.topics for p in t.partitions} == {BROKER}
                quorum = await client.call_any(describe_quorum(), TIMEOUT_MS)
                assert quorum.topics[0].partitions[0].leader_id == CONTROLLER
                versions = await client.call_any(ApiVersionsRequest(), TIMEOUT_MS)
                assert {one.name for one in versions.finalized_features} == {
                    "metadata.version",
                    "kraft.version",
                }
            # The cluster knows that it is gone before its process is.
            async with open_client([Address("127.0.0.1", place.port)]) as client:
                request = DescribeClusterRequest(include_fenced_brokers=True)
                told = await client.call_any(request, TIMEOUT_MS)
                assert [(n.broker_id, n.is_fenced) for n in told.brokers if n.broker_id == BROKER] == [
                    (BROKER, True)
                ]


def describe_quorum() -> DescribeQuorumRequest:
    partition = DescribeQuorumRequestPartitionData(partition_index=0)
    topic = DescribeQuorumRequestTopicData(topic_name="__cluster_metadata", partitions=(partition,))
    return DescribeQuorumRequest(topics=(topic,))


async def test_a_restarted_broker_serves_no_stale_metadata(place: NodeDirectories) -> None:
    topic = CreatableTopic(name="old", num_partitions=1, replication_factor=1)
    delete = DeleteTopicsRequest(topics=(DeleteTopicState(name="old"),), timeout_ms=TIMEOUT_MS)
    with trio.fail_after(LONGEST_S):
        async with controller_running(place):
            async with broker_running(place.broker()) as running, client_of(running) as client:
                await client.call_controller(CreateTopicsRequest(topics=(topic,)), TIMEOUT_MS)
            async with open_client([Address("127.0.0.1", place.port)]) as client:
                gone = await client.call_controller(delete, TIMEOUT_MS)
                assert gone.responses[0].error_code is ErrorCode.none
            async with broker_running(place.broker()) as running, client_of(running) as client:
                # Its own log ends with the topic; its first response does not.
                metadata = await client.call_any(MetadataRequest(topics=None), TIMEOUT_MS)
                assert metadata.topics == ()


async def test_an_occupied_listener_port_is_reported(place: NodeDirectories) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        with pytest.raises(CannotListen, match=f"Cannot listen on 127.0.0.1:{port}"):
            await run_broker(place.broker(port), stop=trio.Event())


async def test_an_occupied_metrics_port_is_reported(place: NodeDirectories) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        config = attrs.evolve(place.broker(), metrics_listener=Address(*taken.getsockname()))
        with pytest.raises(
            CannotListen, match=r"metrics of node 1\)(.|\n)*change `quorate.metrics.listener`"
        ):
            await run_broker(config, stop=trio.Event())


async def test_a_broker_without_a_quorum_stops_in_time_and_says_why(place: NodeDirectories) -> None:
    config = place.broker(initial_broker_registration_timeout_ms="300")
    with trio.fail_after(LONGEST_S), pytest.raises(CannotJoin) as ended:
        await run_broker(config, stop=trio.Event())
    assert str(ended.value).replace(str(place.port), "PORT") == CANNOT_JOIN


async def test_a_broker_refuses_to_start_with_bootstrap_servers_of_two_quorums(
    place: NodeDirectories, tmp_path: pathlib.Path
) -> None:
    other = formatted(tmp_path / "other")
    config = place.broker(
        controller_quorum_bootstrap_servers=f"127.0.0.1:{place.port},127.0.0.1:{other.port},127.0.0.1:1"
    )
    with trio.fail_after(LONGEST_S):
        async with controller_running(place), controller_running(other):
            for port in (place.port, other.port):
                async with open_client([Address("127.0.0.1", port)]) as client:
                    await client.call_controller(describe_quorum(), TIMEOUT_MS)
            with pytest.raises(
                CannotJoin, match=f"several quorums(.|\n)*{place.port}: (.|\n)*{other.port}: "
            ):
                await run_broker(config, stop=trio.Event())


async def test_a_bootstrap_server_of_another_cluster_only_causes_a_warning(
    place: NodeDirectories, tmp_path: pathlib.Path
) -> None:
    other = formatted(tmp_path / "other", "bbcdefghijklmnopqrstuA")
    config = place.broker(
        controller_quorum_bootstrap_servers=f"127.0.0.1:{other.port},127.0.0.1:{place.port}"
    )
    with trio.fail_after(LONGEST_S), capture_logs() as lines:
        async with controller_running(place), controller_running(other):
            for port in (place.port, other.port):
                async with open_client([Address("127.0.0.1", port)]) as client:
                    await client.call_controller(describe_quorum(), TIMEOUT_MS)
            async with broker_running(config) as running, client_of(running) as client:
                await client.call_controller(describe_quorum(), TIMEOUT_MS)

    (warning,) = [line for line in lines if line["event"] == "a bootstrap server belongs to another cluster"]
    assert f":{other.port} " in warning["why"]


async def test_a_broker_does_not_follow_a_quorum_that_its_log_does_not_know(
    place: NodeDirectories, tmp_path: pathlib.Path
) -> None:
    """The controllers were formatted again, say: its log may be the only copy that is left of what they had."""
    other = formatted(tmp_path / "other")
    moved = place.broker(
        controller_quorum_bootstrap_servers=f"127.0.0.1:{other.port}",
        initial_broker_registration_timeout_ms="1000",
    )
    with trio.fail_after(LONGEST_S):
        async with (
            controller_running(place),
            broker_running(place.broker()) as running,
            client_of(running) as client,
        ):
            await client.call_controller(describe_quorum(), TIMEOUT_MS)
        async with controller_running(other), open_client([Address("127.0.0.1", other.port)]) as client:
            await client.call_controller(describe_quorum(), TIMEOUT_MS)
            with pytest.raises(
                CannotJoin, match=f"{other.port} is node 3001(.|\n)*not a voter in this node's log"
            ):
                await run_broker(moved, stop=trio.Event())


async def test_a_controller_warns_of_another_quorum(
    place: NodeDirectories, tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both were formatted with --standalone."""
    other, warned, said = formatted(tmp_path / "other"), trio.Event(), {}

    def warning(_text: str, **why: str) -> None:
        said.update(why)
        warned.set()

    monkeypatch.setattr("quorate.server.bootstrap_check._log", SimpleNamespace(warning=warning))
    both = [Address("127.0.0.1", one.port) for one in (place, other)]
    later = attrs.evolve(other.controller(), bootstrap_servers=tuple(both))
    with trio.fail_after(LONGEST_S):
        async with controller_running(place), open_client(both[:1]) as client, trio.open_nursery() as nursery:
            await client.call_controller(describe_quorum(), TIMEOUT_MS)
            nursery.start_soon(partial(run_controller, later, stop=warned))
            await warned.wait()
    assert all(
        f"127.0.0.1:{one.port}: controller {CONTROLLER} leads" in said["why"] for one in (place, other)
    )
    assert "quorum add-controller" in said["what_to_do"]


async def test_a_broker_that_never_joined_stops_at_once(place: NodeDirectories) -> None:
    with trio.fail_after(LONGEST_S):
        async with broker_running(place.broker()):
            pass
        async with broker_running(place.broker()):  # nothing is left that would keep it from starting again
            pass
