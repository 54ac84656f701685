"""`quorate migrate status|run|finalize|rollback`: the steps of a migration, as requests to the active controller.

The controller decides and acts. A command sends a request, and by default waits for its completion. It can be
stopped and repeated at any time: the request is in the cluster's log.
"""

import json
import uuid
from collections.abc import Callable, Mapping
from typing import Annotated, Any, Final

import trio
import typer

from quorate.admin.cli.command import CommandSession, cluster_command
from quorate.admin.cli.make_command import confirm
from quorate.admin.cli.options import AcceptOption, YesOption
from quorate.admin.client.results import check_response
from quorate.admin.commands.migrate.claim import ReplaceOption, claim_named
from quorate.admin.errors import Refused
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import ZERO_UUID, uuid_to_text
from quorate.metadata.network.cluster_client import NoResponse, OutcomeUnknown
from quorate.metadata.protocol.migration import (
    FINALIZE,
    REPLACE,
    ROLL_BACK,
    RUN,
    STATUS,
    WITHDRAW,
    SteerMigrationRequest,
)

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
    found = await _steer(session, STATUS)
    session.printer.show(found, *_as_text(found))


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
    code 1 if something in ZooKeeper cannot be copied or belongs to another quorum, if a broker is Apache Kafka, or if
    a controller lacks a protection that the brokers have; then nothing is copied.
    """
    claim = claim_named(replace)
    accepted = ",".join(accept or ())
    found = await _status_with_estimate(session, RUN, accepted)
    warned = _warnings(found)
    session.printer.warn(warned)
    if not dry_run:
        step, attempt = (RUN, ZERO_UUID) if claim is None else (REPLACE, claim)
        found = await _steer(session, step, forced=force, attempt=attempt, accepted=accepted)
    if not (no_wait or dry_run):
        found = await _follow(session, found, lambda now: now["state"] == "DUAL_WRITE" or _is_blocked(now))
    session.printer.warn(line for line in _warnings(found) if line not in warned)
    session.printer.show(found, *_as_text(found))
    blocker = _blocker(found, claim)
    if blocker is not None:
        raise blocker


def _warnings(found: Status) -> list[str]:
    if "warnings" not in found:
        return [
            "The active controller is of an earlier release, and does not compare its settings with the brokers'."
        ]
    return [f"{one['words']}. {one['remedy']}." for one in found["warnings"]]


def _blocker(found: Status, claim: uuid.UUID | None) -> Refused | None:
    if _is_blocked(found) and found["blockers"]:
        first = found["blockers"][0]
        place = " in ZooKeeper" if first["path"].startswith("/") else ""
        return Refused(
            "Nothing was copied.",
            where=first["path"],
            why=f"{plural(len(found['blockers']), 'blocker')}{place}, first: {first['words']}",
            remedy=first["remedy"] or "see `quorate migrate plan`, then repeat `quorate migrate run`",
        )
    there = found.get("claim")
    if (
        there is None
        or not there["what_to_do"]
        or (claim is not None and there["name"] == uuid_to_text(claim))
    ):
        return None
    return Refused(
        "The cluster in ZooKeeper belongs to another quorum.",
        why=there["words"],
        remedy=there["what_to_do"],
    )


@cluster_command
async def finalize(session: CommandSession, dry_run: DryRunOption = False, yes: YesOption = False) -> None:
    """Finalizes the migration. Rollback is impossible afterwards.

    Refused while a broker runs in ZooKeeper mode or the two sides differ. Waits for steps that complete on their own.
    """
    before = await _steer(session, STATUS)
    if before["state"] != "FINISHED" and not (dry_run or yes):
        confirm(_as_text(before), "Finalize the migration? Rollback is impossible afterwards.")
    found = await _steer(session, FINALIZE, dry_run=True)
    if found["state"] != "FINISHED" and not dry_run:
        _print_progress(
            session,
            "Waiting until ZooKeeper has the whole log; then both sides are compared. Writes continue.",
        )
    while not dry_run and found["state"] != "FINISHED":
        found = await _steer(session, FINALIZE)
    ready = ("No blockers found without reading ZooKeeper.",) if dry_run else ()
    session.printer.show(found, *(ready or _as_text(found)))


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
        found = await _steer(session, WITHDRAW, dry_run=dry_run)
        session.printer.show(found, *_as_text(found))
        return
    before = await _status_with_estimate(session, ROLL_BACK)
    if before["log"]["order"] not in ("ROLL_BACK", "HAND_BACK", "ROLLED_BACK") and not (dry_run or yes):
        confirm(_as_text(before), "Roll the cluster back to ZooKeeper?")
    found = await _steer(session, ROLL_BACK, forced=force, dry_run=dry_run)
    if not (no_wait or dry_run):
        found = await _follow(session, found, lambda now: now["state"] == "ROLLED_BACK")
    lines = _as_text(found)
    if dry_run:
        lines += [
            f"It would wait for broker {one['id']}, which runs in KRaft mode."
            for one in found["brokers"]
            if one["mode"] == "kraft" and not one["fenced"] and not force
        ]
    if found["state"] == "ROLLED_BACK":
        lines += _next_steps([str(one["id"]) for one in found["brokers"] if one["mode"] == "kraft"])
    session.printer.show(found, *lines)


# --- requests


async def _steer(
    session: CommandSession,
    step: str,
    *,
    forced: bool = False,
    dry_run: bool = False,
    attempt: uuid.UUID = ZERO_UUID,
    accepted: str = "",
    wait_for_leader: bool = False,
) -> dict[str, Any]:
    """Steps can be repeated: every leader knows the requests. `wait_for_leader`: retries without one too."""
    request = SteerMigrationRequest(
        step=step, forced=forced, validate_only=dry_run, attempt=attempt, accepted=accepted
    )
    until = trio.current_time() + _LEADER_TIMEOUT_S
    shown = ""
    while True:
        try:
            response = await session.write(request)
        except NoResponse as no_response:
            if (
                not (wait_for_leader or isinstance(no_response, OutcomeUnknown))
                or trio.current_time() > until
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
            until = trio.current_time() + _LEADER_TIMEOUT_S
            continue
        check_response(_FAILED[step], response.error_code, response.error_message)
        document: dict[str, Any] = json.loads(response.status)
        return document


def _migration_api_missing(session: CommandSession) -> Refused:
    """Brokers in ZooKeeper mode, and controllers without the flag, do not support this request."""
    return Refused(
        "These nodes are not configured for a migration.",
        where=", ".join(map(str, session.servers)),
        why="only controllers with zookeeper.metadata.migration.enable=true can migrate",
        remedy="name one of them with --bootstrap; for their setup see docs/migration.md",
    )


async def _status_with_estimate(session: CommandSession, step: str, accepted: str = "") -> dict[str, Any]:
    """The status before a request, once it has the estimate of how long writes are blocked; prints that."""
    found = await _steer(session, step, dry_run=True, accepted=accepted)
    if "standstill" not in found:
        return found  # the leader is an earlier release
    with trio.move_on_after(_LEADER_TIMEOUT_S):
        while found["standstill"] is None and found["state"] in _BEFORE[step]:
            await trio.sleep(_POLL_INTERVAL_S)
            found = await _steer(session, STATUS, wait_for_leader=True)
    if found["standstill"] is not None and found["state"] in _BEFORE[step]:
        seconds = found["standstill"]["copying" if step == RUN else "rolling_back"]
        _print_progress(
            session,
            f"The time without metadata writes could not be estimated: {found['standstill']['why']}"
            if seconds is None
            else f"Metadata writes will be blocked for about {seconds:g} s.",
        )
    return found


def _print_progress(session: CommandSession, words: str) -> None:
    if session.printer.for_people:
        typer.echo(words, err=True)


_BEFORE: Final[Mapping[str, tuple[str, ...]]] = {
    RUN: ("WAIT_FOR_CONTROLLER_QUORUM", "WAIT_FOR_BROKERS", "WAIT_FOR_ORDER"),
    ROLL_BACK: ("DUAL_WRITE",),
}
"""Step -> the states in which it has an effect."""

_FAILED: Final[Mapping[str, str]] = {
    STATUS: "Could not get the migration's status.",
    RUN: "The migration was not started.",
    REPLACE: "Nothing was replaced.",
    FINALIZE: "The migration was not finalized.",
    ROLL_BACK: "The rollback was not started.",
    WITHDRAW: "The rollback was not cancelled.",
}


async def _follow(
    session: CommandSession, found: dict[str, Any], is_reached: Callable[[Status], bool]
) -> dict[str, Any]:
    """Polls until a state is reached; prints the progress for people."""
    shown = ""
    while not is_reached(found):
        now = "\n  waits for: ".join((_headline(found), *found["waiting_for"]))
        if now != shown:
            _print_progress(session, now)
        shown = now
        await trio.sleep(_POLL_INTERVAL_S)
        found = await _steer(session, STATUS, wait_for_leader=True)
    return found


def _is_blocked(found: Status) -> bool:
    return found["state"] == "CLAIM_LOST" or (bool(found["blockers"]) and found["log"]["order"] == "WAIT")


# --- output


def _next_steps(moved: list[str]) -> list[str]:
    """After a rollback; `moved`: the brokers that ran in KRaft mode last, as far as the quorum knows."""
    if not moved:
        return ["No broker has to be restarted. Remove the migration keys from their configurations later."]
    one = len(moved) == 1
    named = f"{'Broker' if one else 'Brokers'} {', '.join(moved)}"
    return [
        f"{named} ran in KRaft mode: {'it' if one else 'they'} must run in ZooKeeper mode now.",
        "In ZooKeeper mode a broker deletes this quorum's log when it starts.",
    ]


def _headline(found: Status) -> str:
    return f"{found['state']}: {found['why']}" if found["why"] else str(found["state"])


def _as_text(found: Status) -> list[str | Table]:
    headline = f"{_headline(found)} (for {found['for_seconds']} s)"
    if found.get("problem"):  # the time is that of the state, not of the problem
        headline = f"{found['state']} (for {found['for_seconds']} s): {found['problem']}"
    parts: list[str | Table] = [headline]
    parts += [f"  waits for: {line}" for line in found["waiting_for"]]
    parts.append(f"Next step: {found['what_to_do']}")
    if found["blockers"]:
        rows = [
            (one["category"], one["path"], one["words"], one["remedy"] or None) for one in found["blockers"]
        ]
        parts.append(Table(("BLOCKED BY", "ZNODE", "WHAT", "REMEDY"), rows))
    if kept := found.get("kept"):
        more = f", and {len(kept) - 1:,} more" if len(kept) > 1 else ""
        parts.append(f"Stays in ZooKeeper: {kept[0]['path']}: {kept[0]['words']}{more}")
    if found["progress"]:
        progress = [
            (name, f"{one['done']}/{one['total']}", one["per_second"], one["seconds_left"])
            for name, one in found["progress"].items()
        ]
        parts.append(Table(("CATEGORY", "DONE", "PER SECOND", "SECONDS LEFT"), progress))
    if found["copied"] is not None:
        copied = found["copied"]
        parts.append(
            f"Copied: {copied['records']} records in {copied['ms']} ms, up to offset {copied['offset']}."
        )
    there = found["zookeeper"]
    if there["written_offset"] >= 0:
        parts.append(
            f"ZooKeeper has the log up to offset {there['written_offset']}; it lags by {there['lag_records']} records, "
            f"for {there['lag_ms']} ms."
        )
    if found["verified"] is not None:
        seen = found["verified"]
        verdict = "equal" if seen["equal"] else f"{plural(seen['differences'], 'difference')}"
        parts.append(f"Compared at offset {seen['offset']}: {verdict}.")
    if found["brokers"]:
        brokers = [
            (one["id"], one["mode"], "fenced" if one["fenced"] else "unfenced") for one in found["brokers"]
        ]
        parts.append(Table(("BROKER", "MODE", "STATE"), brokers))
    if found["last_error"] is not None:
        error = found["last_error"]
        parts.append(f"Last error (in {error['state']}, {error['errors']} so far): {error['text']}")
    return parts
