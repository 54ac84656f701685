"""`quorate quorum move-leader`: makes a voter the leader of the quorum."""

from typing import Annotated

import attrs
import typer

from quorate.admin.client import leader_move
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.command_line import with_target
from quorate.metadata.command_errors import Refused


@cluster_command
async def move_leader(
    session: CommandSession,
    node_id: Annotated[int, typer.Argument(metavar="NODE_ID", min=0, help="The node.id of the new leader.")],
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Run the checks; change nothing.")] = False,
) -> None:
    """Makes a voter the leader of the quorum.

    The leader or that voter must run Quorate. Metadata writes pause for one election. Refuses to run if the voter
    lags or would not keep the leadership. This is one attempt, which nothing stores or repeats. Exit code 1 if
    another voter leads afterwards.
    """
    outcome = await leader_move.move_leader(session, node_id, dry_run=dry_run)
    before, leader_id, epoch = outcome.before, outcome.leader_id, outcome.leader_epoch
    if before.leader_id == node_id:
        lines = [f"Controller {node_id} already leads epoch {epoch}."]
    elif leader_id != node_id:
        lines = []
    elif epoch is None:
        lines = [f"Would move the leadership from controller {before.leader_id} to controller {node_id}."]
    else:
        lines = [
            f"Moved the leadership from controller {before.leader_id} to controller {node_id}, in epoch {epoch}."
        ]
    document = {
        "dry_run": dry_run,
        "target_id": node_id,
        "previous_leader_id": before.leader_id,
        "leader_id": leader_id,
        "leader_epoch": epoch,
    }
    notes = attrs.evolve(before, leader_id=leader_id).notes() if lines and epoch is not None else []
    session.printer.show(document, *lines, *map(with_target, notes))
    if leader_id != node_id:
        raise Refused(
            f"The leadership did not move to controller {node_id}.",
            why=f"controller {leader_id} still leads epoch {epoch}: the request expired before an election began"
            if epoch == before.leader_epoch
            else f"controller {leader_id} won the election, and leads epoch {epoch}",
            remedy="check `quorate quorum status`, and repeat the command if the quorum is healthy",
        )
