"""A server line whose name has several addresses."""

import pathlib

import pytest
import trio

from quorate.ensemble import agreement
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.forward import Accepted, Forward, NotAccepted, write_accepted
from quorate.ensemble.forward_links import ForwardLinks
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId
from quorate.metadata.protocol.ensemble import DescribeMemberResponse, ForwardResponse
from quorate.metadata.protocol.sasl import SaslHandshakeRequest
from quorate.raft.core.messages import LeaderAndEpoch
from tests.network.names import NAME, Stub, names

__all__ = ["names"]

CONFIG = MemberConfig(
    directory=pathlib.Path("unused"),
    settings=MemberSettings(
        servers={NodeId(at): Server(host=NAME, port=2888, election_port=3888) for at in (1, 2, 3)}
    ),
)


class MemberStub(Stub):
    """A member offers SASL only if it asks for a login."""

    serves = Stub.serves - {SaslHandshakeRequest.api_key}


def member(member_id):
    return MemberStub(lambda _: DescribeMemberResponse(member_id=member_id))


@pytest.mark.parametrize("first", [member(1), MemberStub(), "paused"], ids=["itself", "silent", "paused"])
async def test_a_member_finds_each_peer_at_any_address_of_its_name(names, autojump_clock, first):
    names.serve(first, member(3), member(2))

    answers = await agreement.describe_peers(CONFIG, None)

    assert {peer: one.member_id for peer, one in agreement.responses(answers).items()} == {2: 2, 3: 3}


async def test_a_peer_that_is_down_is_not_mistaken_for_the_member_at_another_address(names, autojump_clock):
    names.serve(member(1), "refuses", member(3))

    answers = await agreement.describe_peers(CONFIG, None)

    assert list(agreement.responses(answers)) == [3]
    assert list(agreement.identity_conflicts(CONFIG, "", answers)) == []


async def test_a_forward_that_is_refused_is_repeated_at_another_address(names, autojump_clock, nursery):
    names.serve(
        Stub(lambda _: ForwardResponse(error_code=ErrorCode.not_leader_or_follower)),
        Stub(lambda _: ForwardResponse(data=write_accepted(Accepted(zxid=7)))),
    )
    links, results = ForwardLinks(CONFIG, "c", None, lambda: None), []
    await nursery.start(links.pool.run)

    for _ in range(2):
        links.send(
            LeaderAndEpoch(Epoch(1), NodeId(2), CONFIG.endpoint(NodeId(2))), Forward(1), results.append
        )
        await trio.sleep(1)

    assert (results[0], results[1].zxid) == (NotAccepted.REFUSED, 7)
