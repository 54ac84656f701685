"""Adds, removes and replaces voters, and unregisters a removed controller: `quorate quorum add-controller`,
`remove-controller`, `replace-controller` and `unregister-controller`.
"""

import uuid
from typing import Annotated

import typer

from quorate.admin.client import quorum_voters as voters
from quorate.admin.client.impact import Impact
from quorate.admin.client.quorum_voters import check_stopped
from quorate.admin.client.results import ItemError, check_response, error_document
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.impact import show_dry_run
from quorate.metadata.command_errors import Refused, option_value
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID, uuid_from_text, uuid_to_text
from quorate.metadata.protocol.brokers import UnregisterControllerRequest
from quorate.network.addresses import Address, parse_server
from quorate.procedures.mixed_quorum.removal_check import check_removal
from quorate.procedures.mixed_quorum.voter_check import check_new_voter, wait_for_observer
from quorate.procedures.mixed_quorum.voter_list_check import check_voter_lists
lazy from quorate.metadata.records.features import UNREGISTERED_CONTROLLERS_SINCE as LEVEL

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
        help="The controller's address, if it has not registered one. A standby of a Kafka quorum does not register.",
    ),
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Show what would be done; change nothing.")]
Force = Annotated[
    bool,
    typer.Option(
        "--force",
        help="Proceed even if the remaining voters do not respond, brokers would not find them, or the node would "
        "join again. The change may then never be committed.",
    ),
]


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
    change is committed. In a quorum with Kafka controllers, it first runs the checks of `check-controller`.
    """
    report = await voters.describe_for_change(session, node_id, adds=True)
    directory_uuid, parsed_address = _directory_id(directory_id), _address(address)
    report = await wait_for_observer(session, report, node_id, parsed_address)
    steps = await voters.plan_to_add(session, report, node_id, directory_uuid, parsed_address)
    await _check_new_voter(session, report, steps[-1], guards_removal=False)
    await _change(
        session, report, steps, f"Controller {node_id} is already a voter.", dry_run=dry_run, force=True
    )


@cluster_command
async def remove_controller(
    session: CommandSession,
    node_id: NodeArgument,
    directory_id: DirectoryIdOption = None,
    dry_run: DryRun = False,
    force: Force = False,
    if_exists: Annotated[
        bool, typer.Option("--if-exists", help="Succeed if the cluster knows no controller with this id.")
    ] = False,
) -> None:
    """Removes a controller from the voters.

    It continues as an observer. A leader resigns. Waits until the change is committed. Refuses to run if the
    remaining voters that respond are not a majority, if a Kafka broker has none of them among its bootstrap servers,
    or if the controller would join again by itself. An unknown id is an error, but you can repeat a removal while the
    controller is an observer or is registered.
    """
    report = await voters.describe_for_change(session, node_id, adds=False)
    steps = voters.plan_to_remove(report, node_id, _directory_id(directory_id))
    if not if_exists:
        await voters.check_is_controller(session, report, node_id)
    await _change(
        session, report, steps, f"Controller {node_id} is not a voter.", dry_run=dry_run, force=force
    )


@cluster_command
async def replace_controller(
    session: CommandSession,
    node_id: NodeArgument,
    directory_id: DirectoryIdOption = None,
    address: AddressOption = None,
    dry_run: DryRun = False,
    force: Force = False,
) -> None:
    """Replaces a voter's old directory with its new one.

    Use it after a lost disk, or to switch a voter from Kafka to Quorate, or back. First format the new
    directory with --no-initial-controllers and start the controller. The command removes the old directory id, then
    adds the new one. In a quorum with Kafka controllers, it first runs the checks of `check-controller`.
    """
    report = await voters.describe_for_change(session, node_id, adds=True)
    directory_uuid, parsed_address = _directory_id(directory_id), _address(address)
    report = await wait_for_observer(session, report, node_id, parsed_address)
    steps = await voters.plan_to_replace(session, report, node_id, directory_uuid, parsed_address)
    removes = any(not step.adds for step in steps)
    await _check_new_voter(session, report, steps[-1], guards_removal=removes and not force)
    await _change(
        session,
        report,
        steps,
        f"Controller {node_id} is already a voter with that directory id.",
        dry_run=dry_run,
        force=force,
    )


@cluster_command
async def unregister_controller(
    session: CommandSession,
    id: Annotated[int, typer.Option("--id", "-i", metavar="ID", min=0, help="The controller's node.id.")],
    dry_run: DryRun = False,
) -> None:
    """Unregisters a permanently removed controller.

    A registered controller blocks upgrades of features that it does not support, even while it is stopped. First remove
    it from the voters and stop it.
    """
    is_registered = await check_stopped(session, id)
    if dry_run:
        absent = ItemError(item=f"controller {id}", code=ErrorCode.controller_id_not_registered, message=None)
        impact = (
            Impact(targets=[f"unregister controller {id}"]) if is_registered else Impact(missing=[absent])
        )
        show_dry_run(session.printer, impact)
        return
    response = await session.write(UnregisterControllerRequest(controller_id=id))
    code, message = response.error_code, response.error_message
    failed = f"Controller {id} was not unregistered."
    if code is ErrorCode.unsupported_version and not is_registered:
        code, message = (
            ErrorCode.controller_id_not_registered,
            f"Controller ID {id} is not currently registered.",
        )
    if code is ErrorCode.unsupported_version:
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


async def _check_new_voter(
    session: CommandSession, report: voters.VoterReport, step: voters.Step, *, guards_removal: bool
) -> None:
    with session.printer.progress("Waiting for the controller") as progress:
        findings = await check_new_voter(
            session, report, step, lambda _why: progress(0), guards_removal=guards_removal
        )
    session.printer.warn(map(str, findings))


async def _change(
    session: CommandSession,
    before: voters.VoterReport,
    steps: tuple[voters.Step, ...],
    nothing: str,
    *,
    dry_run: bool,
    force: bool,
) -> None:
    """Checks and applies the voter changes, and prints the new voters. `nothing` is the text for no change."""
    if not force:
        await voters.check_majority(session, steps)
    session.printer.warn(await check_removal(session, before, steps, force=force))
    session.printer.warn(await check_voter_lists(session, before, steps))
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
