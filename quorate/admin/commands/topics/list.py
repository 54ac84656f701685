"""`quorate topics list`: prints the name, partition count and id of each topic."""

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.cli.topic_names import ExcludeInternal, PatternsOption, all_topics, glob_hints, matches
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.metadata.ids import uuid_to_text


@cluster_command
async def list_topics(
    session: CommandSession, topic: PatternsOption = None, exclude_internal: ExcludeInternal = False
) -> None:
    """Lists all topics, or the given ones."""
    patterns = parsing.names(topic or ())
    topics = [
        candidate
        for candidate in await all_topics(session)
        if not (exclude_internal and candidate.is_internal)
        and (not patterns or any(matches(text, candidate.name or "") for text in patterns))
    ]
    if not topics:
        session.printer.warn(
            f"--topic is read as a regular expression: {hint}" for hint in glob_hints(patterns)
        )
    documents = [
        {
            "name": topic.name,
            "id": uuid_to_text(topic.topic_id),
            "partitions": len(topic.partitions),
            "internal": topic.is_internal,
        }
        for topic in topics
    ]
    rows = [(document["name"], document["partitions"], document["id"]) for document in documents]
    session.printer.show(
        {"topics": documents},
        Table(("TOPIC", "PARTITIONS", "ID"), rows),
        f"{plural(len(rows), 'topic')}" if rows else "No topics.",
    )
