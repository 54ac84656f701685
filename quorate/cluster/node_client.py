"""Sends Kafka protocol requests to one node at a given address, over a new connection and without retries.
`cluster_client` is for requests that must find the right node.
"""

import contextlib
from collections.abc import AsyncIterator
from typing import Any, Final

import attrs

from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.own_tags import COMMAND_CLIENT_ID, SOFTWARE_NAME
from quorate.network.addresses import Address
from quorate.network.background import background_tasks
from quorate.network.connection import (
    CallFailed,
    ClientSecurity,
    ConnectFailed,
    Connection,
    Failure,
    FailureKind,
    connect,
)
from quorate.network.sides import Sides
lazy from quorate.metadata.protocol.ensemble import ForwardRequest

CLIENT_ID: Final = COMMAND_CLIENT_ID
PROBE_MS: Final = 3_000
API_VERSIONS: Final = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1")
ACCEPTED_CONNECTION: Final = frozenset(
    {
        FailureKind.RESET,
        FailureKind.NOT_KAFKA,
        FailureKind.AUTHENTICATION_FAILED,
        FailureKind.DISCONNECTED,
        FailureKind.UNSUPPORTED_VERSION,
    }
)
"""Failures of a node that accepted the connection: it runs, but may require TLS or authentication."""


@attrs.frozen(kw_only=True)
class RequestOptions:
    """The settings of a request to a node."""

    timeout_ms: int
    lookup_ms: int = 30_000
    """The wait for DNS, before the timeout begins. A slow lookup must not hide a running node."""
    probe_ms: int = PROBE_MS
    """The longest timeout when several nodes are asked, of which some may be down."""
    client_id: str = CLIENT_ID
    security: ClientSecurity | Sides[ClientSecurity] | None = None
    """The TLS and authentication settings, or None for PLAINTEXT."""


@contextlib.asynccontextmanager
async def connected_node(address: Address, options: RequestOptions) -> AsyncIterator[Connection]:
    """An open connection, for several requests. Errors inside are raised as they are, not in an exception group.

    Raises:
        ConnectFailed: the connection failed.
    """
    connection = await connect(
        address,
        timeout_ms=options.timeout_ms,
        client_id=options.client_id,
        security=options.security,
        lookup_ms=options.lookup_ms,
    )
    async with background_tasks() as nursery:
        nursery.start_soon(connection.run)
        yield connection


async def call_node(address: Address, request: Any, options: RequestOptions) -> Any:
    """One node's response to one request, or a `Failure`."""
    try:
        async with connected_node(address, options) as connection:
            return await connection.call(request, options.timeout_ms)
    except (ConnectFailed, CallFailed) as error:
        return error.failure


def is_zookeeper_server(versions: ApiVersionsResponse) -> bool:
    """Returns whether a node is a running ZooKeeper ensemble member. Only those support the Forward request."""
    return any(api.api_key == ForwardRequest.api_key for api in versions.api_keys)


def failure_text(response: Any) -> str | None:
    """The reason why there is no response; None if there is one."""
    return response.text if isinstance(response, Failure) else None
