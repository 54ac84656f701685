"""Members whose TLS or SASL handshakes take longer than the request timeout."""

import random
from types import SimpleNamespace

import pytest
import trio

from quorate.ensemble.agreement import Findings, Rivals
from quorate.ensemble.bootstrap import is_awaited, wait_for_peers, wait_while_replaced
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.peers import PeerSecurity
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.protocol.ensemble import DescribeMemberRequest, DescribeMemberResponse
from tests.network.names import SlowHandshake, Stub, names
from tests.network.streams import MemorySource

__all__ = ["names"]

SETTINGS = MemberSettings(
    servers={id: Server(host=f"10.0.0.{id}", port=2888, election_port=3888) for id in (1, 2, 3)}
)


def peer(member_id, cluster_id, **fields):
    lines = SETTINGS.server_lines()
    stub = Stub(
        lambda _: DescribeMemberResponse(member_id=member_id, cluster_id=cluster_id, servers=lines, **fields)
    )
    stub.serves = frozenset({DescribeMemberRequest.api_key})
    return stub


@pytest.mark.parametrize("cluster_id", ["", "A" * 22], ids=["bootstraps", "joins"])
async def test_an_empty_member_starts(names, autojump_clock, tmp_path, cluster_id):
    names.serve("refuses", peer(2, cluster_id), peer(3, cluster_id))
    config = MemberConfig(directory=tmp_path, settings=SETTINGS)
    security = SimpleNamespace(listener=PeerSecurity(config).listener, client_security=SlowHandshake(8))

    with trio.fail_after(60):
        _, plan = await wait_for_peers(config, "", [MemorySource()], security, random.Random(0))

    assert (plan.cluster_id == cluster_id) is bool(cluster_id)


async def test_polling_reaches_a_slow_peer_and_a_paused_one_does_not_delay_the_start(
    names, autojump_clock, nursery, tmp_path
):
    names.serve("refuses", peer(2, "A" * 22), "paused")
    findings, may_serve = Findings(MemberConfig(directory=tmp_path, settings=SETTINGS), "A" * 22), []
    nursery.start_soon(findings.poll_peers, SlowHandshake(8), lambda: None, may_serve.append)

    await trio.sleep(2.1)
    assert may_serve[-1]
    await trio.sleep(10)
    assert findings.rivals.has_majority


async def test_a_member_learns_that_it_is_awaited(names, autojump_clock, tmp_path):
    names.serve("refuses", peer(2, "A" * 22, awaits_sender=True), "refuses")
    config = MemberConfig(directory=tmp_path, settings=SETTINGS)

    assert await is_awaited(config, SimpleNamespace(client_security=SlowHandshake(8)))


async def test_a_member_learns_that_its_successor_is_gone(names, autojump_clock, tmp_path):
    names.serve("refuses", peer(2, ""), "refuses")
    config = MemberConfig(directory=tmp_path, settings=SETTINGS)
    security = SimpleNamespace(listener=PeerSecurity(config).listener, client_security=SlowHandshake(8))
    rivals = Rivals(config, "A" * 22)
    rivals._successors.note("server.2", "B" * 22)
    assert rivals.why_replaced

    with trio.fail_after(60):
        await wait_while_replaced(config, "A" * 22, rivals, [MemorySource()], security)
