"""The four letter words and /readyz in every role and state. The responses are those of Apache's server 3.9."""

import os
import re
import resource
import ssl

import pytest
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.metrics import readiness
from quorate.raft.core import joining
from tests.ensemble.cluster import members
from tests.ensemble.operating import get
from tests.ensemble.tls_stores import CA, stores
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import PATIENCE_S, Port, RawClient
from tests.rigs.zookeeper_requests import create, set_data

KEYS = {"4lw.commands.whitelist": "*", "quorate.fetch.timeout.ms": 4000}
"""No election interrupts a test on a busy machine."""
NOT_SERVING = "This ZooKeeper instance is not currently serving requests\n"
OF_LEADERS = {
    "followers",
    "learners",
    "synced_followers",
    "synced_observers",
    "pending_syncs",
    "leader_uptime",
}


async def assert_alive_but_not_serving(port):
    assert await port.four_letter_word(b"ruok") == "imok"
    assert await port.four_letter_word(b"isro") == "null"
    environment = await port.four_letter_word(b"envi")
    assert environment.startswith("Environment:\n")
    assert "\njava.version=<NA>\n" in environment
    for word in (b"srvr", b"stat", b"mntr", b"conf", b"cons", b"wchs"):
        assert await port.four_letter_word(word) == NOT_SERVING, word


async def mntr(port, **expected):
    """Once the member serves with these values."""
    with trio.fail_after(PATIENCE_S):
        while True:
            text = await port.four_letter_word(b"mntr")
            found = dict(re.findall(r"^zk_(\w+)\t(.+)$", text, re.MULTILINE))
            if found and all(found.get(key) == str(value) for key, value in expected.items()):
                assert len(found) == text.count("\n")
                return found
            await trio.sleep(0.02)


def failed_checks(running):
    checks = readiness(running.node, running.member, running.findings.rivals, is_observer=False)
    return {name for name, why in checks.items() if why}


async def test_a_member_that_waits_for_its_peers_answers_probes_and_closes_clients(tmp_path):
    async with members(tmp_path) as m:
        plain, secure, http = m.ports[4], m.ports[5], m.ports[6]
        keys = {
            **m.lines([1, 2]),
            **KEYS,
            **stores(tmp_path, "ssl.", "zk"),
            "ssl.clientAuth": "none",
            "clientPort": plain,
            "secureClientPort": secure,
            "secureClientPortAddress": "127.0.0.1",
            "metricsProvider.httpHost": "127.0.0.1",
            "metricsProvider.httpPort": http,
        }
        m.start(1, keys)
        assert (await get(http, "/livez"))[0] == 200
        port, context = Port(plain, m.stack), ssl.create_default_context(cadata=CA.pem)

        await assert_alive_but_not_serving(port)
        assert not await (await port.open()).connect()
        async with await trio.open_ssl_over_tcp_stream(
            "127.0.0.1", secure, ssl_context=context, https_compatible=True
        ) as stream:
            await stream.send_all(b"ruok")
            assert await stream.receive_some() == b"imok"
        async with await trio.open_ssl_over_tcp_stream(
            "127.0.0.1", secure, ssl_context=context, https_compatible=True
        ) as stream:
            assert not await RawClient(stream).connect()

        m.start(2, {**m.lines([1, 2]), **KEYS})
        await mntr(port)
        assert f"clientPort={plain}\nsecureClientPort={secure}\n" in await port.four_letter_word(b"conf")


async def test_mntr_and_conf_have_the_values_of_each_role(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({**m.lines([1, 2, 3], observers=[4]), **KEYS}, 1, 2, 3, 4)
        leader = next(at for at, one in m.running.items() if one.node.leads)
        first, second = {1, 2, 3} - {leader}
        await (await m.client(first)).do(create("/a"), set_data("/a", bytes(5000)))

        found = await mntr(m.port(leader), synced_followers=2, synced_observers=1, followers=3, learners=3)
        assert (found["peer_state"], found["quorum_size"]) == ("leading - broadcast", "3")
        assert 0 < int(found["min_proposal_size"]) < 5000 < int(found["max_proposal_size"]) < 6000
        assert 0 <= int(found["leader_uptime"]) <= int(found["uptime"])
        srvr = await m.port(leader).four_letter_word(b"srvr")
        assert re.search(rf"\nProposal sizes last/min/max: \d+/\d+/{found['max_proposal_size']}\n", srvr)
        assert not OF_LEADERS & (await mntr(m.port(first), peer_state="following - broadcast")).keys()
        await mntr(m.port(4), peer_state="observing - broadcast", observer_master_id=leader)
        for at, peer_type in ((first, 0), (4, 1)):
            lines = f"serverId={at}\nelectionPort=3888\nquorumPort={m.ports[at]}\npeerType={peer_type}\nmembership: \n"
            conf = await m.port(at).four_letter_word(b"conf")
            assert re.search(rf"{lines}(server\..*\n){{4}}version=[1-9a-f]\w*\Z", conf)

        await m.kill(first, 4)
        await mntr(m.port(leader), synced_followers=1, synced_observers=0, followers=1)
        await m.kill(second)
        await until(lambda: not m.running[leader].member.has_leader, every_s=0.02)
        await assert_alive_but_not_serving(m.port(leader))


async def test_a_standalone_server_reports_its_descriptors_and_no_peers(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all(KEYS, 1)
        found = await mntr(m.port(1), server_state="standalone")

        assert not {*OF_LEADERS, "peer_state", "quorum_size"} & found.keys()
        assert int(found["max_file_descriptor_count"]) == resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        assert abs(int(found["open_file_descriptor_count"]) - len(os.listdir("/dev/fd"))) < 8


async def test_the_leader_counts_the_syncs_that_wait_for_their_commit(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({**m.lines([1, 2]), **KEYS, "quorate.fetch.timeout.ms": 60_000}, 1, 2)
        await m.until_voters(1, 1, 2)
        client = await m.client(1)
        await m.kill(2)
        for xid, request in enumerate((create("/a"), kazoo.Sync("/"), create("/a"), kazoo.Sync("/")), 1):
            await client.send(xid, request)

        await mntr(m.port(1), pending_syncs=2, outstanding_requests=4)


@pytest.mark.slow
async def test_an_emptied_member_is_not_ready_and_has_no_mode_until_it_votes(tmp_path, monkeypatch):
    async with members(tmp_path) as m:
        keys = {**m.lines([1, 2, 3]), **KEYS}
        await m.start_all(keys, 1, 2, 3)
        await m.until_voters(1, 1, 2, 3)
        await m.kill(3)
        m.wipe(3)
        with monkeypatch.context() as patch:
            patch.setattr(joining, "_joining_follower", lambda core: None)
            await m.start_all(keys, 3)
            await until(lambda: failed_checks(m.running[3]) == {"voter"}, every_s=0.02)
            await assert_alive_but_not_serving(m.port(3))
            leader = next(at for at, one in m.running.items() if one.node.leads)
            await mntr(m.port(leader), synced_followers=1, synced_non_voting_followers=1, synced_observers=0)

        await mntr(m.port(3), server_state="follower")
        assert m.running[3].node.voters.last_offset < m.running[3].node.applied
        await m.quorum(1, "remove-controller", "3")
        await mntr(m.port(3), server_state="observer")
