"""What an operator runs beside members: `quorate quorum`, probes, metrics, and the commands for directories."""

import gc
import json
import signal
import subprocess
import weakref

import pytest
import trio
from kazoo.protocol import serialization as kazoo
from kazoo.security import CREATOR_ALL_ACL

from quorate.disks.metadata_logs.verify import verify_directory
from quorate.ensemble import metrics, snapshot
from quorate.ensemble.forward import Forward, Handshake, Touch, Writes, write_forward
from quorate.local.cluster import QUORATE
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.ensemble import ForwardRequest
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.raft.log.errors import QuorumStateRefused, StorageRefused
from quorate.zookeeper.acls import Identity
from tests.ensemble.cluster import members
from tests.ensemble.operating import get
from tests.rigs.commands import environment, quorate
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import PATIENCE_S
from tests.rigs.zookeeper_requests import PING, create, encoded, set_data
from tools.pages.metrics import declared_in


async def until_ready(port):
    with trio.fail_after(PATIENCE_S):
        while (await get(port, "/readyz"))[0] != 200:  # noqa: ASYNC110
            await trio.sleep(0.02)


@pytest.mark.slow
async def test_the_quorum_commands_show_and_change_the_voters(tmp_path):
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2, 3]), "quorate.fetch.timeout.ms": 2000}
        m.start(2, lines)
        _, status = await m.quorum(2, "status", "--timeout", "4")
        assert any(one.startswith("member 2 waits: the first start needs") for one in status["problems"])
        await m.start_all(lines, 1, 3)
        await m.until_serving(2)
        code, status = await m.quorum(2, "status")
        assert (code, [(one["id"], one["not_asked"]) for one in status["nodes"]]) == (
            0,
            [(1, None), (2, None), (3, None)],
        )
        _, changed = await m.quorum(2, "remove-controller", "3")
        assert [one["id"] for one in changed["voters"]] == [1, 2]
        codes = [(await m.quorum(2, "remove-controller", member))[0] for member in ("3", "9")]
        assert codes == [0, 1], "a removal can be repeated, but member 9 is unknown"
        _, changed = await m.quorum(1, "add-controller", "3")
        assert [one["id"] for one in changed["voters"]] == [1, 2, 3]

        await m.kill(3)
        await m.start_all(m.lines([1, 2], observers=[3]), 3)
        code, status = await m.quorum(1, "status")
        assert code == 10
        assert "members 3 and 1 have different server lines" in "".join(status["problems"])
        assert "member 3 votes, but member 3 does not list it as a participant" in "".join(status["problems"])


@pytest.mark.slow
async def test_status_names_the_recovery_once_a_majority_of_the_members_is_emptied(tmp_path):
    async with members(tmp_path) as m:
        lines = m.lines([1, 2, 3])
        await m.start_all(lines, 1, 2, 3)
        await m.until_voters(1, 1, 2, 3)
        await m.kill(1, 2, 3)
        for one in (2, 3):
            m.wipe(one)
        for one in (1, 2, 3):
            m.start(one, lines)
        await until(lambda: len(m.running) == 3, every_s=0.02)

        words = ("quorum", "status", "--timeout", "6", "--bootstrap", m.address(3))  # it knows no voters
        ran = await trio.to_thread.run_sync(quorate, *words)
        said = " ".join(ran.err.split())
        assert (ran.code, ran.out.count("no vote")) == (10, 2)
        assert "1 of 3 voters can vote, 2 are needed: no leader can be elected" in said
        assert "stop all members, and run `quorate storage recover DIRECTORY`" in said


async def test_probes_answer_from_the_first_start_on_and_metrics_count(tmp_path):
    async with members(tmp_path) as m:
        lines, http, of_observer = m.lines([1, 2], observers=[3]), m.ports[5], m.ports[6]
        lines["metricsProvider.httpHost"] = "127.0.0.1"
        m.start(1, {**lines, "metricsProvider.httpPort": http})
        assert (await get(http, "/livez"))[0] == 200
        assert (await get(http, "/readyz"))[0] == 503
        m.start(2, lines)
        m.start(3, {**lines, "metricsProvider.httpPort": of_observer})
        await until_ready(http)
        await until_ready(of_observer)
        await (await m.client(1)).do(create("/a"), create("/b"))
        page = (await get(http, "/metrics"))[1].splitlines()
        assert {"quorate_zookeeper_writes_total 2.0", "quorate_zookeeper_sessions 1.0"} <= set(page)
        assert {one.name for one in declared_in(metrics)} <= {line.split()[0] for line in page}
        await m.kill(2)
        await until(lambda: not m.running[1].member.has_leader, every_s=0.02)
        assert (await get(http, "/readyz/quorum"))[0] == 503


async def written(m):
    await m.start_all({"quorate.snapshot.after.bytes": 1024}, 1)
    client = await m.client(1)
    await client.do(create("/a"), create("/ephemeral", 1))
    while len(list(m.directory(1).glob("0*.checkpoint"))) < 2:
        await client.do(set_data("/a", bytes(500)))
    await client.do(set_data("/a"))


