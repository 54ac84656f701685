"""`quorate quorum describe`: the leader's report, in the form of kafka-metadata-quorum."""

from typing import Annotated, Any

import typer

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.client.quorum_health import Replica
from quorate.admin.client.quorum_view import describe_quorum, recovery_id, replicas_of
from quorate.admin.text.table import Table
from quorate.metadata.ids import ZERO_UUID, uuid_to_text
from quorate.metadata.network.addresses import Address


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
        node.node_id: [f"{one.name}://{one.host}:{one.port}" for one in node.listeners]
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
            {**_without_error(one), "endpoints": listeners.get(one.id or 0, [])} for one in replicas
        ],
    }
    if replication:
        session.printer.show(document, _replication_table(replicas))
        return
    session.printer.show(document, *_status_lines(document, replicas, listeners))


def _without_error(one: Replica) -> dict[str, Any]:
    document = one.document()
    for key in ("error", "kind", "not_asked", "state", "flush_median_ms"):
        del document[key]
    return document


def _replication_table(replicas: tuple[Replica, ...]) -> Table:
    titles = ("NODE", "DIRECTORY ID", "LOG END", "LAG", "LAST FETCH", "LAST CAUGHT UP", "STATUS")
    rows = [
        (
            one.id,
            _directory(one),
            one.log_end_offset,
            one.lag,
            _ago(one.fetched_ms_ago),
            _ago(one.caught_up_ms_ago),
            "leader" if one.leads else "follower" if one.role == "voter" else "observer",
        )
        for one in replicas
    ]
    return Table(titles, rows)


def _ago(ms: int | None) -> str | None:
    return None if ms is None else f"{ms} ms ago"


def _directory(one: Replica) -> str:
    return uuid_to_text(one.directory_id or ZERO_UUID)


def _status_lines(
    document: dict[str, Any], replicas: tuple[Replica, ...], listeners: dict[int, list[str]]
) -> list[str]:
    followers = [one for one in replicas if one.role == "voter" and not one.leads]
    lags = [one.lag for one in followers if one.lag is not None]
    times = [one.caught_up_ms_ago for one in followers if one.caught_up_ms_ago is not None]
    lines = [
        f"ClusterId:              {document['cluster_id']}",
        *(() if document["recovery_id"] is None else (f"RecoveryId:             {document['recovery_id']}",)),
        f"LeaderId:               {document['leader_id']}",
        f"LeaderEpoch:            {document['leader_epoch']}",
        f"HighWatermark:          {document['high_watermark']}",
        f"MaxFollowerLag:         {max(lags, default=0)}",
        f"MaxFollowerLagTimeMs:   {max(times, default=0)}",
    ]
    for title, role in (("CurrentVoters", "voter"), ("CurrentObservers", "observer")):
        members = [one for one in replicas if one.role == role]
        lines.append(f"{title}:".ljust(24) + ("none" if not members else ""))
        lines += [
            f"  {one.id} {_directory(one)} {' '.join(listeners.get(one.id or 0, []))}".rstrip()
            for one in members
        ]
    return lines
