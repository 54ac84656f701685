"""Asks other controllers for their bootstrap reports, over the controller listener and with its security (shell)."""

from collections.abc import Sequence
from typing import Final

import attrs
import trio

from quorate.controller.config import ControllerConfig
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import parse_cluster_id, split_quorum_name
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.background import background_tasks
from quorate.metadata.network.connection import ClientSecurity, Connection, connect
from quorate.metadata.network.failures import CallFailed, ConnectFailed, FailureKind
from quorate.metadata.network.hosts import MAX_HOSTS
from quorate.metadata.protocol.bootstrap import DescribeBootstrapRequest, DescribeBootstrapResponse
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.ensemble import DescribeMemberRequest
from quorate.metadata.protocol.raft import FetchRequest
from quorate.metadata.protocol.sasl import SaslHandshakeRequest
from quorate.metadata.raft.bootstrap.machine import Answers, Query
from quorate.metadata.raft.bootstrap.reports import Report, State, parse_voters
from quorate.metadata.raft.log.initial_voters import InitialVoter

_NO_SERVER: Final = (FailureKind.REFUSED, FailureKind.UNREACHABLE, FailureKind.TIMED_OUT)
"""After any other failure a server is known to be there, and it may have a log."""
_PRECEDENCE: Final = (State.IN_QUORUM, State.KAFKA, State.VETO, State.EMPTY)


@attrs.frozen
class PeerQueries:
    """Opens a new connection for each query, so a response always belongs to the current round."""

    _config: ControllerConfig
    _security: ClientSecurity

    async def ask_all(self, addresses: Sequence[Address], query: Query) -> Answers:
        request = DescribeBootstrapRequest(node_id=query.node_id, is_confirming=query.is_confirming)
        answers: dict[Address, Report | str] = {}

        async def ask(address: Address) -> None:
            answers[address] = await self._ask(address, request)

        async with trio.open_nursery() as nursery:
            for address in addresses:
                nursery.start_soon(ask, address)
        return answers

    async def _ask(self, address: Address, request: DescribeBootstrapRequest) -> Report | str:
        """Asks every host behind the name, so that an empty controller does not hide one with a log."""
        config = self._config
        reports: dict[str, Report] = {}
        while len(reports) < MAX_HOSTS:
            try:
                connection = await connect(
                    address,
                    timeout_ms=config.request_timeout_ms,
                    client_id=f"controller-{config.node_id}",
                    security=self._security,
                )
            except ConnectFailed as error:
                if not reports and error.failure.kind in _NO_SERVER:
                    return error.failure.text
                return _unknown(error.failure.text)
            route = connection.route
            if route.host in reports:
                await connection.discard()
                break
            async with background_tasks() as tasks:
                tasks.start_soon(connection.run)
                reports[route.host] = await self._call(connection, request)
            if len(reports) >= route.count:
                break
            route.try_last()
        listed_id = next((voter.id for voter in config.bootstrap_voters if voter.address == address), None)
        return min(
            reports.values(),
            key=lambda report: (_PRECEDENCE.index(report.state), report.node_id != listed_id),
        )

    async def _call(self, connection: Connection, request: DescribeBootstrapRequest) -> Report:
        if connection.version_of(request.api_key) is None:
            return report_from_versions(connection.peer)
        try:
            return from_response(await connection.call(request, self._config.request_timeout_ms))
        except CallFailed as error:
            return _unknown(error.failure.text)


def report_from_versions(versions: ApiVersionsResponse) -> Report:
    """Judges a server that does not offer DescribeBootstrap. It never counts as empty."""
    api_keys = {api.api_key for api in versions.api_keys}
    if FetchRequest.api_key not in api_keys or DescribeMemberRequest.api_key in api_keys:
        hint = ", or it requires SASL" if SaslHandshakeRequest.api_key in api_keys else ""
        return _unknown(f"it is not a controller{hint}")
    if versions.is_from_kafkas_controller:
        return Report(state=State.KAFKA)
    if versions.quorum_name and versions.quorum_epoch != 0:
        return Report(state=State.IN_QUORUM, node_id=versions.replica_id, quorum_name=versions.quorum_name)
    return _unknown("it is a broker, or a controller of an earlier release that has not reported a quorum")


def to_response(report: Report) -> DescribeBootstrapResponse:
    return DescribeBootstrapResponse(
        state=report.state.value,
        node_id=report.node_id,
        directory_id=report.directory_id,
        quorum_name=report.quorum_name,
        listed_voters=",".join(map(str, report.listed_voters)),
        initial_voters=",".join(map(str, report.initial_voters)),
        reason=report.reason,
    )


def from_response(response: DescribeBootstrapResponse) -> Report:
    """An error or an invalid response is a veto."""
    if response.error_code is not ErrorCode.none:
        return _unknown(
            f"it has rejected the query ({response.error_message or response.error_code.name.upper()}). "
            "Check that its super.users has this controller's principal"
        )
    try:
        if response.state == State.IN_QUORUM:
            parse_cluster_id(split_quorum_name(response.quorum_name)[0])
        return Report(
            state=State(response.state),
            node_id=response.node_id,
            directory_id=response.directory_id,
            quorum_name=response.quorum_name,
            listed_voters=parse_voters(_entries(response.listed_voters)),
            initial_voters=tuple(map(InitialVoter.parse, _entries(response.initial_voters))),
            reason=response.reason,
        )
    except ValueError as error:
        return _unknown(f"its response is invalid ({error})")


def _entries(text: str) -> list[str]:
    return text.split(",") if text else []


def _unknown(why: str) -> Report:
    return Report(state=State.VETO, reason=f"is not known to be empty: {why}")
