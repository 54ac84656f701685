"""`quorate migrate offline revert --zookeeper`: rolls the cluster's metadata back to ZooKeeper."""

import os
import pathlib
import socket
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.zookeeper_settings import check_hosts, load_zookeeper_settings
from quorate.admin.client.zookeeper_trees import encoder_secrets, read_with_progress
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.offline.newer_quorum import (
    QuorumAccess,
    require_newest,
    running_controllers,
)
from quorate.cli.terminal.connection import name_cluster
from quorate.cli.terminal.output import Printer, warn
from quorate.disks.kafka_disks import log_dirs
from quorate.disks.kafka_disks.coordinator_logs import Release
from quorate.disks.kafka_disks.inventory import read_inventory
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused
from quorate.procedures.backups.backup import read_backup
from quorate.procedures.offline_migration.brokers_zookeeper import secrets_of
from quorate.procedures.offline_migration.claims import Claim, claim_in
from quorate.procedures.offline_migration.formats import Manifest, read_manifest
from quorate.procedures.offline_migration.inspection import inspect_broker, local_brokers
from quorate.procedures.offline_migration.issue_text import issue_lines, issues_document, raise_blockers
from quorate.procedures.offline_migration.revert_checks import Disks
from quorate.procedures.offline_migration.zookeeper_revert import (
    RevertPlan,
    RollbackRequest,
    execute_rollback,
    plan_zookeeper_revert,
    read_claim,
)
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings

_SAVE: Final = "stop the brokers, run `quorate snapshot save`, and add --backup FILE"


def revert_zookeeper(
    printer: Printer,
    zookeeper: str,
    manifest: pathlib.Path,
    *,
    inventories: Sequence[pathlib.Path],
    configs: Sequence[pathlib.Path],
    lost: Sequence[int],
    backup: pathlib.Path | None,
    zookeeper_config: pathlib.Path | None,
    controller_config: pathlib.Path | None,
    release: Release | None,
    dry_run: bool,
    timeout: float | None,
) -> None:
    """Plans the rollback, performs it unless this is a dry run, and prints the result."""
    check_hosts(zookeeper)
    loaded_manifest = read_manifest(manifest)
    name_cluster(loaded_manifest.cluster_id)
    broker_secrets = [] if backup is None else list(_secrets(loaded_manifest, configs))
    request = RollbackRequest(
        manifest=loaded_manifest,
        disks=_disks(printer, loaded_manifest, inventories, lost),
        backup=None if backup is None else read_backup(backup),
        release=release,
        secrets=(
            *encoder_secrets(zookeeper_config, warn, as_kafka=True),
            *(secret for _, secrets in broker_secrets for secret in secrets),
        ),
        own_secrets={id: secrets[0] for id, secrets in broker_secrets if id is not None and secrets},
        entropy=os.urandom,
    )
    access = QuorumAccess(folder=manifest.parent, client_config=controller_config, timeout_s=timeout)
    rollback, waits_for = trio.run(
        _run,
        printer,
        load_zookeeper_settings(zookeeper, zookeeper_config, timeout, warn=warn),
        request,
        access,
        dry_run,
    )
    document = {
        "dry_run": dry_run,
        "cluster_id": request.manifest.cluster_id,
        "after_start": backup is not None,
        "was_done": rollback.is_done,
        "writes": dict(Counter(write.category.value for write in rollback.writes)),
        "waits_for": list(waits_for),
        **issues_document(rollback.issues),
    }
    printer.show(document, *_lines(rollback, waits_for, dry_run))
    for issue in rollback.issues:
        if issue.code == "already-started":  # scripts know its exit code
            raise Refused(f"{issue.message}.", where=issue.path, remedy=issue.remedy)
    raise_blockers(rollback.issues)


def _secrets(
    manifest: Manifest, configs: Sequence[pathlib.Path]
) -> Iterator[tuple[int | None, tuple[str, ...]]]:
    """Yields the broker id and password encoder secrets of each given configuration, and of each on this host."""
    for config in configs:
        yield log_dirs.configured_id(log_dirs.read_settings(config)), secrets_of(config, warn)
    for broker in local_brokers(manifest, socket.gethostname()):
        yield broker.id, secrets_of(broker.config, warn)


