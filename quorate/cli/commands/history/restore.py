"""`quorate history restore`: brings selected ACLs, configs and quotas back to an earlier state."""

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.client.results import ItemError, check_items
from quorate.admin.text import parsing
from quorate.admin.text.wording import first_names, plural, printable
from quorate.cli.commands.history.restore_report import Report, step_title
from quorate.cli.commands.history.states import EarlierState
from quorate.cli.terminal.acl_options import ResourceOptions, targets_of
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.make_command import OptionGroup, check_can_confirm, confirm
from quorate.cli.terminal.options import YesOption
from quorate.cli.terminal.quota_options import EntityOptions, entities_of
from quorate.history.reader import LoadedState, LogReader
from quorate.metadata.acls.permissions import Pattern, Resource
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.undo.plan import Plan, plan_restore
from quorate.procedures.undo.run import read_settings, run_steps, write
from quorate.procedures.undo.selection import KINDS, Selection, SingleChange
from quorate.procedures.undo.unknown_selectors import unknown_selectors

_PATTERNS: Final = {"literal": Pattern.LITERAL, "prefixed": Pattern.PREFIXED}


@attrs.frozen
class _Selectors(ResourceOptions, OptionGroup):
    """The options that select ACLs and topics, and those that widen a restore."""

    topic: Annotated[
        list[str] | None,
        typer.Option(
            "--topic", metavar="NAME", help="Configs and ACLs of this topic; * is the wildcard's ACLs."
        ),
    ] = None
    resource_pattern_type: Annotated[
        str,
        typer.Option(
            "--resource-pattern-type", metavar="TYPE", help="literal, or prefixed for the ACLs of a prefix."
        ),
    ] = "literal"
    principal: Annotated[
        list[str] | None,
        typer.Option("--principal", metavar="TYPE:NAME", help="Only ACLs of this principal, and no configs."),
    ] = None
    everything: Annotated[bool, typer.Option("--all", help="All ACLs, topic configs and quotas.")] = False
    broker_defaults: Annotated[
        bool,
        typer.Option(
            "--broker-defaults",
            help="The defaults of topic configs for all brokers, such as log.retention.ms.",
        ),
    ] = False
    broker: Annotated[
        list[str] | None,
        typer.Option("--broker", metavar="ID", help="This broker's own defaults of topic configs."),
    ] = None
    only: Annotated[
        list[str] | None, typer.Option("--only", metavar="KIND", help="Only acls, configs or quotas.")
    ] = None
    remove_added_acls: Annotated[
        bool, typer.Option("--remove-added-acls", help="Also remove the selected ACLs that were added since.")
    ] = False
    accept_risks: Annotated[
        bool,
        typer.Option(
            "--accept-risks",
            help="Also restore configs that could discard messages or lower min.insync.replicas, and the "
            "cluster's first ACL.",
        ),
    ] = False

    def selection(self, quotas: EntityOptions, *, is_of_change: bool) -> Selection:
        kinds, pattern = parsing.names(self.only or ()), _PATTERNS.get(self.resource_pattern_type.lower())
        for kind in sorted({*kinds} - {*KINDS}):
            raise parsing.unknown("--only", "kind", kind, KINDS)
        if pattern is None:
            raise parsing.unknown("--resource-pattern-type", "type", self.resource_pattern_type, _PATTERNS)
        selection = Selection(
            everything=self.everything,
            resources={
                (target.type, Pattern.LITERAL if target.type is Resource.CLUSTER else pattern, target.name)
                for target in targets_of(attrs.evolve(self, topic=parsing.names(self.topic or ())))
            },
            principals={":".join(parsing.principal("--principal", text)) for text in self.principal or ()},
            entities={tuple(sorted(parts)) for parts in entities_of(quotas)},
            brokers=[
                *map(str, parsing.broker_ids("--broker", self.broker or ())),
                *([""] if self.broker_defaults else []),
            ],
            kinds=kinds or KINDS,
            removes_added_acls=self.remove_added_acls,
            accepts_risks=self.accept_risks,
        )
        has_others = selection.everything or selection.resources or selection.principals or selection.entities
        is_mixed = has_others or (self.broker and self.broker_defaults) or "configs" not in selection.kinds
        if selection.brokers and is_mixed:
            raise WrongUsage(
                f"{'--broker-defaults' if self.broker_defaults else '--broker'} needs a run of its own.",
                why="no order of a default and a value that overrides it is always safe",
                remedy="run the command once with this option, and once with the other selectors",
            )
        if has_others or selection.brokers:
            return selection
        if is_of_change:
            return attrs.evolve(selection, everything=True)
        raise WrongUsage(
            "Nothing is selected.",
            remedy="add --topic NAME, --principal User:NAME, --user NAME, --broker-defaults\n"
            "or --all. `quorate history diff` shows what has changed",
        )


