"""`quorate migrate offline repair`: restores the replicas that lost messages because a broker was started in KRaft
mode before `prepare` had converted its disks. It uses stray directories and other brokers' copies.
"""

import os
import pathlib
from collections.abc import Iterator
from typing import Annotated

import typer

from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.offline_options import DryRunOption, LostBrokerOption, ManifestOption
from quorate.cli.terminal.connection import name_cluster
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.output import Document, Printer
from quorate.metadata.command_errors import Unhealthy
from quorate.procedures.offline_migration.formats import read_manifest
from quorate.procedures.offline_migration.repairs.early_start import (
    BrokerRepair,
    Repair,
    RepairRequest,
    repair_brokers,
)

_ConfigsArgument = Annotated[
    list[pathlib.Path],
    typer.Argument(metavar="SERVER_PROPERTIES…", help="The old configuration of each broker on this host."),
]
_ExchangeOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--exchange",
        metavar="DIRECTORY",
        help="With brokers on several hosts: a new directory that they share, or that you copy from host to host.",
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
        "--set-aside-new-messages", help="Replace a replica even if clients have written new messages to it."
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

    Stop all brokers first. Each replica that lacks messages is replaced by its stray directory or another broker's
    copy. Nothing is deleted. With several hosts, run it on each in turn, with --exchange. Exit code 10 until every
    broker is repaired.
    """
    loaded_manifest = read_manifest(manifest)
    name_cluster(loaded_manifest.cluster_id)
    request = RepairRequest(
        configs=[pathlib.Path(os.path.abspath(config)) for config in configs],
        manifest=loaded_manifest,
        exchange=None if exchange is None else exchange.absolute(),
        aside=None if aside is None else aside.absolute(),
        lost=lost or (),
        sets_aside_new_messages=sets_aside_new_messages,
    )
    result = repair_brokers(request, dry_run=dry_run, progress=printer.progress)
    next_step = "run this command without --dry-run" if dry_run else _next_step(result, request)
    document = {
        "dry_run": dry_run,
        "brokers": [_document(broker, request) for broker in result.brokers],
        "waits_for": list(result.waits_for),
        "next": next_step,
    }
    lines = [line for broker in result.brokers for line in _lines(broker, request, dry_run)]
    if not result.waits_for:
        printer.show(document, *lines, f"Next: {next_step}.")
        return
    printer.show(document, *lines)
    raise Unhealthy(
        "The repair is not finished: start no broker.",
        why=f"brokers {', '.join(map(str, result.waits_for))} lack replicas, or have not been checked",
        remedy=next_step,
    )


def _next_step(result: Repair, request: RepairRequest) -> str:
    if not result.waits_for:
        return "run `prepare` for each broker that is not prepared. Then start the brokers, and verify"
    from_snapshot = (
        "put its directory from a disk's snapshot in place of one replica, and run this command again"
    )
    if request.exchange is None:
        return f"for each partition that no broker has whole, {from_snapshot}"
    return (
        f"bring {request.exchange} to the next broker's host, and run this command there. If a partition is still "
        f"lacking after three rounds of all hosts, {from_snapshot}"
    )


def _kept_in(broker_repair: BrokerRepair, request: RepairRequest) -> list[str]:
    return [
        path
        for directory in broker_repair.broker.directories
        if os.path.exists(path := request.aside_of(directory.path))
    ]


def _document(broker_repair: BrokerRepair, request: RepairRequest) -> Document:
    return {
        "broker": broker_repair.broker.id,
        "replaced": [
            {
                "path": replacement.path,
                "source": replacement.source.path,
                "new_messages": replacement.new_messages,
            }
            for replacement in broker_repair.replacements
        ],
        "lacks": list(broker_repair.lacks),
        "kept_in": _kept_in(broker_repair, request),
        "needs_prepare": broker_repair.needs_prepare,
    }


def _lines(broker_repair: BrokerRepair, request: RepairRequest, dry_run: bool) -> Iterator[str | Table]:
    count = plural(len(broker_repair.replacements), "replica")
    yield f"Broker {broker_repair.broker.id} {'would get' if dry_run else 'got'} {count} back."
    if broker_repair.replacements:
        rows = [
            (replacement.holding.name, replacement.source.path, replacement.new_messages)
            for replacement in broker_repair.replacements
        ]
        yield Table(("REPLICA", "FROM", "NEW MESSAGES SET ASIDE"), rows)
    if broker_repair.lacks:
        yield f"It still lacks {plural(len(broker_repair.lacks), 'replica')}, first {broker_repair.lacks[0]}."
    if kept_in := _kept_in(broker_repair, request):
        yield f"The replicas that were moved out of its log directories are in {', '.join(kept_in)}."
    if broker_repair.needs_prepare:
        yield "It is not prepared."
    yield ""
