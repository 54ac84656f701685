"""Implements `quorate partitions reassign` (generate, execute, verify, cancel, list) and `elect-leaders`, and adds
`rebalance` and `recover` from their own modules to the group.

Options and files are those of kafka-reassign-partitions and kafka-leader-election. Reassignments are read from the
active controller, since a node that lags would report one as complete that has only begun.
"""

import contextlib
import enum
import json
import pathlib
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence, Set
from functools import partial
from itertools import chain
from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.client import elections, impact_reading
from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.guardrails import require_replication_floor
from quorate.admin.client.impact import Impact
from quorate.admin.client.reader import ClusterReader, NoSource
from quorate.admin.client.reassignments import read_reassignments
from quorate.admin.client.results import ItemError, check_items, error_document
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.client.topic_checks import require_topics
from quorate.admin.text import parsing
from quorate.admin.text.partition_files import (
    Assignments,
    PlanFile,
    TopicPartition,
    assignments_document,
    read_partitions_file,
    read_plan,
    read_topics,
)
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.partitions.longest_log import elect_longest_logs
from quorate.cli.commands.partitions.rebalance import rebalance
from quorate.cli.commands.partitions.recover import recover
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.command_line import related
from quorate.cli.terminal.impact import DryRunOption, show_dry_run, show_impact
from quorate.cli.terminal.move_fills import review_file_plan
from quorate.cli.terminal.move_options import ThrottleOption
from quorate.cli.terminal.options import YesOption, command_group
from quorate.cli.terminal.output import announce
from quorate.metadata.command_errors import Refused, Unhealthy, WrongUsage
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.printable import concatenated
from quorate.network.cluster_client import NoResponse
from quorate.procedures.replicas import requests
from quorate.procedures.replicas.cancellation import cancellation_impact
from quorate.procedures.replicas.checks import grouped_reasons, lag_warnings, partition_names
from quorate.procedures.replicas.leftover_throttles import (
    LeftoverThrottle,
    read_leftover_throttles,
    remove_leftover_throttles,
    set_throttle,
)
from quorate.procedures.replicas.log_dirs import check_directories
from quorate.procedures.replicas.permissions import read_permission_warnings
from quorate.procedures.replicas.plan import plan_onto
from quorate.procedures.replicas.racks import require_racks
from quorate.procedures.replicas.reading import (
    Reading,
    read_cluster,
    read_outage_warnings,
    read_replicas,
    require_applied_configs,
    shrinking_topics,
    with_min_isr,
)
from quorate.procedures.replicas.rejections import predict_rejections
from quorate.procedures.replicas.unlisted import BrokerStatus
from quorate.procedures.replicas.view import Move
from quorate.procedures.replicas.wait_reading import explain_reassignments
from quorate.procedures.replicas.waits import Wait

app = command_group("Reassign partitions and elect leaders.")
reassign = command_group("Reassigns partitions to other brokers.")
app.add_typer(reassign, name="reassign")
app.command("rebalance")(rebalance)
app.command("recover")(recover)

ReassignmentFile = Annotated[
    pathlib.Path,
    typer.Option(
        "--reassignment-json-file",
        metavar="FILE",
        help="JSON file with the partitions and their new replicas.",
    ),
]
AdditionalOption = Annotated[
    bool, typer.Option("--additional", help="Start even if other reassignments are in progress.")
]


class ElectionType(enum.StrEnum):
    """The choices of --election-type."""

    PREFERRED = "preferred"
    UNCLEAN = "unclean"


_Outcomes = Mapping[TopicPartition, tuple[ErrorCode, str | None]]

_MAX_NAMES: Final = 20
"""The maximum number of partitions that one warning names."""
_NUMBERS: Final = {ElectionType.PREFERRED: elections.PREFERRED, ElectionType.UNCLEAN: elections.UNCLEAN}


