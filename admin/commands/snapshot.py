"""`quorate snapshot`: back up the metadata of a running cluster to a file, and verify such files."""

import pathlib
from typing import Annotated

import typer

from quorate.admin.cli.command import Session, cluster_command
from quorate.admin.cli.make_command import offline_command
from quorate.admin.cli.options import command_group
from quorate.admin.cli.output import Printer
from quorate.admin.directories.image import ImageBuilder, LoadedSnapshot
from quorate.admin.directories.live_log import LiveLog
from quorate.admin.directories.restore import read_backup, write_backup
from quorate.metadata.raft.core.voters import VoterHistory
from quorate.metadata.raft.log.history import quorum_records

app = command_group("Back up cluster metadata and verify backups.")

FileArgument = Annotated[pathlib.Path, typer.Argument(metavar="FILE", help="The backup file.")]


@app.command("save")
@cluster_command
async def save(session: Session, path: FileArgument) -> None:
    """Backs up the committed metadata of a running cluster.

    Reads it from the leader as a replica does, writes a new file, reads the file again and compares. The file contains
    SCRAM credentials and other secrets. Restore it with `quorate storage restore`.
    """
    cluster_id = await session.cluster_id() or ""
    builder, history = ImageBuilder(), VoterHistory()
    log = LiveLog(session)
    with session.printer.progress("Reading the log"):
        while (piece := await log.next(wait=False)) is not None:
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
    voters = history.last.record() if len(history.last) else None
    written = write_backup(path, cluster_id, builder.image(), voters)
    document = {"file": str(path), **written.document()}
    session.printer.show(document, f"Saved         {path}", *written.lines())


@app.command("verify")
@offline_command
def verify(printer: Printer, path: FileArgument) -> None:
    """Verifies a backup. Exit code 1 if it is damaged."""
    with printer.progress("Reading"):
        found = read_backup(path)
    document = {"file": str(path), **found.document()}
    printer.show(document, f"Verified      {path}", *found.lines())
