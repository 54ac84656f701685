"""Sends DescribeBootstrap requests to other controllers during automatic quorum bootstrap, and converts their reports
to and from the wire format (shell).

A report tells an empty controller whether a peer already has a log. The requests use the controller listener and its
security settings.
"""

from collections.abc import Sequence
from functools import partial
from typing import Final, cast

import attrs
import trio

from quorate.controller.config import ControllerConfig
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import parse_cluster_id, split_quorum_name
from quorate.metadata.protocol.bootstrap import DescribeBootstrapRequest, DescribeBootstrapResponse
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.ensemble import DescribeMemberRequest
from quorate.metadata.protocol.raft import FetchRequest
from quorate.metadata.protocol.sasl import SaslHandshakeRequest
from quorate.network.addresses import Address
from quorate.network.background import background_tasks
from quorate.network.connection import ClientSecurity, Connection, negotiate
from quorate.network.failures import CallFailed, ConnectFailed, FailureKind
from quorate.network.hosts import MAX_HOSTS, connect_to_host
from quorate.raft.bootstrap.machine import Answers, Query
from quorate.raft.bootstrap.remedies import ALLOW_VOTERS, new_cluster_advice
from quorate.raft.bootstrap.reports import Report, State, parse_voters
from quorate.raft.core.election_state import NOT_BEGUN
from quorate.raft.log.initial_voters import InitialVoter
from quorate.server import sentences_of_0_10

_SLOW_PEER_FACTOR: Final = 5
"""A peer that accepts connections gets this many request timeouts: all must respond in the same two rounds."""
_PRECEDENCE: Final = (State.IN_QUORUM, State.KAFKA, State.VETO, State.EMPTY)


@attrs.frozen
class PeerQueries:
    """Sends DescribeBootstrap to other controllers. Each query opens a new connection, so a response always belongs
    to the current round.
    """

    _config: ControllerConfig
    security: ClientSecurity
    _timeout_factors: dict[Address, int] = attrs.field(factory=dict, init=False)

    async def ask_all(self, addresses: Sequence[Address], query: Query) -> Answers:
        request = DescribeBootstrapRequest(node_id=query.node_id, is_confirming=query.is_confirming)
        reports: dict[Address, Report | str] = {}

        async def ask(address: Address) -> None:
            reports[address] = await self._ask(address, request)

        async with trio.open_nursery() as nursery:
            for address in addresses:
                nursery.start_soon(ask, address)
        return reports

    async def _ask(self, address: Address, request: DescribeBootstrapRequest) -> Report | str:
        """Asks every host behind the name, so that an empty controller does not hide one with a log."""
        timeout_ms = self._config.request_timeout_ms * self._timeout_factors.get(address, 1)
        accepted: set[str] = set()
        reports: dict[str, Report] = {}
        failure = "one of the hosts with that name has not completed the handshake"
        greet = partial(self._handshake, address, accepted)
        while len(reports) < MAX_HOSTS:
            try:
                connection, route = await connect_to_host(
                    address, timeout_ms, greet, Connection.discard, timeout_ms
                )
            except ConnectFailed as error:
                failure = error.failure.text
                if accepted and error.failure.kind is FailureKind.TIMED_OUT:
                    self._timeout_factors[address] = _SLOW_PEER_FACTOR
                break
            if route.host in reports:
                await connection.discard()
                break
            async with background_tasks() as tasks:
                tasks.start_soon(connection.run)
                reports[route.host] = await _call(
                    connection, request, _SLOW_PEER_FACTOR * self._config.request_timeout_ms
                )
            if len(reports) >= route.count:
                break
            route.try_last()
        candidates = list(reports.values())
        if len(accepted) > len(reports):  # a server is there, and it may have a log
            candidates.append(_veto_report(failure))
        if not candidates:
            return failure
        listed_id = next((voter.id for voter in self._config.listed_voters if voter.address == address), None)
        return min(
            candidates, key=lambda report: (_PRECEDENCE.index(report.state), report.node_id != listed_id)
        )

    async def _handshake(self, address: Address, accepted: set[str], stream: trio.abc.Stream) -> Connection:
        """Adds the stream's host to `accepted`, and runs the handshake."""
        try:
            accepted.add(cast(trio.SocketStream, stream).socket.getpeername()[0])
        except OSError:  # it has already reset the connection
            accepted.add(address.host)
        client_id = f"controller-{self._config.node_id}"
        return await negotiate(stream, address, client_id=client_id, security=self.security)


async def _call(connection: Connection, request: DescribeBootstrapRequest, timeout_ms: int) -> Report:
    peer = connection.peer
    if connection.version_of(request.api_key) is None:
        report = report_from_versions(peer)
    else:
        try:
            report = from_response(await connection.call(request, timeout_ms))
        except CallFailed as error:
            report = _veto_report(error.failure.text)
    has_begun = peer.quorum_epoch != 0 and peer.log_began_ms != NOT_BEGUN
    return attrs.evolve(report, begun_quorum=peer.quorum_name) if has_begun else report


def report_from_versions(versions: ApiVersionsResponse) -> Report:
    """Derives a report from the ApiVersions of a server that lacks DescribeBootstrap. Such a server never counts as
    empty.
    """
    api_keys = {api.api_key for api in versions.api_keys}
    if FetchRequest.api_key not in api_keys or DescribeMemberRequest.api_key in api_keys:
        hint = ", or it requires SASL" if SaslHandshakeRequest.api_key in api_keys else ""
        return _veto_report(f"it is not a controller{hint}")
    if versions.is_from_kafka_controller:
        return Report(state=State.KAFKA)
    if versions.quorum_name and versions.quorum_epoch != 0:
        return Report(state=State.IN_QUORUM, node_id=versions.replica_id, quorum_name=versions.quorum_name)
    return _veto_report("it is a broker, or a controller that has not reported a quorum")


def to_response(report: Report) -> DescribeBootstrapResponse:
    return DescribeBootstrapResponse(
        state=report.state.value,
        node_id=report.node_id,
        directory_id=report.directory_id,
        quorum_name=report.quorum_name,
        listed_voters=",".join(map(str, report.listed_voters)),
        initial_voters=",".join(map(str, report.initial_voters)),
        reason=report.reason,
        is_static_voter=report.is_static_voter,
        metadata_version=report.metadata_version,
    )


def from_response(response: DescribeBootstrapResponse) -> Report:
    """Converts a response to a report. An error or an invalid response counts as a veto."""
    if response.error_code is not ErrorCode.none:
        return _veto_report(
            f"it has rejected the query ({response.error_message or response.error_code.name.upper()}). "
            f"Check that its super.users has this controller's principal; {new_cluster_advice(ALLOW_VOTERS)}"
        )
    try:
        if response.state == State.IN_QUORUM:
            parse_cluster_id(split_quorum_name(response.quorum_name)[0])
        return Report(
            state=State(response.state),
            metadata_version=response.metadata_version,
            node_id=response.node_id,
            directory_id=response.directory_id,
            quorum_name=response.quorum_name,
            listed_voters=parse_voters(_entries(response.listed_voters)),
            initial_voters=tuple(map(InitialVoter.parse, _entries(response.initial_voters))),
            reason=response.reason,
            is_static_voter=response.state == State.VETO
            and (response.is_static_voter or sentences_of_0_10.is_from_static_voter(response.reason)),
        )
    except ValueError as error:
        return _veto_report(f"its response is invalid ({error})")


def _entries(text: str) -> list[str]:
    return text.split(",") if text else []


def _veto_report(why: str) -> Report:
    return Report(state=State.VETO, reason=f"is not known to be empty: {why}")
