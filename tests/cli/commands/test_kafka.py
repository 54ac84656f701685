"""`quorate kafka up`: what it takes from the quorum."""

import pathlib
import random
import uuid
from typing import Any

import attrs
import pytest
import trio

from quorate.cli.commands import kafka
from quorate.metadata.command_errors import Refused
from quorate.metadata.protocol.cluster import DescribeClusterResponse
from quorate.metadata.protocol.raft import (
    DescribeQuorumNode,
    DescribeQuorumReplicaState,
    DescribeQuorumResponse,
    DescribeQuorumResponsePartitionData,
    DescribeQuorumResponseTopicData,
    Listener,
)
from quorate.network.ports import HeldPorts


@attrs.frozen
class Controllers:
    """A cluster whose only voter is node 3, as far as a `Session` is asked."""

    directory_id: uuid.UUID = attrs.Factory(uuid.uuid4)

    async def read(self, request: Any) -> DescribeClusterResponse:
        return DescribeClusterResponse(cluster_id="MkU3OEVBNTcwNTJENDM2Qg", controller_id=3)

    async def write(self, request: Any) -> DescribeQuorumResponse:
        listener = Listener(name="CONTROLLER", host="127.0.0.1", port=9093)
        voter = DescribeQuorumReplicaState(
            replica_id=3, replica_directory_id=self.directory_id, log_end_offset=1
        )
        report = DescribeQuorumResponsePartitionData(
            partition_index=0, leader_id=3, leader_epoch=1, high_watermark=1, current_voters=(voter,)
        )
        topic = DescribeQuorumResponseTopicData(topic_name="__cluster_metadata", partitions=(report,))
        return DescribeQuorumResponse(
            topics=(topic,), nodes=(DescribeQuorumNode(node_id=3, listeners=(listener,)),)
        )


@pytest.mark.parametrize("is_static", [True, False])
async def test_a_broker_lists_the_voters_only_of_a_static_quorum(
    tmp_path: pathlib.Path, is_static: bool
) -> None:
    controllers = Controllers(uuid.UUID(int=0)) if is_static else Controllers()
    quorum = await kafka._describe_quorum(controllers)  # type: ignore[arg-type]
    with HeldPorts() as ports:
        files = kafka._broker_files(tmp_path / "kafka-4", 4, quorum, ports, random.Random(1), 1, 1)
    assert ("controller.quorum.voters=3@127.0.0.1:9093\n" in files.config.read_text()) is is_static


async def test_a_broker_with_the_id_of_a_voter_is_refused_before_it_starts(tmp_path: pathlib.Path) -> None:
    quorum = await kafka._describe_quorum(Controllers())  # type: ignore[arg-type]
    with HeldPorts() as ports:
        kafka._broker_files(tmp_path / "kafka-4", 4, quorum, ports, random.Random(1), 1, 1)
        with pytest.raises(Refused, match=r"node\.id of a controller"):
            kafka._broker_files(tmp_path / "kafka-3", 3, quorum, ports, random.Random(1), 1, 1)
    assert await trio.Path(tmp_path / "kafka-4").exists()
    assert not await trio.Path(tmp_path / "kafka-3").exists()