@reassign.command("generate")
@cluster_command
async def generate(
    session: CommandSession,
    topics_to_move_json_file: Annotated[
        pathlib.Path,
        typer.Option(
            "--topics-to-move-json-file", metavar="FILE", help="JSON file with the topics to reassign."
        ),
    ],
    broker_list: Annotated[
        str, typer.Option("--broker-list", metavar="ID,ID", help="Ids of the brokers to assign them to.")
    ],
    disable_rack_aware: Annotated[
        bool, typer.Option("--disable-rack-aware", help="Ignore the brokers' racks.")
    ] = False,
) -> None:
    """Proposes an assignment, and shows the current one. Changes nothing."""
    brokers = parsing.broker_ids("--broker-list", [broker_list])
    if not brokers:
        raise WrongUsage(
            "Invalid --broker-list.", why="it is empty", remedy="give broker ids, such as 101,102"
        )
    topics = set(read_topics(topics_to_move_json_file))
    await require_topics(session, topics)
    reading = await read_cluster(session, may_miss_moves=True, expected_brokers=brokers)
    session.printer.warn(reading.doubts)
    topic_partitions = [(topic, index) for topic, index in reading.view.assignments if topic in topics]
    moving = sorted(reading.replicas.ongoing.keys() & topic_partitions)
    if moving:
        session.printer.warn(
            [f"the proposal starts from the targets of the moves in progress: {partition_names(moving)}"]
        )
    if not disable_rack_aware:
        require_racks(reading.view, brokers)
    moves = plan_onto(reading.view, topics, brokers, rack_aware=not disable_rack_aware)
    session.printer.warn(await review_file_plan(session, moves))
    current = {
        topic_partition: reading.replicas.origin(topic_partition) for topic_partition in topic_partitions
    }
    proposed = {
        topic_partition: reading.replicas.target(topic_partition) for topic_partition in topic_partitions
    }
    proposed |= {move.topic_partition: move.after for move in moves}
    current_document, proposed_document = assignments_document(current), assignments_document(proposed)
    session.printer.show(
        {"current": current_document, "proposed": proposed_document},
        "Current partition replica assignment",
        json.dumps(current_document, separators=(",", ":")),
        "\nProposed partition reassignment configuration",
        json.dumps(proposed_document, separators=(",", ":")),
    )


@reassign.command("execute")
@cluster_command
async def execute(
    session: CommandSession,
    reassignment_json_file: ReassignmentFile,
    throttle: ThrottleOption = None,
    additional: AdditionalOption = False,
    disallow_replication_factor_change: Annotated[
        bool,
        typer.Option(
            "--disallow-replication-factor-change", help="Do not allow a change of the replication factor."
        ),
    ] = False,
    allow_rejected_configs: Annotated[
        bool,
        typer.Option(
            "--allow-rejected-configs",
            help="Move replicas even to a broker that has rejected its dynamic configs.",
        ),
    ] = False,
    dry_run: DryRunOption = False,
) -> None:
    """Starts a reassignment. Prints the current assignment, for a rollback.

    A throttle stays until `verify --remove-throttles` removes it. To change it, execute the file again with
    --additional.
    """
    plan = read_plan(reassignment_json_file)
    requested = plan.assignments
    topics = {topic for topic, _ in requested}
    await require_topics(session, topics)
    await _require_directories(session, plan, reassignment_json_file)
    reading = await read_cluster(session, topics, expected_brokers=chain.from_iterable(requested.values()))
    partitions, ongoing = reading.replicas.partitions, reading.replicas.ongoing
    if ongoing and not additional:
        raise Refused(
            "Nothing was changed.",
            why=f"{plural(len(ongoing), 'partition is', 'partitions are')} already being reassigned",
            remedy="wait for `quorate partitions reassign list` to be empty, or add --additional",
        )
    current = {
        topic_partition: reading.replicas.origin(topic_partition)
        for topic_partition in requested
        if topic_partition in partitions
    }
    receivers = {
        id
        for topic_partition in current
        for id in requested[topic_partition]
        if id not in current[topic_partition]
    }
    await require_applied_configs(session, receivers, only_warns=allow_rejected_configs)
    may_resize = not disallow_replication_factor_change
    await _start(session, reading, requested, current, throttle, may_resize=may_resize, dry_run=dry_run)


