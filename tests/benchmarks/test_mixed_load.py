"""The load of `benchmarks peers --mixed`: each request writes, no state remains, and a wrong response fails it."""

import itertools
import socketserver
import threading

import pytest

from benchmarks.__main__ import BENCHMARKS, parse
from benchmarks.load import LoadFailed
from benchmarks.peers.generator import generate
from benchmarks.peers.mixed_load import mixed_sessions
from benchmarks.peers.sessions import FIRST_VALUE, KafkaSession
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.acls import DeleteAclsFilter, DeleteAclsRequest
from quorate.metadata.protocol.error_responses import error_response
from quorate.metadata.protocol.framing import framed
from quorate.metadata.protocol.table import decode_request, encode_response
from quorate.network.ports import LOOPBACK
from tests.controller.stepped_controller import SteppedController

STEPS = 8


class Client:
    """A session at a controller with three brokers."""

    def __init__(self):
        self.node = SteppedController().lead()
        for broker_id in (1, 2, 3):
            self.node.broker(broker_id)
        self.session = mixed_sessions()()
        self._values = itertools.count(FIRST_VALUE + 1)

    def write(self, respond=None, tamper=lambda frame: frame):
        request = decode_request(self.session.write(b"%d" % next(self._values))[4:])
        body = (respond or self.node.call)(request.body)
        frame = encode_response(request.api_key, request.api_version, request.correlation_id, body)
        assert self.session.receive(tamper(frame))

    def advance(self, writes):
        for _ in range(writes):
            self.write()
        return self

    def state(self):
        image = self.node.controller.committed_image
        return image.topics.partition_count, len(image.configs), len(image.acls), len(image.quotas)


def test_each_request_writes_records_and_a_cycle_leaves_no_state():
    client = Client()
    empty = client.state()
    for _ in range(2):
        states = []
        for _ in range(STEPS):
            log_end = client.node.log_end
            client.write()
            assert client.node.log_end > log_end
            assert client.session.can_close == (client.state() == empty)
            states.append(client.state())
        assert max(states) == (3, empty[1] + 1, 1, 1)
        assert client.session.can_close


@pytest.mark.parametrize("step", range(STEPS))
def test_an_error_fails_the_load_also_after_a_success(step):
    client = Client().advance(STEPS + step)

    with pytest.raises(LoadFailed, match="not_controller"):
        client.write(lambda request: error_response(request, ErrorCode.not_controller, None))


def test_a_deletion_that_matches_no_acl_fails_the_load():
    client = Client().advance(STEPS + 5)
    unmatched = DeleteAclsFilter(resource_type_filter=3, operation=1, permission_type=1)

    with pytest.raises(LoadFailed, match="DeleteAclsRequest"):
        client.write(lambda _: client.node.call(DeleteAclsRequest(filters=(unmatched,))))


def test_a_response_about_another_topic_fails_the_load():
    client = Client().advance(STEPS + 1)

    with pytest.raises(LoadFailed, match="benchmark-2"):
        client.write(tamper=lambda frame: frame.replace(b"benchmark-1", b"benchmark-2"))


def test_the_sessions_start_at_every_step():
    make_session = mixed_sessions()

    assert [make_session().unmeasured_writes for _ in range(STEPS + 1)] == [*range(STEPS), 0]


def test_the_generator_completes_all_cycles_outside_the_measurement():
    client, lock, handled = Client(), threading.Lock(), []
    empty = client.state()

    class Connection(socketserver.StreamRequestHandler):
        def handle(self):
            self.rfile.read(len(KafkaSession.opening))
            self.wfile.write(framed(bytes(4)))
            while size := self.rfile.read(4):
                request = decode_request(self.rfile.read(int.from_bytes(size)))
                with lock:
                    body = client.node.call(request.body)
                    handled.append(request)
                self.wfile.write(
                    encode_response(request.api_key, request.api_version, request.correlation_id, body)
                )

    with socketserver.ThreadingTCPServer((LOOPBACK, 0), Connection) as server:
        threading.Thread(target=lambda: [server.handle_request() for _ in range(3)], daemon=True).start()
        sample = generate(
            server.server_address[1],
            mixed_sessions(),
            itertools.count(FIRST_VALUE + 1),
            clients=3,
            seconds=0,
            leader_cpu_s=lambda: len(handled),
        )

    assert (sample.writes, sample.leader_cpu_us) == (3, 1e6)
    assert len(handled) == 3 * STEPS
    assert client.state() == empty


@pytest.mark.slow
@pytest.mark.parametrize("load", ["", "--mixed"])
async def test_both_loads_run_on_real_controllers(load, tmp_path):
    line = f"peers {load} --systems quorate --clients 16 --times 1 --warm-up 0"

    results = await BENCHMARKS["peers"].run(tmp_path, parse(line.split()))

    (row,) = results["rows"]
    assert row["clients"] == 16
    assert row["leader_cpu_us"] > 0
