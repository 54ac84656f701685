"""`quorate topics list`."""

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.cli.topic_names import ExcludeInternal, PatternsOption, all_topics, globs, matches
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.metadata.ids import uuid_to_text


@cluster_command
async def list_topics(
    session: CommandSession, topic: PatternsOption = None, exclude_internal: ExcludeInternal = False
) -> None:
    """Lists all topics, or the given ones."""
    wanted = parsing.names(topic or ())
    topics = [
        one
        for one in await all_topics(session)
        if not (exclude_internal and one.is_internal)
        and (not wanted or any(matches(text, one.name or "") for text in wanted))
    ]
    if not topics:
        session.printer.warn(f"--topic is read as a regular expression: {hint}" for hint in globs(wanted))
    documents = [
        {
            "name": topic.name,
            "id": uuid_to_text(topic.topic_id),
            "partitions": len(topic.partitions),
            "internal": topic.is_internal,
        }
        for topic in topics
    ]
    rows = [(one["name"], one["partitions"], one["id"]) for one in documents]
    session.printer.show(
        {"topics": documents},
        Table(("TOPIC", "PARTITIONS", "ID"), rows),
        f"{plural(len(rows), 'topic')}" if rows else "No topics.",
    )
