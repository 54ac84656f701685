"""Predicts what cancelling reassignments destroys."""

from quorate.admin.client.cluster_values import partition_names
from quorate.admin.client.impact import Impact
from quorate.admin.client.reader import ClusterReader, NoSource
from quorate.admin.client.reassignments import Ongoing
from quorate.admin.client.session import Session
from quorate.admin.text.wording import node_names


async def cancellation_impact(session: Session, ongoing: Ongoing) -> Impact:
    """Lists the replicas that would be deleted, and warns where no other replica is in sync."""
    targets = []
    for (topic, index), move in sorted(ongoing.items()):
        deletion = f", and delete its new copy on {node_names('broker', move.adding_replicas)}"
        targets.append(f"cancel the move of {topic}-{index}{deletion if move.adding_replicas else ''}")
    try:
        moves = await ClusterReader(session).moves(ongoing)
    except NoSource:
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
