"""`quorate migrate status|run|finalize|rollback`: sends the steps of a live ZooKeeper-to-KRaft migration to the
active controller, and prints their progress.

The controller decides and acts. A command sends a request, and by default waits for its completion. It can be
stopped and repeated at any time: the request is in the cluster's log.
"""

import json
import uuid
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

import trio
import typer

from quorate.admin.client.results import check_response
from quorate.admin.text.broker_state import broker_state
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.claim import ReplaceOption, parse_claim
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.command_line import with_target
from quorate.cli.terminal.make_command import confirm
from quorate.cli.terminal.options import AcceptOption, YesOption
from quorate.cli.terminal.output import say
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import ZERO_UUID, uuid_to_text
from quorate.metadata.protocol.migration import (
    FINALIZE,
    REPLACE,
    ROLL_BACK,
    RUN,
    STATUS,
    WITHDRAW,
    SteerMigrationRequest,
)
from quorate.network.cluster_client import NoResponse, OutcomeUnknown

_POLL_INTERVAL_S: Final = 0.2
_LEADER_TIMEOUT_S: Final = 120.0
"""How long a command waits without a leader. The request stays in the log."""

Status = Mapping[str, Any]

NoWaitOption = Annotated[
    bool, typer.Option("--no-wait", help="Do not wait for completion; see `migrate status`.")
]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Show what blocks this step; change nothing.")]


@cluster_command
async def status(session: CommandSession) -> None:
    """Shows the migration's state and the next step.

    Also shows what it waits for, since when, and the last error.
    """
    report = await _send_step(session, STATUS)
    session.printer.show(report, *_as_text(report))


@cluster_command
async def run(
    session: CommandSession,
    force: Annotated[
        bool, typer.Option("--force", help="Do not wait for unregistered ZooKeeper brokers.")
    ] = False,
    replace: ReplaceOption = None,
    accept: AcceptOption = None,
    no_wait: NoWaitOption = False,
    dry_run: DryRunOption = False,
) -> None:
    """Starts the migration and waits for dual-write mode.

    You can stop the command and repeat it: the request is in the cluster's log, and the controllers carry it out. Exit
    code 1 if something in ZooKeeper cannot be copied or belongs to another quorum, if a broker runs Apache Kafka, or if
    a controller lacks a protection that the brokers have; then nothing is copied.
    """
    claim = parse_claim(replace)
    accepted = ",".join(accept or ())
    report = await _status_with_estimate(session, RUN, accepted)
    warned = _warnings(report)
    session.printer.warn(warned)
    if not dry_run:
        step, attempt = (RUN, ZERO_UUID) if claim is None else (REPLACE, claim)
        report = await _send_step(session, step, forced=force, attempt=attempt, accepted=accepted)
    if not (no_wait or dry_run):
        report = await _follow(session, report, lambda now: now["state"] == "DUAL_WRITE" or _is_blocked(now))
    session.printer.warn(line for line in _warnings(report) if line not in warned)
    session.printer.show(report, *_as_text(report))
    blocker = _blocker(report, claim)
    if blocker is not None:
        raise blocker


def _warnings(report: Status) -> list[str]:
    return [f"{warning['words']}. {warning['remedy']}." for warning in report["warnings"]]


def _blocker(report: Status, claim: uuid.UUID | None) -> Refused | None:
    if _is_blocked(report) and report["blockers"]:
        first = report["blockers"][0]
        location = " in ZooKeeper" if first["path"].startswith("/") else ""
        return Refused(
            "Nothing was copied.",
            where=first["path"],
            why=f"{plural(len(report['blockers']), 'blocker')}{location}, first: {first['words']}",
            remedy=first["remedy"] or "see `quorate migrate plan`, then repeat `quorate migrate run`",
        )
    existing_claim = report["claim"]
    if (
        existing_claim is None
        or not existing_claim["what_to_do"]
        or (claim is not None and existing_claim["name"] == uuid_to_text(claim))
    ):
        return None
    return Refused(
        "The cluster in ZooKeeper belongs to another quorum.",
        why=existing_claim["words"],
        remedy=existing_claim["what_to_do"],
    )


@cluster_command
async def finalize(session: CommandSession, dry_run: DryRunOption = False, yes: YesOption = False) -> None:
    """Finalizes the migration. Rollback is impossible afterwards.

    Refused while a broker runs in ZooKeeper mode or the two sides differ. Waits for steps that complete on their own.
    """
    before = await _send_step(session, STATUS)
    if before["state"] != "FINISHED" and not (dry_run or yes):
        confirm(_as_text(before), "Finalize the migration? Rollback is impossible afterwards.")
    report = await _send_step(session, FINALIZE, dry_run=True)
    if report["state"] != "FINISHED" and not dry_run:
        _print_progress(
            session,
            "Waiting until ZooKeeper has the whole log; then both sides are compared. Writes continue.",
        )
    while not dry_run and report["state"] != "FINISHED":
        report = await _send_step(session, FINALIZE)
    ready = ("No blockers found without reading ZooKeeper.",) if dry_run else ()
    session.printer.show(report, *(ready or _as_text(report)))


