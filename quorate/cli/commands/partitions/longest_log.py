"""`quorate partitions elect-leaders --longest-log`: elects the replica with the longest log, uncleanly."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from quorate.admin.client import elections, impact
from quorate.admin.client.cluster_values import Partition, partition_names
from quorate.admin.client.described_topics import read_described_topics
from quorate.admin.client.reader import ClusterReader
from quorate.admin.client.results import ItemError, check_items, error_document
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import Assignments, TopicPartition
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession
from quorate.cli.terminal.make_command import confirm
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.procedures.replicas.checks import broker_names
from quorate.procedures.replicas.log_comparison import LogComparison, ReplicaLog, compare_logs
from quorate.procedures.replicas.longest_log import ElectionResult, LongestLogElection

Planner = Callable[[], Awaitable[tuple[LongestLogElection, ElectionResult]]]
"""Compares the logs. Returns the election, and the result for the partitions that it leaves out."""

_Minimums = Mapping[TopicPartition, int | None]


async def elect_longest_logs(
    session: CommandSession,
    requested: Sequence[TopicPartition] | None,
    *,
    allows_uncertain: bool,
    dry_run: bool,
    yes: bool,
) -> None:
    """Compares the logs, elects, and prints both. If no partitions are given, it covers all leaderless ones."""
    remedy = "see docs/leaders.md#if-the-command-skips-a-partition"
    gap = await ClusterReader(session).look_for_hidden_topics() if requested is None else None
    await confirm_and_elect(
        session,
        partial(_plan, session, requested, allows_uncertain=allows_uncertain),
        warnings=[gap.text] if gap else [],
        remedy=lambda silent: (
            f"name a broker with --bootstrap, or add --broker-command-config, and {remedy}"
            if any(log.is_online for log in silent)
            else remedy
        ),
        dry_run=dry_run,
        yes=yes,
    )


async def _plan(
    session: CommandSession, requested: Sequence[TopicPartition] | None, *, allows_uncertain: bool
) -> tuple[LongestLogElection, ElectionResult]:
    partitions = await ClusterReader(session).partitions(
        None if requested is None else (topic for topic, _ in requested)
    )
    if requested is None:
        requested = [
            topic_partition for topic_partition, partition in partitions.items() if not partition.has_leader
        ]
    outcomes: elections.Outcomes = {}
    leaders, leaderless = {}, {}
    for topic_partition in sorted(requested):
        partition = partitions.get(topic_partition)
        if partition is None:
            outcomes[topic_partition] = (
                ErrorCode.unknown_topic_or_partition,
                "it does not exist: see `quorate topics describe`",
            )
        elif not partition.has_leader:
            leaderless[topic_partition] = partition.replicas
        else:
            outcomes[topic_partition] = (ErrorCode.election_not_needed, None)
            if not partition.has_unlisted_leader:
                leaders[topic_partition] = partition.leader
    comparisons = await _compare(session, {key: partitions[key] for key in leaderless})
    election = LongestLogElection(
        session=session, assignments=leaderless, comparisons=comparisons, allows_uncertain=allows_uncertain
    )
    return election, ElectionResult(outcomes=outcomes, leaders=leaders)


async def _compare(
    session: CommandSession, partitions: Mapping[TopicPartition, Partition]
) -> dict[TopicPartition, LogComparison]:
    """Compares the replicas' logs for leaderless partitions.

    A partition without in-sync, eligible or last known replicas is ranked as after a recovery of the quorum: by the
    last epoch first, and only if all its replicas respond.
    """
    replicas = {key: partition.replicas for key, partition in partitions.items()}
    without_isr = {key for key, partition in partitions.items() if not partition.isr}
    names = sorted({topic for topic, _ in without_isr})
    held = {}
    for name, topic in (await read_described_topics(session, names) if names else {}).items():
        for partition in topic.partitions:
            if (key := (name, partition.partition_index)) not in without_isr:
                continue
            eligible, last_known = partition.eligible_leader_replicas, partition.last_known_elr
            if not eligible and not last_known:
                held[key] = replicas[key]  # as after a recovery of the quorum, any replica may have the most
    return await compare_logs(session, replicas, former_isrs=held)


async def confirm_and_elect(
    session: CommandSession,
    plan: Planner,
    *,
    warnings: Sequence[str] = (),
    remedy: Callable[[Sequence[ReplicaLog]], str],
    dry_run: bool,
    yes: bool,
) -> None:
    """Elects the leaders that the user has confirmed, prints the result, and fails if a partition stays offline.

    `remedy` gets the replicas that did not answer.
    """
    election, others = await plan()
    comparisons = election.comparisons
    minimums = await _read_minimums(session, election.assignments)
    warnings = [*warnings, *_warnings(comparisons, minimums, allows_uncertain=election.allows_uncertain)]
    session.printer.warn(warnings)
    result = await election.preview()
    if result.leaders and not dry_run:
        if not yes:
            table = _comparison_table(comparisons, minimums, result.leaders, "would lead")
            confirm([table], "Elect these leaders, and lose the messages that they lack?")
            election, others = await plan()
            if election.comparisons != comparisons or await election.preview() != result:
                raise Refused(
                    "No leader was elected.",
                    why="the partitions or their logs have changed since they were shown",
                    remedy="repeat the command",
                )
        result = await election.run()
    result = ElectionResult(
        outcomes=others.outcomes | result.outcomes, leaders={**others.leaders, **result.leaders}
    )
    documents = [
        _document(key, result, comparisons.get(key), minimums.get(key)) for key in sorted(result.outcomes)
    ]
    session.printer.show(
        {"dry_run": dry_run, "warnings": warnings, "partitions": documents},
        _comparison_table(comparisons, minimums, result.leaders, "would lead" if dry_run else "leads"),
        _summary(result.outcomes, dry_run=dry_run),
    )
    silent = [log for comparison in comparisons.values() for log in comparison.logs if log.problem]
    errors = [
        ItemError(item=f"partition {topic}-{index}", code=code, message=message)
        for (topic, index), (code, message) in sorted(result.outcomes.items())
        if code not in elections.SUCCESSES
    ]
    check_items("given a leader", errors, len(result.outcomes), remedy(silent))


async def _read_minimums(session: Session, assignments: Assignments) -> _Minimums:
    """Returns the lowest min.insync.replicas that each partition could have under any leader, or None if unknown."""
    if not assignments:
        return {}
    min_isr = await ClusterReader(session).min_isr({topic for topic, _ in assignments})
    minimums: dict[TopicPartition, int | None] = {}
    for (topic, index), replicas in assignments.items():
        known = [value for broker in replicas if (value := min_isr.under(topic, broker))]
        minimums[topic, index] = min(*known, len(replicas)) if known else None
    return minimums


def _warnings(
    comparisons: Mapping[TopicPartition, LogComparison], minimums: _Minimums, *, allows_uncertain: bool
) -> Iterator[str]:
    if not comparisons:
        return
    yield impact.unclean_election_warning(comparisons)
    yield "even the longest log may lack acknowledged messages, whatever the partition's min ISR"
    if alone := [key for key, minimum in minimums.items() if minimum == 1]:
        yield (
            f"the min ISR of {partition_names(alone)} is 1, "
            "so the former leader may be alone in having messages that it acknowledged with acks=all"
        )
    inexact: defaultdict[str, set[TopicPartition]] = defaultdict(set)
    diverged = set()
    for topic_partition, comparison in comparisons.items():
        for log in comparison.logs:
            if log.epoch_problem:
                inexact[log.epoch_problem].add(topic_partition)
            if log.diverges_at is not None:
                diverged.add(topic_partition)
    for problem, partitions in inexact.items():
        yield (
            f"the leader epochs of {partition_names(partitions)} are estimated from timestamps, "
            f"which can hide a newer log: {problem}"
        )
    if diverged:
        yield (
            f"the logs of {partition_names(diverged)} have diverged: after an election, the followers "
            "truncate their messages from that offset on"
        )
    unanswered = {log.broker for comparison in comparisons.values() for log in comparison.logs if log.problem}
    if unanswered:
        yield f"there is no answer from broker {broker_names(unanswered)}, whose logs may be longer or complete"
    uncertain = [topic_partition for topic_partition, comparison in comparisons.items() if comparison.doubts]
    if uncertain and allows_uncertain:
        yield f"another replica may have newer messages in {partition_names(uncertain)}"


def _document(
    topic_partition: TopicPartition,
    result: ElectionResult,
    comparison: LogComparison | None,
    minimum: int | None,
) -> dict[str, Any]:
    code, message = result.outcomes[topic_partition]
    return {
        "needed": code is not ErrorCode.election_not_needed,
        "topic": topic_partition[0],
        "partition": topic_partition[1],
        "leader": result.leaders.get(topic_partition),
        "min_isr": minimum,
        "replicas": [
            {
                "broker": log.broker,
                "end_offset": log.end_offset,
                "epoch": log.epoch,
                "epoch_problem": log.epoch_problem,
                "diverges_at": log.diverges_at,
                "problem": log.problem,
            }
            for log in (comparison.logs if comparison else ())
        ],
        "error": None if code in elections.SUCCESSES else error_document(code, message),
    }


def _comparison_table(
    comparisons: Mapping[TopicPartition, LogComparison],
    minimums: _Minimums,
    leaders: Mapping[TopicPartition, int],
    verb: str,
) -> Table:
    rows = []
    for (topic, index), comparison in comparisons.items():
        best, former_isr = comparison.best, comparison.former_isr
        among = " of those that answered" * any(log.problem for log in comparison.logs)
        minimum = minimums[topic, index] or "unknown"
        for log in comparison.logs:
            notes = [f"no answer: {log.problem}"] if log.problem else []
            if not log.is_online and not log.problem:
                notes.append("fenced or shutting down")
            if former_isr is not None and log.broker not in former_isr:
                notes.append("not in the former ISR")
            if log.epoch_problem:
                notes.append("estimated epoch")
            if best is not None and log.diverges_at is not None:
                notes.append(f"diverges from broker {best.broker} at offset {log.diverges_at}")
            if log == best:
                notes.append(("newest" if comparison.ranks_by_epoch else "longest") + among)
            if log.broker == leaders.get((topic, index)):
                notes.append(verb)
            rows.append(
                (f"{topic}-{index}", minimum, log.broker, log.end_offset, log.epoch, ", ".join(notes))
            )
    return Table(("PARTITION", "MIN ISR", "BROKER", "END OFFSET", "EPOCH", "NOTE"), rows)


def _summary(outcomes: elections.Outcomes, *, dry_run: bool) -> str:
    codes = [code for code, _ in outcomes.values()]
    elected = plural(codes.count(ErrorCode.none), "leader")
    counts = f"{elected}; {codes.count(ErrorCode.election_not_needed)} needed no election."
    if offline := codes.count(ErrorCode.eligible_leaders_not_available) + codes.count(
        ErrorCode.invalid_replica_assignment
    ):
        counts += f" That leaves {plural(offline, 'partition')} offline."
    return f"Would elect {counts} Nothing was changed." if dry_run else f"Elected {counts}"
