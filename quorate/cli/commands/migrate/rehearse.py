"""`quorate migrate rehearse`: runs a live ZooKeeper-to-KRaft migration and its rollback on a copy of the znodes,
and prints the result. The source is not changed.
"""

from functools import partial
from typing import Annotated

import trio
import typer

from quorate.admin.client.zookeeper_trees import LoadedTree, changed_tree_notes
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.claim import ReplaceOption, parse_claim
from quorate.cli.terminal.output import Printer, say
from quorate.cli.terminal.tree_command import tree_command
from quorate.controller.migration.readiness import kafka_znodes
from quorate.local.migrate_rehearsal import Rehearsal, rehearse_migration
from quorate.metadata.command_errors import Unhealthy

_MAX_SHOWN = 20


@tree_command
def rehearse(
    printer: Printer,
    loaded: LoadedTree,
    within: Annotated[
        float, typer.Option("--within", metavar="SECONDS", min=1, help="Give up after this time.")
    ] = 900.0,
    replace: ReplaceOption = None,
) -> None:
    """Rehearses migration and rollback on a copy.

    Copies the tree, writes to both sides, compares them, and rolls back. A separate controller does that, in this
    process and a temporary directory. Nothing is written to the source. Exit code 10 if the rehearsal fails.
    """

    def report(message: str) -> None:
        if printer.is_text:
            say(message, err=True)

    secret = next(iter(loaded.secrets), None)
    claim = parse_claim(replace)
    result = trio.run(
        partial(
            rehearse_migration, loaded.tree, secret=secret, replaces=claim, report=report, within_s=within
        )
    )
    document = {
        "source": loaded.source,
        "changed_while_read": list(loaded.changed_znodes),
        **result.document(),
    }
    printer.show(document, *changed_tree_notes(loaded), *_as_text(result))
    if result.succeeded and (ids := kafka_znodes(loaded.tree)):
        named = ", ".join(map(str, sorted(ids)))
        printer.warn([f"`migrate run` refuses Apache Kafka brokers, and this tree has some: {named}"])
    if not result.succeeded:
        raise _failure(result)


def _as_text(result: Rehearsal) -> list[str | Table]:
    parts: list[str | Table] = [
        Table(
            ("STEP", "SECONDS", "RESULT"),
            [(step.title, step.seconds, step.words) for step in result.steps],
        )
    ]
    if result.blockers:
        rows = [
            (blocker["path"], blocker["words"], blocker["remedy"] or None)
            for blocker in result.blockers[:_MAX_SHOWN]
        ]
        parts.append(Table(("ZNODE", "WHAT", "REMEDY"), rows))
    parts += [f"changed: {path}" for path in result.changes.unexplained[:_MAX_SHOWN]]
    if ended := result.changes.reassigned:
        named = ", ".join(ended[:_MAX_SHOWN]) + (", …" if ended[_MAX_SHOWN:] else "")
        parts.append(
            f"The reassignment of {named} ended in the copy, where live brokers are in sync at once. "
            "It may also end during the migration; a rollback does not undo that."
        )
    if result.succeeded:
        parts.append("The rehearsal succeeded. Nothing was written to the source.")
    return parts


def _failure(result: Rehearsal) -> Unhealthy:
    if result.blockers:
        first = result.blockers[0]
        return Unhealthy(
            f"{plural(len(result.blockers), 'blocker')} must be fixed first.",
            where=first["path"],
            why=first["words"],
            remedy=first["remedy"] or None,
        )
    if changed := result.changes.unexplained:
        return Unhealthy(
            "The rehearsal failed.",
            where=changed[0],
            why=f"{plural(len(changed), 'znode')} would differ after a rollback",
            remedy="see the warnings of `quorate migrate plan`",
        )
    error = result.status["last_error"]
    why = f"it ended in {result.status['state']}" if error is None else error["text"]
    return Unhealthy("The rehearsal failed.", why=why)
