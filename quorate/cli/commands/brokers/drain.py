"""`quorate brokers drain`: reassigns all replicas off brokers, and confirms that they are empty. It can first
cordon or mark the brokers, so that they get no new replicas.
"""

import sys
from collections.abc import Mapping, Sequence
from typing import Annotated, Final

import typer

from quorate.admin.client.brokers import BrokerList, read_brokers
from quorate.admin.client.guardrails import enforcement_warnings
from quorate.admin.client.marks import read_marks
from quorate.admin.client.reader import ClusterReader
from quorate.admin.text import parsing
from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.text.wording import plural
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.move_options import MoveOptions, PlanOnly
from quorate.cli.terminal.move_steps import MoveCommand, listed_ids, partition_documents
from quorate.cli.terminal.options import YesOption
from quorate.cli.terminal.output import announce
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.path_checks import exists
from quorate.network.addresses import Address
from quorate.procedures.replicas import disks
from quorate.procedures.replicas.checks import partition_names, unmark_command
from quorate.procedures.replicas.goals import Drain
from quorate.procedures.replicas.marking import change_marks
from quorate.procedures.replicas.planning import Plan
from quorate.procedures.replicas.reading import require_known_brokers
from quorate.procedures.replicas.remaining_replicas import read_hidden_replicas, wait_until_empty
from quorate.procedures.replicas.state import MoveState

_KEEP_RUNNING: Final = "do not stop the broker yet. Repeat the command"


@cluster_command
async def drain_brokers(
    session: CommandSession,
    id: Annotated[
        list[str],
        typer.Option("--id", "-i", metavar="ID", help="Broker to empty; comma-separated or repeated."),
    ],
    options: MoveOptions,
    cordon: Annotated[
        bool, typer.Option("--cordon", help="Cordon the broker first, so that it gets no new replicas.")
    ] = False,
    mark: Annotated[
        bool, typer.Option("--mark", help="Set the guardrail no.replicas first. With --cancel, lift it.")
    ] = False,
    dry_run: PlanOnly = False,
    yes: YesOption = False,
) -> None:
    """Moves all replicas off brokers. Repeat it to resume an interrupted drain."""
    drained = sorted(set(parsing.broker_ids("--id", id)))
    if not drained:
        raise WrongUsage("Invalid --id.", why="it is empty", remedy="give broker ids, such as 101,102")
    await drain(session, drained, options, cordon=cordon, mark=mark, dry_run=dry_run, yes=yes)


async def drain(
    session: CommandSession,
    drained: Sequence[int],
    options: MoveOptions,
    *,
    cordon: bool,
    dry_run: bool,
    yes: bool,
    mark: bool = False,
) -> None:
    """Plans, cancels or runs the drain of these brokers, and prints the result."""
    command = MoveCommand(
        session=session,
        goal=Drain(drained),
        options=options,
        default_file=f"drain-{'-'.join(map(str, drained))}.json",
        subject={"brokers": drained, "confirmed": False},
    )
    brokers = await read_brokers(session)
    cordons = await _read_cordons(session, brokers, drained)
    if options.cancel and not dry_run:
        await _cancel(command, drained, lifts_mark=mark)
        session.printer.warn(
            f"broker {broker} stays cordoned. {disks.uncordon_hint(broker)}"
            for broker in cordons
            if cordons[broker]
        )
        return
    if not exists(command.path):
        await require_known_brokers(session, brokers, drained)
    if cordon:
        await _require_cordons(session, [broker for broker in drained if broker not in cordons])
    uncordoned = {broker: brokers.running[broker] for broker in cordons if not cordons[broker]}

    async def keep_empty() -> None:
        is_closed = mark and not options.cancel and await _mark(session, drained, dry_run=dry_run)
        if cordon or not is_closed:
            await _offer_cordon(session, uncordoned, is_wanted=cordon, dry_run=dry_run, yes=yes)

    if dry_run:
        await keep_empty()
        await command.show_plan()
        _refuse_hidden(await read_hidden_replicas(session, drained))
    else:
        if not exists(command.path):  # a resumed drain has a batch to finish and a throttle to remove
            await _require_visible_replicas(command, drained)
        state, completed = await command.move(yes=yes, once_confirmed=keep_empty)
        await _show_result(command, state, completed)


async def _mark(session: CommandSession, drained: Sequence[int], *, dry_run: bool) -> bool:
    """Sets `no.replicas`, and returns whether all voters enforce it."""
    await change_marks(session, GuardrailKind.NO_REPLICAS, drained, lift=False, validate_only=dry_run)
    announce(
        f"{'Would set' if dry_run else 'Set'} the mark no.replicas of broker {listed_ids(drained)}. "
        f"To lift it, run {unmark_command(drained)}."
    )
    warnings = await enforcement_warnings(session)
    session.printer.warn(warnings)
    return not warnings


