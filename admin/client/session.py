"""A session with a running cluster, made from plain values.

async with open_session(parse_servers(["localhost:9092"]), reporter=CollectedWarnings()) as session:
    cluster_id = await session.cluster_id()
"""

import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING, Any, Final

import attrs

from quorate.admin.client.node_client import API_VERSIONS, CLIENT_ID, RequestOptions, is_member
from quorate.admin.errors import belongs_to_ensemble
from quorate.admin.reporting import Reporter, Warn, ignore
from quorate.admin.timeouts import DEFAULT_TIMEOUT_S
from quorate.metadata.clock import wall_ms
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import ClusterClient, NeedsBroker, NoResponse, open_client
from quorate.metadata.network.connection import ClientSecurity, Plaintext
from quorate.metadata.network.failures import CallFailed
from quorate.metadata.protocol.cluster import DescribeClusterRequest

if TYPE_CHECKING:
    from quorate.metadata.network.security.settings import ClientSettings as SecuritySettings


_LEADERLESS: Final = (
    "knows no active controller, so this result may lack committed changes: after a restart, a controller shows only "
    "its last snapshot. Check `quorate quorum status`."
)


@attrs.frozen(kw_only=True)
class ClientSettings:
    """The settings of a client, as `client_settings` reads them from a file. None: the file does not set it."""

    servers: tuple[Address, ...] | None = None
    timeout_ms: int | None = None
    client_id: str = CLIENT_ID
    security: "SecuritySettings | None" = None

    def login(self, warn: Warn = ignore) -> ClientSecurity:
        """Returns the credentials for connections. Warns of a client certificate that is not valid now.

        Raises:
            TlsConfigError: its certificates are unusable.
        """
        if self.security is None:
            return Plaintext()
        # Imports TLS and SCRAM only where they are used.
        from quorate.metadata.network.security.client_login import ClientLogin

        login = ClientLogin(self.security)
        if login.tls is not None and self.security.tls is not None and self.security.tls.identity is not None:
            warn(fault.why for fault in login.tls.faults(wall_ms() / 1000))
        return login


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


@contextlib.asynccontextmanager
async def open_session(
    servers: Sequence[Address],
    *,
    reporter: Reporter,
    timeout_ms: int = DEFAULT_TIMEOUT_S * 1000,
    client_id: str = CLIENT_ID,
    security: ClientSecurity | None = None,
) -> AsyncIterator[Session]:
    """Opens a session with the cluster of these brokers or controllers. Without `security`, it uses PLAINTEXT.

    Raises:
        Refused: a request in the block was not supported, because the servers are a ZooKeeper ensemble.
    """
    if security is None:
        security = Plaintext()
    async with open_client(servers, client_id=client_id, security=security) as client:
        session = Session(
            servers=tuple(servers),
            timeout_ms=timeout_ms,
            client_id=client_id,
            security=security,
            client=client,
            reporter=reporter,
        )
        try:
            yield session
        except RequestRejected as error:
            if error.code is ErrorCode.unsupported_version:
                await session.refuse_ensemble()
            raise