async def _start(
    session: CommandSession,
    reading: Reading,
    requested: Assignments,
    current: Assignments,
    throttle: int | None,
    *,
    may_resize: bool,
    dry_run: bool,
) -> None:
    """Validates the whole plan and then starts it, because the controller would start the valid part of an invalid
    one.
    """
    if rejections := predict_rejections(reading, requested, may_resize=may_resize):
        if not dry_run:
            skipped = (ErrorCode.operation_not_attempted, "another partition of the plan is invalid")
            _show_started(
                session,
                current,
                {topic_partition: rejections.get(topic_partition, skipped) for topic_partition in requested},
            )
        check_items("accepted", _failed(rejections), len(requested), "correct the plan. Nothing was changed")
    moves = _moves(reading, requested)
    await require_replication_floor(
        session,
        (
            (
                move.topic,
                len(move.after),
                min(len(move.before), len(reading.view.assignments[move.topic_partition])),
            )
            for move in moves
        ),
    )
    warnings = await _move_warnings(session, reading, requested)
    warnings += await read_permission_warnings(session, moves, is_throttled=throttle is not None)
    warnings += await review_file_plan(session, moves)
    if dry_run:
        targets = [
            f"move {move.topic}-{move.partition} from {_ids(move.before)} to {_ids(move.after)}"
            for move in moves
            if move.before != move.after or move.topic_partition in reading.replicas.ongoing
        ]
        show_dry_run(session.printer, Impact(targets=targets, warnings=warnings))
        return
    session.printer.warn(warnings)
    if throttle is not None and await set_throttle(session, reading, moves, throttle):
        announce("Set the throttle. `partitions reassign verify --remove-throttles` removes it.")
    outcomes = await _alter(session, requested, may_resize=may_resize)
    _show_started(session, current, outcomes)
    check_items("moved", _failed(outcomes), len(requested))


async def _require_directories(session: CommandSession, plan: PlanFile, path: pathlib.Path) -> None:
    directories = await check_directories(session, plan)
    if directories.conflicts:
        raise WrongUsage(
            "The plan moves replicas between log directories.",
            where=str(path),
            why=grouped_reasons(directories.conflicts),
            remedy='use kafka-reassign-partitions for that, or set these log_dirs to "any"',
        )
    session.printer.warn(directories.warnings)


def _show_started(session: CommandSession, previous: Assignments, outcomes: _Outcomes) -> None:
    rollback = assignments_document(previous)
    session.printer.show(
        {"previous": rollback, "partitions": _documents(outcomes)},
        "Current partition replica assignment (save it for a rollback)",
        json.dumps(rollback, separators=(",", ":")),
        f"\nStarted reassignment of {plural(len(outcomes) - len(_failed(outcomes)), 'partition')}.",
    )


def _moves(reading: Reading, requested: Assignments) -> list[Move]:
    return [
        Move(topic=topic, partition=index, before=reading.replicas.origin((topic, index)), after=replicas)
        for (topic, index), replicas in sorted(requested.items())
        if (topic, index) in reading.view.assignments
    ]


async def _move_warnings(session: CommandSession, reading: Reading, moving: Assignments) -> list[str]:
    warnings: list[str] = []
    moves = _moves(reading, moving)
    warnings.extend(offline_replica_warnings(moving, reading.replicas.partitions))
    warnings.extend(dropped_replica_warnings(moving, {move.topic_partition: move.before for move in moves}))
    receivers = {id for move in moves for id in move.receivers}
    warnings.extend(lag_warnings(reading.view, moves))
    warnings.extend(await read_outage_warnings(session, reading, moves))
    warnings.extend(
        f"broker {id} is fenced: its new replicas wait until it runs"
        for id in sorted(reading.view.fenced & receivers)
        if reading.unlisted.get(id) is not BrokerStatus.RUNNING
    )
    try:
        view = await with_min_isr(session, reading, shrinking_topics(moves))
    except (Refused, NoResponse) as error:
        warnings.append(concatenated("min.insync.replicas was not checked: ", str(error)))
        return warnings
    below_min_isr = [
        move.topic_partition for move in moves if len(move.after) < view.min_isr.get(move.topic, 1)
    ]
    if below_min_isr:
        warnings.append(f"{partition_names(below_min_isr)} will have fewer replicas than min.insync.replicas")
    return warnings


