"""Derives a cluster's problems from a survey, and formats them as one screen of text or as JSON."""

import textwrap
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from quorate.admin.cli.command_line import related
from quorate.admin.client.topic_health import Condition
from quorate.admin.commands.cluster.survey import Survey
from quorate.admin.text.broker_state import FENCED
from quorate.admin.text.wording import first_names, plural, printable

_MAX_IDS: Final = 5
_NAMES_WIDTH: Final = 28
_REASON_WIDTH: Final = 150
_FILTERS: Final = {
    Condition.LEADERLESS: "--unavailable-partitions",
    Condition.UNDER_MIN_ISR: "--under-min-isr-partitions",
    Condition.UNDER_REPLICATED: "--under-replicated",
}


class Problem(NamedTuple):
    """Something that makes the cluster unhealthy, and the command that shows more of it."""

    kind: str
    text: str
    command: str


def problems_of(survey: Survey) -> list[Problem]:
    """Returns at most one problem of each kind."""
    return [*_quorum_problem(survey), *_broker_problem(survey), *_partition_problems(survey)]


def _quorum_problem(survey: Survey) -> Iterator[Problem]:
    if survey.zookeeper_mode and survey.lacks_controller:
        text = "No broker is the controller. Check that the brokers reach ZooKeeper."
        yield Problem("quorum", text, related("brokers", "list"))
    if survey.quorum and (texts := survey.quorum.problems()):
        yield Problem(
            "quorum", _sentence("; ".join(text.rstrip(".") for text in texts)), related("quorum", "status")
        )


def _broker_problem(survey: Survey) -> Iterator[Problem]:
    texts = [
        f"broker {ids[0]} is {state}"
        if len(ids) == 1
        else f"brokers {first_names([*map(str, ids)], _MAX_IDS)} are {state}"
        for ids, state in (
            (_fenced(survey), FENCED),
            (_unlisted(survey), "assigned replicas, but not listed"),
        )
        if ids
    ]
    if survey.is_fenced == {} and "brokers" not in survey.unchecked:
        texts.insert(0, "no broker is registered")
    if texts:
        command = ("image", "cat", "/cluster/brokers") if survey.is_from_log else ("brokers", "list")
        yield Problem("brokers", _sentence("; ".join(texts)), related(*command))


def _fenced(survey: Survey) -> list[int]:
    return sorted(id for id, is_fenced in (survey.is_fenced or {}).items() if is_fenced)


def _unlisted(survey: Survey) -> list[int]:
    """Returns the brokers that partitions wait for, but that are unregistered or omitted by the responding broker."""
    return sorted(survey.totals.out_of_sync.difference(survey.is_fenced or ())) if survey.totals else []


def _partition_problems(survey: Survey) -> Iterator[Problem]:
    totals = survey.totals
    for condition in Condition:
        if totals is None or not totals.counts[condition]:
            continue
        names, topic_count = totals.examples[condition], totals.affected_topics[condition]
        topics = plural(topic_count, "topic")
        if topic_count == len(names) and len(listed := ", ".join(names)) <= _NAMES_WIDTH:
            topics = f"{'topic' if topic_count == 1 else 'topics'} {listed}"
        command = ("topics", "describe", _FILTERS[condition])
        if not survey.has_topic_apis:
            command = ("image", "cat", f"/topics/byName/{names[0]}")
        text = (
            f"{plural(totals.counts[condition], 'partition is', 'partitions are')} {condition}, in {topics}."
        )
        yield Problem(condition.key, text, related(*command))


def _sentence(text: str) -> str:
    return f"{text[:1].upper()}{text[1:].rstrip('.')}."


def lines(survey: Survey, problems: Sequence[Problem]) -> Iterator[str]:
    """Yields a line for each check, then the problems, and then what could not be checked."""
    yield f"Cluster     {survey.cluster_id or '(unknown)'}"
    for check, summary in _summaries(survey).items():
        note = " (incomplete)" if summary and check in survey.unchecked else ""
        yield f"{check.capitalize():<12}{summary or 'not checked'}{note}"
    if survey.moves:
        yield f"  {related('partitions', 'reassign', 'list')}"
    yield ""
    for problem in problems:
        yield _shortened(problem.text)
        yield f"  {problem.command}"
    for why in dict.fromkeys(survey.unchecked.values()):
        checks = ", ".join(check for check, reason in survey.unchecked.items() if reason == why)
        yield _shortened(_sentence(f"could not check all {checks}: {why}"))
    # A warning can be the cause of a broker's problem. A problem of the quorum already names this command.
    if survey.quorum and survey.quorum.warnings and all(problem.kind != "quorum" for problem in problems):
        yield f"The quorum has {plural(len(survey.quorum.warnings), 'warning')}."
        yield f"  {related('quorum', 'status')}"
    if not problems and not survey.unchecked:
        yield "The cluster is healthy."


def _shortened(text: str) -> str:
    return printable(textwrap.shorten(text, _REASON_WIDTH, placeholder=" ..."))


def _summaries(survey: Survey) -> dict[str, str | None]:
    summaries: dict[str, str | None] = dict.fromkeys(("voters", "brokers", "partitions", "moves"))
    if survey.zookeeper_mode:
        summaries["voters"] = "none: the metadata is in ZooKeeper, which is not checked"
    if voters := _voters(survey):
        summaries["voters"] = (
            "no active controller"
            if voters["leader_id"] is None
            else f"{voters['in_sync']} of {voters['total']} in sync, controller {voters['leader_id']} leads"
        )
    if survey.is_fenced is not None:
        fenced = len(_fenced(survey))
        summaries["brokers"] = f"{len(survey.is_fenced) - fenced:,} unfenced" + (
            "" if "brokers" in survey.unchecked else f", {fenced:,} fenced"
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
    in_sync = None if leader_id is None else sum(voter.state == "in step" for voter in voters)
    return {"leader_id": leader_id, "total": len(voters) or None, "in_sync": in_sync}


def document(survey: Survey, problems: Sequence[Problem]) -> dict[str, Any]:
    brokers = partitions = None
    if survey.is_fenced is not None:
        brokers = {"total": len(survey.is_fenced), "fenced": _fenced(survey), "unlisted": _unlisted(survey)}
    if totals := survey.totals:
        counts = {condition.key: totals.counts[condition] for condition in Condition}
        partitions = {"total": totals.partitions, "topics": totals.topics, **counts}
    return {
        "cluster_id": survey.cluster_id,
        "healthy": not problems and not survey.unchecked,
        "voters": _voters(survey),
        "brokers": brokers,
        "partitions": partitions,
        "moves": survey.moves,
        "problems": [problem._asdict() for problem in problems],
        "not_checked": [f"{check}: {why}" for check, why in survey.unchecked.items()],
        "warnings": list(survey.quorum.warnings) if survey.quorum else [],
    }