def _disks(printer: Printer, manifest: Manifest, paths: Sequence[pathlib.Path], lost: Sequence[int]) -> Disks:
    """Reads the given inventories, and inspects this host's brokers now. A running broker has no usable inventory."""
    inventories, host = (
        {
            inventory.broker_id: inventory
            for inventory in sorted(map(read_inventory, paths), key=lambda inventory: inventory.taken_at_ms)
        },
        socket.gethostname(),
    )
    local = []
    for broker in local_brokers(manifest, host):
        inventories.pop(broker.id, None)
        if broker.has_started or not any(log_dirs.running(broker)):
            inspection = inspect_broker(broker.config, host=host, now_ms=wall_ms(), progress=printer.progress)
            inventories[broker.id] = inspection.inventory
            local.append(broker.id)
    return Disks(inventories=list(inventories.values()), local=local, lost=lost, now_ms=wall_ms())


async def _run(
    printer: Printer, settings: ConnectSettings, request: RollbackRequest, access: QuorumAccess, dry_run: bool
) -> tuple[RevertPlan, Sequence[int]]:
    """Runs the rollback in ZooKeeper. Returns its plan, and the brokers that the claim still waits for."""
    async with connected(settings) as session:
        tree = await (read_claim(session) if request.backup is None else read_with_progress(printer, session))
        with printer.progress("Comparing"):
            rollback = plan_zookeeper_revert(tree, request)
        if request.backup is None and not rollback.is_done:
            await _require_unstarted(request.manifest)
        if request.backup is not None and not rollback.is_done and not rollback.is_blocked:
            await require_newest(printer, request.manifest, request.backup, access)
        if dry_run or rollback.is_blocked:
            return rollback, attrs.evolve(claim_in(tree) or Claim(""), wait=rollback.wait).waits_for
        with printer.progress("Writing ZooKeeper", len(rollback.writes)) as progress:
            return rollback, await execute_rollback(session, tree, request.manifest, rollback, progress)


async def _require_unstarted(manifest: Manifest) -> None:
    """Raises `Refused` if a controller is running, because a broker could then start after its disks were read."""
    for controller in await running_controllers(manifest):
        raise Refused(
            f"Controller {controller.id} is running, so ZooKeeper's metadata may be outdated.",
            where=controller.address,
            remedy=f"if a broker has started in KRaft mode: {_SAVE}. Otherwise stop the controllers",
        )


def _lines(rollback: RevertPlan, waits_for: Sequence[int], dry_run: bool) -> Iterator[str | Table]:
    if rollback.issues:
        yield from issue_lines(rollback.issues)
    if rollback.is_blocked:
        return
    writes = plural(len(rollback.writes), "write")
    others = f"the disks of brokers {', '.join(map(str, waits_for))}"
    if rollback.is_done:
        yield "The conversion has no claim in ZooKeeper: nothing is left to do there."
    elif dry_run:
        yield f"Would release /controller{'' if rollback.fence is None else f' after {writes} to ZooKeeper'}."
        if waits_for:
            yield f"It would wait for {others}, which `revert` compares on their hosts."
        yield "Nothing was changed. Next: run it without --dry-run."
        return
    elif waits_for:
        state = (
            "is as it was before `convert`" if rollback.fence is None else f"equals the backup after {writes}"
        )
        yield f"ZooKeeper {state}. /controller stays claimed until `revert` has compared {others} on their hosts."
        yield "Run it there also if they were never prepared. If they are permanently lost, add --lost-broker ID here."
    elif rollback.fence is None:
        yield "Released /controller. ZooKeeper is as it was before `convert`."
    else:
        yield f"ZooKeeper equals the backup after {writes}. Released /controller."
    if not rollback.is_done:
        yield "Stop the controllers. Once all disks are reverted, move their directories and `convert`'s files away."
    yield ""
    yield "Next, on each broker host where it has not run: quorate migrate offline revert SERVER_PROPERTIES"
    yield "Then start the brokers with their old configuration."
