"""Code that exists only for speed gives the same results as the plain code that it replaces.

The docstring of each shortcut states its gain. Three more are compared with plain code in the tests of their modules:
`raft/test_fetch_codec.py`, `server/queries/test_read_scheduler.py` and `test_values.py`.
"""

import gc
import random
import ssl
import sys
from contextlib import ExitStack, closing, contextmanager
from unittest.mock import patch

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.cluster.node_client import RequestOptions, call_node
from quorate.local import cluster as clusters
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.metadata.errors import ErrorCode
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Offset
from quorate.metadata.memo import Memo
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.protocol.convert import message_plan
from quorate.metadata.protocol.reading import read_message
from quorate.metadata.protocol.sizes import ElementCount
from quorate.metadata.protocol.table import encode_response
from quorate.metadata.protocol.writing import write_message
from quorate.metadata.records.cbor_rows import FORMS
from quorate.network.addresses import Address
from quorate.network.direct_socket import DirectSocket
from quorate.network.poller import Poller
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.network.security.tls_stream import TlsStream
from quorate.raft.disk.flush_thread import FlushThread
from quorate.raft.log.batch_run import BatchRun
from quorate.raft.log.segments import LogConfig, SegmentedLog
from quorate.raft.node import RaftNode
from quorate.server.kafka_brokers.fetch import KafkaBatches, in_kafka_format
from tests import ROOT
from tests.controller.stepped_controller import SteppedController, codes, create, set_config
from tests.metadata import plain_codecs
from tests.metadata.protocol.messages import MESSAGES, values
from tests.network.streams import socket_pair
from tests.properties.strategies import records
from tests.raft.log.building import batch, row
from tests.raft.node_rig import records_of, running
from tests.rigs.secured import Certificates
from tests.rigs.sizes import size

PLAIN_FORMS = plain_codecs.record_forms()


# --- generated codecs


def as_tuples(value):
    return tuple(map(as_tuples, value)) if isinstance(value, list | tuple) else value


@given(record=records())
def test_generated_record_functions_equal_a_loop_over_the_fields(record):
    key = record.type_number, record.version
    packed = as_tuples(PLAIN_FORMS[key].pack(record))

    assert as_tuples(FORMS[key].pack(record)) == packed
    assert FORMS[key].unpack(packed) == PLAIN_FORMS[key].unpack(packed)


@settings(max_examples=size(60, full=600))
@given(message=st.sampled_from(MESSAGES), data=st.data())
def test_generated_message_functions_equal_a_loop_over_the_fields(message, data):
    api, version, is_request = message
    value = data.draw(values(api, version, is_request=is_request))
    plan = message_plan(type(value), version, is_request=is_request)
    generated = bytearray()
    plain = bytearray()

    write_message(generated, version, value, is_request=is_request)
    plain_codecs.write_struct(plan, plain, value)

    assert generated == plain
    decoded = read_message(type(value), version, bytes(plain), 0, is_request=is_request)
    assert plain_codecs.read_struct(plan, bytes(plain), 0, ElementCount(limit=len(plain) + 1)) == (
        decoded,
        len(plain),
    )


# --- caches


def busy_leader():
    """Returns a leader that has created topics, changed a config and fenced a broker, and its first response."""
    leader = SteppedController().lead()
    for broker_id in range(12):
        leader.broker(broker_id)
    request = create("a", "b", partitions=60, factor=3)
    response = encode_response(request.api_key, 7, 1, leader.call(request))
    leader.call(set_config("a", "retention.ms", "5"))
    leader.call(leader.heartbeat(want_fence=True))
    return leader, response


def written_bytes():
    leader, response = busy_leader()
    return response, [(written.data, in_kafka_format(written)) for written in leader.log]


@contextmanager
def without_memos():
    """Makes every lookup in a `Memo` call its function. Yields the keys that were looked up."""
    keys = []

    def compute(memo, key):
        keys.append(key)
        return memo._function(key)

    gc.unfreeze()  # `get_objects` omits frozen objects, and earlier tests may have filled those memos
    memos = [found for found in gc.get_objects() if type(found) is Memo]
    gc.freeze()
    with ExitStack() as stack:
        for memo in memos:
            stack.enter_context(patch.dict(memo, clear=True))
        stack.enter_context(patch.object(Memo, "__missing__", compute))
        yield keys


def test_a_leader_writes_the_same_bytes_without_memos():
    with without_memos() as keys:
        plain = written_bytes()

    assert len(keys) > len(set(keys))
    assert written_bytes() == plain


def test_cached_batches_in_kafkas_form_equal_new_conversions():
    leader, _ = busy_leader()
    cache = KafkaBatches()
    fetched = leader.log * 2

    assert [*map(cache.bytes_of, fetched)] == [*map(in_kafka_format, fetched)]
    assert cache.translated == len(leader.log)


def reads_after_a_truncation(directory):
    """Returns the batches of every range of a log whose last batches were replaced, under several limits."""
    log, _ = SegmentedLog.open(RealFiles(), directory, LogConfig(preallocate_bytes=4096, reserve_bytes=4096))
    with closing(log):
        log.append(row(5), Offset(0))
        log.flush()
        log.truncate_to(Offset(6))
        log.append([batch(6, epoch=2), batch(8, epoch=2, fill=300)], Offset(6))
        log.flush()
        return [
            log.read(Offset(start), Offset(end), max_bytes)
            for start in range(0, 10, 2)
            for end in range(start + 2, 11, 2)
            for max_bytes in (1, 300, 10_000)
        ]


