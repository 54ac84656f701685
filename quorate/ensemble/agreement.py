"""Polls the other ZooKeeper servers to find zoo.cfg mismatches, and stops serving clients in a split brain (shell).

Raft keeps a running ensemble safe whatever zoo.cfg says, so a wrong file would show only at the next failure.
To show it earlier, each member keeps sending DescribeMember to every server in its file, and compares the answers
with that file. `Findings` logs the differences, and `quorate quorum status` reports most of them.

Raft cannot help where the listed servers form several ensembles, each with a log and a cluster id of its own.
Two of them could give one lock to two clients. So `Rivals` lets at most one of them serve. It uses these words:

    successor     an ensemble that a recovery or a restore has made to replace this one (see `zookeeper.lineage`)
    predecessor   an ensemble that this one has replaced in that way
    rival         another ensemble at a listed address that is no successor, and may be serving clients
    stand down    to serve no clients, because a successor exists or has not been ruled out yet

At startup, a member asks every listed server whether its ensemble has been replaced. So a host that drops packets
delays the start by `quorate.fetch.timeout.ms` plus half a second.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final

import structlog
import trio

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.config.values import parse_member_id, parse_server
from quorate.ensemble.peer_logins.settings import ENABLE, LEARNER_REQUIRES
from quorate.ensemble.published import is_outdated
from quorate.ensemble.records import NEWEST_FORMAT, OLDEST_FORMAT, why_incompatible
from quorate.ensemble.settings import Server
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.ensemble import DescribeMemberRequest, DescribeMemberResponse
from quorate.metadata.protocol.sasl import SaslHandshakeRequest
from quorate.network.addresses import Address, is_wildcard
from quorate.network.background import background_tasks
from quorate.network.connection import CallFailed, ClientSecurity, ConnectFailed, Connection, connect
from quorate.network.failures import FailureKind
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.successors import FORGET, MetSuccessors
from quorate.zookeeper.lineage import replaces

_POLL_INTERVAL_TIMEOUTS: Final = 5
"""The interval between DescribeMember requests to a healthy peer, as a multiple of the fetch timeout."""
_FAST_POLL_INTERVAL_S: Final = 0.5
"""The interval between requests while the next response may change whether the member can serve."""
_PEERS_NOT_POLLED: Final = "it has not asked the other members yet"
_ENABLE_SASL: Final = (
    f"Set {ENABLE}=true and {LEARNER_REQUIRES}=true, with the JAAS file of the other members"
)


class AuthenticationFailure(str):
    """The reason why this member could not authenticate to a peer, or a note that the peer requires SASL."""


Answer = DescribeMemberResponse | str
"""The response from a peer's address, or a text that says why there is none."""
Answers = Mapping[NodeId, Answer]
"""The answers by the id in the server line. The process that has responded may have another id."""

_log = structlog.get_logger("zookeeper")


# ---- asking ------------------------------------------------------------------------------------------


def describe_member(config: MemberConfig, cluster_id: str, rivals: Rivals) -> DescribeMemberResponse:
    """Returns what this member tells its peers about itself."""
    return DescribeMemberResponse(
        member_id=config.member_id,
        cluster_id=cluster_id,
        servers=config.settings.server_lines(),
        oldest_format=OLDEST_FORMAT,
        newest_format=NEWEST_FORMAT,
        successor_id=rivals.met_successor_id,
        stands_down=rivals.stands_down,
    )


async def ask(
    config: MemberConfig,
    member_id: NodeId,
    security: ClientSecurity,
    timeout_ms: int,
    *,
    is_repeat: bool = False,
) -> Answer:
    """Asks the process at the address of this member's server line who it is.

    A host name can have several addresses, which need not all lead to the member. They are tried in turn until the
    member itself responds. If it is at none of them, the result is the last answer, or the reason for the failure.

    Only a repeated query waits for a slow handshake, so that a paused peer does not delay this member's start.
    """
    request = DescribeMemberRequest(member_id=config.member_id)
    tried_hosts: set[str] = set()
    while True:
        try:
            connection = await connect(
                config.address(member_id),
                timeout_ms=timeout_ms,
                security=security,
                may_be_slow=is_repeat,
            )
        except ConnectFailed as error:
            return _why_not_connected(config, error)
        if connection.version_of(SaslHandshakeRequest.api_key) is not None:
            await connection.discard()  # a member stops offering SASL once its peer has authenticated
            return AuthenticationFailure(f"{connection.address} requires authentication. {_ENABLE_SASL}")
        if connection.route.host in tried_hosts:
            await connection.discard()
            return f"no address of {connection.address} leads to it; some do not respond"
        tried_hosts.add(connection.route.host)
        async with background_tasks() as tasks:
            tasks.start_soon(connection.run)
            answer = await _call(connection, request, timeout_ms)
            if not isinstance(answer, str) and answer.member_id == member_id:
                return answer
            connection.pass_over()  # the next connection then begins with another address
        if len(tried_hosts) >= connection.route.count:
            return answer


