"""Defines the CLI options and arguments that many commands share, such as `--bootstrap`, `--output` and
`--timeout`, and creates command groups.
"""

import pathlib
from typing import Annotated

import typer

from quorate.admin.timeouts import DEFAULT_TIMEOUT_S
from quorate.cli.terminal.alias_group import AliasGroup
from quorate.cli.terminal.help_text import App
from quorate.cli.terminal.output import OutputFormat
from quorate.cli.terminal.target import BOOTSTRAP_VARIABLE, PROFILE_VARIABLE


def command_group(help: str) -> typer.Typer:
    """Creates the typer app for a group of commands."""
    return App(cls=AliasGroup, no_args_is_help=True, rich_markup_mode=None, add_completion=False, help=help)


def _check_timeout(seconds: float | None) -> float | None:
    if seconds is not None and not 0.1 <= seconds <= 3600:
        raise typer.BadParameter("the timeout must be from 0.1 to 3600 seconds")
    return seconds


# The parser does not read the two variables, because their precedence depends on other options (`target`).
BootstrapOption = Annotated[
    str | None,
    typer.Option(
        "--bootstrap",
        "--bootstrap-server",
        "--bootstrap-controller",
        metavar="HOST:PORT,…",
        help=f"Brokers or controllers to connect to. The other nodes are discovered. Variable: {BOOTSTRAP_VARIABLE}.",
    ),
]
ProfileOption = Annotated[
    str | None,
    typer.Option(
        "--profile",
        metavar="NAME",
        help=f"A cluster saved with `quorate profiles`. Variable: {PROFILE_VARIABLE}.",
    ),
]
OutputOption = Annotated[
    OutputFormat,
    typer.Option(
        "--output",
        "-o",
        metavar="table|json",
        help="Output format. The JSON is documented and stable.",
        show_default=False,
    ),
]
TimeoutOption = Annotated[
    float | None,
    typer.Option(
        "--timeout",
        metavar="SECONDS",
        callback=_check_timeout,
        help=f"Give up after this time, with exit code 3. Default: as in the settings file, or {DEFAULT_TIMEOUT_S}.",
    ),
]
CommandConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--command-config",
        metavar="FILE",
        help="Client settings: a .toml or .properties file.",
    ),
]
BrokerConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--broker-command-config",
        metavar="FILE",
        help="Client settings for the brokers, if --bootstrap names controllers and theirs differ.",
    ),
]
ControllerConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--controller-command-config",
        metavar="FILE",
        help="Client settings for the controllers, if --bootstrap names brokers and theirs differ.",
    ),
]
ConfigArgument = Annotated[
    pathlib.Path,
    # The reader of configurations explains a missing permission, where typer would only point to --help.
    typer.Argument(
        metavar="CONFIG", readable=False, help="The node's configuration: a .toml or .properties file."
    ),
]
PathArgument = Annotated[
    pathlib.Path,
    typer.Argument(metavar="PATH", help="A node's metadata.log.dir, or a .log or .checkpoint file in it."),
]
DirectoryOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--directory",
        "-d",
        metavar="DIRECTORY",
        help="Read a node's metadata.log.dir, or a file in it, instead of a running cluster.",
    ),
]
YesOption = Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")]
ValidateOnly = Annotated[
    bool,
    typer.Option(
        "--validate-only", "--dry-run", help="Have the controller validate the request; change nothing."
    ),
]
AcceptOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept",
        metavar="KEY",
        help="Allow this setting to differ on the new controller. Repeatable.",
    ),
]
