"""`quorate partitions`: reassign (generate, execute, verify, cancel, list), elect-leaders.

Options and files are those of kafka-reassign-partitions and kafka-leader-election. All requests go to the active
controller, since a node that lags would report a reassignment as complete that has only begun.
"""

import enum
import json
import pathlib
import random
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Annotated, Any, Final

import typer

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.cli.options import command_group
from quorate.admin.cli.reach import DryRunOption, show_dry_run, show_reach
from quorate.admin.client import elections, reach, running_brokers
from quorate.admin.client.partitions import by_topic
from quorate.admin.client.results import ItemError, check_items, check_response, error_document
from quorate.admin.errors import Refused, Unhealthy, WrongUsage
from quorate.admin.text import parsing
from quorate.admin.text.partition_files import (
    Assignments,
    Place,
    assignments_document,
    read_assignments,
    read_places,
    read_topics,
)
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.controller.handlers.placement import Candidate, Placer
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.cluster import (
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponsePartition,
)
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    ListPartitionReassignmentsRequest,
    OngoingPartitionReassignment,
    ReassignablePartition,
    ReassignableTopic,
)

app = command_group("Reassign partitions and elect leaders.")
reassign = command_group("Reassigns partitions to other brokers.")
app.add_typer(reassign, name="reassign")

ReassignmentFile = Annotated[
    pathlib.Path,
    typer.Option(
        "--reassignment-json-file",
        metavar="FILE",
        help="JSON file with the partitions and their new replicas.",
    ),
]


class ElectionType(enum.StrEnum):
    """The choices of --election-type."""

    PREFERRED = "preferred"
    UNCLEAN = "unclean"


_MAX_NAMES: Final = 20
"""Partitions named in one warning."""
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
    wanted = parsing.broker_ids("--broker-list", [broker_list])
    if not wanted:
        raise WrongUsage(
            "Invalid --broker-list.", why="it is empty", remedy="give broker ids, such as 101,102"
        )
    current = await _current(session, read_topics(topics_to_move_json_file))
    found, with_fenced = await session.brokers()
    check_response("Could not list the brokers.", found.error_code, found.error_message)
    racks = {one.broker_id: one.rack for one in found.brokers}
    unknown = [id for id in wanted if id not in racks]
    if unknown:
        state = "not registered" if with_fenced else "fenced or not registered"
        raise Refused(
            "No assignment was generated.", why=f"these brokers are {state}: {', '.join(map(str, unknown))}"
        )
    candidates = [
        Candidate(id=id, rack=None if disable_rack_aware else racks[id], fenced=False) for id in wanted
    ]
    proposed: dict[Place, tuple[int, ...]] = {}
    alike: dict[tuple[str, int], list[Place]] = defaultdict(list)
    for one in sorted(current):
        alike[one[0], len(current[one])].append(
            one
        )  # a topic's partitions may differ in their number of replicas
    for (topic, factor), places in alike.items():
        if factor > len(candidates):
            raise Refused(
                "No assignment was generated.",
                why=f"topic {topic} has {factor} replicas, but --broker-list has {plural(len(candidates), 'broker')}",
            )
        spread = Placer(candidates).place(len(places), factor, random.Random())
        proposed.update(zip(places, spread, strict=True))
    now, then = assignments_document(current), assignments_document(proposed)
    session.printer.show(
        {"current": now, "proposed": then},
        "Current partition replica assignment",
        json.dumps(now, separators=(",", ":")),
        "\nProposed partition reassignment configuration",
        json.dumps(then, separators=(",", ":")),
    )


@reassign.command("execute")
@cluster_command
async def execute(
    session: CommandSession,
    reassignment_json_file: ReassignmentFile,
    additional: Annotated[
        bool, typer.Option("--additional", help="Start even if other reassignments are in progress.")
    ] = False,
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
            help="Give replicas even to a broker that has rejected its dynamic configs.",
        ),
    ] = False,
    dry_run: DryRunOption = False,
) -> None:
    """Starts a reassignment. Prints the current assignment, for a rollback."""
    wanted = read_assignments(reassignment_json_file)
    ongoing = await _ongoing(session)
    if ongoing and not additional:
        raise Refused(
            "Nothing was changed.",
            why=f"{plural(len(ongoing), 'partition is', 'partitions are')} already being reassigned",
            remedy="wait for `quorate partitions reassign list` to be empty, or add --additional",
        )
    found = await _described(session, {topic for topic, _ in wanted})
    current = _replicas(found)
    await _check_receivers(session, wanted, current, allow_rejected_configs)
    if dry_run:
        targets = [
            f"move {topic}-{index} from {_ids(current.get((topic, index), ()))} to {_ids(replicas)}"
            for (topic, index), replicas in sorted(wanted.items())
        ]
        warnings = dropped_replica_warnings(wanted, current, ongoing)
        show_dry_run(session.printer, reach.Reach(targets=targets, warnings=warnings))
        return
    errors = await _alter(session, wanted, may_resize=not disallow_replication_factor_change)
    before = assignments_document({one: current[one] for one in wanted if one in current})
    done = len(wanted) - len(_failed(errors))
    session.printer.show(
        {"previous": before, "partitions": _documents(errors)},
        "Current partition replica assignment (save it for a rollback)",
        json.dumps(before, separators=(",", ":")),
        f"\nStarted reassignment of {plural(done, 'partition')}.",
    )
    moving = {one: wanted[one] for one, (code, _) in errors.items() if code is ErrorCode.none}
    session.printer.warn(offline_replica_warnings(moving, found))
    session.printer.warn(dropped_replica_warnings(moving, current, ongoing))
    check_items("moved", _failed(errors), len(wanted))