def _why_not_connected(config: MemberConfig, error: ConnectFailed) -> str:
    authenticates = config.peer_sasl is not None and config.peer_sasl.account is not None
    is_refused = error.failure.kind in (FailureKind.AUTHENTICATION_FAILED, FailureKind.DISCONNECTED)
    return AuthenticationFailure(error) if authenticates and is_refused else str(error)


async def _call(connection: Connection, request: DescribeMemberRequest, timeout_ms: int) -> Answer:
    try:
        response: DescribeMemberResponse = await connection.call(request, timeout_ms)
    except CallFailed as error:
        return str(error)
    return response


async def describe_peers(
    config: MemberConfig, security: ClientSecurity, timeout_ms: int | None = None, *, is_repeat: bool = False
) -> Answers:
    """Asks all peers at once, and returns their answers in the order of their ids."""
    answers: dict[NodeId, Answer] = {}

    async def ask_peer(peer: NodeId) -> None:
        answers[peer] = await ask(
            config, peer, security, timeout_ms or config.quorum.request_timeout_ms, is_repeat=is_repeat
        )

    async with trio.open_nursery() as nursery:
        for peer in config.peers:
            nursery.start_soon(ask_peer, peer)
    return dict(sorted(answers.items()))


def responses(answers: Answers) -> dict[NodeId, DescribeMemberResponse]:
    """Returns the responses, without the peers that did not respond."""
    return {peer: answer for peer, answer in answers.items() if not isinstance(answer, str)}


def servers_of(response: DescribeMemberResponse) -> dict[NodeId, Server]:
    """Parses the server lines in a peer's response. A line that cannot be read is left out."""
    servers = {}
    for line in response.servers.splitlines():
        key, _, value = line.partition("=")
        try:
            member_id = parse_member_id(key.removeprefix("server."))
            server, _client_address = parse_server(value)
        except ValueError:
            continue
        servers[member_id] = server
    return servers


# ---- comparing: each function yields a sentence for the operator about each difference ---------------


def identity_conflicts(config: MemberConfig, cluster_id: str, answers: Answers) -> Iterator[str]:
    """Reports each process that has another id than its server line says, or belongs to another ensemble.

    `cluster_id` is empty if this member has no log. The peers are then compared with the first of them that has one.
    """
    reference_member = config.member_id
    reference_cluster = cluster_id
    for peer, response in responses(answers).items():
        if response.member_id != peer:
            yield (
                f"the process at {config.address(peer)} has myid {response.member_id}, but member {config.member_id} "
                f"lists that address as server.{peer}: each member needs an id of its own, and the same server lines"
            )
        elif not response.cluster_id:
            continue  # a member without a log can still join any ensemble
        elif not reference_cluster:
            reference_member = peer
            reference_cluster = response.cluster_id
        elif response.cluster_id != reference_cluster:
            which_is_newer = ""
            if replaces(response.cluster_id, reference_cluster):
                which_is_newer = f"; that of member {peer} is the successor"
            elif replaces(reference_cluster, response.cluster_id):
                which_is_newer = f"; that of member {reference_member} is the successor"
            yield (
                f"members {reference_member} and {peer} belong to different ensembles, {reference_cluster} and "
                f"{response.cluster_id:.40}{which_is_newer}: stop the member whose data is not wanted, and run "
                "`quorate storage set-aside` for it"
            )