async def _cancel(command: MoveCommand, drained: Sequence[int], *, lifts_mark: bool) -> None:
    """Cancels a drain. The mark can also be lifted after the drain has ended."""
    session = command.session
    marked = (await read_marks(session.write, drained)).no_replicas
    if lifts_mark:
        await change_marks(session, GuardrailKind.NO_REPLICAS, drained, lift=True)
        if marked:
            announce(f"Lifted the mark no.replicas of broker {listed_ids(sorted(marked))}.")
    elif marked:
        session.printer.warn([f"the mark no.replicas stays. To lift it, run {unmark_command(marked)}"])
    await command.cancel(may_have_ended=lifts_mark and bool(marked))


async def _require_visible_replicas(command: MoveCommand, drained: Sequence[int]) -> None:
    hidden = await read_hidden_replicas(command.session, drained)
    if hidden:
        state = MoveState(
            cluster_id=None, goal=command.goal.title, brokers=[*drained], throttle=command.options.throttle
        )
        nothing = Plan(moves=(), leaderless=())
        command.show_moved(
            "incomplete", state, nothing, "Nothing was changed.", left=partition_documents(hidden)
        )
        _refuse_hidden(hidden)


async def _read_cordons(
    session: CommandSession, brokers: BrokerList, drained: Sequence[int]
) -> dict[int, bool]:
    """Returns whether each drained broker is cordoned. Those that cannot be cordoned now are left out."""
    running = {id: address for id, address in brokers.running_with_data.items() if id in drained}
    broker_disks = await disks.read_cordons(session, running)
    return {id: report.is_cordoned for id, report in broker_disks.items() if report.is_cordoned is not None}


async def _require_cordons(session: CommandSession, unsupported: Sequence[int]) -> None:
    if not await disks.has_cordons(session):
        raise Refused(
            "This cluster has no cordons.",
            why="they need metadata.version 4.3-IV0",
            remedy="leave out --cordon, and stop the broker soon after the drain",
        )
    session.printer.warn(
        f"broker {id} cannot be cordoned: it is lightweight, or does not respond" for id in unsupported
    )


async def _offer_cordon(
    session: CommandSession, brokers: Mapping[int, Address], *, is_wanted: bool, dry_run: bool, yes: bool
) -> None:
    if not brokers:
        return
    risk = f"New topics can still put replicas on broker {listed_ids([*brokers])}."
    if not is_wanted:
        if dry_run or yes or not sys.stdin.isatty():
            announce(f"{risk} --cordon prevents that.")
            return
        if not typer.confirm(f"{risk} Cordon it?", err=True):
            return
    for broker, address in brokers.items():
        await disks.cordon(session, broker, address, validate_only=dry_run)
        announce(
            f"Would cordon broker {broker}."
            if dry_run
            else f"Cordoned broker {broker}. {disks.uncordon_hint(broker)}"
        )


async def _show_result(command: MoveCommand, state: MoveState, completed: Plan) -> None:
    """Prints the result of a drain. The brokers are reported as empty only if they confirm it themselves."""
    brokers = f"broker {listed_ids(state.brokers)}"
    remains = await wait_until_empty(command.session, state.brokers)
    command.session.printer.warn(
        f"broker {id} could not confirm that it is empty: {why}"
        for id, why in sorted(remains.unconfirmed.items())
    )
    if remains.held:
        verdict = f"{plural(len(remains.held), 'replica is', 'replicas are')} still on {brokers}."
        command.show_moved("incomplete", state, completed, verdict, left=partition_documents(remains.held))
        _refuse_hidden(remains.hidden)
        raise Refused(
            "The broker is not empty.",
            where=partition_names(remains.held),
            why="these replicas are new, or the broker has not yet learnt that they have moved",
            remedy=_KEEP_RUNNING,
        )
    if remains.unconfirmed:
        if gap := await ClusterReader(command.session).look_for_hidden_topics():
            command.show_moved("incomplete", state, completed, f"No visible replica is left on {brokers}.")
            raise Refused(
                "The broker may not be empty.",
                why=f"it could not confirm that, and {gap.text}",
                remedy=f"{_KEEP_RUNNING} as a principal that has DESCRIBE on all topics",
            )
        command.show_moved("drained", state, completed, f"No replica was found on {brokers}.")
    else:
        command.show_moved("drained", state, completed, f"No replica is left on {brokers}.", confirmed=True)


def _refuse_hidden(hidden: Sequence[TopicPartition]) -> None:
    if hidden:
        raise Refused(
            f"The drain cannot move {plural(len(hidden), 'replica')} that the broker holds.",
            where=partition_names(hidden),
            why="this principal may not describe the topic, or the topic has been deleted",
            remedy=f"{_KEEP_RUNNING} as a principal that has DESCRIBE on all topics",
        )
