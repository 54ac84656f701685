"""`quorate partitions rebalance`: spreads replicas evenly over the brokers, by their number or their size."""

import enum
from typing import Annotated

import typer

from quorate.admin.client.topic_checks import require_topics
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.move_options import MoveOptions, PlanOnly
from quorate.cli.terminal.move_steps import MoveCommand
from quorate.cli.terminal.options import YesOption
from quorate.cli.terminal.topic_names import TopicsOption, literal_names
from quorate.metadata.path_checks import exists
from quorate.procedures.replicas.goals import Rebalance, RebalanceBySize


class Measure(enum.StrEnum):
    COUNT = "count"
    SIZE = "size"


_ByOption = Annotated[
    Measure, typer.Option("--by", help="Even out the number of replicas, or how full the disks are.")
]


@cluster_command
async def rebalance(
    session: CommandSession,
    *,
    topic: TopicsOption = None,
    by: _ByOption = Measure.COUNT,
    options: MoveOptions,
    dry_run: PlanOnly = False,
    yes: YesOption = False,
) -> None:
    """Spreads replicas evenly. Applies to all topics, or the given ones. Repeat the command to resume."""
    topics = frozenset(await literal_names(session, topic, if_exists=False)) if topic else None
    await rebalance_topics(session, topics, options, by=by, dry_run=dry_run, yes=yes)


async def rebalance_topics(
    session: CommandSession,
    topics: frozenset[str] | None,
    options: MoveOptions,
    *,
    by: Measure = Measure.COUNT,
    dry_run: bool,
    yes: bool,
) -> None:
    command = MoveCommand(
        session=session,
        goal=RebalanceBySize(topics) if by is Measure.SIZE else Rebalance(topics),
        options=options,
        default_file="rebalance-state.json",
        subject={},
    )
    # A topic that was deleted during the move must not keep the throttle from being removed.
    if topics is not None and not exists(command.path):
        await require_topics(session, topics)
    await command.perform("Nothing is left to move.", dry_run=dry_run, yes=yes)
