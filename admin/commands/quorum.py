"""`quorate quorum`: status, check-recovery, describe, watch; changes of the voters; unregister controllers."""

import datetime
import pathlib
import uuid
from typing import Annotated, Any

import attrs
import trio
import typer

from quorate.admin.cli.command import CommandSession, cluster_command, login_from
from quorate.admin.cli.explain import translate
from quorate.admin.cli.options import command_group
from quorate.admin.client import quorum_voters as voters
from quorate.admin.client.quorum_health import SHOWN_WORDS, QuorumView, Replica
from quorate.admin.client.quorum_view import describe_quorum, quorum_view, recovery_id, replicas_of
from quorate.admin.client.quorum_voters import check_stopped
from quorate.admin.client.results import check_response, error_document
from quorate.admin.errors import CommandError, Refused, TimedOut, Unhealthy, option_value
from quorate.admin.offline_migration.running_brokers import with_broker_findings
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import ZERO_UUID, uuid_from_text, uuid_to_text
from quorate.metadata.network import cluster_client
from quorate.metadata.network.addresses import Address, parse_server
from quorate.metadata.protocol.brokers import UnregisterControllerRequest

app = command_group("Show quorum status; add, remove and replace voters.")


@app.command("status")
@cluster_command
async def status(session: CommandSession) -> None:
    """Shows the quorum's status. Exit code 10 if it is unhealthy, 3 if no node responds."""
    view = await with_broker_findings(session, await quorum_view(session))
    lines: list[str | Table] = [_headline(view), Table(_TITLES, [_row(one) for one in view.replicas])]
    not_asked = [str(one.id) for one in view.replicas if one.not_asked]
    if not_asked:
        lines.append(
            f"These nodes rejected this client, so their status is the leader's report: "
            f"{', '.join(not_asked)}."
        )
    if view.is_reachable or not session.printer.for_people:
        session.printer.show(view.document(), *lines)
    session.printer.warn(view.warnings)
    _end(view)


_TITLES = ("NODE", "ROLE", "STATE", "ADDRESS", "LOG END", "LAG", "CAUGHT UP")


def _headline(view: QuorumView) -> str:
    if view.leader_id is None:
        return f"Cluster {view.cluster_id or '(unknown)'} has no active controller."
    recovered = "" if view.recovery_id is None else f"\nRecovery id: {uuid_to_text(view.recovery_id)}."
    return (
        f"Cluster {view.cluster_id}: controller {view.leader_id} leads epoch {view.leader_epoch}, "
        f"high watermark {view.high_watermark}.{recovered}"
    )


def _row(one: Replica) -> tuple[object, ...]:
    return (
        one.id,
        "leader" if one.leads else SHOWN_WORDS.get(one.role, one.role),
        SHOWN_WORDS.get(one.state, one.state),
        one.address,
        one.log_end_offset,
        one.lag,
        None if one.caught_up_ms_ago is None else f"{one.caught_up_ms_ago / 1000:.1f} s ago",
    )


def _end(view: QuorumView) -> None:
    """Returns if the quorum is healthy; otherwise raises the error with the exit code."""
    if not view.is_reachable:
        reasons = dict.fromkeys(one.error for one in view.replicas if one.error)
        raise TimedOut(
            "No node responded.",
            where=", ".join(one.address or "?" for one in view.replicas),
            why="\n".join(reasons) or None,
            remedy="check that the nodes are running and that --bootstrap names them",
        )
    problems = view.problems()
    if problems:
        raise Unhealthy("The quorum is not healthy.", why="\n".join(problems), remedy=view.remedy)


# --- check-recovery


