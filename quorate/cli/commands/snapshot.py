"""`quorate snapshot`: saves, rotates and verifies backups of a cluster's metadata or a ZooKeeper ensemble's znodes."""

import pathlib
from collections.abc import Callable
from typing import Annotated, Any, Final

import trio
import typer

from quorate.admin.client.impact import Impact
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CLUSTER_OPTIONS, command_session
from quorate.cli.terminal.connection import NoClusterGiven
from quorate.cli.terminal.impact import DryRunOption, show_dry_run
from quorate.cli.terminal.initial_voter_options import LostClusterIdOption
from quorate.cli.terminal.make_command import make_command, offline_command
from quorate.cli.terminal.options import command_group
from quorate.cli.terminal.output import Printer
from quorate.cluster.live_log import LeaderUnreachable
from quorate.disks.metadata_logs.backup_file import check_is_new, read_backup_file
from quorate.disks.metadata_logs.identity import check_cluster_id
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.printable import concatenated
from quorate.network.cluster_client import DiscoveryDenied, NoResponse
from quorate.procedures.backups.backup import Backup, replay_backup
from quorate.procedures.backups.directory_check import check_directory
from quorate.procedures.backups.rotation import OldBackups, Rotated, Rotation
from quorate.procedures.backups.source import ReadState, read_directory, read_from_leader
from quorate.procedures.backups.tree_backup import TreeBackup, replay_tree_backup

_QUORUM_PORT: Final = "for a ZooKeeper ensemble, --bootstrap needs a quorum port, not the client port"

app = command_group("Back up cluster metadata and verify backups.")

FileArgument = Annotated[pathlib.Path, typer.Argument(metavar="FILE", help="The backup file.")]
_DirectoryOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--directory",
        metavar="DIRECTORY",
        help="Read a node's directory instead, also while it runs. A standalone server has no quorum port.",
    ),
]


def _with_cluster_options(function: Callable[..., None]) -> Callable[..., None]:
    """Makes a command that gets the cluster options, so that it opens a session only if it needs one."""

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        function((printer, common), **arguments)

    return make_command(function, CLUSTER_OPTIONS, run)


@app.command("save")
@_with_cluster_options
def save(
    context: tuple[Printer, dict[str, Any]],
    path: FileArgument,
    directory: _DirectoryOption = None,
    cluster_id: LostClusterIdOption = None,
) -> None:
    """Backs up a running cluster or ensemble.

    Reads the committed state from the leader as a replica does, writes a new file, reads the file again and compares.
    For an ensemble, --bootstrap names a quorum port. The file contains SCRAM credentials, ACLs and other secrets.
    Restore it with `quorate storage restore`.
    """
    printer, common = context
    check_is_new(path)
    if cluster_id is not None:
        if directory is None:
            raise WrongUsage("--cluster-id needs --directory.", why="a running cluster reports its own id")
        check_cluster_id(cluster_id, printer.warn)
    with printer.progress("Reading the log"):
        state = _read_cluster(printer, common) if directory is None else read_directory(directory, cluster_id)
        written = state.write(path)
    printer.warn(_warnings(state))
    printer.show(_document(path, written), f"Saved         {path}", *written.lines())


@app.command("rotate")
@_with_cluster_options
def rotate(
    context: tuple[Printer, dict[str, Any]],
    folder: Annotated[pathlib.Path, typer.Argument(metavar="FOLDER", help="The folder of the backups.")],
    keep: Annotated[int, typer.Option("--keep", metavar="N", min=1, help="How many backups to keep.")],
    name: Annotated[
        str,
        typer.Option(
            "--name", metavar="NAME", help="Prefix of the file names. Use the cluster's Prometheus job name."
        ),
    ] = "quorate",
    directory: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--fallback-directory",
            metavar="DIRECTORY",
            help="A node's directory, to verify, and to read if no leader responds or no server is given.",
        ),
    ] = None,
    dry_run: DryRunOption = False,
) -> None:
    """Adds a backup to a folder, and removes old ones.

    Run it on a schedule. Saves NAME-TIME.backup as `save` does, and writes its time to NAME.prom for Prometheus.
    It removes only backups of the same history that the new one supersedes, and nothing if it fails. Backups of other
    clusters, or from before a restore, do not count toward --keep. See docs/deploy.md.
    """
    printer, common = context
    rotation = Rotation(folder, name, wall_ms())
    if dry_run:
        with printer.progress("Reading the log"):
            history = _read_with_fallback(printer, common, directory).history
        show_dry_run(printer, _rotation_impact(rotation.path, rotation.old_backups(history, keep)))
        return
    with printer.progress("Reading the log"), rotation.storing() as path:
        state = _read_with_fallback(printer, common, directory)
        written = state.write(path)
    printer.warn(_warnings(state))
    rotation.write_metrics(written)  # the backup counts even if the verification is killed
    del state  # the verification needs as much memory again
    cleanup = rotation.remove_old(written, keep)
    with printer.progress("Verifying the node's directory"):
        checked = check_directory(directory)
    printer.warn(checked.warnings)
    rotation.write_metrics(written, is_directory_damaged=checked.has_failed)
    printer.warn(_rotation_warnings(cleanup))
    printer.show(
        {
            **_document(rotation.path, written),
            "removed": [str(path) for path in cleanup.removed],
            "spared": [str(path) for path in (*cleanup.spared, *cleanup.of_other_histories)],
            "other_histories": [str(path) for path in cleanup.of_other_histories],
        },
        f"Saved         {rotation.path}",
        *written.lines(),
        *(f"Removed       {path}" for path in cleanup.removed),
        *(f"Kept          {path}, which belongs to another history" for path in cleanup.of_other_histories),
    )