def membership_conflicts(
    config: MemberConfig, answers: Answers, among: Collection[NodeId] | None = None
) -> Iterator[str]:
    """Reports each peer whose server lines have other ids or roles than this member's.

    With `among`, only a difference in the lines of those members counts.
    """
    own_roles = _describe_roles(config.settings.servers)
    for peer, response in responses(answers).items():
        if response.member_id != peer:
            continue  # `identity_conflicts` reports it
        differing = _differing_members(config, response)
        if among is not None:
            differing.intersection_update(among)
        if differing:
            their_roles = _describe_roles(servers_of(response))
            yield (
                f"members {config.member_id} and {peer} have different server lines: member {config.member_id} "
                f"lists {own_roles:.200}, and member {peer} lists {their_roles:.200}"
            )


def _differing_members(config: MemberConfig, response: DescribeMemberResponse) -> set[NodeId]:
    """Returns the members that only one of the two configurations lists, or whose roles differ."""
    own_roles = {(member_id, server.is_observer) for member_id, server in config.settings.servers.items()}
    peer_roles = {(member_id, server.is_observer) for member_id, server in servers_of(response).items()}
    return {member_id for member_id, _is_observer in own_roles ^ peer_roles}


def authentication_failures(config: MemberConfig, answers: Answers) -> Iterator[str]:
    """Reports each running peer to which this member cannot authenticate."""
    for peer, answer in answers.items():
        if isinstance(answer, AuthenticationFailure):
            yield f"member {config.member_id} cannot authenticate to member {peer}: {answer}"


def _format_conflicts(config: MemberConfig, answers: Answers) -> Iterator[str]:
    """Reports each peer that has no record format version in common with this member."""
    for peer, response in responses(answers).items():
        why = why_incompatible(response.oldest_format, response.newest_format)
        if why is not None:
            yield f"members {peer} and {config.member_id} cannot work together: {why}"


def _address_differences(config: MemberConfig, answers: Answers) -> Iterator[str]:
    """Reports each server line for which a peer has another address.

    Both lines may be right, because a machine can have several names. So this is logged, but is no problem.
    """
    for peer, response in responses(answers).items():
        for member_id, peer_server in servers_of(response).items():
            own_server = config.settings.servers.get(member_id)
            if own_server is None:
                continue  # `membership_conflicts` reports it
            is_same_host = (
                own_server.host == peer_server.host
                or is_wildcard(own_server.host)
                or is_wildcard(peer_server.host)
            )
            if not is_same_host or own_server.port != peer_server.port:
                yield (
                    f"member {peer} has {peer_server.line(member_id)}, "
                    f"but this member has {own_server.line(member_id)}"
                )


def _unlisted_voters(config: MemberConfig, voters: VoterSet) -> Iterator[str]:
    """Reports each voter that this member's zoo.cfg does not list as a participant.

    The log decides who votes, so editing a server line removes no voter.
    """
    for member_id in sorted(set(voters.ids) - config.settings.voters):
        yield (
            f"member {member_id} votes, but member {config.member_id} does not list it as a participant: correct the "
            f"server lines, or run `quorate quorum remove-controller {member_id}`"
        )


def _outdated_lines(config: MemberConfig, voters: VoterSet) -> Iterator[str]:
    """Reports each other voter whose address in the log differs from the one in this member's zoo.cfg."""
    for peer in config.peers:
        listed_server = config.settings.servers[peer]
        endpoint = voters.endpoint(peer)
        if endpoint is not None and is_outdated(listed_server, endpoint):
            yield (
                f"member {peer} votes at {Address(endpoint.host, endpoint.port)}, but member {config.member_id} lists "
                f"it at {listed_server.address}: "
                f"give server.{peer} one address in every zoo.cfg, and restart the members in turn"
            )


def _describe_roles(servers: Mapping[NodeId, Server]) -> str:
    """Returns a text such as "1, 2, 3 (observer)"."""
    return ", ".join(
        f"{member_id} (observer)" if server.is_observer else str(member_id)
        for member_id, server in sorted(servers.items())
    )


# ---- deciding ----------------------------------------------------------------------------------------


