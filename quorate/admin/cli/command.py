"""Provides `@cluster_command`, which adds the connection options to a command, opens a client session from them,
and runs the command in an event loop.

    @app.command("list")
    @cluster_command
    async def list_topics(session: CommandSession, exclude_internal: ... = False) -> None:

To the parser this command has its own options and the common ones; the function gets a `CommandSession` made of the
latter. Commands without a cluster are made by `make_command.offline_command`.
"""

import contextlib
import pathlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Annotated, Any, Concatenate, Final, ParamSpec

import attrs
import trio
import typer

from quorate.admin.cli import options
from quorate.admin.cli.make_command import OUTPUT, Common, make_command
from quorate.admin.cli.output import Printer, warn
from quorate.admin.client.session import Session, open_session
from quorate.admin.errors import WrongUsage, option_value
from quorate.admin.timeouts import timeout_ms
from quorate.library.cluster.access import ClientSettings
from quorate.network.addresses import Address, parse_server, parse_servers
from quorate.network.connection import ClientSecurity

P = ParamSpec("P")

CLUSTER_OPTIONS: Final[tuple[Common, ...]] = (
    ("bootstrap", options.BootstrapOption, None),
    OUTPUT,
    ("timeout", options.TimeoutOption, None),
    ("command_config", options.CommandConfigOption, None),
)

BrokerConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--broker-command-config", metavar="FILE", help="Client settings for the brokers, if they differ."
    ),
]


@attrs.frozen(kw_only=True)
class CommandSession(Session):
    """The session of a command, with the printer of its result."""

    printer: Printer
    given_timeout_s: float | None = None
    """The value of --timeout. A command that waits without a limit by default gives up after it."""


class NoClusterGiven(WrongUsage):
    """Neither an option, the environment nor the file of --command-config names a server."""


def cluster_command(
    function: Callable[Concatenate[CommandSession, P], Awaitable[None]],
) -> Callable[..., None]:
    """Turns an async function that sends requests to a cluster into a command."""

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        async def main() -> None:
            async with command_session(printer, common) as session:
                await function(session, **arguments)  # type: ignore[call-arg]  # the parser passes the parameters of P

        trio.run(main)

    return make_command(function, CLUSTER_OPTIONS, run)


def with_cluster_options(function: Callable[..., None]) -> Callable[..., None]:
    """Makes a command that gets the cluster options instead of a session, because CONFIG supplies their defaults."""

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        function(printer, common, **arguments)

    return make_command(function, CLUSTER_OPTIONS, run, supplied=2)


@contextlib.asynccontextmanager
async def command_session(
    printer: Printer, common: dict[str, Any], defaults: ClientSettings | None = None
) -> AsyncIterator[CommandSession]:
    """Opens a session with the values of `CLUSTER_OPTIONS`. `defaults` supplies missing servers and credentials.

    Raises:
        WrongUsage: no cluster is given, or its address is invalid.
    """
    settings = _client_settings(common["command_config"])
    if defaults is not None:
        security = defaults.security if settings.security is None else settings.security
        settings = attrs.evolve(settings, servers=settings.servers or defaults.servers, security=security)
    async with open_session(
        _servers(common["bootstrap"], settings.servers),
        reporter=printer,
        timeout_ms=timeout_ms(common["timeout"], settings.timeout_ms),
        client_id=settings.client_id,
        security=settings.client_security(printer.warn),
    ) as session:
        yield CommandSession(
            **attrs.asdict(session, recurse=False),
            printer=printer,
            given_timeout_s=common["timeout"],
        )


def credentials_from(command_config: pathlib.Path | None) -> ClientSecurity:
    """Returns the credentials in a file of client settings, and prints its warnings."""
    return _client_settings(command_config).client_security(warn)


def _client_settings(command_config: pathlib.Path | None) -> ClientSettings:
    if command_config is None:
        return ClientSettings()
    # The reader imports all of Kafka's keys, which would slow the start of every command.
    from quorate.library.cluster.client_settings import load_client_settings

    return load_client_settings(command_config, warn)


def _servers(text: str | None, configured: tuple[Address, ...] | None) -> tuple[Address, ...]:
    """Returns the bootstrap servers. The command line takes precedence over the client settings file."""
    if text is None:
        if configured is None:
            raise NoClusterGiven(
                "No cluster given.",
                why=f"neither --bootstrap nor {options.BOOTSTRAP_VARIABLE} is given",
                remedy="add --bootstrap HOST:PORT of a broker or controller; for a local cluster, run `quorate dev`",
            )
        return configured
    with option_value("--bootstrap", remedy="give HOST:PORT of each server, comma-separated"):
        return parse_servers(text) or (parse_server(text),)
