"""Predicts what cancelling reassignments destroys."""

from quorate.admin.client.impact import Impact, partition_names
from quorate.admin.client.session import Session
from quorate.admin.text.wording import node_names
from quorate.network.cluster_client import NeedsBroker
from quorate.procedures.replicas.wait_reading import Ongoing, read_moves


async def cancellation_impact(session: Session, ongoing: Ongoing) -> Impact:
    """Lists the replicas that would be deleted, and warns where no other replica is in sync."""
    targets = []
    for (topic, index), move in sorted(ongoing.items()):
        deletion = f", and delete its new copy on {node_names('broker', move.adding_replicas)}"
        targets.append(f"cancel the move of {topic}-{index}{deletion if move.adding_replicas else ''}")
    try:
        moves = await read_moves(session, ongoing)
    except NeedsBroker:
        moves = {}
    warnings = []
    if unknown := ongoing.keys() - moves.keys():
        warnings.append(f"could not check that an original replica is in sync in {partition_names(unknown)}")
    if unclean := [key for key, move in moves.items() if {*move.isr} <= {*move.adding}]:
        warnings.append(
            f"no original replica is in sync in {partition_names(unclean)}: the controller may refuse to cancel, "
            "or lose messages if unclean leader election is enabled. Start the original brokers first"
        )
    return Impact(targets=targets, warnings=warnings)
