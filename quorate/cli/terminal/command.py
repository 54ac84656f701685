"""Provides `@cluster_command`, which adds the connection options to a command, opens a client session from them,
and runs the command in an event loop.

    @app.command("list")
    @cluster_command
    async def list_topics(session: CommandSession, exclude_internal: ... = False) -> None:

To the parser this command has its own options and the common ones; the function gets a `CommandSession` made of the
latter. Commands without a cluster are made by `make_command.offline_command`.
"""

import contextlib
import functools
import os
import pathlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any, Concatenate, Final

import attrs
import trio

from quorate.admin.client.session import Session, open_session
from quorate.admin.timeouts import timeout_ms
from quorate.cli.terminal import command_line, connection, options
from quorate.cli.terminal.make_command import OUTPUT, Common, make_command
from quorate.cli.terminal.output import Printer, warn
from quorate.cli.terminal.target import PROFILE_VARIABLE
from quorate.cluster.access import ClientSettings
from quorate.metadata.command_errors import TimedOut
from quorate.network.cluster_client import NoResponse
from quorate.network.connection import ClientSecurity
from quorate.network.failures import CallFailed

CLUSTER_OPTIONS: Final[tuple[Common, ...]] = (
    ("bootstrap", options.BootstrapOption, None),
    ("profile", options.ProfileOption, None),
    OUTPUT,
    ("timeout", options.TimeoutOption, None),
    ("command_config", options.CommandConfigOption, None),
    ("broker_command_config", options.BrokerConfigOption, None),
    ("controller_command_config", options.ControllerConfigOption, None),
)


@attrs.frozen(kw_only=True)
class CommandSession(Session):
    """The session of a command, with the printer of its result."""

    printer: Printer
    given_timeout_s: float | None = None
    """The value of --timeout. A command that waits without a limit by default gives up after it."""


def cluster_command[**P](
    function: Callable[Concatenate[CommandSession, P], Awaitable[None]],
) -> Callable[..., None]:
    """Turns an async function that sends requests to a cluster into a command.

    A command that has --dry-run counts as destructive, and names its cluster on stderr.
    """

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        async def main() -> None:
            async with command_session(printer, common) as session:
                if command_line.is_destructive():
                    # With --bootstrap, the cluster need not be that of the profile.
                    profile = None if common["bootstrap"] else connection.target_of(common).profile
                    session.client.on_first_contact = functools.partial(
                        connection.name_cluster, profile=profile
                    )
                await function(session, **arguments)  # type: ignore[call-arg]  # the parser passes the parameters of P

        trio.run(main)

    return make_command(function, CLUSTER_OPTIONS, run)


def with_cluster_options(function: Callable[..., None]) -> Callable[..., None]:
    """Makes a command that gets the cluster options instead of a session, because CONFIG supplies their defaults."""

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        # The node's files name its cluster, so this variable applies neither to the command nor to its hints.
        os.environ.pop(PROFILE_VARIABLE, None)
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
    target = connection.target_of(common)
    servers, settings = connection.resolve(target, common["command_config"], warn, defaults)
    settings = connection.with_side_options(settings, common, warn)
    connection.reject_forgotten_profile(common, servers, settings)
    async with open_session(
        servers,
        reporter=printer,
        timeout_ms=timeout_ms(common["timeout"], settings.timeout_ms),
        client_id=settings.client_id,
        security=settings.client_security(printer.warn),
        by_side=settings.side_securities(printer.warn),
    ) as session:
        try:
            yield CommandSession(
                **attrs.asdict(session, recurse=False), printer=printer, given_timeout_s=common["timeout"]
            )
        except NoResponse, CallFailed, TimedOut:
            warn(connection.forgotten_profile_warnings(common))
            raise


def credentials_from(command_config: pathlib.Path | None) -> ClientSecurity:
    """Returns the credentials in a file of client settings, and prints its warnings."""
    return connection.settings_in(command_config, warn).client_security(warn)
