"""`quorate.testing.ensemble`: each fault has its effect on a real client."""

import itertools

import pytest
import trio
from kazoo.client import KazooState

from quorate.local.ensemble import Ensemble, MemberProcess, member_files
from quorate.metadata.command_errors import Refused
from quorate.testing import ClusterError, ensemble, ensemble_faults
from quorate.zookeeper.jute import Writer
from quorate.zookeeper.messages import framed
from tests.testing.kazoo_client import WITHIN_S, client_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_each_fault_of_the_leader_elects_another_and_keeps_the_data(tmp_path):
    config = {"quorate.fetch.timeout.ms": 1000, "quorate.election.timeout.ms": 500}
    with ensemble(proxies=True, config=config, directory=tmp_path) as running:
        faults = {
            "kill": (running.kill, running.start),
            "stop": (running.stop, running.start),
            "pause": (running.pause, running.resume),
            "cut": (running.cut, lambda _: running.heal()),
        }
        for name, (begin, end) in faults.items():
            former = running.leader()
            begin(former)
            successor = running.leader()
            assert successor != former
            with client_of(running.address(successor)) as (client, _):
                client.retry(client.ensure_path, f"/{name}")
            end(former)
            running.wait_until_ready()
        with client_of(running.address(former)) as (client, _):
            assert set(client.get_children("/")) == {*faults, "zookeeper"}

        running.kill_leader()
        running.kill_leader()
        with pytest.raises(ClusterError, match="no majority"):
            running.leader()
    with pytest.raises(ClusterError, match="has shut down"):
        running.leader()


def test_expire_ends_a_session_and_its_ephemerals():
    with ensemble(members=1) as running, client_of(running.hosts) as (client, states):
        client.create("/mine", ephemeral=True)
        running.expire(client)

        seen = [states.get(timeout=WITHIN_S)]
        while KazooState.LOST not in seen or seen[-1] != KazooState.CONNECTED:
            seen.append(states.get(timeout=WITHIN_S))
        assert client.exists("/mine") is None
        with pytest.raises(ClusterError, match="proxies=True"):
            running.cut(1)
        with pytest.raises(ValueError, match="no member 2"):
            running.kill(2)


def test_a_misspelt_key_fails_the_start_with_the_members_own_words():
    with (
        pytest.raises(ClusterError, match="Did you mean tickTime"),
        ensemble(members=1, config={"tickTim": 1}),
    ):
        pass


async def test_a_member_that_exits_between_two_checks_is_reported_with_its_output(tmp_path, monkeypatch):
    is_running = itertools.chain([True], itertools.repeat(False))
    monkeypatch.setattr(MemberProcess, "running", property(lambda _: next(is_running)))
    monkeypatch.setattr(MemberProcess, "exited_unexpectedly", property(lambda member: not member.running))
    files = member_files(tmp_path, 1, port=0)
    files.log.write_text("its last words\n")

    with pytest.raises(Refused, match="its last words"):
        await Ensemble([files]).ready(within_s=60)


def test_expire_keeps_the_client_from_resuming_its_session_before_a_slow_close(monkeypatch):
    close_session = ensemble_faults._close_session

    async def take_over_and_close_late(port, session, password):
        monkeypatch.undo()
        async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
            await stream.send_all(framed(Writer().i32(0).i64(0).i32(2000).i64(session).buffer(password)))
            async for _ in stream:  # until the client resumes the session, or it times out
                pass
        return await close_session(port, session, password)

    monkeypatch.setattr(ensemble_faults, "_close_session", take_over_and_close_late)
    with ensemble(members=1) as running, client_of(running.hosts) as (client, states):
        running.expire(client)

        assert [states.get(timeout=WITHIN_S) for _ in range(2)] == [KazooState.SUSPENDED, KazooState.LOST]
