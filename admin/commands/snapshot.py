"""`quorate snapshot`: back up the metadata of a cluster, or the tree of an ensemble, and verify such files."""

import pathlib
from collections.abc import Callable
from typing import Annotated, Any

import trio
import typer

from quorate.admin.cli.command import CLUSTER_OPTIONS, open_session
from quorate.admin.cli.errors import Refused
from quorate.admin.cli.first_voters import LostClusterIdOption, check_cluster_id
from quorate.admin.cli.make_command import make_command, offline_command
from quorate.admin.cli.options import command_group
from quorate.admin.cli.output import Printer
from quorate.admin.directories.backup import Backup, replay_backup, write_backup
from quorate.admin.directories.backup_file import check_is_new, read_backup_file
from quorate.admin.directories.image import ImageBuilder, LoadedSnapshot
from quorate.admin.directories.live_log import LiveLog
from quorate.admin.directories.member_log import TreeBuilder, salvaged_tree
from quorate.admin.directories.offline_log import read_consistently
from quorate.admin.directories.salvage import Salvage, cluster_unknown, salvage
from quorate.admin.recovery.member_backup import TreeBackup, replay_tree_backup, write_tree_backup
from quorate.metadata.network.cluster_client import NoResponse
from quorate.metadata.raft.core.voters import VoterHistory
from quorate.metadata.raft.log.history import quorum_records

app = command_group("Back up cluster metadata and verify backups.")

FileArgument = Annotated[pathlib.Path, typer.Argument(metavar="FILE", help="The backup file.")]
_DirectoryOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--directory",
        metavar="DIRECTORY",
        help="Read a node's directory instead, also while it runs. A standalone server has no peers' port.",
    ),
]


def _with_cluster_options(function: Callable[..., None]) -> Callable[..., None]:
    """The function opens a session only if it needs one."""

    def run(printer: Printer, common: dict[str, Any], own: dict[str, Any]) -> None:
        function((printer, common), **own)

    return make_command(function, CLUSTER_OPTIONS, run)


@app.command("save")
@_with_cluster_options
def save(
    given: tuple[Printer, dict[str, Any]],
    path: FileArgument,
    directory: _DirectoryOption = None,
    cluster_id: LostClusterIdOption = None,
) -> None:
    """Backs up a running cluster or ensemble.

    Reads the committed state from the leader as a replica does, writes a new file, reads the file again and compares.
    For an ensemble, --bootstrap names a peers' port. The file contains SCRAM credentials, ACLs and other secrets.
    Restore it with `quorate storage restore`.
    """
    printer, common = given
    check_is_new(path)
    written: Backup | TreeBackup
    with printer.progress("Reading the log"):
        if directory is None:
            try:
                written = trio.run(_save_from_leader, printer, common, path)
            except NoResponse:
                printer.warn(
                    ["for a ZooKeeper ensemble, --bootstrap needs a peers' port, not the client port"]
                )
                raise
        else:
            written = _save_from_directory(printer, directory, cluster_id, path)
    printer.show({"file": str(path), **written.document()}, f"Saved         {path}", *written.lines())


def _save_from_directory(
    printer: Printer, directory: pathlib.Path, cluster_id: str | None, path: pathlib.Path
) -> Backup | TreeBackup:
    def read() -> tuple[Salvage, ImageBuilder | TreeBuilder]:
        found = salvage(directory)
        found.check_complete()
        return found, salvaged_tree(found) if found.is_member else found.built()

    if cluster_id is not None:
        check_cluster_id(cluster_id)
    found, builder = read_consistently(directory, read)
    found.check_cluster(cluster_id)
    if not found.info.log.end.offset:
        raise Refused(
            "This node's log is empty.",
            where=str(directory),
            why="it has fetched nothing, so the backup would have none of the data",
            remedy="name the directory of another node, or the running quorum with --bootstrap",
        )
    printer.warn(found.damage)
    cluster_id = cluster_id or found.info.meta.cluster_id
    if isinstance(builder, TreeBuilder):
        return write_tree_backup(path, cluster_id, builder)
    if not cluster_id:
        raise cluster_unknown(directory)
    voters = found.info.voters.record() if found.info.kraft_version else None
    return write_backup(path, cluster_id, builder.image(), voters)


async def _save_from_leader(
    printer: Printer, common: dict[str, Any], path: pathlib.Path
) -> Backup | TreeBackup:
    builder: ImageBuilder | TreeBuilder = ImageBuilder()
    history = VoterHistory()
    async with open_session(printer, common) as session:
        cluster_id, log = await session.cluster_id() or "", LiveLog(session)
        while (piece := await log.next(wait=False)) is not None:
            if log.is_ensemble and isinstance(builder, ImageBuilder):
                builder = TreeBuilder()
            if isinstance(piece, LoadedSnapshot):
                builder.load_snapshot(piece.id, piece.batches)
                control = [
                    one for batch in piece.batches if batch.is_control for one in quorum_records(batch)
                ]
                history = VoterHistory.of(control)
            else:
                builder.add(piece)
                for offset, record in quorum_records(piece) if piece.is_control else ():
                    history = history.with_record(offset, record)
    if isinstance(builder, TreeBuilder):
        return write_tree_backup(path, cluster_id, builder)
    return write_backup(
        path, cluster_id, builder.image(), history.last.record() if len(history.last) else None
    )


@app.command("verify")
@offline_command
def verify(printer: Printer, path: FileArgument) -> None:
    """Verifies a backup. Exit code 1 if it is damaged."""
    with printer.progress("Reading"):
        file = read_backup_file(path)
        found = replay_tree_backup(path, file)[0] if file.is_of_ensemble else replay_backup(path, file)
    document = {"file": str(path), **found.document()}
    printer.show(document, f"Verified      {path}", *found.lines())
