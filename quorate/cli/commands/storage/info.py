"""`quorate storage info`: prints a metadata directory's ids, quorum state, voters, log offsets and snapshots, and
whether its node would start.
"""

import os
import pathlib
from typing import Annotated, Any

import typer

from quorate.admin.text.wording import plural
from quorate.cli.commands.storage.start_refusal import is_zoo_cfg, start_refusal
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Printer
from quorate.disks.metadata_logs.backup_file import is_backup
from quorate.disks.metadata_logs.offline_log import describe_any_directory, is_kafka_log
from quorate.metadata.command_errors import Unhealthy, WrongUsage
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.path_checks import is_dir
from quorate.metadata.printable import concatenated
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.layout import META_PROPERTIES, occupants
from quorate.server.config.files import read
from quorate.server.config.node_checks import with_synonyms
from quorate.server.config.providers import available_value
from quorate.server.config.settings import RawSettings, overlay


@offline_command
def storage_info(
    printer: Printer,
    path: Annotated[
        pathlib.Path,
        typer.Argument(
            metavar="CONFIG|DIRECTORY", help="A node's configuration or zoo.cfg, or a metadata directory."
        ),
    ],
    check: Annotated[
        bool, typer.Option("--check", help="Exit with 10 if the node would refuse to start.")
    ] = False,
) -> None:
    """Shows a directory's identity and contents. Also works while the node is running.

    With CONFIG, it also runs the checks of the node's start, except those that need its ports or other nodes.
    Run it as the node's user, and with the node's environment variables. It changes no file.
    """
    raw = None if is_dir(path) or is_backup(path) else read(path)
    directory = path if raw is None else _configured_directory(raw)
    if raw is not None and not (directory and os.path.isdir(directory) and is_kafka_log(directory)):
        _show_node(printer, path, raw, directory and directory.absolute(), check=check)
    elif check:
        raise WrongUsage("--check needs the configuration of a Quorate node.", where=str(path))
    elif directory is not None:  # Quorate does not validate a Kafka configuration.
        info = describe_any_directory(directory, as_for_start=True)
        printer.show(_info_document(directory, info) | {"start": None}, *_info_lines(directory, info))


def _configured_directory(raw: RawSettings) -> pathlib.Path | None:
    """Finds the metadata directory without validating other keys, so that an invalid configuration still shows it."""
    if is_zoo_cfg(raw):
        values = (raw.texts[key].value.strip() for key in ("dataLogDir", "dataDir") if key in raw.texts)
        directory = pathlib.Path(next(filter(None, values), os.devnull))
        return directory if os.path.exists(directory / META_PROPERTIES) else None  # a member formats its own
    raw = overlay(raw, os.environ, ("metadata.log.dir", "log.dirs", "log.dir"))
    text = with_synonyms(raw).texts.get("metadata.log.dir")
    named = None if text is None else available_value(raw, "metadata.log.dir", text.cleaned, os.environ)
    return pathlib.Path(named.strip()) if named and named.strip() else None


def _is_empty(directory: pathlib.Path) -> bool:
    try:
        return not occupants(os.listdir(directory))
    except OSError as error:
        return isinstance(error, FileNotFoundError)


def _show_node(
    printer: Printer, path: pathlib.Path, raw: RawSettings, directory: pathlib.Path | None, *, check: bool
) -> None:
    is_empty = check and directory is not None and _is_empty(directory)
    try:
        info = None if directory is None or is_empty else describe_any_directory(directory, as_for_start=True)
    except ExplainedError as error:
        raise (start_refusal(path, raw, None) or error) from None
    refusal = start_refusal(path, raw, info, is_empty=is_empty)
    start = {"start": {"refused": refusal is not None, "error": refusal and refusal.document()}}
    outcome = ["passes its checks"] if refusal is None else ["WOULD BE REFUSED. ", refusal.text()]
    verdict = concatenated("Start          ", *outcome)
    if directory is not None and info is not None:
        lines = _info_lines(directory, info)
        printer.show(_info_document(directory, info) | start, *lines, verdict)
    elif refusal is None or check:  # the node has no directory yet, or needs none
        printer.show(start, verdict)
    else:
        raise refusal
    if check and refusal is not None:
        raise Unhealthy("The node would refuse to start.", remedy="correct that before you stop the node")


def _info_document(directory: pathlib.Path, info: DirectoryInfo) -> dict[str, Any]:
    election = info.election
    return {
        "directory": str(directory),
        "cluster_id": info.meta.cluster_id,
        "node_id": info.meta.node_id,
        "directory_id": uuid_to_text(info.meta.directory_id),
        "process": info.process,
        "recovery_id": None if info.meta.recovery_id is None else uuid_to_text(info.meta.recovery_id),
        "election": None
        if election is None
        else {
            "epoch": election.epoch,
            "leader_id": election.leader_id,
            "voted": None if election.voted is None else str(election.voted),
        },
        "kraft_version": info.kraft_version,
        "voters": _voters(info),
        "log_start": info.log.start,
        "log_end": info.log.end.offset,
        "last_epoch": info.log.end.epoch,
        "flushed_to": info.log.flushed_to,
        "segments": info.log.segments,
        "batches": info.log.batches,
        "snapshots": [str(snapshot) for snapshot in info.log.snapshots],
        "findings": list(info.log.lines()[1:]),
    }


def _voters(info: DirectoryInfo) -> list[str]:
    return [str(key) for key in info.voters.keys.values()]


def _info_lines(directory: pathlib.Path, info: DirectoryInfo) -> list[str]:
    election = info.election
    election_text = "missing or damaged"
    if election is not None:
        leader = "unknown" if election.leader_id is None else election.leader_id
        election_text = f"epoch {election.epoch}, leader {leader}, vote for {election.voted or 'none'}"
    snapshots = ", ".join(map(str, info.log.snapshots)) or "none"
    return [
        f"Directory      {directory}",
        f"Cluster        {info.meta.cluster_id}",
        f"Node           {info.meta.node_id}, directory id {uuid_to_text(info.meta.directory_id)}",
        *(
            ()
            if info.meta.recovery_id is None
            else (f"Recovery       {uuid_to_text(info.meta.recovery_id)} (docs/recovery.md)",)
        ),
        *(
            ()
            if info.process is None
            else (f"Running        process {info.process}; its log is read up to the last complete batch",)
        ),
        f"Quorum state   {election_text}",
        f"Voters         {', '.join(_voters(info)) or 'unknown'} (kraft.version {info.kraft_version})",
        *(["First start    joins the voters' quorum, or creates one"] if info.meta.may_create_quorum else ()),
        f"Log            {_log_text(info)}",
        f"Snapshots      {snapshots}",
        *(f"At next start  {line}" for line in info.log.lines()[1:]),
    ]


def _log_text(info: DirectoryInfo) -> str:
    log = info.log
    batches = f"{plural(log.batches, 'batch', 'batches')} in {plural(log.segments, 'segment')}"
    return f"offsets {log.start} to {log.end.offset}, last epoch {log.end.epoch}; {batches}"
