"""Makes a second quorum known to its own operators, when the cluster's other quorum calls it (shell).

A voter whose configuration lists only itself bootstraps a new quorum after it has lost its disk, and has no peer to
ask (`second_quorum_check`). But the other quorum still has that voter's address. Its Vote and BeginQuorumEpoch
requests name the lost directory, which shows the receiver that there are two quorums with one cluster id.

Kafka controllers send those requests to whichever process has the address. Raft's links in Quorate close the connection
instead, as soon as they see another directory id. `SecondQuorumCaller` therefore delivers them, and ignores the
response. `SecondQuorumCalls` reports them at the receiver.

The receiver only logs the calls and fails its health check. It neither stops nor connects to an address from a request,
because one request of a stranger could then stop a healthy quorum.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import attrs
import structlog
import trio

from quorate.controller.engine.rejected_brokers import RejectedBrokers
from quorate.controller.findings import HealthProblem
from quorate.controller.wording import listed
from quorate.metadata.errors import RequestRejected
from quorate.metadata.ids import FIRST_OFFSET, Endpoint, ReplicaKey, is_quorum_of
from quorate.metadata.protocol import raft as wire
from quorate.network.call import Call
from quorate.network.connection import CallFailed, ConnectFailed, Connection
from quorate.raft.core.effects import SendRequest
from quorate.raft.core.election_state import BEGAN_UNKNOWN, NOT_BEGUN
from quorate.raft.core.messages import BeginQuorumEpochRequest, VoteRequest
from quorate.raft.messages_codec import request_from_wire, request_to_wire
from quorate.raft.node import RaftNode
from quorate.raft.peers import PeerLinks

CALL_INTERVAL_S: Final = 2.0

type _ElectionRequest = BeginQuorumEpochRequest | VoteRequest

_log = structlog.get_logger("controller")


class SecondQuorumCalls:
    """Tracks the controllers of another quorum that take this node for one of their voters."""

    def __init__(self, node: RaftNode) -> None:
        self._node = node
        self._callers = RejectedBrokers()

    def on_authorized(self, call: Call) -> None:
        """Examines a Raft request whose sender has CLUSTER_ACTION.

        Without an authorizer, every client has it. A new quorum has no ACLs, so there its super users have it.
        """
        if not isinstance(call.request, wire.BeginQuorumEpochRequest | wire.VoteRequest):
            return
        if not is_quorum_of(call.request.cluster_id or "", self._node.config.cluster_id):
            return
        try:
            request = request_from_wire(call.request)
        except RequestRejected:
            return  # the Raft service responds to it
        if not isinstance(request, BeginQuorumEpochRequest | VoteRequest) or not self._is_foreign(request):
            return
        caller_id = request.candidate.id if isinstance(request, VoteRequest) else request.leader_id
        if self._callers.add(caller_id, "", "", self._node.now_ms()):
            _log.error(
                self._explanation([caller_id]),
                principal=call.principal,
                host=call.client_host,
                expected_voter=str(request.voter),
            )

    def findings(self) -> Iterator[HealthProblem]:
        if caller_ids := sorted(self._callers.recent(self._node.now_ms())):
            yield HealthProblem("second quorum", self._explanation(caller_ids), is_outage=True)

    def _is_foreign(self, request: _ElectionRequest) -> bool:
        """Whether the request is meant for this node's id in a quorum other than the one that this node leads."""
        node = self._node
        if not node.leads or node.election.origin is None:
            return False  # it has joined its log on a new disk, and a peer that lags still knows the old one
        if node.config.recovery_id is not None:
            return False  # the operator has chosen this log, and its predecessor may still be running
        if isinstance(request, VoteRequest) and len(node.voters.last) > 1:
            return False  # a leftover voter without a majority is no reason to doubt a whole quorum
        if isinstance(request, VoteRequest) and request.last.offset == FIRST_OFFSET:
            return False  # a candidate without records was formatted by mistake, and has had no quorum
        if request.voter.id != node.id or request.voter.matches(node.config.replica):
            return False
        return not any(voters.contains(request.voter) for _, voters in node.voters.sets)

    def _explanation(self, caller_ids: list[int]) -> str:
        own_id = self._node.id
        return (
            f"This cluster has two quorums. Controller {own_id} leads one that it has bootstrapped, and is called by "
            f"controller {listed(caller_ids)} of another, in which controller {own_id} votes with another directory. "
            "Neither quorum gets the other's changes. If this controller was formatted again after it had lost its "
            "disk, stop it, run `quorate storage set-aside`, list all voters in its configuration, format it with "
            "--no-initial-controllers, start it, and let it replace its lost disk (docs/recovery.md). That gives up "
            "the changes that it has accepted since. If this quorum has the cluster's data, keep its directory, and "
            "stop the other controllers instead (docs/recovery-reference.md)."
        )


class SecondQuorumCaller:
    """Delivers election requests to a controller that has a voter's id and address, but serves another log."""

    def __init__(self, node: RaftNode, links: PeerLinks) -> None:
        self._node = node
        self._links = links
        self._undelivered: dict[tuple[Endpoint, ReplicaKey], _ElectionRequest] = {}
        """The last such request for each voter and address, since the previous round of calls."""

    def on_wrong_replica(self, sent: SendRequest) -> None:
        """Notes a request that Raft's links have withheld, because another replica has the voter's address."""
        request = sent.request
        if isinstance(request, BeginQuorumEpochRequest | VoteRequest) and not sent.peer.is_guess:
            self._undelivered[sent.peer.endpoint, request.voter] = request

    async def run(self) -> None:
        """Runs until cancelled."""
        while True:
            await trio.sleep(CALL_INTERVAL_S)
            undelivered, self._undelivered = self._undelivered, {}
            async with trio.open_nursery() as nursery:
                for (endpoint, _), request in undelivered.items():
                    nursery.start_soon(self._call, endpoint, request)

    async def _call(self, endpoint: Endpoint, request: _ElectionRequest) -> None:
        timeout_ms = self._node.config.request_timeout_ms
        try:
            connection = await self._links.open(endpoint, lambda _: None, timeout_ms)
        except ConnectFailed:
            return  # Raft's links report that
        async with trio.open_nursery() as nursery:
            nursery.start_soon(connection.run)
            if self._serves_another_log(connection, request.voter):
                # The receiver rejects it for its directory id, before it looks at the epoch.
                message = attrs.evolve(request, history_id=None, participants=frozenset())
                with suppress(CallFailed):
                    await connection.call(request_to_wire(message, self._node.quorum_name), timeout_ms)
            connection.close()

    def _serves_another_log(self, connection: Connection, voter: ReplicaKey) -> bool:
        """Whether the peer has the voter's id, and a log of its own. A new disk that joins this quorum has none."""
        actual = connection.replica
        if actual is None or actual.id != voter.id or actual.matches(voter):
            return False
        return connection.peer.log_began_ms not in (
            BEGAN_UNKNOWN,
            NOT_BEGUN,
            self._node.election.log_began_ms,
        )
