"""`quorate storage take-over` and `hand-back`: swap one voter between Apache Kafka and Quorate."""

import contextlib
import pathlib
from collections.abc import AsyncIterator, Iterator
from typing import Annotated, Any, Final

import trio
import typer

from quorate.admin.client.session import Session
from quorate.admin.text.shell import quote
from quorate.cli.terminal.command import command_session, with_cluster_options
from quorate.cli.terminal.node_files import load_controller
from quorate.cli.terminal.options import AcceptOption
from quorate.cli.terminal.output import Printer
from quorate.cluster.access import ClientSettings
from quorate.controller.mixed.findings import image_findings
from quorate.disks.metadata_logs.kraft_log import PARTITION
from quorate.disks.metadata_logs.swap_steps import Swap
from quorate.disks.metadata_logs.voter_swap import (
    StoppedVoter,
    Swapped,
    check_config,
    check_source_ids,
    replaced_kafka_level,
    swap_voter,
)
from quorate.metadata.command_errors import TimedOut, option_value
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.records.features import kafka_levels, parse_metadata_version
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse
from quorate.procedures.mixed_quorum.file_check import Verdict, check_take_over, load_file, refuse_take_over
from quorate.procedures.mixed_quorum.hand_back_check import check_is_voter, check_log, get_admission
from quorate.procedures.mixed_quorum.kafka_files import read_kafka_file
from quorate.procedures.mixed_quorum.take_over_check import directory_findings
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER

_NOT_ADMITTED: Final = (
    "no leader has admitted this Kafka voter, so start it before the other voters. Otherwise a Quorate leader may "
    "begin to fence a broker in steps, which Kafka would not finish"
)

KafkaReleaseOption = Annotated[
    str | None,
    typer.Option(
        "--kafka-release",
        metavar="VERSION",
        help="The Kafka release that will start, such as 4.1. Default: the one that was taken over, or 3.9.",
    ),
]
AcceptUncheckedOption = Annotated[
    bool,
    typer.Option(
        "--accept-unchecked-records",
        help="Proceed even if records that Quorate cannot replay may hide a reason to refuse.",
    ),
]
OfflineOption = Annotated[
    bool, typer.Option("--offline", help="Do not ask the other voters, because they have no leader.")
]
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Only check; change nothing. The controller may still be running.")
]


@with_cluster_options
def take_over_storage(
    printer: Printer,
    common: dict[str, Any],
    directory: Annotated[
        pathlib.Path,
        typer.Argument(metavar="KAFKA_DIR", help="The stopped Kafka controller's metadata.log.dir."),
    ],
    config: Annotated[
        pathlib.Path,
        typer.Option("--config", metavar="CONFIG", help="The Quorate controller's configuration."),
    ],
    kafka_config: Annotated[
        list[pathlib.Path] | None,
        typer.Option(
            "--kafka-config",
            metavar="FILE",
            help="A Kafka controller's configuration, to compare with. Repeatable.",
        ),
    ] = None,
    accept: AcceptOption = None,
    offline: OfflineOption = False,
    dry_run: DryRunOption = False,
) -> None:
    """Takes over from a stopped Kafka controller.

    Copies its log, vote and directory id into the metadata.log.dir of CONFIG, so the other voters see only a restart.
    KAFKA_DIR is retired: its log stays, but Kafka cannot start on it until `storage hand-back`.
    If the command is interrupted, repeat it.

    It first repeats the checks of `quorum check-controller`, with the servers and credentials in CONFIG.
    """
    file = load_file(config, accept or ())
    if isinstance(file, Verdict):
        refuse_take_over(file.findings)
        return
    printer.warn(file.warnings)
    kafka_files = [read_kafka_file(path) for path in kafka_config or ()]
    swap = Swap(TAKE_OVER, _kafka_directory(directory), file.config.metadata_log_dir.absolute())
    check_source_ids(swap, file.config)

    async def check(voter: StoppedVoter) -> None:
        findings = refuse_take_over(image_findings(voter.image, voter.meta.node_id))
        check_config(voter, file.config)
        if not swap.has_partial_copy():  # its space would count as used
            findings += refuse_take_over(directory_findings(swap.source, file.config, file.start, None))
        if offline:
            findings += await check_take_over(None, file, kafka_files, voter.meta.cluster_id)
        else:
            async with _quorum(printer, common, file.client_settings) as session:
                findings += await check_take_over(session, file, kafka_files, voter.meta.cluster_id)
                await check_is_voter(session, voter)
        if offline and not kafka_files:
            printer.warn(
                ["the settings were not compared with Kafka's; with --offline, that needs --kafka-config"]
            )
        printer.warn(map(str, findings))

    result = swap_voter(swap, lambda voter: trio.run(check, voter), dry_run=dry_run)
    _show(printer, swap, result, f"Next, run `quorate controller start {quote(config)}`.", dry_run=dry_run)