class Rivals:
    """Decides whether this member may serve clients, from the ensembles that answer at the listed addresses.

    1. A member that knows of a successor stands down, whatever its majority (`raft.log.successors`).
    2. A member that knows of a rival serves only if its own ensemble has a majority of the listed participants.
       At most one ensemble can have that. Observers do not count, so they may be down.

    A predecessor counts as a rival unless it says that it stands down.
    A silent server keeps its last answer, because a rival or a successor that is cut off still has clients.

    Invariant: a peer is in at most one of `_own_members`, `_rivals` and `_successors`.
    """

    def __init__(self, config: MemberConfig, cluster_id: str) -> None:
        self._config = config
        self._cluster_id = cluster_id
        self._own_members = {config.member_id}
        """The listed servers that belong to this member's ensemble."""
        self._rivals: set[NodeId] = set()
        self._unpolled_peers = set(config.peers)
        """The peers whose first request has neither succeeded nor failed yet."""
        self._successors = MetSuccessors(config.directory, cluster_id)
        """The cluster id of each peer that belongs to a successor. It outlasts a restart."""
        self._reported_successors: dict[NodeId, str] = {}
        """The cluster id of the successor that a peer of this ensemble says it has met.

        This member does not pass such a report on. Otherwise two members would repeat it to each other, and would
        stand down forever, even after the successor has gone.
        """

    def note(self, peer: NodeId, answer: Answer) -> None:
        """Records the latest answer from a peer's address."""
        self._unpolled_peers.discard(peer)
        self._reported_successors.pop(peer, None)  # a report holds only while the peer repeats it
        if isinstance(answer, str):
            return
        self._own_members.discard(peer)
        self._rivals.discard(peer)
        is_of_successor = replaces(answer.cluster_id, self._cluster_id)
        self._successors.note(f"server.{peer}", answer.cluster_id if is_of_successor else None)
        if not answer.cluster_id:
            return  # it has no log, so it belongs to no ensemble
        if answer.cluster_id == self._cluster_id:
            if answer.member_id == peer:  # one process that answers at two addresses must not count twice
                self._own_members.add(peer)
            if replaces(answer.successor_id, self._cluster_id):
                self._reported_successors[peer] = answer.successor_id
        elif not is_of_successor:
            is_predecessor = replaces(self._cluster_id, answer.cluster_id)
            if not (is_predecessor and answer.stands_down):
                self._rivals.add(peer)

    @property
    def met_successor_id(self) -> str:
        """The cluster id of a successor that has answered this member itself. It is empty if none has."""
        return min(self._successors.by_address.values(), default="")

    @property
    def stands_down(self) -> bool:
        """Tells whether a successor exists or may exist: a peer that was not asked yet may belong to one."""
        return bool(self._unpolled_peers or self._successors.by_address or self._reported_successors)

    @property
    def why_replaced(self) -> str | None:
        """The explanation for the operator if this member knows of a successor, and otherwise None."""
        if self._successors.by_address:
            server_key, successor = min(self._successors.by_address.items())
            witness = f"which has answered at {server_key}"
        elif self._reported_successors:
            peer, successor = min(self._reported_successors.items())
            witness = f"which member {peer} has met"
        else:
            return None
        return (
            f"a recovery or a restore has replaced its ensemble with {successor}, {witness}. To keep the new tree, "
            "stop the old members, run `quorate storage set-aside` for each, and start them. To keep the old tree, do "
            f"that with the new members instead; if they are permanently gone, stop the old ones and run {FORGET}"
        )

    @property
    def has_majority(self) -> bool:
        """Tells whether more than half of the listed participants belong to this member's ensemble."""
        participants = self._config.settings.voters
        return 2 * len(self._own_members & participants) > len(participants)

    @property
    def why_not_serving(self) -> str | None:
        """The reason why this member must not serve clients, or None if it may.

        Without a rival it needs no majority: when a single server grows, its new peers are still empty, or down.
        """
        if self.stands_down:
            return self.why_replaced or _PEERS_NOT_POLLED
        if self.has_majority or not self._rivals:
            return None
        participants = self._config.settings.voters
        own_count = len(self._own_members & participants)
        rival_lines = ", ".join(f"server.{peer}" for peer in sorted(self._rivals))
        return (
            f"another ensemble answers at {rival_lines:.200}, and its own has only {own_count} of the "
            f"{len(participants)} listed participants. Choose the ensemble whose data is wanted. Stop every other "
            "member, run `quorate storage set-aside` for it, and start it again"
        )

    @property
    def problem(self) -> str | None:
        """The reason for not serving, if an operator must act on it. Waiting for the first answers is no problem."""
        if self._unpolled_peers:
            return self.why_replaced
        return self.why_not_serving


