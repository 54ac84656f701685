"""`quorate quorum describe`: prints the quorum leader's DescribeQuorum response, as kafka-metadata-quorum does."""

from typing import Annotated, Any

import typer

from quorate.admin.client.quorum_health import Replica
from quorate.admin.client.quorum_view import describe_quorum, recovery_id, replicas_of
from quorate.admin.text.table import Table
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.metadata.ids import ZERO_UUID, uuid_to_text
from quorate.network.addresses import Address


@cluster_command
async def describe(
    session: CommandSession,
    replication: Annotated[
        bool, typer.Option("--replication", help="Show each replica's log end offset and lag.")
    ] = False,
    status: Annotated[bool, typer.Option("--status", help="Show the summary (default).")] = False,
) -> None:
    """Describes the quorum as kafka-metadata-quorum does."""
    response, partition = await describe_quorum(session, session.timeout_ms)
    cluster_id = await session.cluster_id()
    addresses = {
        node.node_id: Address(node.listeners[0].host, node.listeners[0].port)
        for node in response.nodes
        if node.listeners
    }
    listeners = {
        node.node_id: [f"{listener.name}://{listener.host}:{listener.port}" for listener in node.listeners]
        for node in response.nodes
    }
    replicas = replicas_of(partition, addresses, {})
    recovered = await recovery_id(session, partition, addresses.get(partition.leader_id))
    document = {
        "cluster_id": cluster_id,
        "recovery_id": None if recovered is None else uuid_to_text(recovered),
        "leader_id": partition.leader_id,
        "leader_epoch": partition.leader_epoch,
        "high_watermark": partition.high_watermark,
        "replicas": [
            {**_without_error(replica), "endpoints": listeners.get(replica.id or 0, [])}
            for replica in replicas
        ],
    }
    if replication:
        session.printer.show(document, _replication_table(replicas))
        return
    session.printer.show(document, *_status_lines(document, replicas, listeners))


def _without_error(replica: Replica) -> dict[str, Any]:
    document = replica.document()
    for key in ("error", "kind", "not_asked", "state", "flush_median_ms"):
        del document[key]
    return document


def _replication_table(replicas: tuple[Replica, ...]) -> Table:
    titles = ("NODE", "DIRECTORY ID", "LOG END", "LAG", "LAST FETCH", "LAST CAUGHT UP", "STATUS")
    rows = [
        (
            replica.id,
            _directory(replica),
            replica.log_end_offset,
            replica.lag,
            _ago(replica.fetched_ms_ago),
            _ago(replica.caught_up_ms_ago),
            "leader" if replica.leads else "follower" if replica.role == "voter" else "observer",
        )
        for replica in replicas
    ]
    return Table(titles, rows)


def _ago(ms: int | None) -> str | None:
    return None if ms is None else f"{ms} ms ago"


def _directory(replica: Replica) -> str:
    return uuid_to_text(replica.directory_id or ZERO_UUID)


def _status_lines(
    document: dict[str, Any], replicas: tuple[Replica, ...], listeners: dict[int, list[str]]
) -> list[str]:
    followers = [replica for replica in replicas if replica.role == "voter" and not replica.leads]
    lags = [replica.lag for replica in followers if replica.lag is not None]
    times = [replica.caught_up_ms_ago for replica in followers if replica.caught_up_ms_ago is not None]
    lines = [
        f"ClusterId:              {document['cluster_id'] or '(unknown)'}",
        *(() if document["recovery_id"] is None else (f"RecoveryId:             {document['recovery_id']}",)),
        f"LeaderId:               {document['leader_id']}",
        f"LeaderEpoch:            {document['leader_epoch']}",
        f"HighWatermark:          {document['high_watermark']}",
        f"MaxFollowerLag:         {max(lags, default=0)}",
        f"MaxFollowerLagTimeMs:   {max(times, default=0)}",
    ]
    for title, role in (("CurrentVoters", "voter"), ("CurrentObservers", "observer")):
        members = [replica for replica in replicas if replica.role == role]
        lines.append(f"{title}:".ljust(24) + ("none" if not members else ""))
        lines += [
            f"  {replica.id} {_directory(replica)} {' '.join(listeners.get(replica.id or 0, []))}".rstrip()
            for replica in members
        ]
    return lines