async def _check_receivers(
    session: CommandSession, wanted: Assignments, current: Assignments, is_allowed: bool
) -> None:
    """Raises: Refused: a broker that would get a new replica does not apply the cluster's configs."""
    receivers = {
        id for place in wanted.keys() & current.keys() for id in wanted[place] if id not in current[place]
    }
    found = await running_brokers.check_brokers(session, receivers)
    session.printer.warn(found.unasked)
    if found.rejections and not is_allowed:
        raise Refused(
            "Nothing was changed: a broker with another retention can delete messages on all replicas.",
            why="\n".join(found.rejections),
            remedy=f"{running_brokers.REMEDY}; or add --allow-rejected-configs",
        )
    session.printer.warn(found.rejections)


@reassign.command("verify")
@cluster_command
async def verify(session: CommandSession, reassignment_json_file: ReassignmentFile) -> None:
    """Reports the progress of a reassignment. Exit code 10 until it is complete."""
    wanted = read_assignments(reassignment_json_file)
    ongoing = await _ongoing(session)
    current = await _current(session, {topic for topic, _ in wanted}, allow_absent=True)
    documents, rows = [], []
    for (topic, partition), replicas in sorted(wanted.items()):
        found = current.get((topic, partition))
        if (topic, partition) in ongoing:
            state = "in progress"
        else:
            state = "absent" if found is None else "complete" if found == replicas else "different"
        documents.append({
            "topic": topic,
            "partition": partition,
            "state": state,
            "replicas": None if found is None else list(found),
        })  # fmt: skip
        rows.append((f"{topic}-{partition}", state, None if found is None else _ids(found)))
    session.printer.show({"partitions": documents}, Table(("PARTITION", "STATE", "REPLICAS"), rows))
    left = sum(one["state"] != "complete" for one in documents)
    if left:
        raise Unhealthy(f"{left} of {len(wanted)} partitions are not reassigned yet.")


@reassign.command("cancel")
@cluster_command
async def cancel(session: CommandSession, reassignment_json_file: ReassignmentFile) -> None:
    """Cancels reassignments and restores the original replicas."""
    wanted = read_assignments(reassignment_json_file)
    ongoing = await _ongoing(session)
    moving = {one: None for one in wanted if one in ongoing}
    errors = await _alter(session, moving) if moving else {}
    stopped = plural(len(moving) - len(_failed(errors)), "reassignment")
    session.printer.show({"partitions": _documents(errors)}, f"Cancelled {stopped}.")
    check_items("cancelled", _failed(errors), len(moving))


@reassign.command("list")
@cluster_command
async def list_reassignments(session: CommandSession) -> None:
    """Lists reassignments in progress."""
    ongoing = sorted((await _ongoing(session)).items())
    documents = [
        {
            "topic": topic,
            "partition": partition,
            "replicas": list(one.replicas),
            "adding": list(one.adding_replicas),
            "removing": list(one.removing_replicas),
        }
        for (topic, partition), one in ongoing
    ]
    rows = [
        (f"{t}-{p}", _ids(one.replicas), _ids(one.adding_replicas), _ids(one.removing_replicas))
        for (t, p), one in ongoing
    ]
    session.printer.show(
        {"partitions": documents},
        Table(("PARTITION", "REPLICAS", "ADDING", "REMOVING"), rows),
        plural(len(rows), "partition") if rows else "No reassignments in progress.",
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
    dry_run: DryRunOption = False,
) -> None:
    """Elects preferred or unclean leaders."""
    if (topic is None) != (partition is None):
        raise WrongUsage("--topic and --partition require each other.")
    if [all_topic_partitions, topic is not None, path_to_json_file is not None].count(True) != 1:
        raise WrongUsage(
            "No partitions given.",
            remedy="add --all-topic-partitions, --topic with --partition, or --path-to-json-file",
        )
    number = _NUMBERS[election_type]
    places = None if path_to_json_file is None else read_places(path_to_json_file)
    if topic is not None and partition is not None:
        places = [(topic, partition)]
    is_unclean = number == elections.UNCLEAN
    if is_unclean or dry_run:
        await show_reach(
            session, partial(reach.of_election, session, places, is_unclean=is_unclean), dry_run=dry_run
        )
    if dry_run:
        return
    if places is None:
        results = await elections.elect_all(session, number)
    else:
        results = await elections.elect(session, number, places)
    not_needed = {one for one, (code, _) in results.items() if code is ErrorCode.election_not_needed}
    outcomes = {one: (ErrorCode.none, None) if one in not_needed else results[one] for one in results}
    errors = _failed(outcomes)
    elected = plural(len(outcomes) - len(not_needed) - len(errors), "leader")
    session.printer.show(
        {
            "partitions": [
                {"needed": (one["topic"], one["partition"]) not in not_needed, **one}
                for one in _documents(outcomes)
            ]
        },
        f"Elected {elected}; {len(not_needed)} needed no election.",
    )
    check_items("given a leader", errors, len(results))


