"""`quorate migrate offline revert SERVER_PROPERTIES`: the form for a broker's host."""

import os
import pathlib
import shlex
from collections.abc import Iterator
from typing import Annotated

import typer

from quorate.admin.cli.errors import option_value
from quorate.admin.cli.output import Printer, plural
from quorate.admin.offline.disk_revert import Reversal, parse_release, revert_broker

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
    printer: Printer, server_properties: pathlib.Path, release: str | None, *, dry_run: bool
) -> None:
    with option_value("--release"):
        parsed = None if release is None else parse_release(release)
    config = pathlib.Path(os.path.abspath(server_properties))
    done = revert_broker(config, parsed, dry_run=dry_run, progress=printer.progress)
    backup = " --backup FILE" if done.after_start else ""
    following = (
        "check the other brokers too, and revert ZooKeeper; then run this command without --dry-run"
        if dry_run
        else f"revert the other brokers. Run `quorate migrate offline revert --zookeeper CONNECT --manifest FILE"
        f"{backup}` if you have not yet; if that refuses, `prepare` undoes this step. Only then start this broker "
        f"with {shlex.quote(str(config))}"
    )
    document = {
        "broker": done.broker_id,
        "dry_run": dry_run,
        "directories": list(done.journals),
        "after_start": done.after_start,
        "restored_strays": list(done.renames.values()),
        "kept_config": None if done.kept_config is None else str(done.kept_config),
        "next": following,
    }
    printer.show(document, *_report(done, dry_run), f"Next: {following}.")


def _report(done: Reversal, dry_run: bool) -> Iterator[str]:
    if not done.journals:
        yield f"Broker {done.broker_id} is not prepared: there is nothing to undo."
        return
    state = "can return to ZooKeeper mode; nothing was written" if dry_run else "is back in ZooKeeper mode"
    yield f"Broker {done.broker_id} {state}."
    directories = plural(len(done.journals), "log directory", "log directories")
    if done.after_start:
        yield f"  {directories}: the old meta.properties, no metadata log, and the replicas as KRaft mode left them"
    else:
        yield f"  {directories}: exactly as before `prepare`"
    for name in done.renames.values():
        yield f"  {name}: a stray with its old name. The broker is not its replica: remove it when it is not needed"
    if done.kept_config is None:
        yield f"  {done.config_path}: removed"
    else:
        yield f"  {done.config_path}: edited, so it is kept as {done.kept_config.name}. Do not start a broker with it"