@app.command("check-recovery")
@cluster_command
async def check_recovery(
    session: CommandSession,
    inventory: Annotated[
        list[pathlib.Path] | None,
        typer.Option(
            "--inventory", metavar="FILE", help="Check that this broker's messages are served. Repeatable."
        ),
    ] = None,
    voter_count: Annotated[
        int | None,
        typer.Option("--voters", metavar="N", min=1, help="Intended number of voters. Default: as before."),
    ] = None,
    broker_config: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--broker-command-config", metavar="FILE", help="Client settings for the brokers, if they differ."
        ),
    ] = None,
) -> None:
    """Checks that a recovery or restore is finished. Exit code 10 if not.

    The quorum must be healthy and have all its voters. Every broker must serve, and every partition must have a leader
    and its replicas in sync. With inventories, no partition may end earlier than it did on the disks.
    In an ensemble, every member with a server line must have the new tree, and every participant must vote.
    """
    # The image and the readers of disks are slow to import, and no other command of this group needs them.
    from quorate.admin.recovery.completion_check import recovery_problems
    from quorate.admin.recovery.disks import Disks
    from quorate.admin.recovery.inventories import read_inventories

    view = await with_broker_findings(session, await quorum_view(session))
    if not view.is_reachable:
        _end(view)
    disks = None
    if inventory and view.cluster_id is not None:
        disks = Disks(inventories=read_inventories(inventory, view.cluster_id))
    at_brokers = session.request_options
    if broker_config is not None:
        at_brokers = attrs.evolve(at_brokers, security=login_from(broker_config))
    problems = await recovery_problems(session, view, voters=voter_count, disks=disks, at_brokers=at_brokers)
    lines = [_headline(view)]
    if not problems:
        compared = "" if disks is None else " No partition ends earlier than in the inventories."
        lines.append(f"The recovery is finished.{compared}")
    session.printer.show({"finished": not problems, "problems": problems}, *lines)
    if problems:
        raise Unhealthy("The recovery is not finished.", why="\n".join(problems), remedy=view.remedy)


# --- describe


@app.command("describe")
@cluster_command
async def describe(
    session: CommandSession,
    replication: Annotated[
        bool, typer.Option("--replication", help="Show each replica's log end offset and lag.")
    ] = False,
    status: Annotated[bool, typer.Option("--status", help="Show the summary (default).")] = False,
) -> None:
    """Describes the quorum as kafka-metadata-quorum does."""
    response, partition = await describe_quorum(session, session.timeout_ms)
    cluster_id = await session.cluster_id()
    addresses = {
        node.node_id: Address(node.listeners[0].host, node.listeners[0].port)
        for node in response.nodes
        if node.listeners
    }
    listeners = {
        node.node_id: [f"{one.name}://{one.host}:{one.port}" for one in node.listeners]
        for node in response.nodes
    }
    replicas = replicas_of(partition, addresses, {})
    recovered = await recovery_id(session, partition, addresses.get(partition.leader_id))
    document = {
        "cluster_id": cluster_id,
        "recovery_id": None if recovered is None else uuid_to_text(recovered),
        "leader_id": partition.leader_id,
        "leader_epoch": partition.leader_epoch,
        "high_watermark": partition.high_watermark,
        "replicas": [
            {**_without_error(one), "endpoints": listeners.get(one.id or 0, [])} for one in replicas
        ],
    }
    if replication:
        session.printer.show(document, _replication_table(replicas))
        return
    session.printer.show(document, *_status_lines(document, replicas, listeners))


def _without_error(one: Replica) -> dict[str, Any]:
    document = one.document()
    for key in ("error", "not_asked", "state", "flush_median_ms"):
        del document[key]
    return document


def _replication_table(replicas: tuple[Replica, ...]) -> Table:
    titles = ("NODE", "DIRECTORY ID", "LOG END", "LAG", "LAST FETCH", "LAST CAUGHT UP", "STATUS")
    rows = [
        (
            one.id,
            _directory(one),
            one.log_end_offset,
            one.lag,
            _ago(one.fetched_ms_ago),
            _ago(one.caught_up_ms_ago),
            "leader" if one.leads else "follower" if one.role == "voter" else "observer",
        )
        for one in replicas
    ]
    return Table(titles, rows)


def _ago(ms: int | None) -> str | None:
    return None if ms is None else f"{ms} ms ago"


def _directory(one: Replica) -> str:
    return uuid_to_text(one.directory_id or ZERO_UUID)


