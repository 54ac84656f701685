"""Commands that send requests to a cluster: their common options, event loop and client.

    @app.command("list")
    @cluster_command
    async def list_topics(session: CommandSession, exclude_internal: ... = False) -> None:

To the parser this command has its own options and the common ones; the function gets a `CommandSession` made of the
latter. Commands without a cluster are made by `make_command.offline_command`.
"""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Concatenate, Final, ParamSpec

import attrs
import trio

from quorate.admin.cli import options
from quorate.admin.cli.make_command import OUTPUT, Common, make_command
from quorate.admin.cli.output import Printer
from quorate.admin.client.client_settings import load_client_settings
from quorate.admin.client.session import Session
from quorate.admin.errors import WrongUsage, option_value
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.network.addresses import Address, parse_server, parse_servers
from quorate.metadata.network.cluster_client import open_client

P = ParamSpec("P")

CLUSTER_OPTIONS: Final[tuple[Common, ...]] = (
    ("bootstrap", options.BootstrapOption, None),
    OUTPUT,
    ("timeout", options.TimeoutOption, None),
    ("command_config", options.CommandConfigOption, None),
)


@attrs.frozen(kw_only=True)
class CommandSession(Session):
    """The session of a command, with the printer of its result."""

    printer: Printer


def cluster_command(
    function: Callable[Concatenate[CommandSession, P], Awaitable[None]],
) -> Callable[..., None]:
    """Makes a command of an async function that sends requests to a cluster."""

    def run(printer: Printer, common: dict[str, Any], own: dict[str, Any]) -> None:
        async def main() -> None:
            async with open_session(printer, common) as session:
                await function(session, **own)  # type: ignore[call-arg]  # the parser passes the parameters of P

        trio.run(main)

    return make_command(function, CLUSTER_OPTIONS, run)


@contextlib.asynccontextmanager
async def open_session(printer: Printer, common: dict[str, Any]) -> AsyncIterator[CommandSession]:
    """A session from the values of `CLUSTER_OPTIONS`.

    Raises:
        WrongUsage: no cluster is given, or its address is invalid.
    """
    settings = load_client_settings(common["command_config"])
    servers = _servers(common["bootstrap"], settings.servers)
    security = settings.login()
    async with open_client(servers, client_id=settings.client_id, security=security) as client:
        session = CommandSession(
            servers=servers,
            timeout_ms=options.timeout_ms(common["timeout"], settings.timeout_ms),
            client_id=settings.client_id,
            security=security,
            client=client,
            reporter=printer,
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
