"""`quorate kafka up`: what it takes from the quorum."""

import pathlib
import random
from typing import Any

import pytest
import trio

from quorate.admin.commands import kafka
from quorate.admin.errors import Refused
from quorate.admin.ports import HeldPorts
from quorate.metadata.protocol.cluster import DescribeClusterResponse
from quorate.metadata.protocol.raft import (
    DescribeQuorumNode,
    DescribeQuorumResponse,
    Listener,
)


class Controllers:
    """A cluster whose only voter is node 3, as far as a `Session` is asked."""

    async def read(self, request: Any) -> DescribeClusterResponse:
        return DescribeClusterResponse(cluster_id="MkU3OEVBNTcwNTJENDM2Qg", controller_id=3)

    async def write(self, request: Any) -> DescribeQuorumResponse:
        listener = Listener(name="CONTROLLER", host="127.0.0.1", port=9093)
        return DescribeQuorumResponse(nodes=(DescribeQuorumNode(node_id=3, listeners=(listener,)),))


async def test_a_broker_with_the_id_of_a_voter_is_refused_before_it_starts(tmp_path: pathlib.Path) -> None:
    quorum = await kafka._describe_quorum(Controllers())  # type: ignore[arg-type]
    with HeldPorts() as ports:
        kafka._broker_files(tmp_path / "kafka-4", 4, quorum, ports, random.Random(1), 1, 1)
        with pytest.raises(Refused, match=r"node\.id of a controller"):
            kafka._broker_files(tmp_path / "kafka-3", 3, quorum, ports, random.Random(1), 1, 1)
    assert await trio.Path(tmp_path / "kafka-4").exists()
    assert not await trio.Path(tmp_path / "kafka-3").exists()
