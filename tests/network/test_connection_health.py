"""A client connection retires itself when it is dead, and stays open while it is only slow or idle."""

import array
import socket
import struct
import sys

import pytest
import trio
import trio.testing

from quorate.metadata import system
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import Address
from quorate.network.binding import listen
from quorate.network.connection import (
    MAX_UNUSED_S,
    PROBE_AFTER_S,
    PROBE_TIMEOUT_MS,
    CallFailed,
    FailureKind,
    connect,
    negotiate,
)
from quorate.network.listener import Listener
from quorate.network.progress import Progress
from tests.network.listener_rig import RecordingService, respond, serving, unregister
from tests.network.streams import settled, socket_pair
from tests.rigs.firewall import Firewall
from tests.rigs.namespaces import in_own_namespace
from tests.rigs.waiting import until

MEGABYTE_REQUEST = CreateTopicsRequest(
    topics=(CreatableTopic(name="t" * 10_000, num_partitions=1, replication_factor=1),) * 100
)


class Uplink(trio.abc.SendStream):
    """The direction from the client to the server, which a test can slow down or cut silently."""

    def __init__(self, stream):
        self._stream = stream
        self.bytes_per_s = float("inf")
        self.drops = False

    async def send_all(self, data):
        await trio.sleep(len(data) / self.bytes_per_s)
        if not self.drops:
            await self._stream.send_all(data)

    async def wait_send_all_might_not_block(self):
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self):
        await self._stream.aclose()


@pytest.fixture
async def link(nursery):
    async with serving() as server:
        stream = server.connect().stream
        uplink = Uplink(stream.send_stream)
        connection = await negotiate(
            trio.StapledStream(uplink, stream.receive_stream), Address("127.0.0.1", 1)
        )
        nursery.start_soon(connection.run)
        yield connection, uplink, server


async def test_a_timeout_without_progress_retires_the_connection_before_the_caller_retries(
    link, autojump_clock
):
    connection, _, server = link
    open_at_timeout, responses = [], []
    connection.send(unregister(1), responses.append, timeout_ms=60_000)
    connection.send(unregister(2), lambda _: open_at_timeout.append(connection.is_open), timeout_ms=500)
    await trio.sleep(59)
    assert open_at_timeout == [False]

    respond(server.service.calls[0])

    await settled(lambda: server.listener.connections == 0)
    assert [response.error_message for response in responses] == ["broker 1"]


async def test_a_timeout_keeps_a_connection_that_has_received_another_response(link, autojump_clock):
    connection, _, server = link
    for broker_id in (1, 2):
        connection.send(unregister(broker_id), lambda _: None, timeout_ms=500)
    await trio.sleep(0.2)
    respond(server.service.calls[0])
    await trio.sleep(1)

    assert (connection.in_flight, connection.is_open) == (0, True)


async def test_a_slow_upload_outlasts_its_timeout_and_the_probes_behind_it(link, autojump_clock):
    connection, uplink, server = link
    uplink.bytes_per_s = 50_000
    with pytest.raises(CallFailed):
        await connection.call(MEGABYTE_REQUEST, 2_000)
    await trio.sleep(17)

    assert connection.is_open
    assert server.listener.connections == 1


async def test_a_timeout_that_counts_only_silence_waits_for_an_upload_until_it_stalls(link, autojump_clock):
    connection, uplink, _ = link
    uplink.bytes_per_s = 50_000
    failures = []
    connection.send(MEGABYTE_REQUEST, failures.append, timeout_ms=2_000, longest_ms=60_000)
    await trio.sleep(8)
    assert not failures
    uplink.bytes_per_s = 1
    await trio.sleep(4)

    assert [failure.kind for failure in failures] == [FailureKind.TIMED_OUT]


@pytest.mark.parametrize("bytes_per_s", [1, 1_000_000], ids=["stalled", "swallowed"])
async def test_an_upload_that_no_longer_moves_is_no_progress(link, autojump_clock, bytes_per_s):
    connection, uplink, _ = link
    uplink.bytes_per_s, uplink.drops = bytes_per_s, True
    with pytest.raises(CallFailed):
        await connection.call(MEGABYTE_REQUEST, 2_000)

    assert not connection.is_open


async def test_a_response_that_this_process_has_not_read_yet_is_progress():
    ours, theirs = socket_pair()
    async with ours, theirs:
        progress, sent_at = Progress(ours), trio.current_time()
        assert not progress.has_progressed_since(sent_at)
        await theirs.send_all(b"response")

        assert progress.has_progressed_since(sent_at)


async def test_a_probe_detects_a_dead_idle_connection(link, autojump_clock):
    connection, uplink, _ = link
    await trio.sleep(100)
    assert connection.is_open
    uplink.drops = True
    await trio.sleep(PROBE_AFTER_S + PROBE_TIMEOUT_MS / 1000 + 1.5)

    assert not connection.is_open


async def test_an_unused_connection_is_closed_although_its_probes_succeed(link, autojump_clock):
    connection, _, server = link
    await trio.sleep(MAX_UNUSED_S - 1)
    assert connection.is_open
    await trio.sleep(PROBE_AFTER_S + 2)

    assert server.listener.connections == 0


