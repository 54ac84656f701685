"""`quorate migrate offline verify`: checks that a cluster has kept its topics, offsets, configs, ACLs, users and
quotas after its first start in KRaft mode.

It compares the cluster with the manifest, in which `convert` recorded the state before the migration. It only
reads.
"""

import pathlib
import shlex
import socket
from collections.abc import Iterator, Sequence
from typing import Annotated, Any, Final

import attrs
import trio
import typer

from quorate.admin.client.hold import HOLD
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.offline_options import ManifestOption
from quorate.cli.terminal.command import CommandSession, cluster_command, credentials_from
from quorate.cluster.node_client import RequestOptions
from quorate.controller.migration.checks import Outcome
from quorate.disks.kafka_disks.effective import UNREAD_CONFIG_SOURCES
from quorate.disks.kafka_disks.inventory import read_inventory
from quorate.metadata.command_errors import Refused, Unhealthy
from quorate.network.sides import Side
from quorate.procedures.offline_migration.formats import Manifest, read_manifest
from quorate.procedures.offline_migration.inspection import local_brokers
from quorate.procedures.offline_migration.observation import (
    Placement,
    observe_controllers,
    observe_placement,
    observe_settings,
)
from quorate.procedures.offline_migration.verification import (
    CheckSummary,
    Strays,
    brokers_with_hold,
    findings,
    is_serving,
    risks_messages,
    suggests_early_start,
)

_MAX_IN_TEXT: Final = 10
_MAX_IN_JSON: Final = 1000
_POLL_S: Final = 0.5
_UNSEEN: Final = (
    f"{UNREAD_CONFIG_SOURCES}; passwords, secrets, keys of plugins and values from config providers; "
    "keys given with --set or "
    "--accept; further super users"
)
_GENERAL_REMEDY: Final = (
    "Fix the differences, and verify again; --accept KEY allows a change, and `quorate migrate offline revert` "
    "rolls the migration back"
)
_UNDELETE: Final = """Retention may have removed messages, and they can be brought back:
1. Stop all brokers now. Removed segments stay for an hour, and a start deletes them: do not restart one.
2. On each broker host: quorate migrate offline undelete SERVER_PROPERTIES --manifest {manifest}
3. Correct the retention in the broker configurations, or with `quorate configs alter` at the controllers.
4. Start the brokers, and verify again."""
_REPAIR: Final = """Stop all brokers now: followers truncate their logs to those of the leaders.
If a broker was started before `prepare`: quorate migrate offline repair SERVER_PROPERTIES… --manifest {manifest}
Otherwise check that the controllers were restored from this attempt's backup."""
_ControllerConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--controller-config",
        metavar="FILE",
        help="The same as --controller-command-config. Default: the settings of --command-config, or else none.",
    ),
]
_AcceptOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept", metavar="KEY", help="A configuration key that you changed on purpose. Repeatable."
    ),
]
_InventoriesOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--inventory",
        metavar="FILE",
        help="An inventory taken after the start, to check the stray directories of a remote broker. Repeatable.",
    ),
]


@cluster_command
async def verify(
    session: CommandSession,
    manifest_path: ManifestOption,
    inventories: _InventoriesOption = None,
    more: Annotated[
        list[pathlib.Path] | None, typer.Argument(metavar="[FILE…]", help="More inventories.")
    ] = None,
    wait: Annotated[
        int,
        typer.Option(
            "--wait", metavar="SECONDS", min=0, max=86_400, help="How long to wait for partition leaders."
        ),
    ] = 30,
    controller_config: _ControllerConfigOption = None,
    accepted: _AcceptOption = None,
) -> None:
    """Compares the started cluster with the manifest.

    Checks brokers, topics, leaders, offsets, strays, effective configs, listeners, ACLs, users, quotas, and the
    controllers' authorization and configs. Run it before the clients start: new messages could hide missing ones.
    Changes nothing. Exit code 10 if something differs.
    """
    manifest = read_manifest(manifest_path)
    reported = _reported_strays(manifest, [*(inventories or ()), *(more or ())])
    controller_options = _controller_request_options(session, controller_config)
    placement = await _wait_until_serving(session, manifest, wait)
    with session.printer.progress("Reading configs, ACLs, users and quotas"):
        settings = await observe_settings(session, manifest, placement)
        controllers = await observe_controllers(session, manifest, controller_options)
    strays = {**_local_strays(manifest), **reported}
    checks = findings(manifest, placement, settings, controllers, strays, accepted or ())
    holding_brokers = brokers_with_hold(manifest, settings)
    failed = [finding for finding in checks if finding.differences]
    document = {
        "cluster_id": manifest.cluster_id,
        "equal": not failed,
        "complete": not any(finding.unchecked for finding in checks),
        "holding": holding_brokers,
        "unseen": _UNSEEN,
        "checks": [_document(finding) for finding in checks],
    }
    session.printer.show(document, *_lines(manifest, checks, holding_brokers))
    if failed:
        steps = []
        if suggests_early_start(manifest, placement, strays):
            steps.append(_REPAIR)
        if risks_messages(failed):
            steps.append(_UNDELETE)
        remedy = "\n".join(steps or [_GENERAL_REMEDY]).format(manifest=shlex.quote(str(manifest_path)))
        raise Unhealthy(
            f"{plural(len(failed), 'check')} failed.",
            why=failed[0].differences[0],
            remedy=f"keep the clients stopped, and delete nothing. {remedy}",
        )


