"""Apache's follower matches a commit to a waiting request by session and xid, whatever their connections."""

from functools import partial

import pytest
import trio

from quorate.local.proxy import Rule
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.znodes import SessionState
from tests.e2e.contest.stage import staged
from tests.rigs.waiting import until

pytestmark = [pytest.mark.e2e, pytest.mark.full]

_DELAY_S = 3


async def _move_to_other_server(zookeeper):
    states = []
    zookeeper.on_state(states.append)
    zookeeper._client.drop_connection()
    await until(lambda: states[-1:] == [SessionState.CONNECTED])


async def _create_after_abandoned_delete(hosts, slow_down):
    """Each of the two writes is the first request of its connection.

    The leader moves a session after one delay, but commits a write after two, since it needs a follower's ack.
    """
    settings = ConnectSettings(hosts=hosts, session_timeout_ms=60_000, connect_timeout_ms=60_000)
    async with connected(settings) as zookeeper:
        await _move_to_other_server(zookeeper)
        await trio.to_thread.run_sync(slow_down)
        with trio.move_on_after(_DELAY_S / 6):
            await zookeeper.delete("/missing")
        await _move_to_other_server(zookeeper)
        return await zookeeper.create("/new")


def test_a_write_of_an_earlier_connection_does_not_answer_a_new_request(tmp_path):
    with staged(tmp_path, "apache", session_s=8) as stage:
        followers = [name for name, member in stage.members.items() if member.mode() == "follower"]
        hosts = ",".join(stage.members[name].address for name in followers)
        slow_down = partial(stage.links.cut, followers, stage.members, Rule(delay_s=(_DELAY_S, _DELAY_S)))

        assert trio.run(_create_after_abandoned_delete, hosts, slow_down) == "/new"
