"""`quorate quorum status` and `watch`: the commands that report a quorum's health."""

import datetime
import math
from typing import Annotated, Final

import trio
import typer

from quorate.admin.client.cut_off_brokers import diagnosed_view
from quorate.admin.client.node_state import NodeState
from quorate.admin.client.quorum_health import (
    DISPLAY_NAMES,
    UNREACHABLE_REMEDY,
    Implementation,
    QuorumView,
    Replica,
)
from quorate.admin.client.quorum_view import check_reachable
from quorate.admin.client.running_brokers import has_guardrails, with_broker_findings, with_broker_notes
from quorate.admin.text.table import Table
from quorate.admin.text.wording import node_names, plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.command_line import with_target
from quorate.cli.terminal.explain import translate
from quorate.metadata.command_errors import TimedOut, Unhealthy
from quorate.metadata.errors import RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.printable import Lines
from quorate.network import cluster_client
lazy from quorate.admin.client.guardrails import with_guardrail_warnings

_UNREACHABLE_WAIT_S: Final = 30
"""How long --until-healthy waits for an unreachable voter by default. Unlike lag, that fault does not pass."""


@cluster_command
async def status(session: CommandSession) -> None:
    """Shows the quorum's status. Exit code 10 if it is unhealthy, 3 if no node responds."""
    view = await with_broker_findings(session, await diagnosed_view(session))
    view = await with_broker_notes(session, view)
    if view.leader_id is not None and not view.is_ensemble and await has_guardrails(session):
        view = await with_guardrail_warnings(session, view)
    lines: list[str | Table] = [headline(view), _table(view), *map(with_target, view.notes())]
    if view.is_reachable or not session.printer.is_text:
        session.printer.show(view.document(), *lines)
    session.printer.warn(view.warnings)
    _check_healthy(view)


_TITLES = ("NODE", "ROLE", "STATE", "ADDRESS", "LOG END", "LAG", "CAUGHT UP")


def headline(view: QuorumView) -> str:
    if view.cut_off is not None:
        return f"Cluster {view.cluster_id or '(unknown)'} has no active controller that the given brokers can reach."
    if view.leader_id is None:
        return f"Cluster {view.cluster_id or '(unknown)'} has no active controller."
    recovered = "" if view.recovery_id is None else f"\nRecovery id: {uuid_to_text(view.recovery_id)}."
    return Lines(
        f"Cluster {view.cluster_id or '(unknown)'}: controller {view.leader_id} leads epoch {view.leader_epoch}, "
        f"high watermark {view.high_watermark}.{recovered}"
    )


def _table(view: QuorumView) -> Table:
    """Returns the table of nodes. It has a KIND column only if there is a Kafka node."""
    if all(replica.kind is not Implementation.KAFKA for replica in view.replicas):
        return Table(_TITLES, [_row(view, replica) for replica in view.replicas])
    return Table((*_TITLES, "KIND"), [(*_row(view, replica), replica.kind) for replica in view.replicas])


def _row(view: QuorumView, replica: Replica) -> tuple[object, ...]:
    is_unreachable = replica.role == "voter" and replica.id in view.unreachable_voters
    role = "waiting" if replica.is_waiting and replica.role != "voter" else replica.role
    return (
        replica.id,
        "leader" if replica.leads else DISPLAY_NAMES.get(role, role),
        NodeState.UNREACHABLE if is_unreachable else DISPLAY_NAMES.get(replica.state, replica.state),
        replica.address,
        replica.log_end_offset,
        replica.lag,
        None if replica.caught_up_ms_ago is None else f"{replica.caught_up_ms_ago / 1000:.1f} s ago",
    )


def _check_healthy(view: QuorumView) -> None:
    """Returns if the quorum is healthy; otherwise raises the error with the exit code."""
    check_reachable(view)
    problems = view.problems()
    if problems:
        raise Unhealthy("The quorum is not healthy.", why="\n".join(problems), remedy=view.remedy)


# --- watch