def _rotation_impact(new: pathlib.Path, old: OldBackups) -> Impact:
    return Impact(
        targets=[
            f"save {new}",
            *(f"remove {path}, if the new backup supersedes it" for path in old.due),
            *(f"keep {path}, which belongs to another history" for path in old.of_other_histories),
        ]
    )


def _rotation_warnings(cleanup: Rotated) -> list[str]:
    warnings = []
    if cleanup.spared:
        warnings.append(
            f"kept {plural(len(cleanup.spared), 'more file')} that the new backup does not supersede, up to "
            f"{cleanup.spared[0]}: with a longer log, over twice its size, "
            "confirmed by a majority while the new backup is not, or unreadable"
        )
    if cleanup.of_other_histories:
        warnings.append(
            f"kept {plural(len(cleanup.of_other_histories), 'backup')} of another cluster, or from before a "
            f"format, restore or recovery of this one, up to {cleanup.of_other_histories[0]}. "
            "Such backups do not count toward --keep, so delete them when nobody needs them"
        )
    return warnings


def _read_leader(printer: Printer, common: dict[str, Any]) -> ReadState:
    async def read() -> ReadState:
        async with command_session(printer, common) as session:
            return await read_from_leader(session)

    return trio.run(read)


def _read_cluster(printer: Printer, common: dict[str, Any]) -> ReadState:
    try:
        return _read_leader(printer, common)
    except DiscoveryDenied, LeaderUnreachable:
        raise
    except NoResponse:
        printer.warn(
            [
                _QUORUM_PORT,
                "without a leader, `quorate snapshot save --directory` still backs up a node's files",
            ]
        )
        raise


def _read_with_fallback(
    printer: Printer, common: dict[str, Any], directory: pathlib.Path | None
) -> ReadState:
    if directory is None:
        return _read_cluster(printer, common)
    try:
        return _read_leader(printer, common)
    except NoClusterGiven:
        may_be_client_port = False  # a standalone server has no quorum port
    except NoResponse as error:
        printer.warn([concatenated(f"reads {directory}, because no leader responds: ", str(error))])
        may_be_client_port = not isinstance(error, DiscoveryDenied | LeaderUnreachable)
    state = read_directory(directory, None)
    if may_be_client_port and state.history.is_of_ensemble:
        printer.warn([_QUORUM_PORT])
    return state


def _warnings(state: ReadState) -> list[str]:
    warnings = list(state.damage)
    if not state.leader_confirmed:
        warnings.append(
            "no majority of the voters has confirmed this backup, so it may lack acknowledged writes"
        )
    if state.may_have_uncommitted:
        warnings.append(
            "a directory does not show what is committed, so the last records of this backup may not be committed"
        )
    return warnings


def _document(path: pathlib.Path, backup: Backup | TreeBackup) -> dict[str, Any]:
    return {
        "file": str(path),
        **backup.document(),
        "leader_confirmed": backup.leader_confirmed,
        "may_have_uncommitted": backup.may_have_uncommitted,
    }


@app.command("verify")
@offline_command
def verify(printer: Printer, path: FileArgument) -> None:
    """Verifies a backup. Exit code 1 if it is damaged."""
    with printer.progress("Reading"):
        file = read_backup_file(path)
        backup = replay_tree_backup(path, file)[0] if file.is_of_ensemble else replay_backup(path, file)
    printer.show(_document(path, backup), f"Verified      {path}", *backup.lines())