async def test_verify_replays_a_members_log_and_compares_its_snapshots(tmp_path):
    async with members(tmp_path) as m:
        await written(m)
        await m.kill(1)
    found = verify_directory(m.directory(1))
    assert {one.agrees for one in found.snapshots} == {True}
    assert found.offset == found.info.log.end.offset

    min(m.directory(1).glob("0*.checkpoint")).write_bytes(b"")
    with pytest.raises(StorageRefused, match="nothing is lost"):
        verify_directory(m.directory(1))
    (m.directory(1) / "quorum-state").write_text("damaged")
    with pytest.raises(QuorumStateRefused):
        verify_directory(m.directory(1))


async def test_verify_finds_a_snapshot_that_is_intact_but_wrong(tmp_path, monkeypatch):
    write_node = snapshot.write_node
    monkeypatch.setattr(
        snapshot,
        "write_node",
        lambda to, path, node: write_node(to, path.replace("/ephemeral", "/other"), node),
    )
    async with members(tmp_path) as m:
        await written(m)
        await m.kill(1)
    with pytest.raises(Refused, match="differs from the log"):
        verify_directory(m.directory(1))


@pytest.mark.slow
async def test_a_process_stops_at_sigterm_while_it_waits_and_its_directory_is_described(tmp_path):
    async with members(tmp_path) as m:
        path = m.write(1, {**m.lines([1, 2]), "initLimit": 5})
        words = [*QUORATE, "zookeeper", "start", str(path)]
        with subprocess.Popen(words, stderr=subprocess.PIPE, text=True, env=environment()) as process:  # noqa: ASYNC220
            try:
                assert "initLimit: it is ignored" in process.stderr.readline()
                assert "the first start needs every member" in process.stderr.readline()
            finally:
                process.send_signal(signal.SIGTERM)
            assert process.wait(PATIENCE_S) == 0
        await m.start_all(m.lines([1]), 1)
        ran = await trio.to_thread.run_sync(
            quorate, "storage", "info", str(m.directory(1)), "--output", "json"
        )
        assert json.loads(ran.out)["cluster_id"] == m.running[1].node.config.cluster_id


async def test_forwards_with_absurd_values_do_not_end_the_leader(tmp_path):
    async with members(tmp_path) as m, open_client([Address("127.0.0.1", m.ports[1])]) as tool:
        await m.start_all(m.lines([1]), 1)
        node, state = m.running[1].node, m.running[1].member.state

        async def send(data):
            request = ForwardRequest(cluster_id=node.quorum_name, epoch=node.leader.epoch, data=data)
            return (await tool.call_at(Address("127.0.0.1", m.ports[1]), request, 60_000)).error_code

        usual = Handshake(ticket=7, session=0, password=b"", timeout_ms=40_000, last_zxid=0)
        for wrong in (
            {"timeout_ms": 0},
            {"timeout_ms": -(2**31)},
            {"ticket": -1},
            {"password": bytes(10**6)},
        ):
            assert (
                await send(write_forward(Forward(0, [usual._replace(**wrong)]))) is ErrorCode.invalid_request
            )
        for data in (b"", b"\x01\xff\xff\xff\xff", b"\x01\x7f\xff\xff\xff" + bytes(40)):
            assert await send(data) is ErrorCode.invalid_request
        for odd in (
            {"timeout_ms": 2**31 - 1},
            {"session": -(2**63)},
            {"last_zxid": 2**63 - 1},
            {"last_zxid": -1},
        ):
            await send(write_forward(Forward(0, [usual._replace(**odd)])))
        await send(write_forward(Forward(0, touches=[Touch(0, 0), Touch(-1, 2**63 - 1, 2**31 - 1)] * 5000)))

        frames = [
            b"",
            b"\xff" * 9,
            PING,
            encoded(1, create("/x", acl=CREATOR_ALL_ACL)),
            encoded(2, create("/y")),
        ]
        identities = [(), (Identity("ip", ""), Identity("", "")), (Identity("digest", "x" * 3000),) * 1000]
        await (await m.client(1)).do(create("/after-the-odd-handshakes"))
        for some in identities:
            for frame in frames:
                before = set(state.sessions)
                await send(write_forward(Forward(0, [usual])))
                await until(lambda: state.sessions.keys() - before)  # noqa: B023
                (session,) = state.sessions.keys() - before
                writes = Writes(session, state.sessions[session].attachment, some, 1, [frame, frame])
                await send(
                    write_forward(Forward(0, writes=[writes, writes._replace(first_number=2**63 - 1)]))
                )
        await (await m.client(1)).do(create("/alive"))


async def test_a_closed_connection_is_freed_without_a_collection(tmp_path):
    """A process freezes what is alive while its tree changes, and a leader with a large tree never unfreezes."""
    async with members(tmp_path) as m:
        await m.start_all({}, 1)
        client = await m.client(1)
        link = weakref.ref(m.running[1].member.connections.all()[0].link)
        await m.client(1)  # the accepting task remembers the last one
        gc.disable()
        try:
            await client.do(kazoo.Close())
            await until(lambda: link() is None)
        finally:
            gc.enable()
