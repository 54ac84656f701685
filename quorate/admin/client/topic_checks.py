"""Checks that the topics of a command exist, and stay the same while it asks for a confirmation."""

import contextlib
from collections.abc import AsyncIterator, Collection

from quorate.admin.client.reader import read_topics
from quorate.admin.client.results import check_response
from quorate.admin.client.session import Session
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode


async def require_topics(session: Session, topics: Collection[str]) -> None:
    """Raises `Refused` if one of these topics does not exist or may not be described."""
    for name in sorted({*topics}.difference(await read_topics(session, topics))):
        check_response(f"Could not describe topic {name}.", ErrorCode.unknown_topic_or_partition, None)


@contextlib.asynccontextmanager
async def same_topics(session: Session, names: Collection[str]) -> AsyncIterator[None]:
    """Wraps a confirmation prompt. Raises `Refused` if one of these topics was deleted and created again meanwhile."""
    before = {name: topic.id for name, topic in (await read_topics(session, names)).items()}
    yield
    for name, topic in (await read_topics(session, names)).items():
        if topic.id != before.get(name):
            raise Refused(
                "Nothing was changed.",
                why=f"topic {name} was deleted and created again since it was shown",
                remedy="repeat the command",
            )
