"""`quorate history restore`: brings selected ACLs, topic configs and quotas back to an earlier state."""

from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.client.results import ItemError, check_items
from quorate.admin.text import parsing
from quorate.admin.text.wording import plural, printable
from quorate.cli.commands.history.restore_report import Report, step_title
from quorate.cli.commands.history.states import EarlierState
from quorate.cli.terminal.acl_options import ResourceOptions, targets_of
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.make_command import OptionGroup, check_can_confirm, confirm
from quorate.cli.terminal.options import YesOption
from quorate.cli.terminal.quota_options import EntityOptions, entities_of
from quorate.history.reader import LogReader
from quorate.metadata.acls.permissions import Pattern, Resource
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.image import MetadataImage
from quorate.procedures.undo.plan import KINDS, Plan, Selection, all_steps, plan_restore
from quorate.procedures.undo.run import read_defaults, run_steps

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

    def selection(self, quotas: EntityOptions) -> Selection:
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
            kinds=kinds or KINDS,
            removes_added_acls=self.remove_added_acls,
            accepts_risks=self.accept_risks,
        )
        if not (selection.everything or selection.resources or selection.principals or selection.entities):
            raise WrongUsage(
                "Nothing is selected.",
                remedy="add --topic NAME, --principal User:NAME, --user NAME or --all.\n"
                "`quorate history diff` shows what has changed",
            )
        return selection


@cluster_command
async def restore(
    session: CommandSession,
    state: EarlierState,
    selectors: _Selectors,
    quotas: EntityOptions,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the plan; change nothing.")] = False,
    yes: YesOption = False,
) -> None:
    """Brings back earlier ACLs, topic configs and quotas.

    Names are exact, so name prefixed and wildcard ACLs and default quotas themselves. --user, --client and --ip select
    quotas. Config keys and quotas that were added since are removed. It creates no topic, restores no credential, and
    keeps replication throttles. It exits with 1 if it leaves out a selected change. If it is interrupted, repeat it.
    """
    selection, printer = selectors.selection(quotas), session.printer
    log = LogReader(session, printer)
    earlier, current = await state.with_current(log, printer)
    if earlier.cluster_id != current.cluster_id:
        raise Refused(
            "This is a backup of another cluster.",
            where=str(earlier.backup),
            why=f"its cluster id is {earlier.cluster_id}, not {current.cluster_id}",
        )

    async def plan_for(image: MetadataImage) -> Plan:
        return plan_restore(earlier.image, image, selection, await read_defaults(session, image))

    plan = await plan_for(current.image)
    report = Report(plan, earlier, all_steps(earlier.image, current.image) if plan.is_empty() else ())
    results = list[Any]()
    asks = bool(plan.steps) and not (dry_run or yes)
    if asks:
        check_can_confirm()
        confirm(report.lines(), f"Make {plural(len(plan.steps), 'change')}?")
        if await plan_for((await log.current()).image) != plan:
            raise Refused(
                "Nothing was changed.",
                why="the cluster has changed since the plan was made",
                remedy="repeat the command, and read the new plan",
            )
    elif printer.is_text:
        printer.show({}, *report.lines())
    try:
        await run_steps(session.write, () if dry_run else plan.steps, results)
    except BaseException:
        printer.warn(["the restore was interrupted; repeat the command to finish it"])
        raise
    printer.show(report.document(results, dry_run=dry_run), report.summary(results, dry_run=dry_run))
    errors = [
        ItemError(item=printable(step_title(step)), code=item.error_code, message=item.error_message)
        for step, item in zip(plan.steps, results, strict=False)
        if item.error_code is not ErrorCode.none
    ]
    check_items("accepted", errors, len(plan.steps), "remove the cause, and repeat the command")
    if count := len(plan.left_out) + len(plan.deleted_topics):
        raise Refused(f"The plan leaves out {plural(count, 'selected change')}, and gives the reasons.")
