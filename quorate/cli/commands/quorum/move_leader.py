"""`quorate quorum move-leader`: makes a voter the leader of the quorum."""

from typing import Annotated, Final

import attrs
import typer

from quorate.admin.client import leader_move
from quorate.admin.client.leader_trial import try_leader
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.command_line import with_target
from quorate.cli.terminal.output import announce
from quorate.metadata.command_errors import Refused

_WAIT_S: Final = 120


@cluster_command
async def move_leader(
    session: CommandSession,
    node_id: Annotated[int, typer.Argument(metavar="NODE_ID", min=0, help="The node.id of the new leader.")],
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Run the checks; change nothing.")] = False,
    wait: Annotated[
        bool,
        typer.Option(
            "--wait",
            help="Retry until the voter leads, and fail unless every unfenced broker reaches it. "
            "Takes up to --timeout, or two minutes.",
        ),
    ] = False,
    ignore_certificates: Annotated[
        bool,
        typer.Option(
            "--ignore-certificates", help="Move it even if brokers would not get through TLS there."
        ),
    ] = False,
) -> None:
    """Makes a voter the leader of the quorum.

    The leader or that voter must run Quorate. Metadata writes pause for one election. Refuses to run if the voter
    lags, would not keep the leadership, or would reject a broker's certificate. Without --wait, this is one attempt,
    which nothing stores. Exit code 1 if another voter leads afterwards.
    """
    if wait and not dry_run:
        outcome = await try_leader(
            session,
            node_id,
            session.given_timeout_s or _WAIT_S,
            announce,
            ignores_certificates=ignore_certificates,
        )
    else:
        outcome = await leader_move.move_leader(
            session, node_id, dry_run=dry_run, ignores_certificates=ignore_certificates
        )
    _report(session, outcome, node_id, dry_run=dry_run, wait=wait)


def _report(
    session: CommandSession, outcome: leader_move.Outcome, node_id: int, *, dry_run: bool, wait: bool
) -> None:
    """Prints the outcome, and raises `Refused` if another voter leads."""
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
    if wait and lines and not dry_run:
        lines.append("Every unfenced broker has reached it.")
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
