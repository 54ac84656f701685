"""Whose settings a controller accepts as those of another voter."""

from types import SimpleNamespace

import pytest
import trio

from quorate.controller.mixed.peer_settings import PeerSettings, ask_controller
from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.metadata.protocol.cluster import DescribeClusterRequest, DescribeClusterResponse
from quorate.network.connection import Plaintext
from tests.controller.cluster_state import config
from tests.controller.recorded_kafka import CLUSTER_ID, standby_of
from tests.network.names import NAME, SlowHandshake, Stub, names
from tests.procedures.mixed_quorum.described_kafka import DescribedKafka

__all__ = ["names"]


async def test_a_controller_of_another_cluster_counts_as_silent_although_its_ids_match(tmp_path):
    kafka = DescribedKafka()
    async with kafka.serving(), standby_of(kafka, tmp_path / "controller", node_id="5") as address:
        endpoint = Endpoint("C0", address.host, address.port)
        question = (config(request_timeout_ms=60_000), endpoint, ReplicaKey(5), Plaintext())

        assert await ask_controller(*question, "other") is None
        assert (await ask_controller(*question, CLUSTER_ID)).host == address.host


@pytest.mark.parametrize("setup_s", [3.5, 9.9])
async def test_a_voter_with_a_slow_handshake_responds_steadily_until_it_freezes(
    names, autojump_clock, nursery, setup_s
):
    voter = Stub(lambda _: DescribeClusterResponse(cluster_id=CLUSTER_ID))
    voter.serves = frozenset({DescribeClusterRequest.api_key})
    names.serve(voter)
    node = SimpleNamespace(is_voter=True, leader=None, leads=False, now_ms=lambda: trio.current_time() * 1000)
    machine = SimpleNamespace(node=node, image=SimpleNamespace(cluster=SimpleNamespace(controllers={})))
    peers = PeerSettings(config(request_timeout_ms=2_000), machine)
    peers._endpoints = lambda: {ReplicaKey(5): Endpoint("C0", NAME, 9093)}
    peers._has_drift = True
    results = []

    def on_end():
        results.append(5 in peers.responding())

    async def poll(duration_s):
        results.clear()
        for _ in range(int(duration_s * 10)):
            for question in peers.take_due_questions():
                nursery.start_soon(peers.ask, question, SlowHandshake(setup_s), CLUSTER_ID, on_end)
            await trio.sleep(0.1)
        return set(results)

    assert await poll(2.2) == {False}  # activation does not wait for the handshake
    await poll(setup_s + 2)
    assert await poll(20) == {True}
    voter.respond = lambda _: None
    assert await poll(4.2) == {False}