def test_the_newest_batches_in_memory_equal_those_in_the_files(tmp_path_factory):
    def read_files(log, start, end, max_bytes, max_batches=sys.maxsize):
        return log._read_files(start, end, max_bytes, max_batches)

    with (
        patch.object(SegmentedLog, "read", read_files),
        patch.object(BatchRun, "read", side_effect=AssertionError),
    ):
        from_files = reads_after_a_truncation(tmp_path_factory.mktemp("plain"))
    with patch.object(SegmentedLog, "_read_files", side_effect=AssertionError):
        from_memory = reads_after_a_truncation(tmp_path_factory.mktemp("cached"))

    assert from_memory == from_files


# --- work without a task switch


async def committed_names(clock):
    """Writes three records on a single voter, each after the commit of the one before. Returns them by batch."""
    async with running(clock) as rig:
        await rig.until_leader()
        base = rig.log.end_offset
        for offset, name in enumerate("abc", base):
            rig.write(name)
            rig.node.turn_soon()
            await rig.hears(f"committed {offset}..{offset + 1}")
        return records_of(rig.log, base)


async def test_a_node_commits_the_same_batches_if_only_its_own_task_takes_turns(mock_clock):
    with patch.object(RaftNode, "turn_soon", RaftNode.turn_later):
        plain = await committed_names(mock_clock)

    assert await committed_names(mock_clock) == plain == [["a"], ["b"], ["c"]]


async def test_a_node_commits_the_same_batches_if_it_never_blocks_for_a_flush(mock_clock):
    start = FlushThread.start
    asked_to_wait = []

    def start_without_waiting(thread, flush, *, wait_inline):
        asked_to_wait.append(wait_inline)
        return start(thread, flush, wait_inline=False)

    with patch.object(FlushThread, "start", start_without_waiting):
        plain = await committed_names(mock_clock)

    assert any(asked_to_wait)
    assert await committed_names(mock_clock) == plain == [["a"], ["b"], ["c"]]


PAYLOADS = [b"short", bytes(range(251)) * 8000, b"last"]
"""The second one is larger than a socket's buffer."""


async def carried(near, far):
    """Sends the payloads from one end of a connection as a node does, and returns what the other end receives."""
    received = bytearray()

    def take(data):
        received.extend(data)
        return True

    async with far, trio.open_nursery() as nursery, near:
        nursery.start_soon(DirectSocket(far).feed, take)
        for payload in PAYLOADS:
            written = DirectSocket(near).write(payload)
            await near.send_all(payload[written:])
    return received


@pytest.mark.parametrize(
    ("owner", "shortcut", "declined"), [(Poller, "of_this_run", None), (DirectSocket, "write", 0)]
)
async def test_a_socket_carries_the_same_bytes_without_a_shortcut(owner, shortcut, declined):
    with patch.object(owner, shortcut, return_value=declined) as replacement:
        plain = await carried(*socket_pair())

    replacement.assert_called()
    assert await carried(*socket_pair()) == plain == b"".join(PAYLOADS)


async def tls_pair(certificates):
    """Returns a client and its server after their handshake."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.load_cert_chain(certificates.issue("node.pem", "localhost"))
    client_context = ssl.create_default_context(cafile=certificates.authority)
    near, far = socket_pair()
    client = TlsStream(near, client_context, server_hostname="localhost")
    server = TlsStream(far, server_context, server_side=True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(client.do_handshake)
        nursery.start_soon(server.do_handshake)
    return client, server


async def test_tls_carries_the_same_bytes_as_an_ordinary_stream(tmp_path):
    certificates = Certificates(tmp_path)
    with patch.multiple(TlsStream, write=None, feed=None):
        plain = await carried(*await tls_pair(certificates))

    assert await carried(*await tls_pair(certificates)) == plain == b"".join(PAYLOADS)


# --- shortcuts of a whole process


async def ask(node, request):
    return await call_node(Address(LOOPBACK, node.files.port), request, RequestOptions(timeout_ms=60_000))


async def topics_at(broker, count):
    """Returns the broker's topics as soon as it has so many."""
    with trio.fail_after(60):
        while True:
            topics = (await ask(broker, MetadataRequest(topics=None))).topics
            if len(topics) >= count:
                return topics


@pytest.mark.e2e
@pytest.mark.full
@pytest.mark.parametrize(
    "command",
    [clusters.QUORATE, (sys.executable, "-P", str(ROOT / "tests/metadata/without_shortcuts.py"))],
    ids=["shipped", "plain"],
)
async def test_brokers_serve_the_same_topics_without_the_shortcuts_of_a_process(
    tmp_path, monkeypatch, command
):
    monkeypatch.setattr(clusters, "QUORATE", command)
    with HeldPorts() as ports:
        files = lay_out(tmp_path / "cluster", ports, random.Random(), ClusterSpec(controllers=1, brokers=3))
    expected = {}
    async with clusters.running(files) as cluster:
        await cluster.ready(within_s=60)
        # The commits are frequent enough for pacing, and the topics many enough to be frozen.
        for request in range(600):
            names = [f"r{request}-{number}" for number in range(5)]
            response = await ask(cluster.controllers[0], create(*names, partitions=2, factor=3))
            assert set(codes(response)) == {ErrorCode.none}
            expected |= dict.fromkeys(names, 2)

        first, *others = [await topics_at(broker, len(expected)) for broker in cluster.brokers]

    assert {topic.name: len(topic.partitions) for topic in first} == expected
    assert others == [first, first]
