"""`quorate topics list`: prints the name, partition count, id, replication factor and health of each topic."""

from typing import Annotated, Any

import typer

from quorate.admin.client.cluster_values import Selection
from quorate.admin.client.min_isr import UNKNOWN_MIN_ISR
from quorate.admin.client.reader import ClusterReader
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.topic_names import ExcludeInternal, PatternsOption, glob_hints, matches
from quorate.metadata.ids import uuid_to_text
from quorate.procedures.health.topic_health import Condition, TopicHealth
from quorate.procedures.health.topic_scan import scan_health


@cluster_command
async def list_topics(
    session: CommandSession,
    topic: PatternsOption = None,
    exclude_internal: ExcludeInternal = False,
    names_only: Annotated[
        bool, typer.Option("--names-only", help="Print only the names instead of the table.")
    ] = False,
) -> None:
    """Lists all topics, or the given ones.

    REPLICAS is the replication factor. HEALTH counts the partitions that are in the topic's worst condition.
    """
    patterns = parsing.names(topic or ())
    documents: list[dict[str, Any]] = []
    rows: list[tuple[object, ...]] = []
    warnings: set[str] = set()
    names_only = names_only and session.printer.is_text

    def add(health: TopicHealth) -> None:
        if exclude_internal and health.is_internal:
            return
        if health.lacks_min_isr:
            warnings.add(UNKNOWN_MIN_ISR)
        if session.printer.is_text:
            rows.append(_row(health))
        else:
            documents.append(_document(health))

    reader = ClusterReader(session)
    await scan_health(
        reader,
        add,
        lambda name: not patterns or any(matches(text, name) for text in patterns),
        Selection.NONE if names_only else Selection.DEGRADED,
    )
    session.printer.warn(gap.text for gap in reader.gaps)
    if not rows and not documents:
        session.printer.warn(
            f"--topic is read as a regular expression: {hint}" for hint in glob_hints(patterns)
        )
    if names_only:
        session.printer.show({}, *(str(name) for name, *_ in rows))
        return
    session.printer.show(
        {"topics": documents},
        Table(("TOPIC", "PARTITIONS", "ID", "REPLICAS", "HEALTH"), rows),
        f"{plural(len(rows), 'topic')}" if rows else "No visible topics." if reader.gaps else "No topics.",
    )
    session.printer.warn(warnings)


def _state(health: TopicHealth) -> str:
    """Returns the worst condition of the topic's partitions."""
    if health.counts:
        return next(condition for condition in Condition if condition in health.counts)
    return "unknown" if health.lacks_min_isr else "healthy"


def _row(health: TopicHealth) -> tuple[object, ...]:
    state = _state(health)
    text = f"{health.counts[state]:,} {state}" if isinstance(state, Condition) else state
    return health.name, health.partitions, uuid_to_text(health.id), health.replication_factor, text


def _document(health: TopicHealth) -> dict[str, Any]:
    return {
        "name": health.name,
        "id": uuid_to_text(health.id),
        "partitions": health.partitions,
        "internal": health.is_internal,
        "replication_factor": health.replication_factor,
        "health": _state(health),
    }
