"""Formats the survey and the problems of `quorate cluster health` as text or as JSON."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from quorate.admin.client.cluster_values import Fact
from quorate.admin.client.node_state import NodeState
from quorate.admin.text.wording import plural, printable
from quorate.cli.terminal.command_line import related, with_target
from quorate.metadata.explained import error_text
from quorate.metadata.printable import printable_message
from quorate.procedures.health.causes import Cause, Damage, Diagnosis
from quorate.procedures.health.findings import Survey
from quorate.procedures.health.problems import Problem, fenced_brokers, sentence, unreachable_nodes
from quorate.procedures.health.topic_health import Condition

_MAX_DETAILS: Final = 8
_MAX_WARNINGS: Final = 10
_THROTTLE_ADVICE: Final = "To speed up a move, raise its throttle (docs/moving-replicas.md#the-throttle)."


def not_checked(survey: Survey) -> list[str]:
    """Names each fact that is missing, with the reason."""
    return [
        *(f"{fact}: {why}" for fact, why in survey.unchecked.items()),
        *(" ".join((f"{node.kind}:", node.text, *node.details)) for node in unreachable_nodes(survey)),
    ]


def _warnings(survey: Survey) -> list[str]:
    return [*(survey.quorum.warnings if survey.quorum else ()), *survey.warnings]


def _down(diagnosis: Diagnosis) -> list[int]:
    return sorted(id for id, probe in diagnosis.probes.items() if probe.state is NodeState.DOWN)


def _waits(survey: Survey) -> list[str]:
    return [
        f"{topic}-{index} waits for {wait.text}." for (topic, index), wait in sorted(survey.waits.items())
    ]


def lines(survey: Survey, problems: Sequence[Problem]) -> Iterator[str]:
    """Yields a line for each check, then the problems, and then what could not be checked."""
    yield f"Cluster     {survey.cluster_id or '(unknown)'}"
    for check, summary in _summaries(survey).items():
        note = " (incomplete)" if summary and check in survey.unchecked else ""
        yield f"{check.capitalize():<12}{summary or 'not checked'}{note}"
    yield from (f"  {printable(wait)}" for wait in _waits(survey))
    if any(wait.is_throttled for wait in survey.waits.values()):
        yield f"  {_THROTTLE_ADVICE}"
    if survey.moves:
        yield f"  {related('partitions', 'reassign', 'list')}"
    yield ""
    for problem in (*problems, *unreachable_nodes(survey)):
        yield from _problem_lines(problem)
    yield from map(printable, survey.quorum.voter_notes() if survey.quorum else ())
    for why in dict.fromkeys(survey.unchecked.values()):
        checks = ", ".join(check for check, reason in survey.unchecked.items() if reason == why)
        yield printable(sentence(f"could not check all {checks}: {why}"))
    warnings = _warnings(survey)
    yield from (f"Warning: {printable(with_target(warning))}" for warning in warnings[:_MAX_WARNINGS])
    if omitted := len(warnings[_MAX_WARNINGS:]):
        yield f"{plural(omitted, 'more warning is', 'more warnings are')} in the output of --json."
    if not problems and survey.is_complete:
        yield "The cluster is healthy."


def _problem_lines(problem: Problem) -> list[str]:
    details = [*problem.details[:_MAX_DETAILS]]
    if omitted := len(problem.details) - len(details):
        details.append(f"and {omitted:,} more")
    what = "\n  - ".join(map(printable_message, (problem.text, *details)))
    return [
        *error_text(what, remedy=printable(with_target(problem.remedy))).splitlines(),
        f"  read more: {related(*problem.command)}",
    ]


def _summaries(survey: Survey) -> dict[str, str | None]:
    summaries: dict[str, str | None] = dict.fromkeys(("voters", "brokers", "partitions", "moves"))
    if survey.zookeeper_mode:
        summaries["voters"] = "none: the metadata is in ZooKeeper, which is not checked"
    if survey.quorum and survey.quorum.cut_off:
        summaries["voters"] = "no active controller that the given brokers can reach"
    elif voters := _voters(survey):
        summaries["voters"] = (
            "no active controller"
            if voters["leader_id"] is None
            else f"{voters['in_sync']} of {voters['total']} in sync, controller {voters['leader_id']} leads"
        )
    if diagnosis := survey.diagnosis:
        fenced = len(fenced_brokers(survey))
        summaries["brokers"] = f"{len(diagnosis.probes) - fenced:,} unfenced" + (
            "" if Fact.BROKERS in survey.unchecked else f", {fenced:,} fenced"
        )
    if survey.totals:
        summaries["partitions"] = f"{survey.totals.partitions:,} in {plural(survey.totals.topics, 'topic')}"
    if survey.moves is not None:
        summaries["moves"] = (
            f"{plural(survey.moves, 'partition')} being reassigned" if survey.moves else "none"
        )
    return summaries


def _voters(survey: Survey) -> dict[str, int | None] | None:
    if survey.quorum is None:
        return None
    voters, leader_id = survey.quorum.voters, survey.quorum.leader_id
    in_sync = None if leader_id is None else len(survey.quorum.in_sync_voters)
    return {"leader_id": leader_id, "total": len(voters) or None, "in_sync": in_sync}


def _problem_document(problem: Problem) -> dict[str, Any]:
    return problem._asdict() | {"command": related(*problem.command), "remedy": with_target(problem.remedy)}


def document(survey: Survey, problems: Sequence[Problem]) -> dict[str, Any]:
    brokers = partitions = None
    if diagnosis := survey.diagnosis:
        brokers = {
            "total": len(diagnosis.probes),
            "fenced": fenced_brokers(survey),
            "unlisted": sorted(diagnosis.damage.get(Cause.UNLISTED, Damage()).brokers),
            "down": _down(diagnosis),
            "unreachable": diagnosis.unreachable,
        }
    if totals := survey.totals:
        counts = {condition.key: totals.counts[condition] for condition in Condition}
        partitions = {"total": totals.partitions, "topics": totals.topics, **counts}
    return {
        "cluster_id": survey.cluster_id,
        "healthy": not problems and survey.is_complete,
        "voters": _voters(survey),
        "brokers": brokers,
        "partitions": partitions,
        "moves": survey.moves,
        "move_waits": _waits(survey),
        "problems": [_problem_document(problem) for problem in problems],
        "not_checked": not_checked(survey),
        "notes": survey.quorum.voter_notes() if survey.quorum else [],
        "warnings": _warnings(survey),
    }
