"""A leader of a mixed quorum that no broker reaches resigns before it would fence them all."""

from types import SimpleNamespace

import pytest
import trio

from quorate.controller.engine.sessions import BrokerSessions
from quorate.controller.mixed.unreachable_leader import hand_over_if_unreachable
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.server.voter_kinds import Fetchers
from tests.paper.rig import KEYS, CoreRig

SESSION_MS = 9000


async def resignations(*, kafkas=(2,), fetching=(2, 3), brokers=(7, 8), heard=()):
    """Returns the times at which leader 1 resigns in its first 20 s."""
    times_ms = []
    began = trio.current_time()

    def now_ms():
        return round((trio.current_time() - began) * 1000)

    sessions = BrokerSessions(SESSION_MS)
    sessions.restart(
        [
            BrokerRegistration(id=one, epoch=5, incarnation_id=ZERO_UUID, listeners=(), fenced=False)
            for one in brokers
        ],
        0,
    )
    for broker_id in heard:
        sessions.touch(broker_id, 5, 0, 0)
    node = SimpleNamespace(
        now_ms=now_ms,
        leader=LeaderAndEpoch(3, 1),
        voters=CoreRig().core.log.voters,
        resign=lambda epoch, why: times_ms.append(now_ms()),
    )
    fetchers = Fetchers(
        in_kafkas_form=frozenset(KEYS[one] for one in kafkas),
        in_any_form=frozenset(KEYS[one] for one in fetching),
    )
    machine = SimpleNamespace(
        node=node,
        image=MetadataImage.EMPTY,
        active=SimpleNamespace(sessions=sessions),
        fetchers=lambda: fetchers,
    )
    with trio.move_on_after(20):
        await hand_over_if_unreachable(machine, 1, SESSION_MS)
    return times_ms


async def test_a_leader_that_no_broker_reaches_resigns_once_before_their_sessions_end(autojump_clock):
    assert await resignations() == [6000]


@pytest.mark.parametrize(
    "situation",
    [{"heard": (8,)}, {"brokers": ()}, {"kafkas": ()}, {"fetching": (3,)}],
    ids=["one broker has reached it", "no brokers", "only Quorate's voters", "Kafka's voter is down"],
)
async def test_a_leader_stays_if_no_other_would_do_better(autojump_clock, situation):
    assert await resignations(**situation) == []
