"""`quorate storage info`: prints a metadata directory's ids, quorum state, voters, log offsets and snapshots."""

import os
import pathlib
from typing import Annotated, Any

import typer

from quorate.admin.cli.make_command import offline_command
from quorate.admin.cli.node_files import load_either
from quorate.admin.cli.output import Printer
from quorate.admin.metadata_logs.backup_file import is_backup
from quorate.admin.metadata_logs.offline_log import describe_any_directory, is_kafka_log
from quorate.admin.text.wording import plural
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.ids import uuid_to_text
from quorate.raft.log.directory import DirectoryInfo
from quorate.server.config.files import read


@offline_command
def storage_info(
    printer: Printer,
    path: Annotated[
        pathlib.Path,
        typer.Argument(metavar="CONFIG|DIRECTORY", help="A node's configuration, or a metadata directory."),
    ],
) -> None:
    """Shows a directory's identity and contents. Also works while the node is running."""
    is_data = path.is_dir() or is_backup(path)
    directory = path if is_data else _kafka_directory(path) or load_either(path).metadata_log_dir
    info = describe_any_directory(directory)
    printer.show(_info_document(directory, info), *_info_lines(directory, info))


def _kafka_directory(config: pathlib.Path) -> pathlib.Path | None:
    """Returns the configured metadata directory if Kafka wrote it. Quorate does not validate a Kafka configuration."""
    values = {key: text.cleaned.strip() for key, text in read(config).texts.items()}
    log_dirs = values.get("log.dirs") or values.get("log.dir", "")
    named = values.get("metadata.log.dir") or next(iter(split_list(log_dirs)), "")
    return pathlib.Path(named) if os.path.isdir(named) and is_kafka_log(pathlib.Path(named)) else None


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
        f"Log            {_log_text(info)}",
        f"Snapshots      {snapshots}",
        *(f"At next start  {line}" for line in info.log.lines()[1:]),
    ]


def _log_text(info: DirectoryInfo) -> str:
    log = info.log
    batches = f"{plural(log.batches, 'batch', 'batches')} in {plural(log.segments, 'segment')}"
    return f"offsets {log.start} to {log.end.offset}, last epoch {log.end.epoch}; {batches}"
