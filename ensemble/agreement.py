"""Members ask each other who they are, and name what contradicts their own configuration (shell).

Raft keeps a running ensemble safe whatever zoo.cfg says. But a wrong file shows only at the next failure.
So the findings are logged, and `quorate quorum status` reports them. Raft cannot help where the listed servers
are several ensembles, each with a log of its own: there `Rivals` lets at most one of them serve.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

import structlog
import trio

from quorate.ensemble.config import MemberConfig
from quorate.ensemble.records import READ_FORMATS, why_incompatible
from quorate.ensemble.settings import Server
from quorate.ensemble.zoo_keys import parse_member_id, parse_server
from quorate.metadata.ids import NodeId
from quorate.metadata.network.addresses import is_wildcard
from quorate.metadata.network.background import background_tasks
from quorate.metadata.network.connection import CallFailed, ClientSecurity, ConnectFailed, Connection, connect
from quorate.metadata.protocol.ensemble import DescribeMemberRequest, DescribeMemberResponse
from quorate.metadata.raft.core.voters import VoterSet
from quorate.metadata.zookeeper.lineage import replaces

_ASK_EVERY_TIMEOUTS: Final = 5
"""Fetch timeouts between two questions of a running member to a peer."""
_ASK_AGAIN_S: Final = 0.5
"""The pause instead, while its ensemble is not known to have a majority of the listed servers, or the peer
to be a member of it with this member's newest format."""
_NOT_ASKED: Final = "it has not asked the other members yet"

Answers = Mapping[NodeId, DescribeMemberResponse | str]
"""From the address of each peer; a text says why there is none."""

_log = structlog.get_logger("zookeeper")


def describe_member(config: MemberConfig, cluster_id: str, rivals: "Rivals") -> DescribeMemberResponse:
    servers = config.settings.server_lines()
    return DescribeMemberResponse(
        member_id=config.member_id,
        cluster_id=cluster_id,
        servers=servers,
        oldest_format=READ_FORMATS[0],
        newest_format=READ_FORMATS[-1],
        successor_id=rivals.met_successor_id,
        stands_down=rivals.stands_down,
    )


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


