"""Derives a cluster's problems from a survey, and formats them as text or as JSON."""

import itertools
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from quorate.admin.client.node_state import NodeState
from quorate.admin.client.topic_health import Condition
from quorate.admin.text.broker_state import broker_state
from quorate.admin.text.wording import first_names, node_names, plural, printable
from quorate.cli.commands.cluster.causes import Cause, Damage, Diagnosis
from quorate.cli.commands.cluster.survey import Survey
from quorate.cli.terminal.command_line import related, with_target
from quorate.metadata.explained import error_text

_MAX_BROKER_DETAILS: Final = 2
_MAX_DETAILS: Final = 8
_MAX_WARNINGS: Final = 10
_NAMES_WIDTH: Final = 28
_ALL_FENCED: Final = "All brokers are fenced"
"""The start of a controller's remark that only repeats the brokers' problems."""
_QUORUM_REMEDY: Final = (
    "check the log, the disk and the network of each node named here (docs/troubleshooting.md)"
)
_REJECTED_REMEDY: Final = (
    "repeat this check with a broker's address in --bootstrap, and the brokers' client settings in --command-config. "
    "If other brokers accept these settings, compare their listeners and certificates"
)
_REPLACE_LEADER: Final = (
    ". To restore writes before that, run `{mark}`, stop broker {id} with SIGTERM, and start it again. "
    "That loses the acks=1 messages that only it has. Remove the mark after the repair"
)
_KEEP_LEADER: Final = ". Keep {brokers} running, because a stop may take partitions offline"
_NO_LAG: Final = (
    "The brokers' metadata lag is unknown: this host cannot read it from a Quorate 0.9 or later leader."
)
_USERS_REMEDY: Final = (
    "restart no further broker, because a bug in Kafka can make it lose them too. Create each deleted user again with "
    "a random password, and then set the passwords of the lost users again (docs/daily-tasks.md#repair-lost-users)"
)
_THROTTLE_ADVICE: Final = "To speed up a move, raise its throttle (docs/moving-replicas.md#the-throttle)."
_FILTERS: Final = {
    Condition.LEADERLESS: "--unavailable-partitions",
    Condition.UNDER_MIN_ISR: "--under-min-isr-partitions",
    Condition.UNDER_REPLICATED: "--under-replicated",
}


class Problem(NamedTuple):
    """A cause that makes the cluster unhealthy. `details` has its evidence and consequences; `command` shows more."""

    kind: str
    text: str
    command: str
    remedy: str
    details: Sequence[str] = ()


def problems_of(survey: Survey) -> list[Problem]:
    """Returns one problem for each cause. Brokers with the same cause share one."""
    problems = [*_quorum_problem(survey)]
    if diagnosis := survey.diagnosis:
        if not diagnosis.probes and "brokers" not in survey.unchecked:
            remedy = "start the brokers. If they are running, check their controller.quorum.bootstrap.servers"
            problems.append(Problem("brokers", "No broker is registered.", _brokers_command(survey), remedy))
        problems += [
            _problem(survey, diagnosis, cause, diagnosis.damage[cause])
            for cause in Cause
            if cause in diagnosis.damage
        ]
    if survey.lost_users:
        brokers = node_names("broker", {id for id, _ in survey.lost_users})
        users = first_names(sorted({user for _, user in survey.lost_users}))
        text = f"SCRAM users of the cluster are unknown to {brokers}: {users}."
        problems.append(Problem("users", text, related("users", "list"), _USERS_REMEDY))
    return problems


def _warnings(survey: Survey) -> list[str]:
    return [*(survey.quorum.warnings if survey.quorum else ()), *survey.warnings]


def _quorum_problem(survey: Survey) -> Iterator[Problem]:
    if survey.zookeeper_mode and survey.lacks_controller:
        yield Problem(
            "quorum",
            "No broker is the controller.",
            related("brokers", "list"),
            "check that the brokers reach ZooKeeper",
        )
    if survey.quorum is None:
        return
    texts = [_sentence(text) for text in survey.quorum.problems()]
    if _fenced(survey):
        texts = [text for text in texts if not text.startswith(_ALL_FENCED)]
    if texts:
        remedy = with_target(survey.quorum.remedy or _QUORUM_REMEDY)
        yield Problem("quorum", texts[0], related("quorum", "status"), remedy, texts[1:])