@cluster_command
async def watch(
    session: CommandSession,
    interval: Annotated[float, typer.Option(metavar="SECONDS", help="Time between two status lines.")] = 1.0,
    count: Annotated[int | None, typer.Option(metavar="N", min=1, help="Exit after N status lines.")] = None,
    until_healthy: Annotated[
        bool, typer.Option("--until-healthy", help="Exit as soon as the quorum is healthy.")
    ] = False,
) -> None:
    """Prints the quorum status periodically.

    With --output json, each line is the document of `quorum status`. Ends at Ctrl-C, --count or --until-healthy. The
    exit code is that of the last status. If --timeout is given, --until-healthy gives up after it. Otherwise it gives
    up only if a running voter stays unreachable from this host for 30 seconds, although another voter responds.

    In a line of text, `hw` is the high watermark, `*` marks the leader, `?` is unknown, and `1:-3` means that node 1 is
    three records behind.
    """
    await watch_quorum(session, interval, count, until_healthy=until_healthy)


async def watch_quorum(
    session: CommandSession, interval: float, count: int | None, *, until_healthy: bool
) -> None:
    """Prints status lines until a condition ends the watch. Raises the error of the last one."""
    limit_s = session.given_timeout_s if until_healthy else None
    deadline = math.inf if limit_s is None else trio.current_time() + limit_s
    unreachable = _UnreachableVoters()
    printed = 0
    while True:
        # A status that has begun is finished, so that the error can say what is wrong.
        view, failure = await _watch_once(session)
        printed += 1
        if printed == count or (until_healthy and failure is None):
            break
        if failure is not None and trio.current_time() >= deadline:
            raise TimedOut(
                f"The quorum did not become healthy within {limit_s:g} s.",
                why=failure.why or failure.what,
                remedy=failure.remedy or "run `quorate quorum status`, or raise --timeout",
            )
        if until_healthy and limit_s is None and view is not None:
            unreachable.check(view, trio.current_time())
        await trio.sleep_until(min(trio.current_time() + interval, deadline))
    if failure is not None:
        raise failure


class _UnreachableVoters:
    """Limits the wait for unreachable voters. Only a response restarts it, because such a voter can cause elections."""

    def __init__(self) -> None:
        self._since_s: dict[int | None, float] = {}

    def check(self, view: QuorumView, now_s: float) -> None:
        """Raises `TimedOut` if a voter has been unreachable for too long."""
        for voter in view.voters:
            if voter.id in view.unreachable_voters:
                self._since_s.setdefault(voter.id, now_s)
            elif voter.has_responded and not voter.leaderless:
                self._since_s.pop(voter.id, None)
        overdue = {id for id in view.unreachable_voters if now_s - self._since_s[id] >= _UNREACHABLE_WAIT_S}
        if overdue:
            raise TimedOut(
                f"This host has not reached {node_names('voter', overdue)} for {_UNREACHABLE_WAIT_S} s.",
                why="\n".join(view.problems()),
                remedy=UNREACHABLE_REMEDY,
            )


async def _watch_once(session: CommandSession) -> tuple[QuorumView | None, ExplainedError | None]:
    """Asks the quorum, and prints one line. Returns the status, if any, and the error if it is not healthy."""
    try:
        view = await diagnosed_view(session)
    except (cluster_client.NoResponse, RequestRejected) as error:
        failure = translate(error)
        session.printer.line({"time": _now(), "error": failure.document()}, f"{_now()}  {failure.what}")
        return None, failure
    return view, _watch_line(session, view)


def _watch_line(session: CommandSession, view: QuorumView) -> ExplainedError | None:
    """Prints one line. Returns the error to exit with if it is the last line."""
    problems = view.problems()
    lags = " ".join(
        f"{replica.id}{'*' if replica.leads else ''}:{'?' if replica.lag is None or replica.error else -replica.lag}"
        for replica in view.replicas
        if replica.id is not None
    )
    leader = "none" if view.leader_id is None else f"{view.leader_id} epoch {view.leader_epoch}"
    verdict = "healthy" if not problems else "; ".join(problems)
    if view.warnings:
        verdict += f" ({plural(len(view.warnings), 'warning')}: see `quorate quorum status`)"
    committed = "?" if view.high_watermark is None else view.high_watermark
    text = f"{_now()}  leader {leader}  hw {committed}  {lags}  {with_target(verdict)}"
    session.printer.line({"time": _now(), **view.document()}, text)
    try:
        _check_healthy(view)
    except ExplainedError as error:
        return error
    return None


def _now() -> str:
    return datetime.datetime.now(datetime.UTC).strftime("%H:%M:%S.%f")[:-3]
