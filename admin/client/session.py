"""A session with a running cluster."""

import contextlib
from typing import Any, Final

import attrs

from quorate.admin.client.node_client import API_VERSIONS, RequestOptions, is_member
from quorate.admin.errors import belongs_to_ensemble
from quorate.admin.reporting import Reporter
from quorate.metadata.errors import RequestRejected
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import ClusterClient, NeedsBroker, NoResponse
from quorate.metadata.network.connection import ClientSecurity
from quorate.metadata.network.failures import CallFailed
from quorate.metadata.protocol.cluster import DescribeClusterRequest

_LEADERLESS: Final = (
    "knows no active controller, so this result may lack committed changes: after a restart, a controller shows only "
    "its last snapshot. Check `quorate quorum status`."
)


@attrs.frozen(kw_only=True)
class Session:
    """The cluster's client, the timeout, and where warnings go."""

    servers: tuple[Address, ...]
    timeout_ms: int
    client_id: str
    security: ClientSecurity
    client: ClusterClient
    reporter: Reporter

    @property
    def request_options(self) -> RequestOptions:
        """The settings of requests to single nodes."""
        return RequestOptions(
            timeout_ms=self.timeout_ms,
            lookup_ms=self.timeout_ms,
            client_id=self.client_id,
            security=self.security,
        )

    async def cluster_id(self) -> str | None:
        return (await self.client.describe(self.timeout_ms)).cluster_id or None

    async def brokers(self) -> tuple[Any, bool]:
        """The DescribeCluster response, and whether it has the fenced brokers: Kafka 3.9 cannot list them."""
        try:
            return await self.read(DescribeClusterRequest(include_fenced_brokers=True)), True
        except NeedsBroker:
            raise
        except RequestRejected:
            return await self.read(DescribeClusterRequest()), False

    async def refuse_ensemble(self) -> None:
        """Raises: Refused: the servers are members of a ZooKeeper ensemble. Silent ones are not refused."""
        with contextlib.suppress(NoResponse, CallFailed, RequestRejected):
            if is_member(await self.client.call_any(API_VERSIONS, self.timeout_ms)):
                raise belongs_to_ensemble("This port", ",".join(map(str, self.servers)))

    async def read(self, request: Any) -> Any:
        """Sends a request to any node, and returns its response. Warns of a node without a leader."""
        response, leaderless = await self.client.read_where_led(request, self.timeout_ms)
        if leaderless:
            self.reporter.warn([f"{leaderless} {_LEADERLESS}"])
        return response

    async def write(self, request: Any) -> Any:
        """Sends a request to the active controller, directly or through a broker, and returns its response."""
        return await self.client.call_controller(request, self.timeout_ms)
