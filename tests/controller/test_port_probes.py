"""The shell of early fencing: probes on real sockets, and which requests reach the engine as evidence."""

import attrs
import pytest
import trio

from quorate.controller.engine.events import PROBE_TIMEOUT_MS, PortState, Probe
from quorate.controller.port_probes import PortProber, probe_port
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.raft.messages_codec import request_to_wire
from quorate.server.kafka_brokers.fetch import fetch_from_kafka
from tests.controller.server_rig import CLUSTER, FakeBackend, Sent, serving
from tests.server.kafka_brokers.fetch_rig import asking

LOOPBACK = "127.0.0.1"


async def test_a_probe_reports_each_port_and_sends_no_data(mock_clock, nursery):
    send, receive = trio.open_memory_channel(1)
    prober = PortProber(send.send_nowait)
    nursery.start_soon(prober.run)
    with trio.socket.socket() as listening, trio.socket.socket() as refusing:
        await listening.bind((LOOPBACK, 0))
        await refusing.bind((LOOPBACK, 0))
        listening.listen()
        ports = listening.getsockname()[1], refusing.getsockname()[1]

        prober.submit(Probe(1, LOOPBACK, ports))

        assert (await receive.receive()).states == {ports[0]: PortState.ACCEPTED, ports[1]: PortState.REFUSED}
        accepted, _ = await listening.accept()
        with accepted:
            assert await accepted.recv(1) == b""


async def test_a_port_with_a_full_backlog_times_out_and_does_not_count_as_refusing(autojump_clock):
    with trio.socket.socket() as listening:
        await listening.bind((LOOPBACK, 0))
        listening.listen(1)
        states = [await probe_port(*listening.getsockname()) for _ in range(5)]

    assert states[-1] is PortState.UNKNOWN
    assert trio.current_time() == states.count(PortState.UNKNOWN) * PROBE_TIMEOUT_MS / 1000


@pytest.mark.parametrize(("principal", "count"), [("User:alice", 1), ("User:bob", 0)])
def test_denied_requests_and_fetches_of_another_cluster_supply_no_evidence(principal, count):
    backend = FakeBackend()
    server = serving(backend)
    requests = (
        BrokerHeartbeatRequest(broker_id=1, broker_epoch=1, current_metadata_offset=1),
        *[attrs.evolve(asking(), cluster_id=cluster_id) for cluster_id in (CLUSTER, "another")],
        *[request_to_wire(fetch_from_kafka(asking()), name) for name in (backend.quorum_name, "another")],
    )
    for request in requests:
        server.handle(Sent(request, principal=principal).call)

    assert (len(backend.submitted), len(backend.observed_fetches)) == (count, 2 * count)
