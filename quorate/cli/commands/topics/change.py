"""`quorate topics create`, `alter` and `delete`: the commands that change topics."""

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any

import typer

from quorate.admin.client import impact_reading
from quorate.admin.client.results import ItemError, check_items, error_document
from quorate.admin.text import parsing
from quorate.admin.text.wording import plural
from quorate.cli.terminal import completion
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.impact import DryRunOption, show_impact
from quorate.cli.terminal.move_options import MoveOptions
from quorate.cli.terminal.options import ValidateOnly, YesOption
from quorate.cli.terminal.topic_names import ABSENT, IfExists, TopicsOption, literal_names, required
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID, uuid_to_text
from quorate.metadata.protocol.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreatableTopicResult,
    CreatePartitionsAssignment,
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicState,
)
lazy from quorate.cli.commands.topics.factor import change_factor

PartitionsOption = Annotated[
    int | None, typer.Option(metavar="N", min=1, help="Number of partitions. Default: the cluster's default.")
]
ReplicationFactorOption = Annotated[
    int | None,
    typer.Option(
        metavar="N", min=1, max=32767, help="Replicas of each partition. Default: the cluster's default."
    ),
]


@cluster_command
async def create_topics(
    session: CommandSession,
    topic: TopicsOption = None,
    partitions: PartitionsOption = None,
    replication_factor: ReplicationFactorOption = None,
    replica_assignment: Annotated[
        str | None,
        typer.Option(
            metavar="ID:ID,ID:ID,…",
            help="Brokers of partition 0, of partition 1, …. Default: assigned by the controller.",
        ),
    ] = None,
    config: Annotated[
        list[str] | None,
        typer.Option(
            metavar="KEY=VALUE",
            help="Topic config; may be repeated.",
            autocompletion=completion.topic_config,
        ),
    ] = None,
    if_not_exists: Annotated[
        bool, typer.Option("--if-not-exists", help="Skip topics that already exist.")
    ] = False,
    validate_only: ValidateOnly = False,
) -> None:
    """Creates one or more topics."""
    if replica_assignment is not None and (partitions is not None or replication_factor is not None):
        raise WrongUsage(
            "--replica-assignment excludes --partitions and --replication-factor.",
            why="it determines the number of partitions and replicas",
            remedy="omit --partitions and --replication-factor",
        )
    names = required(topic)
    assignments = tuple(
        CreatableReplicaAssignment(partition_index=index, broker_ids=brokers)
        for index, brokers in enumerate(
            parsing.replica_assignment("--replica-assignment", replica_assignment)
        )
    )
    configs = parsing.one_pair_each("--config", config or ())
    request = CreateTopicsRequest(
        topics=tuple(
            CreatableTopic(
                name=name,
                num_partitions=-1 if partitions is None else partitions,
                replication_factor=-1 if replication_factor is None else replication_factor,
                assignments=assignments,
                configs=tuple(CreatableTopicConfig(name=key, value=value) for key, value in configs.items()),
            )
            for name in names
        ),
        timeout_ms=session.timeout_ms,
        validate_only=validate_only,
    )
    response = await session.write(request)
    _print_created(session, response.topics, if_not_exists=if_not_exists, validate_only=validate_only)


def _print_created(
    session: CommandSession,
    results: Sequence[CreatableTopicResult],
    *,
    if_not_exists: bool,
    validate_only: bool,
) -> None:
    documents, lines, errors = [], [], []
    for result in results:
        existed = if_not_exists and result.error_code is ErrorCode.topic_already_exists
        code = ErrorCode.none if existed else result.error_code
        documents.append(_created_document(result, code, existed=existed))
        if existed:
            lines.append(f"Topic {result.name} already exists.")
        elif code is not ErrorCode.none:
            errors.append(ItemError(item=f"topic {result.name}", code=code, message=result.error_message))
        else:
            lines.append(created_text(result, "Could create" if validate_only else "Created"))
    session.printer.show({"topics": documents, "validate_only": validate_only}, *lines)
    check_items("created", errors, len(results))


def created_text(result: CreatableTopicResult, verb: str) -> str:
    """Returns the message for a created or validated topic. Its details require DESCRIBE_CONFIGS (KIP-525)."""
    if result.topic_config_error_code is not ErrorCode.none:
        return f"{verb} topic {result.name}; its details require DESCRIBE_CONFIGS on the topic."
    partitions = plural(result.num_partitions, "partition")
    return f"{verb} topic {result.name}: {partitions}, {plural(result.replication_factor, 'replica')} each."


def _created_document(result: CreatableTopicResult, code: ErrorCode, *, existed: bool) -> dict[str, Any]:
    created = code is ErrorCode.none and not existed
    shown = created and result.topic_config_error_code is ErrorCode.none
    return {
        "name": result.name,
        "id": uuid_to_text(result.topic_id) if created and result.topic_id != ZERO_UUID else None,
        "partitions": result.num_partitions if shown else None,
        "replication_factor": result.replication_factor if shown else None,
        "existed": existed,
        "error": error_document(code, result.error_message),
    }


