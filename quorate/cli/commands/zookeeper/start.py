"""`quorate zookeeper start`: runs Quorate's ZooKeeper-compatible server, in an ensemble or standalone."""

import os
import pathlib
from collections.abc import Sequence
from functools import partial
from typing import Annotated, Final

import attrs
import structlog
import typer

from quorate.admin.text.wording import plural
from quorate.cli.container.earlier_data import check_member_volumes
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.serving import StopAtEof, serve
from quorate.ensemble.config.assumed_id import write_assumed_id
from quorate.ensemble.config.ignored_security import ignored_security
from quorate.ensemble.config.image_variables import requested_by_images, unused_image_variables
from quorate.ensemble.config.jvm_flags import read_jvm_flags, unused_jvm_flags
from quorate.ensemble.config.member_config import MemberConfig, standalone_config
from quorate.ensemble.config.metrics_variable import METRICS_VARIABLE, further_metrics_address
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.main import Running, run_member
from quorate.metadata.command_errors import WrongUsage
from quorate.network.addresses import Address, parse_listeners
from quorate.server.config.settings import InvalidSettings, SettingProblem
from quorate.server.logs import LogFormat, configure_process_logs
from quorate.zookeeper.sessions import TICK_MS

_LISTEN: Final = "127.0.0.1:2181"

OverridesOption = Annotated[
    list[str] | None,
    typer.Option("-D", metavar="KEY=VALUE", help="Overrides a key of ZOO_CFG. Can be repeated."),
]

_log = structlog.get_logger("zookeeper")


@offline_command
def start(
    printer: Printer,
    zoo_cfg: Annotated[
        pathlib.Path | None,
        typer.Argument(
            metavar="ZOO_CFG", readable=False, help="The member's zoo.cfg. Its dataDir has the file myid."
        ),
    ] = None,
    properties: OverridesOption = None,
    directory: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--directory",
            "-d",
            metavar="DIRECTORY",
            help="Without ZOO_CFG: data directory; created if missing.",
        ),
    ] = None,
    listen: Annotated[
        str | None,
        typer.Option(
            "--listen",
            metavar="HOST:PORT",
            help=f"Without ZOO_CFG: address to listen on; {_LISTEN} by default. Port 0: any free port.",
        ),
    ] = None,
    tick_ms: Annotated[
        int | None,
        typer.Option(
            "--tick-ms",
            metavar="MS",
            min=10,
            max=60_000,
            help=f"Without ZOO_CFG: tickTime; {TICK_MS} by default. Session timeouts are 2 to 20 ticks.",
        ),
    ] = None,
    log_format: Annotated[
        LogFormat, typer.Option("--log-format", help="Format of the log on stderr.")
    ] = LogFormat.CONSOLE,
    stop_at_eof: StopAtEof = False,
) -> None:
    """Runs a member of an ensemble, or a standalone server.

    It speaks ZooKeeper's client protocol, and replicates by Raft. The first start of an ensemble needs every member.
    Every write is flushed to disk before it is acknowledged. Runs until SIGTERM or Ctrl-C. Prints one line when ready.
    """
    if zoo_cfg is None:
        config = _from_flags(directory, listen, tick_ms, properties)
        warnings = _check_environment()
    elif (directory, listen, tick_ms) != (None, None, None):
        raise WrongUsage(
            "--directory, --listen and --tick-ms cannot be combined with ZOO_CFG.",
            remedy="Set dataDir, clientPort and tickTime in the file, or with -D KEY=VALUE.",
        )
    else:
        config, warnings = read_zoo_cfg(zoo_cfg, overrides(properties or ()))
    configure_process_logs(log_format)
    for warning in warnings:
        _log.warning(str(warning))
    _run(printer, _with_metrics_variable(config), stop_at_eof=stop_at_eof)


def _check_environment() -> list[SettingProblem]:
    """Checks the environment of a server that starts without a zoo.cfg, and therefore applies no JVM flag.

    It returns warnings about the ignored settings, and raises InvalidSettings if one of them is about security.
    """
    _, _, flags = read_jvm_flags(None)
    requests = [*flags, *requested_by_images(os.environ)]
    if problems := list(ignored_security(requests, {}, "Start with a zoo.cfg that has it, or remove it")):
        raise InvalidSettings(dict.fromkeys(problems))
    warnings = unused_jvm_flags(os.environ, "The flags of a JVM are read only with a zoo.cfg")
    return warnings + unused_image_variables(os.environ)


def _run(printer: Printer, config: MemberConfig, *, stop_at_eof: bool) -> None:
    check_member_volumes(config.directory, config.data_dir, config.member_id, printer.warn)
    write_assumed_id()
    serve(partial(run_member, config, partial(_print_ready, printer, config)), stop_at_eof=stop_at_eof)


def _with_metrics_variable(config: MemberConfig) -> MemberConfig:
    try:
        address = further_metrics_address(os.environ, config.metrics_address)
    except ValueError as error:
        _log.warning(f"{METRICS_VARIABLE} is ignored", why=str(error))
        return config
    return attrs.evolve(config, further_metrics_address=address)


def _from_flags(
    directory: pathlib.Path | None, listen: str | None, tick_ms: int | None, properties: list[str] | None
) -> MemberConfig:
    if directory is None or properties:
        raise WrongUsage(
            "-D needs ZOO_CFG." if properties else "Missing ZOO_CFG or --directory.",
            remedy="Give the path of a zoo.cfg, or --directory DIRECTORY for a standalone server.",
        )
    try:
        (listener,) = parse_listeners([f"ZOOKEEPER://{_LISTEN if listen is None else listen}"])
    except ValueError as error:
        raise WrongUsage("Invalid --listen.", where=listen, why=str(error)) from None
    return standalone_config(directory, Address(listener.host, listener.port), tick_ms or TICK_MS)


def overrides(properties: Sequence[str]) -> dict[str, str]:
    if not all("=" in pair[1:] for pair in properties):
        raise WrongUsage("Invalid -D.", why="it must be KEY=VALUE")
    return {key: value for key, _, value in (pair.partition("=") for pair in properties)}


def _print_ready(printer: Printer, config: MemberConfig, running: Running) -> None:
    state = running.member.state
    document = {
        "address": str(running.address),
        "zxid": f"{state.last_zxid:#x}",
        "znodes": len(state.tree),
        "replayed": running.replayed,
        "notes": list(running.notes),
    }
    text = f"ZooKeeper listens on {running.address}: {plural(len(state.tree), 'znode')}, {config.directory}"
    printer.line(document, "\n".join([text, *running.notes]))