_Outcomes = Mapping[Place, tuple[ErrorCode, str | None]]


async def _alter(
    session: CommandSession, wanted: Mapping[Place, tuple[int, ...] | None], *, may_resize: bool = True
) -> _Outcomes:
    response = await session.write(
        AlterPartitionReassignmentsRequest(
            timeout_ms=session.timeout_ms,
            allow_replication_factor_change=may_resize,
            topics=tuple(
                ReassignableTopic(
                    name=topic,
                    partitions=tuple(
                        ReassignablePartition(partition_index=one, replicas=wanted[topic, one])
                        for one in each
                    ),
                )
                for topic, each in by_topic(wanted).items()
            ),
        )
    )
    check_response("Nothing was changed.", response.error_code, response.error_message)
    return {
        (topic.name, one.partition_index): (one.error_code, one.error_message)
        for topic in response.responses
        for one in topic.partitions
    }


async def _ongoing(session: CommandSession) -> dict[Place, OngoingPartitionReassignment]:
    response = await session.write(ListPartitionReassignmentsRequest(timeout_ms=session.timeout_ms))
    check_response("Could not list the reassignments.", response.error_code, response.error_message)
    return {(topic.name, one.partition_index): one for topic in response.topics for one in topic.partitions}


async def _current(
    session: CommandSession, topics: Iterable[str], *, allow_absent: bool = False
) -> Assignments:
    return _replicas(await _described(session, topics, allow_absent=allow_absent))


async def _described(
    session: CommandSession, topics: Iterable[str], *, allow_absent: bool = False
) -> dict[Place, MetadataResponsePartition]:
    names = tuple(MetadataRequestTopic(name=name) for name in sorted(topics))
    response = await session.write(MetadataRequest(topics=names, allow_auto_topic_creation=False))
    for topic in response.topics:
        if not allow_absent:
            check_response(f"Could not describe topic {topic.name}.", topic.error_code, None)
    return {
        (topic.name or "", one.partition_index): one for topic in response.topics for one in topic.partitions
    }


def _replicas(found: Mapping[Place, MetadataResponsePartition]) -> Assignments:
    return {place: one.replica_nodes for place, one in found.items()}


def offline_replica_warnings(
    moving: Mapping[Place, tuple[int, ...]], found: Mapping[Place, MetadataResponsePartition]
) -> list[str]:
    """A warning for each broker that keeps offline replicas: a reassignment may complete without them."""
    dead: dict[int, list[str]] = defaultdict(list)
    for (topic, partition), replicas in sorted(moving.items()):
        before = found.get((topic, partition))
        for broker in () if before is None else sorted({*replicas} & {*before.offline_replicas}):
            dead[broker].append(f"{topic}-{partition}")
    return [
        f"broker {broker} keeps its replica of {_shortened(names)}, which is offline and stays offline: the broker is "
        "fenced or not registered, or its disk has failed. Restart it, or name another broker in its place and execute "
        "again."
        for broker, names in sorted(dead.items())
    ]


def dropped_replica_warnings(
    moving: Assignments, current: Assignments, ongoing: Mapping[Place, OngoingPartitionReassignment]
) -> list[str]:
    """A warning for each way in which the replication factor falls. Replicas that are being added do not count yet."""
    lowered: dict[tuple[int, int], list[str]] = defaultdict(list)
    for one, replicas in sorted(moving.items()):
        before = len(current.get(one, ())) - (len(ongoing[one].adding_replicas) if one in ongoing else 0)
        if len(replicas) < before:
            lowered[before, len(replicas)].append(f"{one[0]}-{one[1]}")
    return [
        f"this drops replicas of {_shortened(names)}: {after} of {before} will remain, and the others are deleted. To "
        "get them back, execute the previous assignment; --disallow-replication-factor-change rejects such a plan."
        for (before, after), names in sorted(lowered.items())
    ]


def _shortened(names: list[str]) -> str:
    left = len(names) - _MAX_NAMES
    return ", ".join(names[:_MAX_NAMES]) + (f" and {left:,} more" if left > 0 else "")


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
