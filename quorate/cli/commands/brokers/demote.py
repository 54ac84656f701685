"""`quorate brokers demote`: moves partition leadership off brokers, or gives it back."""

import pathlib
from typing import Annotated, Any, Final

import typer

from quorate.admin.client.brokers import avoid_brokers, read_brokers
from quorate.admin.client.guardrails import enforcement_warnings
from quorate.admin.text import parsing
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.move_options import PlanOnly
from quorate.cli.terminal.move_steps import listed_ids, partition_documents
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.records import NO_LEADER
from quorate.procedures.replicas.checks import broker_names, grouped_reasons
from quorate.procedures.replicas.demotion import Demoter, DemotionResult
from quorate.procedures.replicas.demotion_file import DemotionFile
from quorate.procedures.replicas.reading import require_known_brokers

_NOTHING_RESTORED: Final = (
    "this state file had nothing to restore. If the broker was first demoted with another state file, "
    "repeat the undo with that --state-file"
)


@cluster_command
async def demote_brokers(
    session: CommandSession,
    id: Annotated[
        list[str],
        typer.Option("--id", "-i", metavar="ID", help="Broker to demote; comma-separated or repeated."),
    ],
    undo: Annotated[
        bool, typer.Option("--undo", help="Lift the mark, and restore replica order and leaders.")
    ] = False,
    mark: Annotated[
        bool, typer.Option("--mark", help="Also set leads.last, which covers new partitions too.")
    ] = False,
    state_file: Annotated[
        pathlib.Path,
        typer.Option(
            "--state-file", metavar="FILE", help="Saves the original replica order. Use one file per cluster."
        ),
    ] = pathlib.Path("demoted-brokers.json"),
    dry_run: PlanOnly = False,
) -> None:
    """Moves leadership off brokers, without copying data.

    The brokers become the last replica of their partitions. The exit code is 1 if a partition is skipped, for example
    because no other replica can lead it. It is safe to repeat the command.
    """
    brokers = sorted(set(parsing.broker_ids("--id", id)))
    if not brokers:
        raise WrongUsage("Invalid --id.", why="it is empty", remedy="give broker ids, such as 101,102")
    registered = await read_brokers(session)
    await avoid_brokers(session, registered, brokers)
    if not undo:
        await require_known_brokers(session, registered, brokers)
    file = DemotionFile(state_file, await session.cluster_id())
    demoter = Demoter(session=session, file=file, brokers=frozenset(brokers), undo=undo, mark=mark)
    if mark and not undo:
        session.printer.warn(await enforcement_warnings(session))
    if dry_run:
        result = await demoter.preview()
        marks = _marks_text(result, "Would lift" if undo else "Would set")
        session.printer.show(_document(brokers, "planned", result), *marks, *_plan_text(result))
    else:
        result = await demoter.run()
        success = "restored" if undo else "demoted"
        document = _document(brokers, "incomplete" if result.left else success, result)
        marks = _marks_text(result, "Lifted" if undo else "Set")
        session.printer.show(document, *marks, *_result_text(result, state_file))
        if undo and not result.changes and not result.left:
            session.printer.warn([_NOTHING_RESTORED])
    if result.left:
        raise Refused(
            f"The {'undo' if undo else 'demotion'} leaves out {plural(len(result.left), 'partition')}.",
            why=grouped_reasons(result.left),
            remedy="remove the cause and repeat the command: see docs/leaders.md#partitions-that-are-left-out",
        )


def _document(brokers: list[int], state: str, result: DemotionResult) -> dict[str, Any]:
    return {
        "brokers": brokers,
        "state": state,
        "demoted": sorted(result.demoted),
        "changed_marks": sorted(result.changed_marks),
        "partitions": [
            {
                "topic": change.topic,
                "partition": change.partition,
                "previous": [*change.before],
                "replicas": [*change.after],
                "previous_leader": _leader(change.leader_before),
                "leader": _leader(change.leader_after),
            }
            for change in result.changes
        ],
        "left": [
            {"topic": topic, "partition": index, "reason": reason}
            for (topic, index), reason in result.left.items()
        ],
        "superseded": partition_documents(result.superseded),
    }


def _marks_text(result: DemotionResult, verb: str) -> list[str]:
    return [f"{verb} the mark leads.last of broker {broker}." for broker in sorted(result.changed_marks)]


def _plan_text(result: DemotionResult) -> list[str | Table]:
    rows = [
        (
            f"{change.topic}-{change.partition}",
            listed_ids(change.before),
            listed_ids(change.after),
            _leader(change.leader_before),
            _leader(change.leader_after),
        )
        for change in result.changes
    ]
    return [
        Table(("PARTITION", "REPLICAS", "NEW REPLICAS", "LEADER", "NEW LEADER"), rows),
        f"Would change {_counts(result)}. Nothing was changed.",
    ]


def _result_text(result: DemotionResult, state_file: pathlib.Path) -> list[str]:
    lines = [f"Changed {_counts(result)}."]
    if result.demoted:
        lines.append(
            f"Demoted brokers: {broker_names(result.demoted)}. Keep {state_file.absolute()} for --undo."
        )
    elif result.changes:
        lines.append("No broker is demoted any more.")
    return lines


def _counts(result: DemotionResult) -> str:
    elected = sum(change.leader_before != change.leader_after for change in result.changes)
    reordered = sum(change.before != change.after for change in result.changes)
    return f"{plural(elected, 'leader')}, and the replica order of {plural(reordered, 'partition')}"


def _leader(broker: int) -> int | None:
    return None if broker == NO_LEADER else broker
