"""Defines the options that name the entities of client quotas, which are those of kafka-configs."""

from itertools import product
from typing import Annotated, Final

import attrs
import typer

from quorate.cli.terminal.make_command import OptionGroup
from quorate.metadata.command_errors import WrongUsage

USER: Final = "user"
CLIENT: Final = "client-id"
IP: Final = "ip"

type Parts = tuple[tuple[str, str | None], ...]
"""A quota entity as (type, name) pairs. A name of None means the default entity of that type."""


@attrs.frozen
class EntityOptions(OptionGroup):
    """The options that name entities."""

    user: Annotated[
        list[str] | None, typer.Option("--user", metavar="NAME", help="User name without type: alice.")
    ] = None
    user_defaults: Annotated[bool, typer.Option("--user-defaults", help="The default for all users.")] = False
    client: Annotated[
        list[str] | None,
        typer.Option("--client", metavar="ID", help="Client id. With --user: only for that user's client."),
    ] = None
    client_defaults: Annotated[
        bool, typer.Option("--client-defaults", help="The default for all client ids.")
    ] = False
    ip: Annotated[
        list[str] | None, typer.Option("--ip", metavar="ADDRESS", help="IP address of the clients.")
    ] = None
    ip_defaults: Annotated[bool, typer.Option("--ip-defaults", help="The default for all IP addresses.")] = (
        False
    )


def entities_of(named: EntityOptions) -> list[Parts]:
    """Returns the quota entities that the options name, pairing each user with each client id.

    Names are taken literally, because they may contain commas.
    """
    named_users = _named(named.user, named.user_defaults)
    named_clients = _named(named.client, named.client_defaults)
    named_ips = _named(named.ip, named.ip_defaults)
    if named_ips and (named_users or named_clients):
        raise WrongUsage(
            "Invalid --ip.", why="a quota applies to an IP address, or to a user, a client id, or both"
        )
    groups = (
        [(IP, name) for name in named_ips],
        [(USER, name) for name in named_users],
        [(CLIENT, name) for name in named_clients],
    )
    filled = [group for group in groups if group]
    return list(dict.fromkeys(product(*filled))) if filled else []


def _named(names: list[str] | None, default: bool) -> list[str | None]:
    return [*(names or ()), *([None] if default else ())]