@reassign.command("verify")
@cluster_command
async def verify(
    session: CommandSession,
    reassignment_json_file: ReassignmentFile,
    remove_throttles: Annotated[
        bool,
        typer.Option(
            "--remove-throttles/--preserve-throttles",
            help="Once no partition is moving, remove the throttles of these topics and of all brokers.",
        ),
    ] = False,
) -> None:
    """Reports the progress of a reassignment. Exit code 10 until it is complete."""
    plan = read_plan(reassignment_json_file)
    requested = plan.assignments
    topics = {topic for topic, _ in requested}
    read = await read_replicas(session, topics)
    ongoing = read.ongoing
    current = {topic_partition: partition.replicas for topic_partition, partition in read.partitions.items()}
    misplaced = (await check_directories(session, plan)).conflicts
    session.printer.warn(grouped_reasons(misplaced).splitlines())
    documents, rows = [], []
    for (topic, partition), replicas in sorted(requested.items()):
        actual = current.get((topic, partition))
        if (topic, partition) in ongoing:
            state = "in progress"
        elif actual is not None and (topic, partition) in misplaced:
            state = "different"
        else:
            state = "absent" if actual is None else "complete" if actual == replicas else "different"
        documents.append({
            "topic": topic,
            "partition": partition,
            "state": state,
            "replicas": None if actual is None else list(actual),
        })  # fmt: skip
        rows.append((f"{topic}-{partition}", state, None if actual is None else _ids(actual)))
    throttles = await _throttles(session, topics)
    removed = await remove_leftover_throttles(session, throttles) if remove_throttles and not ongoing else []
    session.printer.show(
        {
            "partitions": documents,
            "throttles": [_throttle_document(throttle, removed) for throttle in throttles],
        },
        Table(("PARTITION", "STATE", "REPLICAS"), rows),
        *(f"Removed {throttle.key} of {throttle.owner}." for throttle in removed),
    )
    if ongoing.keys().isdisjoint(requested):
        session.printer.warn(
            _throttle_warnings(
                [throttle for throttle in throttles if throttle not in removed], reassignment_json_file
            )
        )
    incomplete = sum(document["state"] != "complete" for document in documents)
    if incomplete:
        raise Unhealthy(f"{incomplete} of {len(requested)} partitions are not reassigned yet.")


async def _throttles(session: CommandSession, topics: Collection[str]) -> list[LeftoverThrottle]:
    """Returns the remaining throttles. If the principal may not read them, it only warns, so the command still
    works.
    """
    try:
        return await read_leftover_throttles(session, topics)
    except (Refused, RequestRejected, NoResponse) as error:
        session.printer.warn([concatenated("could not read the throttles: ", str(error))])
        return []


def _throttle_document(throttle: LeftoverThrottle, removed: Collection[LeftoverThrottle]) -> dict[str, Any]:
    return {
        "type": throttle.kind.name.lower(),
        "name": throttle.name,
        "key": throttle.key,
        "removed": throttle in removed,
    }


