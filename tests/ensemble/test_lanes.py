"""A member keeps its connections to the leader open, and keeps a client only while those that it needs work."""

import contextlib
import socket

import pytest
from kazoo.protocol import serialization as kazoo

from quorate.ensemble import forward_links
from quorate.ensemble.forward_links import ForwardLinks, _LinkKind
from quorate.ensemble.metrics import readiness
from quorate.network.connection import ConnectFailed, FailureKind
from tests.ensemble.cluster import members
from tests.rigs.waiting import until
from tests.rigs.zookeeper_requests import create


class Dialling:
    """It notes the connection of each lane, and can make new ones fail."""

    def __init__(self, monkeypatch):
        self.works = True
        self.connections = {}
        connect = ForwardLinks._connect

        async def connect_to_host(links, destination, timeout_ms):
            if not self.works:
                raise ConnectFailed(FailureKind.AUTHENTICATION_FAILED, "the ticket has expired")
            self.connections[destination.kind] = await connect(links, destination, timeout_ms)
            return self.connections[destination.kind]

        monkeypatch.setattr(ForwardLinks, "_connect", connect_to_host)


@contextlib.asynccontextmanager
async def with_open_lanes(directory, monkeypatch):
    """Member 2 is an observer, so that no election changes whom it dials."""
    dialling = Dialling(monkeypatch)
    async with members(directory) as m:
        await m.start_all(m.lines([1], observers=[2]), 1, 2)
        await until(lambda: len(dialling.connections) == len(_LinkKind), every_s=0.02)
        yield m, dialling


def why_not_ready(running):
    return readiness(running.node, running.member, running.findings.rivals, is_observer=True)["clients"]


async def test_idle_lanes_are_probed_and_carry_a_first_write_when_no_connection_can_be_opened(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(forward_links, "_PROBE_WORKING_S", 0)
    async with with_open_lanes(tmp_path, monkeypatch) as (m, dialling):
        dialling.works = False
        sent = {connection: connection._last_id for connection in dialling.connections.values()}
        await until(lambda: all(lane._last_id > count + 1 for lane, count in sent.items()), every_s=0.02)

        await (await m.client(2)).do(create("/a"))


async def test_a_client_whose_write_cannot_be_sent_is_closed_and_a_reader_stays(tmp_path, monkeypatch):
    async with with_open_lanes(tmp_path, monkeypatch) as (m, dialling):
        writer, reader = await m.client(2), await m.client(2)
        dialling.works = False
        dialling.connections[_LinkKind.WRITES].close()

        await writer.send(1, create("/a"))

        assert await writer.receive() is None
        await reader.do(kazoo.Exists("/", None))
        await (await m.client(1, session=writer.session, password=writer.password)).do(create("/a"))


@pytest.mark.slow
@pytest.mark.parametrize("kind", _LinkKind)
async def test_a_member_without_clients_is_not_ready_until_its_lane_works_again(tmp_path, monkeypatch, kind):
    async with with_open_lanes(tmp_path, monkeypatch) as (m, dialling):
        running = m.running[2]
        dialling.works = False
        dialling.connections[kind].close()

        why = f"it cannot send {kind.value} to leader 1: the ticket has expired"
        await until(lambda: why_not_ready(running), every_s=0.02)
        assert why_not_ready(running) == why
        assert running.ports.mode is None
        assert not await (await m.port(2).open()).connect()

        dialling.works = True
        await until(lambda: why_not_ready(running) is None, every_s=0.02)
        await (await m.client(2)).do(create("/a"))


@pytest.mark.slow
async def test_a_lane_that_has_fallen_silent_is_replaced(tmp_path, monkeypatch):
    monkeypatch.setattr(forward_links, "_PROBE_WORKING_S", 0)
    async with with_open_lanes(tmp_path, monkeypatch) as (m, dialling):
        silent = dialling.connections[_LinkKind.WRITES]
        monkeypatch.setattr(silent, "_put", lambda *_: None)

        await until(lambda: dialling.connections[_LinkKind.WRITES] is not silent, every_s=0.02)

        await (await m.client(2)).do(create("/a"))


@pytest.mark.parametrize(
    ("key", "expected"), [("tcpKeepAlive", [False, True]), ("clientTcpKeepAlive", [True, False])]
)
async def test_keepalive_is_on_unless_its_key_disables_it(tmp_path, monkeypatch, key, expected):
    dialling = Dialling(monkeypatch)
    async with members(tmp_path) as m:
        await m.start_all({**m.lines([1], observers=[2]), key: "false"}, 1, 2)
        await m.client(2)
        to_leader = dialling.connections[_LinkKind.HANDSHAKES]._stream
        to_client = m.running[2].member.connections.all()[0].link.stream

        options = [
            stream.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) for stream in (to_leader, to_client)
        ]
        assert list(map(bool, options)) == expected
