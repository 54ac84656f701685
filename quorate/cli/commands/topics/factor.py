"""`quorate topics alter --replication-factor`: adds or removes replicas of each partition."""

from collections.abc import Sequence
from typing import Final
from urllib.parse import quote

from quorate.admin.client.reader import read_partitions
from quorate.admin.client.topic_checks import require_topics
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession
from quorate.cli.terminal.move_options import MoveOptions
from quorate.cli.terminal.move_steps import MoveCommand
from quorate.metadata.path_checks import exists
from quorate.metadata.printable import Lines
from quorate.procedures.replicas.goals import Factor

_LONGEST_NAME: Final = 200
"""How much of a topic's name goes into the state file's name, which could otherwise be too long."""


async def change_factor(
    session: CommandSession,
    topics: Sequence[str],
    factor: int,
    options: MoveOptions,
    *,
    if_exists: bool,
    dry_run: bool,
    yes: bool,
) -> None:
    """Plans, cancels or runs the moves that give these topics a new replication factor."""
    present = {topic for topic, _ in await read_partitions(session, topics)}
    first = quote(min(topics, default=""), safe="")
    command = MoveCommand(
        session=session,
        goal=Factor(frozenset(topics), factor),
        options=options,
        default_file=f"factor-{first[:_LONGEST_NAME]}.json",
        subject={
            "topics": [{"name": topic, "existed": topic in present} for topic in topics],
            "replication_factor": factor,
        },
    )
    # A topic that was deleted during the move must not keep the throttle from being removed.
    if not if_exists and not exists(command.path):
        await require_topics(session, topics)
    replicas = f"has {plural(factor, 'replica')} of each partition"
    results = [f"Topic {topic} {replicas if topic in present else 'does not exist'}." for topic in topics]
    await command.perform(Lines.of(*results), dry_run=dry_run, yes=yes)
