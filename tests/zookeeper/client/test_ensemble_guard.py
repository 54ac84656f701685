"""A client stays with its ensemble, and says so when it cannot."""

import contextlib
import math

import pytest
import trio

import quorate
from quorate.ensemble.main import running_server
from quorate.zookeeper import messages
from quorate.zookeeper.client import ensemble_guard, own_ensemble
from quorate.zookeeper.client.own_ensemble import (
    EnsembleFingerprint,
    ProbeOutcome,
    compare,
    is_own_ensemble_gone,
    members_in,
)
from quorate.zookeeper.client.queue_client import QueueClient
from quorate.zookeeper.client.session import connected, started
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.znodes import ErrorCode, SessionState, ZooKeeperError
from tests.rigs.waiting import until


@pytest.fixture(autouse=True)
def no_timers(monkeypatch):
    monkeypatch.setattr(ensemble_guard, "_EXAMINE_EVERY_S", 0)
    monkeypatch.setattr(own_ensemble, "RECOVERY_WAIT_S", math.inf)
    monkeypatch.setattr(own_ensemble, "RESTART_WAIT_S", math.inf)


def settings(*ports):
    return ConnectSettings(hosts=",".join(f"127.0.0.1:{port}" for port in ports), session_timeout_ms=40_000)


class Server:
    def __init__(self, nursery):
        self._nursery = nursery
        self.port = 0

    async def start(self, directory, writes=0):
        await self._nursery.start(self._run, directory)
        async with connected(settings(self.port)) as zookeeper:
            for _ in range(writes):
                await zookeeper.set("/", b"")

    async def _run(self, directory, task_status):
        self._stop, self._stopped = trio.Event(), trio.Event()
        async with running_server(directory, port=self.port) as running:
            self.port = running.address.port
            task_status.started()
            await self._stop.wait()
        self._stopped.set()

    async def stop(self):
        self._stop.set()
        await self._stopped.wait()


@contextlib.asynccontextmanager
async def left_with_a_stranger(nursery, tmp_path, writes):
    """Yields a client, its session, and its own server, which is down."""
    own, other = Server(nursery), Server(nursery)
    await own.start(tmp_path / "own", writes=20)
    await other.start(tmp_path / "other", writes)
    await other.stop()
    async with started(QueueClient(settings(own.port, other.port))) as zookeeper:
        session = zookeeper.session_id
        await other.start(tmp_path / "other")
        await own.stop()
        yield zookeeper, session, own


@pytest.mark.sampled(1)
@pytest.mark.parametrize("zxid_is_higher", [False, True])
async def test_a_session_outlasts_a_restart_beside_a_stranger(nursery, tmp_path, caplog, zxid_is_higher):
    async with left_with_a_stranger(nursery, tmp_path, 40 * zxid_is_higher) as (zookeeper, session, own):
        if not zxid_is_higher:  # the stranger's restart has raised its epoch
            await own.start(tmp_path / "own", writes=200)
            await until(lambda: zookeeper.state is SessionState.CONNECTED)
            await zookeeper.sync()
            caplog.clear()
            await own.stop()
        finding = ProbeOutcome.OTHER_MEMBERS if zxid_is_higher else ProbeOutcome.LOWER_ZXID
        await until(lambda: finding.value in caplog.text)
        assert zookeeper.state is SessionState.SUSPENDED
        await own.start(tmp_path / "own")
        await until(lambda: zookeeper.session_id)

        assert zookeeper.session_id == session


async def test_the_members_are_known_without_multi_reads(nursery, tmp_path, monkeypatch, caplog):
    """As on ZooKeeper 3.5."""

    def unknown(_reader):
        raise ZooKeeperError(ErrorCode.UNIMPLEMENTED)

    monkeypatch.setattr(messages, "_multi_read", unknown)
    async with left_with_a_stranger(nursery, tmp_path, 40) as (zookeeper, session, _):
        warning = ProbeOutcome.OTHER_MEMBERS.value
        await until(lambda: warning in caplog.text or zookeeper.session_id not in (0, session))

        assert zookeeper.session_id == 0


async def test_a_recovery_with_other_members_is_followed(nursery, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(own_ensemble, "RECOVERY_WAIT_S", 0)
    async with left_with_a_stranger(nursery, tmp_path, 40) as (zookeeper, session, _):
        await until(lambda: zookeeper.session_id not in (0, session))

    assert "takes it for a recovery" in caplog.text


@pytest.mark.parametrize("is_strict", [False, True])
async def test_an_emptied_server_is_an_error_unless_tokens_may_go_back(nursery, tmp_path, caplog, is_strict):
    server = Server(nursery)
    await server.start(tmp_path / "full", writes=20)
    options = {} if is_strict else {"require_rising_tokens": False}
    async with quorate.Coordinator(settings(server.port).hosts, **options) as coordinator:
        await server.stop()
        await server.start(tmp_path / "empty")
        with pytest.raises(quorate.Rejected, match="zxid") if is_strict else contextlib.nullcontext():
            async with coordinator.lock("/job", timeout=30):
                pass

        assert coordinator.state == ("failed" if is_strict else "connected")
    assert any(one.name == "quorate" and "go back" in one.getMessage() for one in caplog.records)


@pytest.mark.parametrize(
    ("others", "waited_s", "is_gone"),
    [
        ([ProbeOutcome.LOWER_ZXID], 0, True),
        ([None], math.inf, False),
        ([ProbeOutcome.NO_SERVER], 0, False),
        ([ProbeOutcome.NO_SERVER], math.inf, True),
        ([ProbeOutcome.NO_SERVER, ProbeOutcome.NOT_SERVING], math.inf, False),
        ([ProbeOutcome.LOWER_ZXID, ProbeOutcome.NOT_SERVING], math.inf, True),
    ],
)
def test_a_lower_zxid_is_the_last_resort(others, waited_s, is_gone):
    assert (
        is_own_ensemble_gone(ProbeOutcome.LOWER_ZXID, [ProbeOutcome.LOWER_ZXID, *others], waited_s) == is_gone
    )


def test_one_shared_member_shows_the_own_ensemble():
    def marks(config):
        return EnsembleFingerprint(1, members_in(config, ("a", "127.0.0.1", 2181)))

    own = marks(b"server.1=a:2888:3888:participant\nserver.2=[::1]:2888:3888\nversion=1")

    assert compare(own, marks(b"server.7=[::1]:2888:3999"), None) is ProbeOutcome.OWN
    assert compare(own, marks(b"server.1=a:2889:3888"), None) is ProbeOutcome.OTHER_MEMBERS
    assert compare(own, marks(b""), ProbeOutcome.LOWER_ZXID) is ProbeOutcome.LOWER_ZXID


def test_a_wildcard_address_names_no_member():
    config = b"server.1=0.0.0.0:2888:3888\nserver.2=[::]:2888:3888\nserver.3=c:2888:3888"

    assert members_in(config, ("a", "127.0.0.1", 2181)) == {b"c:2888"}
