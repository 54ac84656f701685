"""`benchmarks peers`: other implementations read its requests, no failed write counts, and the table is right."""

import struct

import h2.config
import h2.connection
import h2.events
import pytest
from kazoo.protocol.serialization import SetData

from benchmarks.load import LoadFailed
from benchmarks.peers.generator import Sample
from benchmarks.peers.report import side_by_side, summarize, table
from benchmarks.peers.sessions import EtcdSession, KafkaSession, Session, ZooKeeperSession
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import AlterConfigsResourceResponse, IncrementalAlterConfigsResponse
from quorate.metadata.protocol.framing import framed
from quorate.metadata.protocol.table import decode_request, encode_response

VALUES = [b"1000000001", b"1000000002", b"1000000003"]


def _assert_complete_at_last_byte(session: Session, response: bytes) -> None:
    assert [at for at, byte in enumerate(response, 1) if session.receive(bytes([byte]))] == [len(response)]


def _kafka_write(session: Session, value: bytes, code: ErrorCode = ErrorCode.none, off_by: int = 0) -> None:
    request = decode_request(session.write(value)[4:])
    assert request.body.resources[0].configs[0].value == value.decode()
    assert not request.body.validate_only
    result = AlterConfigsResourceResponse(
        error_code=code, error_message=None, resource_type=4, resource_name=""
    )
    body = IncrementalAlterConfigsResponse(throttle_time_ms=0, responses=(result,))
    response = encode_response(request.api_key, request.api_version, request.correlation_id + off_by, body)
    _assert_complete_at_last_byte(session, response)


def test_kafka_session_counts_only_successful_writes() -> None:
    session = KafkaSession()
    for value in VALUES:
        _kafka_write(session, value)

    with pytest.raises(LoadFailed, match="not_controller"):
        _kafka_write(session, VALUES[0], ErrorCode.not_controller)
    with pytest.raises(LoadFailed, match="request 5 got the response to 4"):
        _kafka_write(session, VALUES[0], off_by=-1)


def test_zookeeper_session_counts_only_successful_writes() -> None:
    session = ZooKeeperSession()
    for xid, value in enumerate(VALUES, 1):
        body = SetData("/benchmark", value, -1).serialize()
        assert session.write(value) == framed(struct.pack(">ii", xid, SetData.type) + body)
        _assert_complete_at_last_byte(session, framed(struct.pack(">iqi68x", xid, 7, 0)))

    session.write(VALUES[0])
    with pytest.raises(LoadFailed, match="error -101"):
        session.receive(framed(struct.pack(">iqi", 4, 7, -101)))
    with pytest.raises(LoadFailed, match="request 4 got the response to 3"):
        session.receive(framed(struct.pack(">iqi", 3, 7, 0)))


def _etcd() -> tuple[Session, h2.connection.H2Connection]:
    session, server = EtcdSession(), h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
    server.initiate_connection()
    server.receive_data(session.opening)
    assert session.receive(server.data_to_send())
    return session, server


def _put(session: Session, server: h2.connection.H2Connection, value: bytes, status: str) -> None:
    events = {type(event): event for event in server.receive_data(session.write(value))}
    request = events[h2.events.RequestReceived]
    assert (b":path", b"/etcdserverpb.KV/Put") in request.headers
    assert events[h2.events.DataReceived].data == b"\0\0\0\0\x18\x0a\x0a/benchmark\x12\x0a" + value
    server.send_headers(request.stream_id, [(":status", "200")])
    server.send_data(request.stream_id, bytes(5))
    server.send_headers(request.stream_id, [("grpc-status", status)], end_stream=True)
    _assert_complete_at_last_byte(session, server.data_to_send())


def test_etcd_session_counts_only_successful_writes() -> None:
    session, server = _etcd()
    for value in VALUES:
        _put(session, server, value, "0")

    with pytest.raises(LoadFailed, match=r"stream 7 failed: .*14"):
        _put(session, server, VALUES[0], "14")


def test_etcd_session_fails_on_a_reset_stream() -> None:
    session, server = _etcd()
    server.receive_data(session.write(VALUES[0]))
    server.reset_stream(1)

    with pytest.raises(LoadFailed, match="stream 1 was aborted"):
        session.receive(server.data_to_send())


def _rounds(*rates: int) -> list[dict[int, Sample]]:
    return [
        {
            clients: Sample(
                writes=1,
                writes_per_s=rate * clients,
                p50_ms=1,
                p99_ms=2,
                generator_cpu_us=9,
                leader_cpu_us=rate,
            )
            for clients in (1, 16)
        }
        for rate in rates
    ]


def test_the_table_has_medians_ranges_and_ratios() -> None:
    rows = summarize({"quorate": _rounds(900, 100, 300), "etcd": _rounds(200, 210, 10)})

    assert [" ".join(line.split()) for line in table(rows).splitlines()[1:]] == [
        "1 quorate 300 100 to 900 1.00 1.00 2.00 9 300",
        "1 etcd 200 10 to 210 1.50 1.00 2.00 9 200",
        "16 quorate 4,800 1,600 to 14,400 1.00 1.00 2.00 9 300",
        "16 etcd 3,200 160 to 3,360 1.50 1.00 2.00 9 200",
    ]


def test_the_table_has_no_ratio_without_quorate() -> None:
    assert " - " in table(summarize({"etcd": _rounds(200)}))


def test_the_table_of_the_ensembles_has_ratios_of_measurements_only() -> None:
    rows = {"writes/s": [1500.4, 3000.8], "load, s": [2.5, 0.5], "elections": [0, 2]}

    assert side_by_side(["new", "old"], rows).splitlines() == [
        "| | new | old | new / old |",
        "|---|---:|---:|---:|",
        "| writes/s | 1,500 | 3,001 | 0.50 |",
        "| load, s | 2.5 | 0.5 | 5.00 |",
        "| elections | 0 | 2 |  |",
    ]
