"""`quorate migrate offline revert SERVER_PROPERTIES`: returns one broker's disks to ZooKeeper mode."""

import pathlib
import shlex
from collections.abc import Awaitable, Callable, Iterator
from typing import Annotated, Final

import typer

from quorate.admin.text.wording import plural
from quorate.cli.terminal.connection import name_cluster
from quorate.cli.terminal.output import Printer
from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.procedures.offline_migration.brokers_zookeeper import BrokersZooKeeper
from quorate.procedures.offline_migration.disk_revert import Reversal, revert_broker
from quorate.zookeeper.interface import ZooKeeper

_UNREPORTED: Final = "These disks cannot be reported to the claim in ZooKeeper"

ServerPropertiesArgument = Annotated[
    pathlib.Path | None,
    typer.Argument(
        metavar="[SERVER_PROPERTIES]", help="On a broker's host: its configuration in ZooKeeper mode."
    ),
]
ReleaseOption = Annotated[
    str | None,
    typer.Option(
        "--release",
        metavar="RELEASE",
        help="The Kafka release that the broker returns to, such as 2.8.2. Default: the oldest that it may have run.",
    ),
]


def revert_disks(
    printer: Printer,
    config: pathlib.Path,
    ensemble: BrokersZooKeeper,
    release: Release | None,
    *,
    dry_run: bool,
) -> None:
    """Reverts one broker's log directories to ZooKeeper mode, and prints the result and the next step."""

    def ask[T](work: Callable[[ZooKeeper], Awaitable[T]]) -> T | None:
        return ensemble.ask(_UNREPORTED, work)

    reversal = revert_broker(config, release, ask=ask, dry_run=dry_run, progress=printer.progress)
    name_cluster(reversal.cluster_id)
    next_step = _next_step(reversal, config, dry_run)
    document = {
        "broker": reversal.broker_id,
        "dry_run": dry_run,
        "directories": list(reversal.journals),
        "after_start": reversal.after_start,
        "restored_strays": list(reversal.renames.values()),
        "kept_config": None if reversal.kept_config is None else str(reversal.kept_config),
        "reported": reversal.has_reported,
        "waits_for": [] if reversal.claim is None else list(reversal.claim.waits_for),
        "next": next_step,
    }
    printer.show(document, *_report(reversal, dry_run), f"Next: {next_step}.")
    printer.warn(
        f"{path} was set aside, and no broker serves it. If a broker was started before `prepare`, it may be the last "
        "copy of its messages: run `quorate migrate offline repair` before any broker starts"
        for path in reversal.unannounced_strays
    )


def _next_step(reversal: Reversal, config: pathlib.Path, dry_run: bool) -> str:
    start = f"start this broker with {shlex.quote(str(config))}"
    backup = " --backup FILE" if reversal.after_start else ""
    other_step = f"`quorate migrate offline revert --zookeeper CONNECT --manifest FILE{backup}`"
    if dry_run:
        return "check the other brokers too, and revert ZooKeeper; then run this command without --dry-run"
    if not reversal.has_reported:
        return (
            f"revert the other brokers. Run {other_step} if you have not yet. If the claim waits for this broker, run "
            "this command again with --zookeeper and --zookeeper-config, or inspect this broker again, and add "
            "the new --inventory to the `revert --manifest` command. "
            f"Only then {start}"
        )
    if reversal.claim is None:
        return f"revert the other brokers, if any is left. The claim is released: {start}"
    if reversal.claim.wait is not None:
        return f"revert brokers {', '.join(map(str, reversal.claim.waits_for))}: the claim waits for them. Then {start}"
    return (
        f"revert the other brokers, and run {other_step}; if that refuses, `prepare` undoes this step. "
        f"Only then {start}"
    )


def _report(reversal: Reversal, dry_run: bool) -> Iterator[str]:
    strays = [
        f"  {name}: a stray with its old name. The broker is not its replica: remove it when it is not needed"
        for name in reversal.renames.values()
    ]
    if not reversal.journals:
        work = "only its strays change" if strays else "there is nothing to undo"
        yield f"Broker {reversal.broker_id} is not prepared: {work}."
        yield from strays
        return
    state = "can return to ZooKeeper mode; nothing was written" if dry_run else "is back in ZooKeeper mode"
    yield f"Broker {reversal.broker_id} {state}."
    directories = plural(len(reversal.journals), "log directory", "log directories")
    if reversal.after_start:
        yield f"  {directories}: the old meta.properties, no metadata log, and the replicas as KRaft mode left them"
    else:
        yield f"  {directories}: exactly as before `prepare`"
    yield from strays
    if reversal.kept_config is None:
        yield f"  {reversal.config_path}: removed"
    else:
        yield (
            f"  {reversal.config_path}: edited, so it is kept as {reversal.kept_config.name}. "
            "Do not start a broker with it"
        )
        if reversal.after_start:
            yield "  Copy its edits and values of --set into the old file: a shorter retention deletes messages"
