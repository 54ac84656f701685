"""Asks running Kafka and Quorate controllers for their settings, to check a joining controller against them.

It also checks that controller's address and auto-join setting.
"""

from collections.abc import Iterable, Iterator, Mapping

import attrs

from quorate.admin.client.quorum_health import Implementation
from quorate.admin.client.quorum_view import is_from_another_node, kind_of
from quorate.admin.client.quorum_voters import VoterReport
from quorate.admin.client.session import Session, call_nodes
from quorate.cluster.node_client import API_VERSIONS
from quorate.controller.mixed.compared_settings import (
    AUTO_JOIN,
    ComparedSettings,
    NodeReport,
    Texts,
    described_texts,
    settings_request,
)
from quorate.controller.mixed.findings import Incompatibility, VoterSeverity
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.configs import DescribeConfigsResponse
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.network.sides import Side
from quorate.server.observations import NODE_REPORT


@attrs.frozen(kw_only=True)
class DescribedNode:
    """The responses of the process at a controller's address: its identity and settings, or an error."""

    node_id: int
    address: Address
    versions: ApiVersionsResponse | None = None
    texts: Texts | None = attrs.field(default=None, repr=False)
    """The settings in a Kafka controller's configuration."""
    report: NodeReport | None = None
    """A Quorate controller's report."""
    error: str | None = None
    """The reason why the node's settings are unavailable."""
    is_denied: bool = False
    """Whether `error` is an authorization failure of this client."""
    has_another_id: bool = False

    @property
    def kind(self) -> Implementation | None:
        return kind_of(self.versions)

    @property
    def involves_kafka(self) -> bool:
        """Tells whether the node is a Kafka controller, or knows of a voter that is one."""
        return self.kind is Implementation.KAFKA or (
            self.report is not None and bool(self.report.unmarked_voters)
        )


async def ask_voters(session: Session, report: VoterReport) -> list[DescribedNode]:
    addresses = {
        node_id: Address(endpoint.host, endpoint.port)
        for node_id, endpoint in sorted(report.endpoints.items())
        if node_id in report.voters
    }
    return await ask_nodes(session, addresses)


async def ask_nodes(session: Session, addresses: Mapping[int, Address]) -> list[DescribedNode]:
    """Asks all these nodes concurrently. A node that does not respond is in the result, with the reason."""
    session.note_side(Side.CONTROLLERS, addresses.values())
    options = session.request_options
    versions = await call_nodes({id: (address, API_VERSIONS) for id, address in addresses.items()}, options)
    requests = {
        id: (
            address,
            settings_request(
                id, None if kind_of(versions[id]) is Implementation.KAFKA else (NODE_REPORT.key,)
            ),
        )
        for id, address in addresses.items()
        if not isinstance(versions[id], Failure)
    }
    configs = await call_nodes(requests, options)
    return [
        _with_responses(DescribedNode(node_id=id, address=address), versions[id], configs.get(id))
        for id, address in addresses.items()
    ]


def _with_responses(
    node: DescribedNode,
    versions: ApiVersionsResponse | Failure,
    configs: DescribeConfigsResponse | Failure | None,
) -> DescribedNode:
    if isinstance(versions, Failure):
        return attrs.evolve(node, error=versions.text)
    node = attrs.evolve(node, versions=versions)
    if isinstance(configs, Failure):
        return attrs.evolve(node, error=configs.text)
    if configs is None or not configs.results:
        return attrs.evolve(node, error="it described nothing")
    result = configs.results[0]
    if result.error_code is not ErrorCode.none:
        error = f"DescribeConfigs returned {result.error_code.name.upper()}"
        return attrs.evolve(
            node,
            error=error,
            has_another_id=is_from_another_node(configs),
            is_denied=result.error_code is ErrorCode.cluster_authorization_failed,
        )
    if node.kind is Implementation.KAFKA:
        return attrs.evolve(node, texts=described_texts(result))
    text = NODE_REPORT.read({config.name: config.value for config in result.configs})
    return attrs.evolve(node, report=NodeReport.parse(text) if text else None)


def unchecked_node_findings(nodes: Iterable[DescribedNode]) -> Iterator[Incompatibility]:
    """Yields a finding for each node whose settings could not be compared."""
    for node in nodes:
        if node.texts is None and node.report is None:
            reason = node.error or "its response has no report"
            yield Incompatibility(
                "not-asked",
                VoterSeverity.UNKNOWN,
                f"Controller {node.node_id} did not describe its settings: {reason.rstrip('.')}.",
                why="it may have settings that differ, or that Quorate does not support",
                remedy="give its config to `quorate quorum check-controller` with --kafka-config, or use a user that "
                "may describe the cluster's configs",
            )


def id_and_address_findings(
    settings: ComparedSettings, address: Address, report: VoterReport, *, voting: bool
) -> Iterator[Incompatibility]:
    """Reports a standby with auto-join, an address that another voter uses, or a replacement's changed address."""
    node_id = settings.node_id
    voter_endpoint = report.endpoints.get(node_id) if node_id in report.voters else None
    if voter_endpoint is None and not voting and settings.values[AUTO_JOIN] == "true":
        yield Incompatibility(
            "auto-join",
            VoterSeverity.WARNING,
            f"{AUTO_JOIN} is true.",
            why="the standby would make itself a voter, without this check",
            remedy="remove that key, unless the controller is meant to vote",
        )
    for other_id in sorted(report.voters.keys() - {node_id}):
        if any(
            Address(listener.host, listener.port) == address
            for listener in report.listeners.get(other_id, ())
        ):
            yield Incompatibility(
                "wrong-address",
                VoterSeverity.NO_VOTE,
                f"Controller {node_id} advertises {address}, the address of voter {other_id}.",
                why="no voter and no broker would reach it",
                remedy="give it its own address in listeners and advertised.listeners",
            )
    if voter_endpoint is not None and Address(voter_endpoint.host, voter_endpoint.port) != address:
        key = "controller.quorum.voters" if report.is_static else "controller.quorum.bootstrap.servers"
        yield Incompatibility(
            "new-address",
            VoterSeverity.WARNING,
            f"Voter {node_id} is at {Address(voter_endpoint.host, voter_endpoint.port)}, "
            f"and its replacement advertises {address}.",
            why="Kafka brokers look for a new leader only at their bootstrap servers",
            remedy=f"put {voter_endpoint} into advertised.listeners, or add the new address to "
            f"{key} of all nodes. A standby needs an unused node.id",
        )