@cluster_command
async def rollback(
    session: CommandSession,
    force: Annotated[bool, typer.Option("--force", help="Do not wait for brokers in KRaft mode.")] = False,
    withdraw: Annotated[
        bool, typer.Option("--withdraw", help="Cancel the rollback while it is still waiting.")
    ] = False,
    no_wait: NoWaitOption = False,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
) -> None:
    """Rolls the cluster back to ZooKeeper.

    Once no broker needs the quorum, synchronizes ZooKeeper with the log, compares both, and releases /controller.
    """
    if withdraw:
        report = await _send_step(session, WITHDRAW, dry_run=dry_run)
        session.printer.show(report, *_as_text(report))
        return
    before = await _status_with_estimate(session, ROLL_BACK)
    if before["log"]["order"] not in ("ROLL_BACK", "HAND_BACK", "ROLLED_BACK") and not (dry_run or yes):
        confirm(_as_text(before), "Roll the cluster back to ZooKeeper?")
    report = await _send_step(session, ROLL_BACK, forced=force, dry_run=dry_run)
    if not (no_wait or dry_run):
        report = await _follow(session, report, lambda now: now["state"] == "ROLLED_BACK")
    lines = _as_text(report)
    if dry_run:
        lines += [
            f"It would wait for broker {broker['id']}, which runs in KRaft mode."
            for broker in report["brokers"]
            if broker["mode"] == "kraft" and not broker["fenced"] and not force
        ]
    if report["state"] == "ROLLED_BACK":
        lines += _next_steps([str(broker["id"]) for broker in report["brokers"] if broker["mode"] == "kraft"])
    session.printer.show(report, *lines)


# --- requests


async def _send_step(
    session: CommandSession,
    step: str,
    *,
    forced: bool = False,
    dry_run: bool = False,
    attempt: uuid.UUID = ZERO_UUID,
    accepted: str = "",
    wait_for_leader: bool = False,
) -> dict[str, Any]:
    """Sends a migration step to the active controller, and returns the status.

    Retries are safe, because every leader knows earlier requests. With `wait_for_leader`, it also retries while
    there is no leader.
    """
    request = SteerMigrationRequest(
        step=step, forced=forced, validate_only=dry_run, attempt=attempt, accepted=accepted
    )
    deadline = trio.current_time() + _LEADER_TIMEOUT_S
    shown = ""
    while True:
        try:
            response = await session.write(request)
        except NoResponse as no_response:
            if (
                not (wait_for_leader or isinstance(no_response, OutcomeUnknown))
                or trio.current_time() > deadline
            ):
                raise
            continue
        except RequestRejected as error:
            raise (
                _migration_api_missing(session) if error.code is ErrorCode.unsupported_version else error
            ) from None
        if step == FINALIZE and response.error_code is ErrorCode.request_timed_out:
            if response.error_message and response.error_message != shown:
                shown = response.error_message
                _print_progress(session, shown)
            deadline = trio.current_time() + _LEADER_TIMEOUT_S
            continue
        check_response(_FAILED[step], response.error_code, response.error_message)
        document: dict[str, Any] = json.loads(response.status)
        return document


def _migration_api_missing(session: CommandSession) -> Refused:
    """Returns the error for nodes without the migration API: ZooKeeper-mode brokers, and controllers without the
    flag.
    """
    return Refused(
        "These nodes are not configured for a migration.",
        where=", ".join(map(str, session.servers)),
        why="only controllers with zookeeper.metadata.migration.enable=true can migrate",
        remedy="name one of them with --bootstrap; for their setup see docs/migration.md",
    )


async def _status_with_estimate(session: CommandSession, step: str, accepted: str = "") -> dict[str, Any]:
    """Returns the status before a step. It first waits for the estimate of how long writes are blocked, and prints
    it.
    """
    report = await _send_step(session, step, dry_run=True, accepted=accepted)
    with trio.move_on_after(_LEADER_TIMEOUT_S):
        while report["standstill"] is None and report["state"] in _STATES_BEFORE[step]:
            await trio.sleep(_POLL_INTERVAL_S)
            report = await _send_step(session, STATUS, wait_for_leader=True)
    if report["standstill"] is not None and report["state"] in _STATES_BEFORE[step]:
        seconds = report["standstill"]["copying" if step == RUN else "rolling_back"]
        _print_progress(
            session,
            f"The time without metadata writes could not be estimated: {report['standstill']['why']}"
            if seconds is None
            else f"Metadata writes will be blocked for about {seconds:g} s.",
        )
    return report