def _throttle_warnings(remaining: Sequence[LeftoverThrottle], plan: pathlib.Path | None) -> list[str]:
    owners = [*dict.fromkeys(throttle.owner for throttle in remaining if throttle.name)]
    warnings = [
        f"all brokers keep a default rate: `quorate configs alter --broker-defaults --delete-config {throttle.key}`"
        for throttle in remaining
        if not throttle.name
    ]
    if owners and plan:
        command = related(
            "partitions", "reassign", "verify", "--reassignment-json-file", plan, "--remove-throttles"
        )
        warnings.append(
            f"a throttle remains on {_shortened(owners)}. Once no partition is moving, `{command}` removes it"
        )
    elif owners:
        warnings.append(
            f"a throttle remains on {_shortened(owners)}. If a drain, a rebalance or `topics alter` set it, "
            "repeat that command with --cancel. Otherwise delete its configs once no partition is moving "
            "(docs/moving-replicas.md#the-throttle)"
        )
    return warnings


@reassign.command("cancel")
@cluster_command
async def cancel(
    session: CommandSession,
    reassignment_json_file: Annotated[
        pathlib.Path | None,
        typer.Option("--reassignment-json-file", metavar="FILE", help="JSON file with the partitions."),
    ] = None,
    topic: Annotated[
        list[str] | None,
        typer.Option("--topic", metavar="NAME", help="Cancel the reassignments of these topics."),
    ] = None,
    all_moves: Annotated[bool, typer.Option("--all", help="Cancel all reassignments.")] = False,
    dry_run: DryRunOption = False,
) -> None:
    """Cancels reassignments and restores the original replicas.

    If the file has a partition that does not exist, it cancels the others, and exits with 1.
    """
    topics = {*parsing.names(topic or [])}
    if [reassignment_json_file is not None, bool(topics), all_moves].count(True) != 1:
        raise WrongUsage(
            "Name the reassignments to cancel.",
            remedy="give exactly one of --topic, --all and --reassignment-json-file",
        )
    planned = read_plan(reassignment_json_file).assignments if reassignment_json_file else {}
    ongoing = await read_reassignments(session)
    moving = {key: move for key, move in ongoing.items() if all_moves or key in planned or key[0] in topics}
    if idle := topics - {name for name, _ in moving}:
        with contextlib.suppress(NoSource):
            await require_topics(session, idle)
    idle_partitions = planned.keys() - moving.keys()

    async def read_impact() -> Impact:
        impact = await cancellation_impact(session, moving)
        unknown = await _unknown_partitions(session, idle_partitions) if dry_run else {}
        return attrs.evolve(impact, missing=_failed(unknown))

    await show_impact(session, read_impact, dry_run=dry_run)
    if dry_run:
        return
    outcomes: dict[TopicPartition, tuple[ErrorCode, str | None]] = {}
    for keys in in_parts(sorted(moving)):
        outcomes |= await _alter(session, dict.fromkeys(keys))
    stopped = plural(len(moving) - len(_failed(outcomes)), "reassignment")
    outcomes |= await _unknown_partitions(session, idle_partitions)
    session.printer.show({"partitions": _documents(outcomes)}, f"Cancelled {stopped}.")
    throttles = await _throttles(session, topics.union(name for name, _ in (*planned, *moving)))
    session.printer.warn(_throttle_warnings(throttles, reassignment_json_file))
    check_items("cancelled", _failed(outcomes), len(outcomes))


async def _unknown_partitions(session: CommandSession, keys: Set[TopicPartition]) -> _Outcomes:
    """Returns an error for each partition that does not exist. If it cannot read the topics, it only warns."""
    if not keys:
        return {}
    try:
        existing = await ClusterReader(session).partitions({topic for topic, _ in keys})
    except (Refused, RequestRejected, NoResponse) as error:
        session.printer.warn([concatenated("could not check that the partitions exist: ", str(error))])
        return {}
    return dict.fromkeys(keys - existing.keys(), (ErrorCode.unknown_topic_or_partition, None))