def _status_lines(
    document: dict[str, Any], replicas: tuple[Replica, ...], listeners: dict[int, list[str]]
) -> list[str]:
    followers = [one for one in replicas if one.role == "voter" and not one.leads]
    lags = [one.lag for one in followers if one.lag is not None]
    times = [one.caught_up_ms_ago for one in followers if one.caught_up_ms_ago is not None]
    lines = [
        f"ClusterId:              {document['cluster_id']}",
        *(() if document["recovery_id"] is None else (f"RecoveryId:             {document['recovery_id']}",)),
        f"LeaderId:               {document['leader_id']}",
        f"LeaderEpoch:            {document['leader_epoch']}",
        f"HighWatermark:          {document['high_watermark']}",
        f"MaxFollowerLag:         {max(lags, default=0)}",
        f"MaxFollowerLagTimeMs:   {max(times, default=0)}",
    ]
    for title, role in (("CurrentVoters", "voter"), ("CurrentObservers", "observer")):
        members = [one for one in replicas if one.role == role]
        lines.append(f"{title}:".ljust(24) + ("none" if not members else ""))
        lines += [
            f"  {one.id} {_directory(one)} {' '.join(listeners.get(one.id or 0, []))}".rstrip()
            for one in members
        ]
    return lines


# --- watch


