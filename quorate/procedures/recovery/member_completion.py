"""Finds the unfinished steps of an ensemble's recovery or restore, for `quorum check-recovery`. It changes nothing.

The new log knows only the members that have joined. So the server lines say who belongs to the ensemble.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from quorate.admin.client.quorum_health import EMPTY_MEMBER, QuorumView, ReplicaState
from quorate.admin.client.session import Session, call_nodes
from quorate.ensemble.agreement import servers_of
from quorate.ensemble.settings import Server
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.ensemble import DescribeMemberRequest, DescribeMemberResponse
from quorate.network.addresses import Address, is_wildcard, parse_server
from quorate.network.connection import Failure
from quorate.zookeeper.lineage import is_successor

_NEVER_RECOVERED: Final = (
    "This ensemble was never recovered or restored. Check that --bootstrap names the new members."
)


async def ensemble_problems(session: Session, view: QuorumView, wanted_voters: int | None) -> list[str]:
    """Returns the unfinished steps of an ensemble's recovery, including states that `quorum status` tolerates."""
    if not is_successor(view.cluster_id or ""):
        return [_NEVER_RECOVERED]
    voters = {
        NodeId(voter.id): parse_server(voter.address)
        for voter in view.voters
        if voter.id is not None and voter.address
    }
    responses = await _describe(session, voters)
    listed: dict[NodeId, Server] = {}
    for response in responses.values():
        if not isinstance(response, Failure):
            listed |= servers_of(response)
    others = {
        member_id: Address(server.host, server.port)
        for member_id, server in listed.items()
        if member_id not in voters and not is_wildcard(server.host)
    }
    responses |= await _describe(session, others)
    problems = list(_unfinished_members(view, listed, responses))
    if not responses:
        problems.append("No voter has reported its address yet. Wait for that.")
    if wanted_voters is not None and len(view.voters) < wanted_voters:
        problems.append(f"The ensemble has {len(view.voters)} of {wanted_voters} voters.")
    return problems


async def _describe(
    session: Session, addresses: Mapping[NodeId, Address]
) -> dict[NodeId, DescribeMemberResponse | Failure]:
    requests = {member_id: (address, DescribeMemberRequest()) for member_id, address in addresses.items()}
    return await call_nodes(requests, session.request_options)


def _unfinished_members(
    view: QuorumView,
    listed: Mapping[NodeId, Server],
    responses: Mapping[NodeId, DescribeMemberResponse | Failure],
) -> Iterator[str]:
    participants = {member_id for member_id, server in listed.items() if not server.is_observer}
    voting = {voter.id for voter in view.voters}
    in_sync = {replica.id for replica in view.replicas if replica.state is ReplicaState.IN_SYNC}
    for member_id, response in sorted(responses.items()):
        if isinstance(response, Failure):
            yield (
                f"Member {member_id} does not respond: {response.text}. Start it without its old files, or take its "
                "line out of every zoo.cfg."
            )
        elif response.cluster_id not in ("", view.cluster_id):
            yield (
                f"Member {member_id} has the log of ensemble {response.cluster_id:.40}. If that tree is not wanted, "
                f"stop the member, {EMPTY_MEMBER}."
            )
        elif not response.cluster_id or member_id not in in_sync:
            yield f"Member {member_id} has not fetched the whole tree yet."
        elif member_id in participants and member_id not in voting:
            yield f"Member {member_id} does not vote yet."
        elif response.stands_down:
            yield f"Member {member_id} serves no clients yet."