async def ask_peers(config: MemberConfig, security: ClientSecurity, timeout_ms: int | None = None) -> Answers:
    answers: dict[NodeId, DescribeMemberResponse | str] = {}

    async def ask_one(peer: NodeId) -> None:
        answers[peer] = await ask(config, peer, security, timeout_ms or config.quorum.request_timeout_ms)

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
            newer = ""
            if replaces(one.cluster_id, cluster_id):
                newer = f"; that of member {peer} is the successor"
            elif replaces(cluster_id, one.cluster_id):
                newer = f"; that of member {of_ensemble} is the successor"
            yield (
                f"members {of_ensemble} and {peer} belong to different ensembles, {cluster_id} and "
                f"{one.cluster_id:.40}{newer}: stop the member whose data is not wanted, and move its files away "
                "except myid"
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


def other_formats(config: MemberConfig, answers: Answers) -> Iterator[str]:
    for peer, one in responses(answers).items():
        if (why := why_incompatible(one.oldest_format, one.newest_format)) is not None:
            yield f"members {peer} and {config.member_id} cannot work together: {why}"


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


class Rivals:
    """Which listed servers are of this member's ensemble, and which of another one.

    A member that knows of a successor (see `lineage`) stands down, whatever its majority. Any other ensemble is a
    rival, and so is a predecessor that does not say that it stands down. Among rivals, only one with a majority serves.

    A server keeps its last answer while it is silent: a rival or a successor that is cut off still has clients.
    Only participants count for a majority, so at most one ensemble has it, and observers may be down.
    """

    def __init__(self, config: MemberConfig, cluster_id: str) -> None:
        self._config, self._cluster_id = config, cluster_id
        self._own = {config.member_id}
        self._rivals: set[NodeId] = set()
        self._unasked = set(config.peers)
        self._successors: dict[NodeId, str] = {}
        """The cluster ids of the peers that belong to a successor."""
        self._reported: dict[NodeId, str] = {}
        """The successors that peers have met. These are not passed on, or two members would keep each other down."""

    def note(self, peer: NodeId, answer: DescribeMemberResponse | str) -> None:
        self._unasked.discard(peer)
        self._reported.pop(peer, None)
        if isinstance(answer, str):
            return
        self._own.discard(peer)
        self._rivals.discard(peer)
        self._successors.pop(peer, None)
        if not answer.cluster_id:
            return
        if answer.cluster_id == self._cluster_id:
            if answer.member_id == peer:
                self._own.add(peer)
            if replaces(answer.successor_id, self._cluster_id):
                self._reported[peer] = answer.successor_id
        elif replaces(answer.cluster_id, self._cluster_id):
            self._successors[peer] = answer.cluster_id
        elif not (answer.stands_down and replaces(self._cluster_id, answer.cluster_id)):
            self._rivals.add(peer)

    @property
    def met_successor_id(self) -> str:
        """It is empty if no peer belongs to a successor."""
        return min(self._successors.values(), default="")

    @property
    def stands_down(self) -> bool:
        """A peer that was not asked yet may belong to a successor."""
        return bool(self._unasked or self._successors or self._reported)

    @property
    def why_replaced(self) -> str | None:
        """It is None unless this member knows of a successor."""
        if self._successors:
            peer, successor = min(self._successors.items())
            witness = f"which has answered at server.{peer}"
        elif self._reported:
            peer, successor = min(self._reported.items())
            witness = f"which member {peer} has met"
        else:
            return None
        return (
            f"a recovery or a restore has replaced its ensemble with {successor}, {witness}. To keep the new tree, "
            "stop the old members, move their files away except myid, and start them. To keep the old tree, do that "
            "with the new members instead; if they are gone for good, restart the old ones. See docs/recovery.md"
        )

    @property
    def has_majority(self) -> bool:
        voters = self._config.settings.voters
        return 2 * len(self._own & voters) > len(voters)

    @property
    def found(self) -> str | None:
        """`why_not_serving`, once it has asked."""
        return self.why_replaced if self._unasked else self.why_not_serving

    @property
    def why_not_serving(self) -> str | None:
        """None without rivals too: the new members of a server that grows are empty, or down."""
        if self.stands_down:
            return self.why_replaced or _NOT_ASKED
        if self.has_majority or not self._rivals:
            return None
        voters, rivals = (
            self._config.settings.voters,
            ", ".join(f"server.{at}" for at in sorted(self._rivals)),
        )
        return (
            f"another ensemble answers at {rivals:.200}, and its own has only {len(self._own & voters)} of the "
            f"{len(voters)} listed participants. Choose the ensemble whose data is wanted. Stop every other member, "
            "move its files away except myid, and start it again"
        )


class Findings:
    """What is wrong at the moment. Each finding is logged when it appears."""

    def __init__(self, config: MemberConfig, cluster_id: str) -> None:
        """`cluster_id`: empty without a log."""
        self.problems: tuple[str, ...] = ()
        self.rivals: Final = Rivals(config, cluster_id)
        self._config, self._cluster_id = config, cluster_id
        self._answers: dict[NodeId, DescribeMemberResponse | str] = {}
        self._logged: set[str] = set()

    def update(self, answers: Answers, voters: VoterSet | None = None) -> None:
        config, why = self._config, self.rivals.found
        self.problems = (
            *strangers(config, self._cluster_id, answers),
            *(() if why is None else [f"member {config.member_id} serves no clients: {why}"]),
            *other_members(config, answers),
            *other_formats(config, answers),
            *(() if voters is None else other_voters(config, voters)),
        )
        found = (*self.problems, *other_addresses(config, answers))
        for text in found:
            if text not in self._logged:
                _log.warning(text, member=config.member_id)
        self._logged = set(found)

    def _is_settled(self, answer: DescribeMemberResponse | str) -> bool:
        """A silent peer may return as a successor, so it is asked often."""
        if isinstance(answer, str) or answer.successor_id:
            return False
        return answer.cluster_id == self._cluster_id and answer.newest_format >= READ_FORMATS[-1]

    async def keep_asking(
        self,
        security: ClientSecurity,
        voters: Callable[[], VoterSet],
        allow_clients: Callable[[bool], None],
        formats: dict[NodeId, int],
    ) -> None:
        """Each peer has its own task, so a silent one delays no other's answer. It fills `formats`."""
        config, rivals = self._config, self.rivals

        async def follow(peer: NodeId) -> None:
            while True:
                answer = self._answers[peer] = await ask(
                    config, peer, security, config.quorum.request_timeout_ms
                )
                before = rivals.why_not_serving
                rivals.note(peer, answer)
                if not isinstance(answer, str) and answer.member_id == peer:
                    formats[peer] = answer.newest_format
                self.update(dict(sorted(self._answers.items())), voters())
                allow_clients(rivals.why_not_serving is None)
                if rivals.why_not_serving is None and before not in (None, _NOT_ASKED):
                    _log.info(
                        "no other ensemble keeps it from serving clients any more", member=config.member_id
                    )
                due = trio.current_time() + _ASK_EVERY_TIMEOUTS * config.fetch_timeout_ms / 1000
                await trio.sleep(_ASK_AGAIN_S)
                while self._is_settled(answer) and rivals.has_majority and trio.current_time() < due:  # noqa: ASYNC110
                    await trio.sleep(_ASK_AGAIN_S)

        async with trio.open_nursery() as nursery:
            for peer in config.peers:
                nursery.start_soon(follow, peer)
