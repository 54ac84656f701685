"""Commands that send requests to a cluster: their common options, event loop and client.

    @app.command("list")
    @cluster_command
    async def list_topics(session: Session, exclude_internal: ... = False) -> None:

To the parser this command has its own options and the common ones; the function gets a `Session` made of the
latter. Commands without a cluster are made by `make_command.offline_command`.
"""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Concatenate, Final, ParamSpec

import attrs
import trio

from quorate.admin.cli import options
from quorate.admin.cli.client_settings import load_client_settings
from quorate.admin.cli.errors import WrongUsage, belongs_to_ensemble, option_value
from quorate.admin.cli.make_command import OUTPUT, Common, make_command
from quorate.admin.cli.node_client import API_VERSIONS, RequestOptions, is_member
from quorate.admin.cli.output import Printer
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.network.addresses import Address, parse_server, parse_servers
from quorate.metadata.network.cluster_client import ClusterClient, NeedsBroker, NoResponse, open_client
from quorate.metadata.network.connection import ClientSecurity
from quorate.metadata.network.failures import CallFailed
from quorate.metadata.protocol.cluster import DescribeClusterRequest

P = ParamSpec("P")

CLUSTER_OPTIONS: Final[tuple[Common, ...]] = (
    ("bootstrap", options.BootstrapOption, None),
    OUTPUT,
    ("timeout", options.TimeoutOption, None),
    ("command_config", options.CommandConfigOption, None),
)
_LEADERLESS: Final = (
    "knows no active controller, so this result may lack committed changes: after a restart, a controller shows only "
    "its last snapshot. Check `quorate quorum status`."
)


@attrs.frozen(kw_only=True)
class Session:
    """The cluster's client, the timeout and the printer."""

    servers: tuple[Address, ...]
    timeout_ms: int
    client_id: str
    security: ClientSecurity
    client: ClusterClient
    printer: Printer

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
        self.printer.warn([f"{leaderless} {_LEADERLESS}"] if leaderless else [])
        return response

    async def write(self, request: Any) -> Any:
        """Sends a request to the active controller, directly or through a broker, and returns its response."""
        return await self.client.call_controller(request, self.timeout_ms)


def cluster_command(
    function: Callable[Concatenate[Session, P], Awaitable[None]],
) -> Callable[..., None]:
    """Makes a command of an async function that sends requests to a cluster."""

    def run(printer: Printer, common: dict[str, Any], own: dict[str, Any]) -> None:
        async def main() -> None:
            async with open_session(printer, common) as session:
                await function(session, **own)  # type: ignore[call-arg]  # the parser passes the parameters of P

        trio.run(main)

    return make_command(function, CLUSTER_OPTIONS, run)


@contextlib.asynccontextmanager
async def open_session(printer: Printer, common: dict[str, Any]) -> AsyncIterator[Session]:
    """A session from the values of `CLUSTER_OPTIONS`.

    Raises:
        WrongUsage: no cluster is given, or its address is invalid.
    """
    settings = load_client_settings(common["command_config"])
    servers = _servers(common["bootstrap"], settings.servers)
    security = settings.login()
    async with open_client(servers, client_id=settings.client_id, security=security) as client:
        session = Session(
            servers=servers,
            timeout_ms=options.timeout_ms(common["timeout"], settings.timeout_ms),
            client_id=settings.client_id,
            security=security,
            client=client,
            printer=printer,
        )
        try:
            yield session
        except RequestRejected as error:
            if error.code is ErrorCode.unsupported_version:
                await session.refuse_ensemble()
            raise


def _servers(text: str | None, configured: tuple[Address, ...] | None) -> tuple[Address, ...]:
    """The command line takes precedence over the file."""
    if text is None:
        if configured is None:
            raise WrongUsage(
                "No cluster given.",
                why=f"neither --bootstrap nor {options.BOOTSTRAP_VARIABLE} is given",
                remedy="add --bootstrap HOST:PORT of a broker or controller; for a local cluster, run `quorate dev`",
            )
        return configured
    with option_value("--bootstrap", remedy="give HOST:PORT of each server, comma-separated"):
        return parse_servers(text) or (parse_server(text),)