def _controller_request_options(session: CommandSession, config: pathlib.Path | None) -> list[RequestOptions]:
    options = session.request_options
    if config is not None:
        return [attrs.evolve(options, security=credentials_from(config))]
    if session.sides is not None and Side.CONTROLLERS in session.sides.own:
        return [attrs.evolve(options, security=session.sides.own[Side.CONTROLLERS])]
    return [options, attrs.evolve(options, security=None)]


async def _wait_until_serving(session: CommandSession, manifest: Manifest, wait_s: int) -> Placement:
    """Polls the cluster until it serves the manifest's partitions or `wait_s` ends. Returns the last observation."""
    deadline = trio.current_time() + wait_s
    total = sum(len(topic.partitions) for topic in manifest.topics.values())
    with session.printer.progress("Reading end offsets", total) as progress:
        while True:
            placement = await observe_placement(session, manifest, progress)
            if is_serving(manifest, placement) or trio.current_time() >= deadline:
                return placement
            await trio.sleep(_POLL_S)


def _reported_strays(manifest: Manifest, paths: Sequence[pathlib.Path]) -> Strays:
    strays: dict[tuple[int, str], Sequence[str]] = {}
    for path in paths:
        inventory = read_inventory(path)
        if (
            inventory.cluster_id not in (None, manifest.cluster_id)
            or manifest.broker(inventory.broker_id) is None
        ):
            raise Refused("The inventory is not of one of the manifest's brokers.", where=str(path))
        if not inventory.after_start:
            raise Refused(
                "The inventory is from before the start.",
                where=str(path),
                why="it cannot show what the new broker has set aside",
                remedy=f"run `quorate migrate offline inspect` on {inventory.host} again, while the broker runs",
            )
        strays |= {
            (inventory.broker_id, directory.path): directory.strays for directory in inventory.directories
        }
    return strays


def _local_strays(manifest: Manifest) -> Strays:
    brokers = local_brokers(manifest, socket.gethostname())
    return {
        (broker.id, directory.path): directory.strays
        for broker in brokers
        for directory in broker.directories
    }


def _document(finding: CheckSummary) -> dict[str, Any]:
    return {
        "about": finding.about,
        "outcome": finding.outcome.value,
        "compared": finding.compared,
        "different": len(finding.differences),
        "differences": list(finding.differences[:_MAX_IN_JSON]),
        "not_checked": finding.unchecked or None,
    }


def _lines(
    manifest: Manifest, checks: Sequence[CheckSummary], holding_brokers: Sequence[int]
) -> Iterator[str | Table]:
    yield f"Cluster {manifest.cluster_id}, compared with the manifest"
    yield Table(
        ("CHECK", "COMPARED", "OUTCOME"),
        [(finding.about, f"{finding.compared:,}", finding.outcome.value) for finding in checks],
    )
    yield ""
    for finding in checks:
        yield from (f"{finding.about}: {difference}" for difference in finding.differences[:_MAX_IN_TEXT])
        if len(finding.differences) > _MAX_IN_TEXT:
            yield f"{finding.about}: … and {len(finding.differences) - _MAX_IN_TEXT:,} more"
        if finding.unchecked:
            yield f"{finding.about}, not checked: {finding.unchecked}"
    yield f"Never checked: {_UNSEEN}."
    outcomes = {finding.outcome for finding in checks}
    if Outcome.FAILED not in outcomes:
        yield "Nothing differs." if outcomes == {Outcome.PASSED} else "Nothing differs in what was checked."
        if holding_brokers:
            yield (
                f"Brokers {', '.join(map(str, holding_brokers))} delay compaction and the removal of segments. Remove "
                f"{' and '.join(HOLD)} from the end of their configurations now; their next restart is soon enough."
            )
        yield "Next: start the clients. Keep ZooKeeper's data and the manifest as long as you may want to roll back."
