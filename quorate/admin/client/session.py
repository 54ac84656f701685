"""Opens the admin client's session with a cluster, which sends requests to any node, to the active controller, or
to several nodes at once.

async with open_session(parse_servers(["localhost:9092"]), reporter=CollectedWarnings()) as session:
    cluster_id = await session.cluster_id()
"""

import contextlib
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Final, Protocol, cast

import attrs
import trio

from quorate.admin.error_translation import belongs_to_ensemble
from quorate.admin.timeouts import DEFAULT_TIMEOUT_S
from quorate.cluster.access import Access
from quorate.cluster.broker_listeners import with_fitting_listeners
from quorate.cluster.node_client import (
    API_VERSIONS,
    CLIENT_ID,
    PROBE_MS,
    RequestOptions,
    call_node,
    is_zookeeper_server,
)
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.cluster import DescribeClusterRequest, DescribeClusterResponse
from quorate.metadata.reporting import Reporter
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.connection import ClientSecurity, Plaintext
from quorate.network.failures import CallFailed, Failure
from quorate.network.sides import Side, Sides

_MAX_CONCURRENT_REQUESTS: Final = 32
"""Each request costs this process a handshake. With more at once, a slow host reports running nodes as timed out."""
_PER_NODE_MS: Final = 10_000
_LEADERLESS: Final = (
    "knows no active controller, so this result may lack committed changes: after a restart, a controller shows only "
    "its last snapshot. Check `quorate quorum status`."
)


class Request[Response](Protocol):
    """A request that declares the class of its response, for type checkers."""

    def response_type(self) -> type[Response]: ...


@attrs.frozen(kw_only=True)
class Session(Access):
    """A client session with a cluster, with the requests that many commands need."""

    async def brokers(self) -> tuple[DescribeClusterResponse, bool]:
        """Returns the DescribeCluster response, and whether it lists fenced brokers, which Kafka 3.9 cannot."""
        try:
            return await self.read(DescribeClusterRequest(include_fenced_brokers=True)), True
        except RequestRejected:
            return await self.read(DescribeClusterRequest()), False

    async def call_each[Response](
        self,
        nodes: Mapping[int, Address],
        request_for: Callable[[int], Request[Response]],
        *,
        per_node_ms: int = _PER_NODE_MS,
    ) -> dict[int, Response | Failure]:
        """Calls these nodes concurrently, without retries. Returns the response or the `Failure` of each."""
        options = attrs.evolve(self.request_options, probe_ms=per_node_ms)
        return await call_nodes({id: (address, request_for(id)) for id, address in nodes.items()}, options)

    async def refuse_ensemble(self) -> None:
        """Raises `Refused` if the servers respond as members of a ZooKeeper ensemble."""
        with contextlib.suppress(NoResponse, CallFailed, RequestRejected):
            if is_zookeeper_server(await self.client.call_any(API_VERSIONS, self.timeout_ms)):
                raise belongs_to_ensemble("This port", ",".join(map(str, self.servers)))

    async def read[Response](self, request: Request[Response]) -> Response:
        """Sends a request to any node, and returns its response. Warns if that node knows no active controller."""
        response, leaderless = await self.client.read_from_node_with_leader(request, self.timeout_ms)
        return cast(Response, await self._finished(response, leaderless))

    async def write[Response](self, request: Request[Response]) -> Response:
        """Sends a request to the active controller, directly or through a broker, and returns its response.

        Reads use this too if they should see the latest changes, because other nodes may lag. That is no guarantee
        through a Kafka broker, which answers reads such as Metadata itself.
        """
        response, leaderless = await self.client.call_controller_or_voter(request, self.timeout_ms)
        return cast(Response, await self._finished(response, leaderless))

    async def _finished(self, response: Any, leaderless: Address | None) -> Any:
        if leaderless:
            self.reporter.warn([f"{leaderless} {_LEADERLESS}"])
        if isinstance(response, DescribeClusterResponse):
            return await with_fitting_listeners(self, response)
        return response


async def call_nodes(
    requests: Mapping[Any, tuple[Address, Any]], request_options: RequestOptions | None = None
) -> dict[Any, Any]:
    """Sends the requests concurrently, and returns each response or failure in the order of the requests."""
    request_options = request_options or RequestOptions(timeout_ms=PROBE_MS)
    request_options = attrs.evolve(
        request_options, timeout_ms=min(request_options.probe_ms, request_options.timeout_ms)
    )
    responses: dict[Any, Any] = dict.fromkeys(requests)
    limiter = trio.CapacityLimiter(_MAX_CONCURRENT_REQUESTS)

    async def call_one(key: Any, address: Address, request: Any) -> None:
        async with limiter:
            responses[key] = await call_node(address, request, request_options)

    async with trio.open_nursery() as nursery:
        for key, (address, request) in requests.items():
            nursery.start_soon(call_one, key, address, request)
    return responses


@contextlib.asynccontextmanager
async def open_session(
    servers: Sequence[Address],
    *,
    reporter: Reporter,
    timeout_ms: int = DEFAULT_TIMEOUT_S * 1000,
    client_id: str = CLIENT_ID,
    security: ClientSecurity | None = None,
    by_side: Mapping[Side, ClientSecurity] | None = None,
) -> AsyncIterator[Session]:
    """Opens a session with the cluster of these brokers or controllers. Without `security`, it uses PLAINTEXT.

    `by_side` has the credentials of the sides that have their own. If it is given, errors name the options for them.

    Raises:
        Refused: a request in the block was not supported, because the servers are a ZooKeeper ensemble.
    """
    if security is None:
        security = Plaintext()
    sides = None if by_side is None else Sides(servers, security, by_side)
    async with open_client(servers, client_id=client_id, security=sides or security) as client:
        session = Session(
            servers=tuple(servers),
            timeout_ms=timeout_ms,
            client_id=client_id,
            security=security,
            sides=sides,
            client=client,
            reporter=reporter,
        )
        try:
            yield session
        except RequestRejected as error:
            if error.code is ErrorCode.unsupported_version:
                await session.refuse_ensemble()
            raise