@reassign.command("list")
@cluster_command
async def list_reassignments(session: CommandSession) -> None:
    """Lists reassignments in progress, and what each waits for."""
    ongoing = await read_reassignments(session)
    try:
        waits = await explain_reassignments(session, ongoing) if ongoing else {}
    except ExplainedError as error:
        session.printer.warn([f"could not read what the moves wait for: {' '.join(str(error).split())}"])
        waits = {}
    documents, rows = [], []
    for (topic, partition), move in sorted(ongoing.items()):
        wait = waits.get((topic, partition), Wait(text="unknown"))
        brokers = {
            "replicas": [*move.replicas],
            "adding": [*move.adding_replicas],
            "removing": [*move.removing_replicas],
        }
        documents.append({
            "topic": topic, "partition": partition, **brokers,
            "waits_for": wait.text, "stuck": wait.is_stuck, "bytes_left": wait.bytes_left, "throttle": wait.throttle,
        })  # fmt: skip
        rows.append((f"{topic}-{partition}", *map(_ids, brokers.values()), wait.text))
    summary = plural(len(rows), "partition") if rows else "No reassignments in progress."
    if stuck := sum(wait.is_stuck for wait in waits.values()):
        summary += f", {stuck:,} stuck. For the remedy, run `{related('cluster', 'health')}`."
    session.printer.show(
        {"partitions": documents},
        Table(("PARTITION", "REPLICAS", "ADDING", "REMOVING", "WAITS FOR"), rows),
        summary,
    )


ElectionTypeOption = Annotated[
    ElectionType,
    typer.Option("--election-type", metavar="preferred|unclean", help="Unclean elections may lose messages."),
]


@app.command("elect-leaders")
@cluster_command
async def elect_leaders(
    session: CommandSession,
    election_type: ElectionTypeOption,
    all_topic_partitions: Annotated[
        bool, typer.Option("--all-topic-partitions", help="Elect leaders for all partitions that need it.")
    ] = False,
    topic: Annotated[
        str | None, typer.Option("--topic", metavar="NAME", help="Topic; requires --partition.")
    ] = None,
    partition: Annotated[
        int | None, typer.Option("--partition", metavar="N", min=0, help="Partition; requires --topic.")
    ] = None,
    path_to_json_file: Annotated[
        pathlib.Path | None,
        typer.Option("--path-to-json-file", metavar="FILE", help="JSON file with the partitions."),
    ] = None,
    longest_log: Annotated[
        bool,
        typer.Option(
            "--longest-log",
            help="In an unclean election, compare the replicas, ask for confirmation, and elect the longest log. Where "
            "a deposed leader's log may be the longest, the latest leader epoch wins.",
        ),
    ] = False,
    allow_uncertain: Annotated[
        bool,
        typer.Option(
            "--allow-uncertain",
            help="Elect the longest log even if another replica may be better: it does not respond, is offline, "
            "or may be newer.",
        ),
    ] = False,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
) -> None:
    """Elects preferred or unclean leaders."""
    if longest_log and election_type is not ElectionType.UNCLEAN:
        raise WrongUsage("--longest-log requires --election-type unclean.")
    if allow_uncertain and not longest_log:
        raise WrongUsage("--allow-uncertain requires --longest-log.")
    if (topic is None) != (partition is None):
        raise WrongUsage("--topic and --partition require each other.")
    if [all_topic_partitions, topic is not None, path_to_json_file is not None].count(True) != 1:
        raise WrongUsage(
            "No partitions given.",
            remedy="add --all-topic-partitions, --topic with --partition, or --path-to-json-file",
        )
    topic_partitions = None if path_to_json_file is None else read_partitions_file(path_to_json_file)
    if topic is not None and partition is not None:
        topic_partitions = [(topic, partition)]
    if longest_log:
        await elect_longest_logs(
            session, topic_partitions, allows_uncertain=allow_uncertain, dry_run=dry_run, yes=yes
        )
    else:
        await _elect(session, election_type, topic_partitions, dry_run=dry_run)


