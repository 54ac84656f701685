"""Members ask each other who they are, and name what contradicts their own configuration (shell).

Raft keeps a running ensemble safe whatever zoo.cfg says. But a wrong file shows only at the next failure.
So the findings are logged, and `quorate quorum status` reports them.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

import structlog
import trio

from quorate.ensemble.config import MemberConfig
from quorate.ensemble.settings import Server
from quorate.ensemble.zoo_keys import parse_member_id, parse_server
from quorate.metadata.ids import NodeId
from quorate.metadata.network.addresses import is_wildcard
from quorate.metadata.network.background import background_tasks
from quorate.metadata.network.connection import CallFailed, ClientSecurity, ConnectFailed, Connection, connect
from quorate.metadata.protocol.ensemble import DescribeMemberRequest, DescribeMemberResponse
from quorate.metadata.raft.core.voters import VoterSet

_ASK_EVERY_TIMEOUTS: Final = 5
"""Fetch timeouts between two rounds of a running member."""

Answers = Mapping[NodeId, DescribeMemberResponse | str]
"""From the address of each peer; a text says why there is none."""

_log = structlog.get_logger("zookeeper")


def describe_member(config: MemberConfig, cluster_id: str) -> DescribeMemberResponse:
    servers = config.settings.server_lines()
    return DescribeMemberResponse(member_id=config.member_id, cluster_id=cluster_id, servers=servers)


async def ask(
    config: MemberConfig, member_id: NodeId, security: ClientSecurity, timeout_ms: int
) -> DescribeMemberResponse | str:
    """Whoever listens at this member's address; the member itself, if it is at any address of that name."""
    request = DescribeMemberRequest(member_id=config.member_id)
    answer: DescribeMemberResponse | str | None = None
    tried: set[str] = set()
    while True:
        try:
            connection = await connect(config.address(member_id), timeout_ms=timeout_ms, security=security)
        except ConnectFailed as error:
            return str(error)
        if answer is not None and connection.route.host in tried:
            await connection.discard()
            return f"no address of {connection.address} leads to it; some do not respond"
        tried.add(connection.route.host)
        async with background_tasks() as tasks:
            tasks.start_soon(connection.run)
            answer = await _describe(connection, request, timeout_ms)
            if not isinstance(answer, str) and answer.member_id == member_id:
                return answer
            connection.pass_over()
        if len(tried) >= connection.route.count:
            return answer


async def _describe(
    connection: Connection, request: DescribeMemberRequest, timeout_ms: int
) -> DescribeMemberResponse | str:
    try:
        response: DescribeMemberResponse = await connection.call(request, timeout_ms)
    except CallFailed as error:
        return str(error)
    return response


async def ask_peers(config: MemberConfig, security: ClientSecurity) -> Answers:
    answers: dict[NodeId, DescribeMemberResponse | str] = {}

    async def ask_one(peer: NodeId) -> None:
        answers[peer] = await ask(config, peer, security, config.quorum.request_timeout_ms)

    async with trio.open_nursery() as nursery:
        for peer in config.peers:
            nursery.start_soon(ask_one, peer)
    return dict(sorted(answers.items()))


def responses(answers: Answers) -> dict[NodeId, DescribeMemberResponse]:
    return {peer: one for peer, one in answers.items() if not isinstance(one, str)}


def servers_of(response: DescribeMemberResponse) -> dict[NodeId, Server]:
    """Its server lines. Those that cannot be read are left out."""
    servers = {}
    for line in response.servers.splitlines():
        key, _, value = line.partition("=")
        try:
            servers[parse_member_id(key.removeprefix("server."))] = parse_server(value)[0]
        except ValueError:
            continue
    return servers


def strangers(config: MemberConfig, cluster_id: str, answers: Answers) -> Iterator[str]:
    """Processes with another id than their line says, or of another ensemble. `cluster_id`: empty without a log."""
    of_ensemble = config.member_id
    for peer, one in responses(answers).items():
        if one.member_id != peer:
            yield (
                f"the process at {config.address(peer)} has myid {one.member_id}, but member {config.member_id} "
                f"lists that address as server.{peer}: each member needs an id of its own, and the same server lines"
            )
        elif one.cluster_id and not cluster_id:
            of_ensemble, cluster_id = peer, one.cluster_id
        elif one.cluster_id not in ("", cluster_id):
            yield (
                f"members {of_ensemble} and {peer} belong to different ensembles, {cluster_id} and "
                f"{one.cluster_id:.40}: stop the member whose data is not wanted, and empty its directory but for myid"
            )


def other_members(config: MemberConfig, answers: Answers) -> Iterator[str]:
    """Peers whose lines have other ids or roles."""
    own = _roles(config.settings.servers)
    for peer, one in responses(answers).items():
        if one.member_id == peer and (theirs := _roles(servers_of(one))) != own:
            yield (
                f"members {config.member_id} and {peer} have different server lines: member {config.member_id} "
                f"lists {own:.200}, and member {peer} lists {theirs:.200}"
            )


def other_addresses(config: MemberConfig, answers: Answers) -> Iterator[str]:
    """They may be right: a machine can have several names."""
    for peer, one in responses(answers).items():
        for member_id, theirs in servers_of(one).items():
            own = config.settings.servers.get(member_id, theirs)
            is_same_host = own.host == theirs.host or is_wildcard(own.host) or is_wildcard(theirs.host)
            if not is_same_host or own.port != theirs.port:
                yield f"member {peer} has {theirs.line(member_id)}, but this member has {own.line(member_id)}"


def other_voters(config: MemberConfig, voters: VoterSet) -> Iterator[str]:
    """The log decides who votes: editing a line takes no vote away."""
    for member_id in sorted(set(voters.ids) - config.settings.voters):
        yield (
            f"member {member_id} votes, but member {config.member_id} does not list it as a participant: correct the "
            f"server lines, or run `quorate quorum remove-controller {member_id}`"
        )


def _roles(servers: Mapping[NodeId, Server]) -> str:
    return ", ".join(
        f"{at} (observer)" if one.is_observer else f"{at}" for at, one in sorted(servers.items())
    )


class Findings:
    """What is wrong at the moment. Each finding is logged when it appears."""

    def __init__(self, config: MemberConfig) -> None:
        self.problems: tuple[str, ...] = ()
        self._config = config
        self._logged: set[str] = set()

    def update(self, cluster_id: str, answers: Answers, voters: VoterSet | None = None) -> None:
        config = self._config
        self.problems = (
            *strangers(config, cluster_id, answers),
            *other_members(config, answers),
            *(() if voters is None else other_voters(config, voters)),
        )
        found = (*self.problems, *other_addresses(config, answers))
        for text in found:
            if text not in self._logged:
                _log.warning(text, member=config.member_id)
        self._logged = set(found)

    async def keep_asking(
        self, cluster_id: str, security: ClientSecurity, voters: Callable[[], VoterSet]
    ) -> None:
        while True:
            self.update(cluster_id, await ask_peers(self._config, security), voters())
            await trio.sleep(_ASK_EVERY_TIMEOUTS * self._config.fetch_timeout_ms / 1000)
