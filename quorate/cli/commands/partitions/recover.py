"""`quorate partitions recover`: elects leaders for partitions that stay offline after a lost controller quorum was
recovered while the brokers kept running.

It compares the logs of each partition's replicas, and elects the newest after confirmation.
"""

from typing import Annotated

import typer

from quorate.cli.commands.partitions.longest_log import confirm_and_elect
from quorate.cli.terminal.command import CommandSession, cluster_command
from quorate.cli.terminal.impact import DryRunOption
from quorate.cli.terminal.options import YesOption
from quorate.procedures.replicas.longest_log import ElectionResult, LongestLogElection
lazy from quorate.procedures.recovery.former_isr_election import plan_election

_UncertainOption = Annotated[
    bool,
    typer.Option("--allow-uncertain", help="Elect even if a replica does not respond, or may be newer."),
]
_REMEDY = "see docs/recovery.md#a-leader-has-crashed"
_REMEDY_IF_UNANSWERED = (
    "start the brokers that did not answer. If they need other credentials than the controllers, add "
    f"--broker-command-config, and {_REMEDY}"
)


@cluster_command
async def recover(
    session: CommandSession,
    allow_uncertain: _UncertainOption = False,
    dry_run: DryRunOption = False,
    yes: YesOption = False,
) -> None:
    """Elects leaders for partitions offline after a recovery.

    After a live recovery, a partition stays offline if its leader crashed before the followers rejoined the ISR.
    This command compares the logs of all replicas, asks for confirmation, and elects the newest. Exit code 1 if any
    partition stays offline.
    """
    await recover_partitions(session, allows_uncertain=allow_uncertain, dry_run=dry_run, yes=yes)


async def recover_partitions(
    session: CommandSession, *, allows_uncertain: bool, dry_run: bool, yes: bool
) -> None:
    """Compares the logs of each held partition's replicas, and elects the newest after confirmation."""

    async def plan() -> tuple[LongestLogElection, ElectionResult]:
        election, skipped = await plan_election(session, allows_uncertain=allows_uncertain)
        return election, ElectionResult(outcomes=skipped, leaders={})

    await confirm_and_elect(
        session,
        plan,
        remedy=lambda silent: _REMEDY_IF_UNANSWERED if silent else _REMEDY,
        dry_run=dry_run,
        yes=yes,
    )