async def _load(
    session: CommandSession, log: LogReader, state: EarlierState, offset: int | None
) -> tuple[SingleChange | None, LoadedState, LoadedState]:
    """Returns the single change, if one is named, and the earlier and the current state."""
    if [state.at, state.backup, offset].count(None) != 2:
        raise WrongUsage(
            "Name the earlier state with either --at or --backup, or one change with --change.",
            remedy="`quorate history show` lists the times and offsets of changes",
        )
    if offset is not None:
        return await log.change_at(offset)
    earlier, current = await state.with_current(log, session.printer)
    if earlier.cluster_id != current.cluster_id:
        raise Refused(
            "This is a backup of another cluster.",
            where=str(earlier.backup),
            why=f"its cluster id is {earlier.cluster_id}, not {current.cluster_id}",
        )
    return None, earlier, current


async def _check_known(
    log: LogReader, selection: Selection, images: Sequence[MetadataImage], change: SingleChange | None
) -> None:
    """Refuses the whole restore if a selector names nothing, so that a script does not take a part for all of it.

    `images` are the earlier and the current state. Neither has an added quota or ACL that a restore has removed
    again, but the log between them does, so that restore can be repeated.
    """
    unknown = [*unknown_selectors(selection, images, change.subjects if change else frozenset())]
    if unknown and change is None:
        unknown = [*unknown_selectors(selection, images, await log.settings_changed_after(images[0].offset))]
    if unknown:
        raise Refused(
            "Nothing was restored, because a selector is unknown.",
            why=f"neither the earlier nor the current state has {first_names(unknown)}",
            remedy="correct or omit it; `quorate history diff` shows what has changed.\n"
            "Names are exact, and a prefix needs --resource-pattern-type prefixed.\n"
            "--user selects quotas, and --principal ACLs",
        )
    if change is not None and not selection.meets(change):
        raise Refused(
            "Nothing was restored, because the selectors match no part of this change.",
            where=f"offset {change.offset}",
            remedy="check the offset with `quorate history show`, or omit the selectors.\n"
            "Names are exact, and a prefix needs --resource-pattern-type prefixed",
        )


def _rejected_steps(plan: Plan, results: list[Any]) -> list[ItemError]:
    return [
        ItemError(item=printable(step_title(step)), code=item.error_code, message=item.error_message)
        for step, item in zip(plan.steps, results, strict=False)
        if item.error_code is not ErrorCode.none
    ]


_Change = Annotated[
    int | None,
    typer.Option(
        "--change",
        metavar="OFFSET",
        min=0,
        help="Instead of an earlier state: undo only the change at this offset. Selectors narrow it.",
    ),
]


@cluster_command
async def restore(
    session: CommandSession,
    state: EarlierState,
    selectors: _Selectors,
    quotas: EntityOptions,
    offset: _Change = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the plan; change nothing.")] = False,
    yes: YesOption = False,
) -> None:
    """Brings back earlier ACLs, configs and quotas.

    Names are exact, so name prefixed and wildcard ACLs and default quotas themselves. --user, --client and --ip select
    quotas. Config keys and quotas that were added since are removed. It creates no topic, restores no credential, and
    keeps replication throttles. It ends with what still differs in the selection. It exits with 1 if it leaves out a
    selected change. If it is interrupted, repeat it.
    """
    selection, printer = selectors.selection(quotas, is_of_change=offset is not None), session.printer
    log = LogReader(session, printer)
    change, earlier, current = await _load(session, log, state, offset)
    await _check_known(log, selection, (earlier.image, current.image), change)

    async def plan_for(image: MetadataImage, change: SingleChange | None) -> Plan:
        settings = await read_settings(session, image, for_acls=selection.has_acls())
        return plan_restore(earlier.image, image, selection, settings, change)

    plan = await plan_for(current.image, change)
    report = Report(plan, selection, earlier, current.image, change, dry_run=dry_run)
    if plan.steps and not (dry_run or yes):
        check_can_confirm()
        confirm(
            [*report.lines(), *report.outlook(report.remaining(None))],
            f"Make {plural(len(plan.steps), 'change')}?",
        )
        change, _, current = (
            await log.change_at(change.offset) if change else (None, None, await log.current())
        )
        if await plan_for(current.image, change) != plan:
            raise Refused(
                "Nothing was changed.",
                why="the cluster has changed since the plan was made",
                remedy=f"{report.repetition}, and read the new plan",
            )
        report = attrs.evolve(report, current=current.image)
    elif printer.is_text:
        printer.show({}, *report.lines())
    results = list[Any]()
    try:
        await run_steps(partial(write, session), () if dry_run else plan.steps, results)
    except BaseException:
        printer.warn([f"the restore was interrupted; to finish it, {report.repetition}"])
        raise
    remaining = report.remaining(None if dry_run else results)
    document = {} if printer.is_text else report.document(results, remaining)
    printer.show(document, *report.summary(results, remaining))
    errors = _rejected_steps(plan, results)
    check_items("accepted", errors, len(plan.steps), f"remove the cause, and {report.repetition}")
    if count := report.missed_count:
        raise Refused(f"The plan leaves out {plural(count, 'selected change')}, and gives the reasons.")
    if report.leaves_part_of_change(remaining):
        raise Refused("A restore cannot undo all of this change. The list says what remains.")