def _problem(survey: Survey, diagnosis: Diagnosis, cause: Cause, damage: Damage) -> Problem:
    names, verb = node_names("broker", damage.brokers), "is" if len(damage.brokers) == 1 else "are"
    peers = node_names("broker", damage.peers)
    text, remedy = (with_target(part.format(brokers=names, are=verb, peers=peers)) for part in cause.value)
    if cause is Cause.CUT_OFF and survey.may_replace_leader:
        (id,) = damage.brokers
        remedy += _REPLACE_LEADER.format(id=id, mark=related("guardrails", "set", f"leads.last.{id}"))
    elif cause is Cause.CUT_OFF:
        remedy += _KEEP_LEADER.format(brokers=names)
    if cause is Cause.UNREACHABLE and not any(diagnosis.probes[id].cannot_connect for id in damage.brokers):
        remedy = _REJECTED_REMEDY
    kind, command = "brokers", _brokers_command(survey)
    details = [*_consequences(damage)]
    if cause is Cause.UNDECIDED:
        details += itertools.islice(_evidence(diagnosis, damage), _MAX_BROKER_DETAILS)
        details += [] if diagnosis.lags else [_NO_LAG]
    if cause is Cause.NO_CANDIDATE or damage.peers:
        worst = next(condition for condition in Condition if damage.counts[condition])
        kind, command = worst.key, related("topics", "describe", _FILTERS[worst])
        if not survey.has_topic_apis:
            command = related("image", "cat", f"/topics/byName/{damage.examples[worst][0]}")
    else:
        details[:0] = itertools.islice(_evidence(diagnosis, damage), _MAX_BROKER_DETAILS)
    if cause is Cause.DISK and damage.examples and survey.has_topic_apis:  # `brokers list` shows no disks
        command = related("topics", "describe", _FILTERS[next(filter(damage.counts.get, Condition))])
    if damage.stuck_moves:
        cancel = related("partitions", "reassign", "cancel", "--topic", ",".join(sorted(damage.stuck_topics)))
        # It also cancels the topics' running moves, and may delete the only replica that is in sync.
        remedy += f". To see what cancelling the moves would delete, run `{cancel} --dry-run`"
    return Problem(kind, _sentence(text), command, remedy, details)


def _evidence(diagnosis: Diagnosis, damage: Damage) -> Iterator[str]:
    for id in sorted(damage.brokers & diagnosis.probes.keys()):
        probe = diagnosis.probes[id]
        if diagnosis.is_stalled(id):
            yield f"The heartbeats of broker {id} show a metadata lag of {diagnosis.lags[id].ms // 1000:,} s."
        elif failed := diagnosis.failed_disks.get(id):
            yield f"Offline on broker {id}: {first_names(sorted(failed))}"
        elif probe.failure:
            reason = probe.failure.text.partition(". ")[0]  # its general advice would compete with the remedy
            yield _sentence(f"broker {id} is {broker_state(fenced=probe.is_fenced)}; {reason}")


def _consequences(damage: Damage) -> Iterator[str]:
    for condition in filter(damage.counts.get, Condition):
        names, topic_count = damage.examples[condition], damage.affected_topics[condition]
        topics = plural(topic_count, "topic")
        if topic_count == len(names) and len(listed := ", ".join(names)) <= _NAMES_WIDTH:
            topics = f"{'topic' if topic_count == 1 else 'topics'} {listed}"
        yield f"{plural(damage.counts[condition], 'partition is', 'partitions are')} {condition}, in {topics}."
    if damage.stuck_moves:
        yield f"{plural(damage.stuck_moves, 'move is', 'moves are')} stuck."


def _unreachable(survey: Survey) -> Iterator[Problem]:
    """Describes the unreachable brokers that cause no known damage. They only make the check incomplete."""
    if diagnosis := survey.diagnosis:
        ids = {*diagnosis.unreachable}
        for cause in (Cause.UNREACHABLE, Cause.UNDECIDED):  # a follower whose disk hangs stops responding too
            ids -= diagnosis.damage.get(cause, Damage()).brokers
        if ids:
            yield _problem(survey, diagnosis, Cause.UNREACHABLE, Damage(ids))


def _brokers_command(survey: Survey) -> str:
    return related("image", "cat", "/cluster/brokers") if survey.is_from_log else related("brokers", "list")


def _fenced(survey: Survey) -> list[int]:
    probes = survey.diagnosis.probes if survey.diagnosis else {}
    return sorted(id for id, probe in probes.items() if probe.is_fenced)


def _down(diagnosis: Diagnosis) -> list[int]:
    return sorted(id for id, probe in diagnosis.probes.items() if probe.state is NodeState.DOWN)


def _waits(survey: Survey) -> list[str]:
    return [
        f"{topic}-{index} waits for {wait.text}." for (topic, index), wait in sorted(survey.waits.items())
    ]


def _sentence(text: str) -> str:
    return f"{text[:1].upper()}{text[1:].rstrip('.')}."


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
    for problem in (*problems, *_unreachable(survey)):
        yield from _problem_lines(problem)
    yield from map(printable, survey.quorum.voter_notes() if survey.quorum else ())
    for why in dict.fromkeys(survey.unchecked.values()):
        checks = ", ".join(check for check, reason in survey.unchecked.items() if reason == why)
        yield printable(_sentence(f"could not check all {checks}: {why}"))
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
    what = "\n  - ".join(map(printable, (problem.text, *details)))
    return [
        *error_text(what, remedy=printable(problem.remedy)).splitlines(),
        f"  read more: {problem.command}",
    ]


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
    if diagnosis := survey.diagnosis:
        fenced = len(_fenced(survey))
        summaries["brokers"] = f"{len(diagnosis.probes) - fenced:,} unfenced" + (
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
    if diagnosis := survey.diagnosis:
        brokers = {
            "total": len(diagnosis.probes),
            "fenced": _fenced(survey),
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
        "problems": [problem._asdict() for problem in problems],
        "not_checked": [
            *(f"{check}: {why}" for check, why in survey.unchecked.items()),
            *(" ".join(("brokers:", finding.text, *finding.details)) for finding in _unreachable(survey)),
        ],
        "notes": survey.quorum.voter_notes() if survey.quorum else [],
        "warnings": _warnings(survey),
    }
