"""`quorate migrate offline repair`."""

import os
import pathlib
from collections.abc import Iterator
from typing import Annotated

import typer

from quorate.admin.cli.make_command import offline_command
from quorate.admin.cli.output import Document, Printer
from quorate.admin.commands.migrate.offline_options import DryRunOption, LostBrokerOption, ManifestOption
from quorate.admin.errors import Unhealthy
from quorate.admin.offline_migration.formats import BACKUP_FILE, read_manifest
from quorate.admin.offline_migration.repairs.early_start import (
    BrokerRepair,
    Repair,
    RepairOrder,
    first_kraft_epochs,
    repair_brokers,
)
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural

_ConfigsArgument = Annotated[
    list[pathlib.Path],
    typer.Argument(metavar="SERVER_PROPERTIES…", help="The old configuration of each broker on this host."),
]
_ExchangeOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--exchange",
        metavar="DIRECTORY",
        help="With brokers on several hosts: a new folder that they share, or that you copy from host to host.",
    ),
]
_AsideOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--aside",
        metavar="DIRECTORY",
        help="Where replaced replicas are kept. Default: LOG_DIR.before-repair.",
    ),
]
_NewMessagesOption = Annotated[
    bool,
    typer.Option(
        "--set-aside-new-messages", help="Replace a replica even if clients have written to it since."
    ),
]


@offline_command
def repair(
    printer: Printer,
    configs: _ConfigsArgument,
    manifest: ManifestOption,
    exchange: _ExchangeOption = None,
    aside: _AsideOption = None,
    sets_aside_new_messages: _NewMessagesOption = False,
    lost: LostBrokerOption = None,
    dry_run: DryRunOption = False,
) -> None:
    """Repairs all brokers after one was started before `prepare`.

    Stop all brokers first. Each replica that lacks messages is replaced by its stray, or by a copy from another broker.
    Nothing is deleted. With several hosts, run it on each in turn, with --exchange. Exit code 10 until every broker
    is repaired.
    """
    decided = read_manifest(manifest)
    order = RepairOrder(
        configs=[pathlib.Path(os.path.abspath(config)) for config in configs],
        manifest=decided,
        epochs=first_kraft_epochs(decided, manifest.with_name(BACKUP_FILE)),
        exchange=None if exchange is None else exchange.absolute(),
        aside=None if aside is None else aside.absolute(),
        lost=lost or (),
        sets_aside_new_messages=sets_aside_new_messages,
    )
    done = repair_brokers(order, dry_run=dry_run, progress=printer.progress)
    following = "run this command without --dry-run" if dry_run else _following(done, order)
    document = {
        "dry_run": dry_run,
        "brokers": [_document(one, order) for one in done.brokers],
        "waits_for": list(done.waits_for),
        "next": following,
    }
    lines = [line for one in done.brokers for line in _lines(one, order, dry_run)]
    if not done.waits_for:
        printer.show(document, *lines, f"Next: {following}.")
        return
    printer.show(document, *lines)
    raise Unhealthy(
        "The repair is not finished: start no broker.",
        why=f"brokers {', '.join(map(str, done.waits_for))} lack replicas, or have not been looked at",
        remedy=following,
    )


def _following(done: Repair, order: RepairOrder) -> str:
    if not done.waits_for:
        return "run `prepare` for each broker that is not prepared. Then start the brokers, and verify"
    from_snapshot = (
        "put its directory from a disk's snapshot in place of one replica, and run this command again"
    )
    if order.exchange is None:
        return f"for each partition that no broker has whole, {from_snapshot}"
    return (
        f"bring {order.exchange} to the next broker's host, and run this command there. If a partition is still "
        f"lacking after three rounds of all hosts, {from_snapshot}"
    )


def _kept_in(done: BrokerRepair, order: RepairOrder) -> list[str]:
    return [path for one in done.broker.directories if os.path.exists(path := order.aside_of(one.path))]


def _document(done: BrokerRepair, order: RepairOrder) -> Document:
    return {
        "broker": done.broker.id,
        "replaced": [
            {"path": one.path, "source": one.source.path, "new_messages": one.new_messages}
            for one in done.replacements
        ],
        "lacks": list(done.lacks),
        "kept_in": _kept_in(done, order),
        "needs_prepare": done.needs_prepare,
    }


def _lines(done: BrokerRepair, order: RepairOrder, dry_run: bool) -> Iterator[str | Table]:
    count = plural(len(done.replacements), "replica")
    yield f"Broker {done.broker.id} {'would get' if dry_run else 'got'} {count} back."
    if done.replacements:
        rows = [(one.holding.name, one.source.path, one.new_messages) for one in done.replacements]
        yield Table(("REPLICA", "FROM", "NEW MESSAGES SET ASIDE"), rows)
    if done.lacks:
        yield f"It still lacks {plural(len(done.lacks), 'replica')}, first {done.lacks[0]}."
    if kept_in := _kept_in(done, order):
        yield f"What has left its log directories is in {', '.join(kept_in)}."
    if done.needs_prepare:
        yield "It is not prepared."
    yield ""