async def _elect(
    session: CommandSession,
    election_type: ElectionType,
    topic_partitions: Sequence[TopicPartition] | None,
    *,
    dry_run: bool,
) -> None:
    number = _NUMBERS[election_type]
    is_unclean = number == elections.UNCLEAN
    if is_unclean or dry_run:
        await show_impact(
            session,
            partial(impact_reading.election_impact, session, topic_partitions, is_unclean=is_unclean),
            dry_run=dry_run,
        )
    if dry_run:
        return
    if topic_partitions is None:
        results = await elections.elect_all(session, number)
    else:
        results = await elections.elect(session, number, topic_partitions)
    not_needed = {
        partition for partition, (code, _) in results.items() if code is ErrorCode.election_not_needed
    }
    outcomes = {
        partition: (ErrorCode.none, None) if partition in not_needed else results[partition]
        for partition in results
    }
    errors = _failed(outcomes)
    elected = plural(len(outcomes) - len(not_needed) - len(errors), "leader")
    session.printer.show(
        {
            "partitions": [
                {"needed": (document["topic"], document["partition"]) not in not_needed, **document}
                for document in _documents(outcomes)
            ]
        },
        f"Elected {elected}; {len(not_needed)} needed no election.",
    )
    remedy = None
    if any(error.code in elections.NO_CANDIDATE for error in errors):
        remedy = (
            "start the missing brokers. For an offline partition, see docs/leaders.md#elect-the-longest-log"
        )
    check_items("given a leader", errors, len(results), remedy)


async def _alter(
    session: CommandSession,
    requested: Mapping[TopicPartition, tuple[int, ...] | None],
    *,
    may_resize: bool = True,
) -> _Outcomes:
    errors = await requests.reassign(session, requested, may_resize=may_resize)
    rejected = {topic_partition: (error.code, error.message) for topic_partition, error in errors.items()}
    return {
        topic_partition: rejected.get(topic_partition, (ErrorCode.none, None))
        for topic_partition in requested
    }


def offline_replica_warnings(
    moving: Mapping[TopicPartition, tuple[int, ...]],
    partitions: Mapping[TopicPartition, Partition],
) -> list[str]:
    """Returns a warning for each broker that keeps offline replicas. A reassignment may complete without them."""
    offline: dict[int, list[str]] = defaultdict(list)
    for (topic, partition), replicas in sorted(moving.items()):
        before = partitions.get((topic, partition))
        for broker in () if before is None else sorted({*replicas} & {*before.offline}):
            offline[broker].append(f"{topic}-{partition}")
    return [
        f"broker {broker} keeps its replica of {_shortened(names)}, which is offline and stays offline: the broker is "
        "fenced or not registered, or its disk has failed. Restart it, or name another broker in its place and execute "
        "again."
        for broker, names in sorted(offline.items())
    ]


def dropped_replica_warnings(moving: Assignments, current: Assignments) -> list[str]:
    """Returns a warning for each distinct reduction of the replication factor."""
    lowered: dict[tuple[int, int], list[str]] = defaultdict(list)
    for partition, replicas in sorted(moving.items()):
        before = len(current.get(partition, ()))
        if len(replicas) < before:
            lowered[before, len(replicas)].append(f"{partition[0]}-{partition[1]}")
    return [
        f"this drops replicas of {_shortened(names)}: {after} of {before} will remain, and the others are deleted. To "
        "get them back, execute the previous assignment; --disallow-replication-factor-change rejects such a plan."
        for (before, after), names in sorted(lowered.items())
    ]


def _shortened(names: list[str]) -> str:
    omitted = len(names) - _MAX_NAMES
    return ", ".join(names[:_MAX_NAMES]) + (f" and {omitted:,} more" if omitted > 0 else "")


def _failed(outcomes: _Outcomes) -> list[ItemError]:
    return [
        ItemError(item=f"partition {topic}-{partition}", code=code, message=message)
        for (topic, partition), (code, message) in sorted(outcomes.items())
        if code is not ErrorCode.none
    ]


def _documents(outcomes: _Outcomes) -> list[dict[str, Any]]:
    return [
        {"topic": topic, "partition": partition, "error": error_document(*result)}
        for (topic, partition), result in sorted(outcomes.items())
    ]


def _ids(replicas: Iterable[int]) -> str:
    return ",".join(map(str, replicas))