def _print_progress(session: CommandSession, message: str) -> None:
    if session.printer.is_text:
        say(message, err=True)


_STATES_BEFORE: Final[Mapping[str, tuple[str, ...]]] = {
    RUN: ("WAIT_FOR_CONTROLLER_QUORUM", "WAIT_FOR_BROKERS", "WAIT_FOR_ORDER"),
    ROLL_BACK: ("DUAL_WRITE",),
}
"""The states in which each step has an effect."""

_FAILED: Final[Mapping[str, str]] = {
    STATUS: "Could not get the migration's status.",
    RUN: "The migration was not started.",
    REPLACE: "Nothing was replaced.",
    FINALIZE: "The migration was not finalized.",
    ROLL_BACK: "The rollback was not started.",
    WITHDRAW: "The rollback was not cancelled.",
}


async def _follow(
    session: CommandSession, report: dict[str, Any], is_reached: Callable[[Status], bool]
) -> dict[str, Any]:
    """Polls the status until `is_reached` holds. With text output, it prints each change."""
    shown = ""
    while not is_reached(report):
        now = "\n  waits for: ".join((_headline(report), *report["waiting_for"]))
        if now != shown:
            _print_progress(session, now)
        shown = now
        await trio.sleep(_POLL_INTERVAL_S)
        report = await _send_step(session, STATUS, wait_for_leader=True)
    return report


def _is_blocked(report: Status) -> bool:
    return report["state"] == "CLAIM_LOST" or (bool(report["blockers"]) and report["log"]["order"] == "WAIT")


# --- output


def _next_steps(moved: list[str]) -> list[str]:
    """Returns advice for after a rollback. `moved` has the brokers that the quorum last saw in KRaft mode."""
    if not moved:
        return ["No broker has to be restarted. Remove the migration keys from their configurations later."]
    is_single = len(moved) == 1
    named = f"{'Broker' if is_single else 'Brokers'} {', '.join(moved)}"
    return [
        f"{named} ran in KRaft mode: {'it' if is_single else 'they'} must run in ZooKeeper mode now.",
        "In ZooKeeper mode a broker deletes this quorum's log when it starts.",
    ]


def _headline(report: Status) -> str:
    return f"{report['state']}: {report['why']}" if report["why"] else str(report["state"])


def _as_text(report: Status) -> list[str | Table]:
    headline = f"{_headline(report)} (for {report['for_seconds']} s)"
    if report["problem"]:  # the time is that of the state, not of the problem
        headline = f"{report['state']} (for {report['for_seconds']} s): {report['problem']}"
    parts: list[str | Table] = [headline]
    parts += [f"  waits for: {with_target(line)}" for line in report["waiting_for"]]
    parts.append(f"Next step: {with_target(report['what_to_do'])}")
    if report["blockers"]:
        rows = [
            (blocker["category"], blocker["path"], blocker["words"], with_target(blocker["remedy"]) or None)
            for blocker in report["blockers"]
        ]
        parts.append(Table(("BLOCKED BY", "ZNODE", "WHAT", "REMEDY"), rows))
    if retained := report["kept"]:
        more = f", and {len(retained) - 1:,} more" if len(retained) > 1 else ""
        parts.append(f"Stays in ZooKeeper: {retained[0]['path']}: {retained[0]['words']}{more}")
    if report["progress"]:
        progress = [
            (name, f"{counts['done']}/{counts['total']}", counts["per_second"], counts["seconds_left"])
            for name, counts in report["progress"].items()
        ]
        parts.append(Table(("CATEGORY", "DONE", "PER SECOND", "SECONDS LEFT"), progress))
    if report["copied"] is not None:
        copied = report["copied"]
        parts.append(
            f"Copied: {copied['records']} records in {copied['ms']} ms, up to offset {copied['offset']}."
        )
    zookeeper = report["zookeeper"]
    if zookeeper["written_offset"] >= 0:
        parts.append(
            f"ZooKeeper has the log up to offset {zookeeper['written_offset']}; "
            f"it lags by {zookeeper['lag_records']} records, "
            f"for {zookeeper['lag_ms']} ms."
        )
    if report["verified"] is not None:
        verified = report["verified"]
        verdict = "equal" if verified["equal"] else f"{plural(verified['differences'], 'difference')}"
        parts.append(f"Compared at offset {verified['offset']}: {verdict}.")
    if report["brokers"]:
        brokers = [
            (broker["id"], broker["mode"], broker_state(fenced=broker["fenced"]))
            for broker in report["brokers"]
        ]
        parts.append(Table(("BROKER", "MODE", "STATE"), brokers))
    if report["last_error"] is not None:
        error = report["last_error"]
        parts.append(f"Last error (in {error['state']}, {error['errors']} so far): {error['text']}")
    return parts