@pytest.mark.parametrize(
    ("retransmissions", "since_ack_s", "stays_open"), [(5, 10, False), (5, 1, True), (1, 10, True)]
)
async def test_unanswered_retransmissions_end_a_long_request(
    link, autojump_clock, monkeypatch, retransmissions, since_ack_s, stays_open
):
    connection, _, _ = link
    monkeypatch.setattr(Progress, "_backlog", lambda _: system.TcpBacklog(retransmissions, since_ack_s))
    failures = []
    connection.send(unregister(1), failures.append, timeout_ms=60_000)
    await trio.sleep(2)

    assert connection.is_open is stays_open
    assert [failure.kind for failure in failures] == ([] if stays_open else [FailureKind.TIMED_OUT])


async def test_correlation_ids_wrap_around_past_pending_and_late_requests(link, autojump_clock):
    connection, _, server = link
    responses = []
    connection.send(unregister(0), responses.append)
    connection._last_id = 2**31 - 2
    connection.send(unregister(1), lambda _: None, timeout_ms=100)
    connection.send(unregister(2), responses.append)
    await trio.sleep(1)
    for call in server.service.calls:
        respond(call)
    await trio.testing.wait_all_tasks_blocked()

    assert [call.correlation_id for call in server.service.calls] == [1, 2**31 - 1, 2]
    assert [response.error_message for response in responses] == ["broker 0", "broker 2"]


async def test_both_ends_have_keepalive_with_explicit_intervals(nursery):
    sources = await listen(Address("127.0.0.1", 0))
    listener = Listener("CONTROLLER", RecordingService())
    await nursery.start(listener.serve, sources)
    connection = await connect(Address(*sources[0].socket.getsockname()), timeout_ms=60_000)
    nursery.start_soon(connection.run)
    (accepted,) = listener._connections

    idle = getattr(socket, "TCP_KEEPIDLE", None) or socket.TCP_KEEPALIVE
    for stream in (connection._stream, accepted._stream):
        assert stream.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        options = (idle, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT)
        assert [stream.getsockopt(socket.IPPROTO_TCP, option) for option in options] == [15, 5, 3]


def drop_incoming_packets(tcp_socket):
    so_attach_filter, bpf_return = 26, 6
    program = array.array("B", struct.pack("HBBI", bpf_return, 0, 0, 0))
    tcp_socket.setsockopt(socket.SOL_SOCKET, so_attach_filter, struct.pack("HP", 1, program.buffer_info()[0]))


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports retransmissions")
async def test_the_kernel_reports_dropped_packets_and_is_told_to_discard_them():
    with socket.create_server(("127.0.0.1", 0)) as server:
        async with await trio.open_tcp_stream(*server.getsockname()) as stream:
            with server.accept()[0] as accepted:
                progress, sent_at = Progress(stream), trio.current_time()
                assert system.tcp_backlog(stream.socket) is None
                drop_incoming_packets(accepted)
                await stream.send_all(b"request")
                await until(lambda: system.tcp_backlog(stream.socket).retransmissions, every_s=0.05)

                assert system.tcp_backlog(stream.socket).since_ack_s >= 0.2
                assert not progress.has_progressed_since(sent_at + 0.1)
                progress.discard_backlog_on_close(is_aborted=False)
                assert stream.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, 8) == struct.pack("ii", 1, 0)


@pytest.mark.parametrize("is_aborted", [True, False])
async def test_only_an_aborted_connection_is_reset_when_all_its_data_was_delivered(nursery, is_aborted):
    sources = await listen(Address("127.0.0.1", 0))
    await nursery.start(Listener("CONTROLLER", RecordingService()).serve, sources)
    connection = await connect(Address(*sources[0].socket.getsockname()), timeout_ms=60_000)

    with connection._stream.socket.dup() as duplicate:
        if is_aborted:
            connection.send(unregister(1), lambda _: None, timeout_ms=1_000)
        else:
            connection.close()
        await connection.run()

        lingers, _ = struct.unpack("ii", duplicate.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, 8))
    assert bool(lingers) == is_aborted


@pytest.mark.slow
@in_own_namespace
async def test_data_that_the_own_host_drops_is_detected_and_discarded(monkeypatch):
    monkeypatch.setattr("quorate.network.progress._MAX_UNACKNOWLEDGED_S", 0)
    with socket.create_server(("127.0.0.1", 0)) as server:
        dropped, full = [await trio.open_tcp_stream(*server.getsockname()) for _ in range(2)]
        async with dropped, full:
            await full.socket.send(bytes(8 * 2**20))  # nobody reads it
            with Firewall().dropping([dropped.socket.getsockname()[1]], hook="output"):
                await dropped.send_all(b"request")
                Progress(dropped).discard_backlog_on_close(is_aborted=False)
                assert dropped.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, 8) == struct.pack("ii", 1, 0)
                await until(lambda: Progress(dropped).is_unreachable, every_s=0.1)

            assert not Progress(full).is_unreachable
