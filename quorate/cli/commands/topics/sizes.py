"""`quorate topics sizes`: lists the topics or partitions that take the most disk space."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Annotated, Final

import typer

from quorate.admin.client.cluster_values import Fact, Gap
from quorate.admin.client.reader import ClusterReader
from quorate.admin.text.table import Table
from quorate.admin.text.wording import byte_size, node_names, plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.procedures.replicas.disk_report import Sizes, data_brokers, read_holders, read_sizes
from quorate.procedures.replicas.largest import Size, Unit

_DEFAULT_LIMIT: Final = 20
_UNLISTED: Final = "it is not listed, so it has stopped or lacks the listener of --bootstrap"


@cluster_command
async def topic_sizes(
    session: CommandSession,
    broker: Annotated[
        int | None, typer.Option("--broker", metavar="ID", min=0, help="Count only this broker's replicas.")
    ] = None,
    by: Annotated[
        Unit, typer.Option("--by", metavar="topic|partition", help="What to sum the replicas by.")
    ] = Unit.TOPIC,
    limit: Annotated[
        int, typer.Option("--limit", metavar="N", min=1, help="How many to list.")
    ] = _DEFAULT_LIMIT,
) -> None:
    """Lists the largest topics or partitions.

    A size is the sum of all replicas, or of those on one broker. It counts local log segments, without indexes and
    tiered storage. If a broker or a log directory cannot be read, the command warns, and its sizes are lower bounds.
    It needs DESCRIBE on the cluster.
    """
    await show_sizes(session, broker=broker, by=by, limit=limit)


async def show_sizes(
    session: CommandSession, *, broker: int | None = None, by: Unit = Unit.TOPIC, limit: int = _DEFAULT_LIMIT
) -> None:
    reader = ClusterReader(session)
    listed = await reader.brokers()
    if broker is not None and broker not in listed.by_id:
        raise Refused(
            f"Broker {broker} is not listed.", remedy="check its id with `quorate brokers describe`"
        )
    ids = listed.by_id.keys() if broker is None else {broker}
    sizes = await read_sizes(session, await data_brokers(session, reader, ids), by)
    doubts = []
    if broker is None and not listed.is_complete:
        sizes.not_read |= dict.fromkeys(await read_holders(reader) - listed.by_id.keys(), _UNLISTED)
        doubts = [
            f"the sizes may lack a broker that is not listed: {gap.text}" for gap in _topic_gaps(reader)
        ]
    reasons = [*_reasons(sizes.not_read)]
    if reasons and not sizes.answered:
        raise Refused("The sizes are unknown.", why="; ".join(reasons), remedy=_remedy(sizes))
    warnings = [f"the sizes lack replicas of {reason}" for reason in reasons] + doubts
    session.printer.warn(warnings)
    largest = sizes.totals.largest(limit)
    document = {
        "broker": broker,
        "by": by.value,
        "count": sizes.totals.count,
        "total_bytes": sizes.totals.bytes,
        "largest": [size._asdict() for size in largest],
        "complete": not warnings,
        "not_read": [{"broker": id, "reason": why} for id, why in sorted(sizes.not_read.items())],
    }
    summary = _summary(sizes, len(largest), is_complete=not warnings)
    if ids and not sizes.answered:
        summary = "Lightweight brokers store no topic data."
    session.printer.show(document, _table(largest, by, sizes.totals.bytes), summary)


def _topic_gaps(reader: ClusterReader) -> list[Gap]:
    return [gap for gap in reader.gaps if gap.fact is Fact.PARTITIONS]


def _reasons(not_read: Mapping[int, str]) -> Iterator[str]:
    brokers: defaultdict[str, list[int]] = defaultdict(list)
    for id, why in sorted(not_read.items()):
        brokers[why].append(id)
    return (f"{node_names('broker', ids)}: {why}" for why, ids in brokers.items())


def _remedy(sizes: Sizes) -> str:
    if ErrorCode.cluster_authorization_failed.name.upper() in sizes.not_read.values():
        return "use a principal with DESCRIBE on the cluster"
    return "run `quorate cluster health`"


def _table(largest: Sequence[Size], unit: Unit, total: int) -> Table:
    has_partitions = unit is Unit.PARTITION
    rows = [
        (
            size.topic,
            *([size.partition] if has_partitions else []),
            byte_size(size.bytes),
            f"{100 * size.bytes / total:.0f} %" if total else None,
            size.replicas,
        )
        for size in largest
    ]
    return Table(("TOPIC", *(["PARTITION"] if has_partitions else []), "SIZE", "SHARE", "REPLICAS"), rows)


def _summary(sizes: Sizes, shown: int, *, is_complete: bool) -> str:
    totals = sizes.totals
    if not totals.count:
        return "No replicas." if is_complete else "No replicas in the log directories that could be read."
    brokers = sizes.answered
    place = node_names("broker", brokers) if len(brokers) == 1 else plural(len(brokers), "broker")
    amount = f"{'' if is_complete else 'at least '}{byte_size(totals.bytes)}"
    more = " Raise --limit to list more." if shown < totals.count else ""
    return f"{plural(totals.count, totals.unit.value)} with {amount} on {place}.{more}"