@app.command("watch")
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
    exit code is that of the last status.
    """
    printed = 0
    failure: CommandError | None = None
    while count is None or printed < count:
        if printed:
            await trio.sleep(interval)
        printed += 1
        try:
            view = await quorum_view(session)
        except (cluster_client.NoResponse, RequestRejected) as error:
            failure = translate(error)
            session.printer.line({"time": _now(), "error": failure.document()}, f"{_now()}  {failure.what}")
            continue
        failure = _watch_line(session, view)
        if until_healthy and failure is None:
            return
    if failure is not None:
        raise failure


def _watch_line(session: CommandSession, view: QuorumView) -> CommandError | None:
    """Prints one line. Returns the error to exit with if it is the last line."""
    problems = view.problems()
    lags = " ".join(
        f"{one.id}{'*' if one.leads else ''}:{'?' if one.lag is None or one.error else -one.lag}"
        for one in view.replicas
        if one.id is not None
    )
    leader = "none" if view.leader_id is None else f"{view.leader_id} epoch {view.leader_epoch}"
    verdict = "healthy" if not problems else "; ".join(problems)
    if view.warnings:
        verdict += f" ({plural(len(view.warnings), 'warning')}: see `quorate quorum status`)"
    committed = "?" if view.high_watermark is None else view.high_watermark
    text = f"{_now()}  leader {leader}  hw {committed}  {lags}  {verdict}"
    session.printer.line({"time": _now(), **view.document()}, text)
    try:
        _end(view)
    except CommandError as error:
        return error
    return None


# --- voters

NodeArgument = Annotated[int, typer.Argument(metavar="NODE_ID", min=0, help="The controller's node.id.")]
DirectoryIdOption = Annotated[
    str | None,
    typer.Option(
        "--directory-id",
        metavar="ID",
        help="Directory id, if the node has registered more than one (`quorate storage info`).",
    ),
]
AddressOption = Annotated[
    str | None,
    typer.Option(
        "--address",
        metavar="HOST:PORT",
        help="The controller's address, if it has not registered one.",
    ),
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Show what would be done; change nothing.")]
Force = Annotated[
    bool,
    typer.Option(
        "--force",
        help="Proceed even if the remaining voters do not respond. The change may then never be committed.",
    ),
]


@app.command("add-controller")
@cluster_command
async def add_controller(
    session: CommandSession,
    node_id: NodeArgument,
    directory_id: DirectoryIdOption = None,
    address: AddressOption = None,
    dry_run: DryRun = False,
) -> None:
    """Adds a controller as a voter.

    The controller must have caught up: first format it with --no-initial-controllers and start it. Waits until the
    change is committed.
    """
    report = await voters.describe_for_change(session, node_id, adds=True)
    disk, where = _directory_id(directory_id), _address(address)
    steps = await voters.plan_to_add(session, report, node_id, disk, where)
    await _change(session, steps, f"Controller {node_id} is already a voter.", dry_run=dry_run, force=True)


@app.command("remove-controller")
@cluster_command
async def remove_controller(
    session: CommandSession,
    node_id: NodeArgument,
    directory_id: DirectoryIdOption = None,
    dry_run: DryRun = False,
    force: Force = False,
) -> None:
    """Removes a controller from the voters.

    It continues as an observer. A leader resigns. Waits until the change is committed. Refuses to run if the
    remaining voters that respond are not a majority.
    """
    report = await voters.describe_for_change(session, node_id, adds=False)
    steps = voters.plan_to_remove(report, node_id, _directory_id(directory_id))
    await _change(session, steps, f"Controller {node_id} is not a voter.", dry_run=dry_run, force=force)


@app.command("replace-controller")
@cluster_command
async def replace_controller(
    session: CommandSession,
    node_id: NodeArgument,
    directory_id: DirectoryIdOption = None,
    address: AddressOption = None,
    dry_run: DryRun = False,
    force: Force = False,
) -> None:
    """Replaces the directory id of a voter's lost disk.

    Removes the old directory id, then adds the new one. First format the new disk with --no-initial-controllers and
    start the controller.
    """
    report = await voters.describe_for_change(session, node_id, adds=True)
    disk, where = _directory_id(directory_id), _address(address)
    steps = await voters.plan_to_replace(session, report, node_id, disk, where)
    await _change(
        session,
        steps,
        f"Controller {node_id} is already a voter with that directory id.",
        dry_run=dry_run,
        force=force,
    )


@app.command("unregister-controller")
@cluster_command
async def unregister_controller(
    session: CommandSession,
    id: Annotated[int, typer.Option("--id", "-i", metavar="ID", min=0, help="The controller's node.id.")],
) -> None:
    """Unregisters a permanently removed controller.

    A registered controller blocks upgrades of features that it does not support, even while it is stopped. First remove
    it from the voters and stop it.
    """
    is_registered = await check_stopped(session, id)
    response = await session.write(UnregisterControllerRequest(controller_id=id))
    code, message = response.error_code, response.error_message
    failed = f"Controller {id} was not unregistered."
    if code is ErrorCode.unsupported_version and not is_registered:
        code, message = (
            ErrorCode.controller_id_not_registered,
            f"Controller ID {id} is not currently registered.",
        )
    if code is ErrorCode.unsupported_version:
        # Imports every record.
        from quorate.metadata.records.features import UNREGISTERED_CONTROLLERS_SINCE as LEVEL

        raise Refused(
            failed,
            why=message,
            remedy=f"these controllers need `quorate features upgrade --metadata {LEVEL}` for it.\n"
            f"If controller {id} blocks that, first start it once with the others' release; its directory may be new",
        )
    ok = code is ErrorCode.none
    session.printer.show(
        {"controllers": [{"id": id, "error": error_document(code, message)}]},
        *([f"Controller {id} is no longer registered."] if ok else []),
    )
    check_response(failed, code, message)


async def _change(
    session: CommandSession, steps: tuple[voters.Step, ...], nothing: str, *, dry_run: bool, force: bool
) -> None:
    if not force:
        await voters.check_majority(session, steps)
    if not dry_run:
        with session.printer.progress("Waiting for the quorum") as progress:
            for step in steps:
                await voters.apply_step(session, step, lambda _why: progress(0))
    report = await voters.describe_voters(session)
    votes = voters.after(report, steps) if dry_run else report.voters
    changes = [step for step in steps if not step.already]
    document = {
        "dry_run": dry_run,
        "changes": [step.document("would be done" if dry_run else "done") for step in changes],
        "voters": [
            {"id": key.id, "directory_id": uuid_to_text(key.directory_id or ZERO_UUID)}
            for key in votes.values()
        ],
    }
    lines = [f"{'Would ' if dry_run else 'Done: '}{step}." for step in changes] or [nothing]
    ids = ", ".join(map(str, votes))
    voting = "Voters would be" if dry_run and changes else "Voters"
    lines.append(
        f"{voting}: {ids}; a majority is {len(votes) // 2 + 1}. Controller {report.leader_id} leads."
    )
    session.printer.show(document, *lines)


def _directory_id(text: str | None) -> uuid.UUID | None:
    if text is None:
        return None
    with option_value("--directory-id"):
        return uuid_from_text(text)


def _address(text: str | None) -> Address | None:
    if text is None:
        return None
    with option_value("--address", remedy="use the form HOST:PORT"):
        return parse_server(text)


def _now() -> str:
    return datetime.datetime.now(datetime.UTC).strftime("%H:%M:%S.%f")[:-3]
