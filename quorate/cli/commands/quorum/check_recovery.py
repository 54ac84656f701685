"""`quorate quorum check-recovery`: checks that the voters, brokers and partitions are healthy again after `storage
recover` or `storage restore` has rebuilt a quorum, or waits until they are.
"""

import functools
import math
import pathlib
from collections.abc import Awaitable, Callable
from typing import Annotated, Final

import attrs
import trio
import typer

from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.quorum_view import check_reachable, quorum_view
from quorate.admin.client.running_brokers import with_broker_findings
from quorate.cli.commands.quorum.status import headline
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.command_line import related, with_target
from quorate.cli.terminal.output import announce
from quorate.cluster.node_client import PROBE_MS
from quorate.metadata.command_errors import TimedOut, Unhealthy
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.printable import concatenated
from quorate.procedures.recovery.completion_check import Verdict, evaluate_recovery
from quorate.procedures.recovery.disks import Disks
from quorate.procedures.recovery.inventories import read_inventories

_PAUSE_S: Final = 2
_WAITING_TIMEOUT_MS: Final = 40_000
"""The longest request timeout with --wait, so that a silent node cannot use up the whole wait."""
_PROBE_ROUNDS: Final = 5
"""The number of shares of the timeout: up to four rounds of probes, and one for reading the log."""

_InventoryOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--inventory", metavar="FILE", help="Check that this broker's messages are served. Repeatable."
    ),
]
_VotersOption = Annotated[
    int | None,
    typer.Option("--voters", metavar="N", min=1, help="Intended number of voters. Default: as before."),
]
_IgnoredVoterOption = Annotated[
    list[int] | None,
    typer.Option(
        "--ignore-old-voter", metavar="ID", min=0, help="Do not probe this voter's old address. Repeatable."
    ),
]
_WaitOption = Annotated[
    bool,
    typer.Option("--wait", help="Repeat the check until it passes, needs a decision, or --timeout expires."),
]

_Result = tuple[QuorumView, Verdict]


@cluster_command
async def check_recovery(
    session: CommandSession,
    inventory: _InventoryOption = None,
    voter_count: _VotersOption = None,
    ignored: _IgnoredVoterOption = None,
    wait: _WaitOption = False,
) -> None:
    """Checks that a recovery or restore is finished. Exit code 10 if not.

    The quorum must be healthy and have all its voters. Every broker must serve, and every partition must have a leader
    and its replicas in sync. With inventories, no partition may end earlier than it did on the disks.
    No voter of the old quorum may be running. The losses that were accepted are listed.
    In an ensemble, every member with a server line must have the new tree, and every participant must vote.
    """
    session = _with_timeouts(session, waits=wait)

    @functools.cache
    def read_disks(cluster_id: str | None) -> Disks | None:
        if not inventory or cluster_id is None:
            return None
        return Disks(inventories=read_inventories(inventory, cluster_id))

    async def check() -> _Result:
        view = await with_broker_findings(session, await quorum_view(session))
        check_reachable(view)
        disks = read_disks(view.cluster_id)
        return view, await evaluate_recovery(
            session, view, voters=voter_count, disks=disks, ignored_voters=ignored or ()
        )

    view, verdict = await last_result(check, session.given_timeout_s, waits=wait)
    lines = [headline(view), *(f"Accepted: {with_target(loss)}" for loss in verdict.accepted)]
    if not verdict.problems:
        compared = " No partition ends earlier than in the inventories." if inventory else ""
        lines.append(f"The recovery is finished.{compared}")
    servers = ",".join(map(str, session.servers))
    commands = [related("partitions", "recover", "--bootstrap", servers)] if verdict.needs_election else []
    document = {
        "finished": not verdict.problems,
        "problems": verdict.problems,
        "accepted": verdict.accepted,
        "warnings": verdict.warnings,
        "commands": commands,
    }
    session.printer.show(document, *lines)
    session.printer.warn(verdict.warnings)
    if verdict.problems:
        remedy = f"compare the logs, and confirm the leaders:\n{commands[0]}" if commands else view.remedy
        raise Unhealthy("The recovery is not finished.", why="\n".join(verdict.problems), remedy=remedy)


def _with_timeouts(session: CommandSession, *, waits: bool) -> CommandSession:
    """Gives each node a share of the timeout, because a cluster is often slow after a disaster."""
    timeout_ms = min(session.timeout_ms, _WAITING_TIMEOUT_MS) if waits else session.timeout_ms
    shortest_ms = PROBE_MS if session.given_timeout_s is None else 1
    return attrs.evolve(
        session, timeout_ms=timeout_ms, probe_ms=max(timeout_ms // _PROBE_ROUNDS, shortest_ms)
    )


async def last_result(
    check: Callable[[], Awaitable[_Result]], limit_s: float | None, *, waits: bool
) -> _Result:
    """Runs the check once or, with `waits`, until it passes, needs a decision or times out.

    Returns the last result. If the last check ended with an error instead, raises that error.
    """
    outcome: _Result | ExplainedError = TimedOut(
        "The check did not finish in time.", remedy="raise --timeout, or run `quorate quorum status`"
    )
    announced: list[str] = []
    with trio.move_on_after(math.inf if limit_s is None else limit_s):
        if not waits:
            return await check()
        while True:
            outcome = await _result_or_timeout(check)
            if isinstance(outcome, ExplainedError):
                problems = [outcome.what]
            else:
                _, verdict = outcome
                problems = verdict.problems
                if not problems or verdict.needs_election or verdict.never_recovered:
                    break
            for problem in problems:
                if problem not in announced:
                    announce(concatenated("Waiting: ", problem))
            announced = problems
            await trio.sleep(_PAUSE_S)
    if isinstance(outcome, ExplainedError):
        raise outcome
    return outcome


async def _result_or_timeout(check: Callable[[], Awaitable[_Result]]) -> _Result | ExplainedError:
    """Runs the check, and returns a timeout instead of raising it, because the controller may be starting.

    Other errors, such as a wrong password, end the wait.
    """
    try:
        return await check()
    except ExplainedError as error:
        if error.kind is not ErrorKind.NO_ANSWER:
            raise
        return error