class Findings:
    """Tracks the mismatches that the peers' latest responses reveal. Each is logged once, when it appears."""

    def __init__(self, config: MemberConfig, cluster_id: str) -> None:
        """`cluster_id` is empty if the member has no log."""
        self.problems: tuple[str, ...] = ()
        """The sentences that `quorate quorum status` shows."""
        self.warnings: tuple[str, ...] = ()
        """Findings that the status shows without failing: adding, removing or moving a member causes them briefly."""
        self.rivals: Final = Rivals(config, cluster_id)
        self._config = config
        self._cluster_id = cluster_id
        self._answers: dict[NodeId, Answer] = {}
        """The latest answer that `poll_peers` has got from each peer."""
        self._logged: set[str] = set()
        """The findings of the previous `update`. One that goes away and returns is logged again."""

    def update(self, answers: Answers, voters: VoterSet | None = None) -> None:
        """Replaces the findings. `voters` are those of the log, and None while the log is not open."""
        config = self._config
        problems = list(identity_conflicts(config, self._cluster_id, answers))
        if self.rivals.problem is not None:
            problems.append(f"member {config.member_id} serves no clients: {self.rivals.problem}")
        problems += membership_conflicts(config, answers, among=None if voters is None else voters.ids)
        warnings = [
            conflict for conflict in membership_conflicts(config, answers) if conflict not in problems
        ]
        problems += authentication_failures(config, answers)
        problems += _format_conflicts(config, answers)
        if voters is not None:
            problems += _unlisted_voters(config, voters)
            warnings += _outdated_lines(config, voters)
        self.problems = tuple(problems)
        self.warnings = tuple(warnings)

        findings = [*problems, *warnings, *_address_differences(config, answers)]
        for finding in findings:
            if finding not in self._logged:
                _log.warning(finding, member=config.member_id)
        self._logged = set(findings)

    async def poll_peers(
        self,
        security: ClientSecurity,
        voters: Callable[[], VoterSet],
        allow_clients: Callable[[bool], None],
    ) -> None:
        """Polls the peers until cancelled. Each has its own task, so an unresponsive peer delays no other.

        Args:
            voters: returns the current voters of the log.
            allow_clients: is told after each answer whether the member may serve.
        """
        config = self._config

        async def poll_peer(peer: NodeId) -> None:
            while True:
                answer = await ask(
                    config, peer, security, config.quorum.request_timeout_ms, is_repeat=peer in self._answers
                )
                why_before = self.rivals.why_not_serving
                self._answers[peer] = answer
                self.rivals.note(peer, answer)
                self.update(dict(sorted(self._answers.items())), voters())
                may_serve = self.rivals.why_not_serving is None
                allow_clients(may_serve)
                if may_serve and why_before not in (None, _PEERS_NOT_POLLED):
                    _log.info(
                        "no other ensemble keeps it from serving clients any more", member=config.member_id
                    )
                await self._pause_after(answer)

        async with trio.open_nursery() as nursery:
            for peer in config.peers:
                nursery.start_soon(poll_peer, peer)

    async def _pause_after(self, answer: Answer) -> None:
        """Waits until the peer is to be asked again. A long pause ends early if the ensemble loses its majority."""
        due = trio.current_time() + _POLL_INTERVAL_TIMEOUTS * self._config.fetch_timeout_ms / 1000
        await trio.sleep(_FAST_POLL_INTERVAL_S)
        if not self._is_settled(answer):
            return
        while self.rivals.has_majority and trio.current_time() < due:  # noqa: ASYNC110
            await trio.sleep(_FAST_POLL_INTERVAL_S)

    def _is_settled(self, answer: Answer) -> bool:
        """Tells whether the peer's next answer is unlikely to matter, so that it can be asked seldom."""
        if isinstance(answer, str):
            return False  # a silent peer may return as a member of a successor
        if answer.successor_id:
            return False  # this member may serve again as soon as the peer withdraws its report
        if _differing_members(self._config, answer):
            return False  # the peer is about to be restarted with other lines
        return answer.cluster_id == self._cluster_id