@with_cluster_options
def hand_back_storage(
    printer: Printer,
    common: dict[str, Any],
    directory: Annotated[
        pathlib.Path,
        typer.Argument(metavar="QUORATE_DIR", help="The stopped Quorate controller's metadata.log.dir."),
    ],
    into: Annotated[
        pathlib.Path,
        typer.Option(
            "--into",
            metavar="KAFKA_DIR",
            help="Kafka's metadata.log.dir: the retired one, or a new or empty one.",
        ),
    ],
    config: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--config",
            metavar="CONFIG",
            help="The Quorate controller's configuration, for servers and credentials.",
        ),
    ] = None,
    kafka_release: KafkaReleaseOption = None,
    accept_unchecked_records: AcceptUncheckedOption = False,
    offline: OfflineOption = False,
    dry_run: DryRunOption = False,
) -> None:
    """Hands a stopped voter back to Apache Kafka.

    Copies its log, vote and directory id into KAFKA_DIR, so the other voters see only a restart. An old log there moves
    into a hidden folder. QUORATE_DIR is retired until the next `storage take-over`.
    If the command is interrupted, repeat it. Records that Quorate cannot replay are copied too, with a warning.

    In a dynamic quorum, the leader must first admit a Kafka voter. A static quorum is not asked.
    """
    with option_value(
        "--kafka-release", remedy="give a release such as 4.1, or the newest one that Quorate knows"
    ):
        level = None if kafka_release is None else parse_metadata_version(kafka_release)
    swap = Swap(HAND_BACK, directory.absolute(), _kafka_directory(into))

    async def check(voter: StoppedVoter) -> None:
        supported = kafka_levels(level or replaced_kafka_level(swap, voter))
        printer.warn(
            check_log(voter, supported, is_offline=offline, accepts_unchecked=accept_unchecked_records)
        )
        if offline and not voter.is_static:
            printer.warn([_NOT_ADMITTED])
        elif not voter.is_static:
            async with _quorum(printer, common, _client_settings(voter, config)) as session:
                await check_is_voter(session, voter)
                if not dry_run:
                    await get_admission(session, voter, supported)

    result = swap_voter(swap, lambda voter: trio.run(check, voter), dry_run=dry_run)
    next_step = f"Next, start Kafka controller {result.meta.node_id}."
    if not swap.old_logs():
        next_step += f" This directory is new to it, so set metadata.log.dir and log.dirs to {swap.target}."
    _show(printer, swap, result, next_step, dry_run=dry_run)


def _kafka_directory(path: pathlib.Path) -> pathlib.Path:
    path = path.absolute()
    return path.parent if path.name == PARTITION else path


def _client_settings(voter: StoppedVoter, config: pathlib.Path | None) -> ClientSettings:
    """Returns the controller's servers and credentials, or else the voters' addresses from its log."""
    if config is not None:
        node = load_controller(config)
        return ClientSettings(servers=node.bootstrap_servers, security=node.controller_security)
    endpoints = (endpoint for entry in voter.state.voters.voters.values() for endpoint in entry.endpoints[:1])
    return ClientSettings(servers=tuple(Address(endpoint.host, endpoint.port) for endpoint in endpoints))


@contextlib.asynccontextmanager
async def _quorum(
    printer: Printer, common: dict[str, Any], defaults: ClientSettings
) -> AsyncIterator[Session]:
    try:
        async with command_session(printer, common, defaults) as session:
            yield session
    except (NoResponse, TimedOut) as error:
        error.remedy = (
            "check the servers and credentials of --config. If too few other voters are running to elect a leader, "
            "add --offline"
        )
        raise


def _show(printer: Printer, swap: Swap, result: Swapped, next_step: str, *, dry_run: bool) -> None:
    meta, state = result.meta, result.state
    printer.warn(result.warnings)
    document = {
        "source": str(swap.source),
        "directory": str(swap.target),
        "cluster_id": meta.cluster_id,
        "node_id": meta.node_id,
        "directory_id": uuid_to_text(meta.directory_id),
        "end": None if state is None else str(state.end),
        "epoch": None if state is None else state.election.epoch,
        "old_logs": [*map(str, swap.old_logs())],
        "already_finished": result.was_finished,
        "dry_run": dry_run,
    }
    printer.show(document, *_lines(swap, result, next_step, dry_run=dry_run))


def _lines(swap: Swap, result: Swapped, next_step: str, *, dry_run: bool) -> Iterator[str]:
    voter = f"voter {result.meta.node_id} of cluster {result.meta.cluster_id}"
    if result.was_finished:
        yield f"The {swap.command} is finished already: {voter} is in {swap.target}."
        return
    if dry_run:
        yield f"Would move {voter} to {swap.target}, and retire {swap.source}."
        yield "Nothing was changed."
        return
    yield f"Moved {voter} to {swap.target}."
    if result.state is not None:
        yield f"Its log ends at {result.state.end}, and its epoch is {result.state.election.epoch}."
    yield f"{swap.source} is retired. Keep it: no controller can start on it, and the voter can move back into it."
    for folder in swap.old_logs():
        yield f"An old log is in {folder}. You may delete that folder once the voter has caught up."
    yield next_step