# --- alter, delete


@cluster_command
async def alter_topics(
    session: CommandSession,
    *,
    topic: TopicsOption = None,
    partitions: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, help="New total number of partitions; it can only increase."),
    ] = None,
    replica_assignment: Annotated[
        str | None, typer.Option(metavar="ID:ID,…", help="Brokers of each added partition.")
    ] = None,
    replication_factor: Annotated[
        int | None,
        typer.Option(metavar="N", min=1, max=32767, help="New number of replicas of each partition."),
    ] = None,
    options: MoveOptions,
    yes: YesOption = False,
    if_exists: IfExists = False,
    validate_only: ValidateOnly = False,
) -> None:
    """Adds partitions, or changes the replication factor. Configs are changed with `quorate configs alter`."""
    if replication_factor is not None:
        if partitions is not None or replica_assignment is not None:
            raise WrongUsage(
                "--replication-factor excludes --partitions and --replica-assignment.",
                remedy="make one change after the other",
            )
        names = await literal_names(session, topic, if_exists=if_exists)
        await change_factor(
            session, names, replication_factor, options, if_exists=if_exists, dry_run=validate_only, yes=yes
        )
        return
    if partitions is None:
        raise WrongUsage("No change given.", why="neither --partitions nor --replication-factor is given")
    if options != MoveOptions():
        raise WrongUsage("The options for moving replicas need --replication-factor.")
    await _add_partitions(
        session, topic, partitions, replica_assignment, if_exists=if_exists, validate_only=validate_only
    )


async def _add_partitions(
    session: CommandSession,
    topic: list[str] | None,
    partitions: int,
    replica_assignment: str | None,
    *,
    if_exists: bool,
    validate_only: bool,
) -> None:
    names = await literal_names(session, topic, if_exists=if_exists)
    added = (
        None
        if replica_assignment is None
        else tuple(
            CreatePartitionsAssignment(broker_ids=brokers)
            for brokers in parsing.replica_assignment("--replica-assignment", replica_assignment)
        )
    )
    await show_impact(session, partial(impact_reading.added_partitions_impact, session, names, partitions))
    request = CreatePartitionsRequest(
        topics=tuple(CreatePartitionsTopic(name=name, count=partitions, assignments=added) for name in names),
        timeout_ms=session.timeout_ms,
        validate_only=validate_only,
    )
    response = await session.write(request)
    documents, lines, errors = [], [], []
    for result in response.results:
        absent = if_exists and result.error_code in ABSENT
        code = ErrorCode.none if absent else result.error_code
        is_altered = code is ErrorCode.none and not absent
        documents.append(
            {
                "name": result.name,
                "partitions": partitions if is_altered else None,
                "existed": not absent,
                "error": error_document(code, result.error_message),
            }
        )
        if code is not ErrorCode.none:
            errors.append(ItemError(item=f"topic {result.name}", code=code, message=result.error_message))
        elif absent:
            lines.append(f"Topic {result.name} does not exist.")
        else:
            verb = "could have" if validate_only else "has"
            lines.append(f"Topic {result.name} {verb} {plural(partitions, 'partition')}.")
    session.printer.show({"topics": documents, "validate_only": validate_only}, *lines)
    check_items("altered", errors, len(names))


@cluster_command
async def delete_topics(
    session: CommandSession,
    topic: TopicsOption = None,
    if_exists: IfExists = False,
    dry_run: DryRunOption = False,
) -> None:
    """Deletes topics and their data. Names are taken literally, never as patterns."""
    names = await literal_names(session, topic, if_exists=if_exists)
    read = partial(impact_reading.topic_deletion_impact, session, names, if_exists=if_exists, dry_run=dry_run)
    await show_impact(session, read, dry_run=dry_run)
    if dry_run:
        return
    request = DeleteTopicsRequest(
        topics=tuple(DeleteTopicState(name=name) for name in names), timeout_ms=session.timeout_ms
    )
    response = await session.write(request)
    documents, lines, errors = [], [], []
    for result in sorted(response.responses, key=lambda deletion: deletion.name or ""):
        absent = if_exists and result.error_code in ABSENT
        code = ErrorCode.none if absent else result.error_code
        documents.append(
            {
                "name": result.name,
                "existed": result.error_code not in ABSENT,
                "error": error_document(code, result.error_message),
            }
        )
        if code is not ErrorCode.none:
            errors.append(ItemError(item=f"topic {result.name}", code=code, message=result.error_message))
        else:
            lines.append(f"Topic {result.name} did not exist." if absent else f"Deleted topic {result.name}.")
    session.printer.show({"topics": documents}, *lines)
    check_items("deleted", errors, len(names))
