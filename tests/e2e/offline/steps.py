"""The steps of docs/offline-migration.md, at a site whose brokers are stopped."""

import json
from typing import Any, Final

from quorate.local.migrating_kafka import initial_controllers
from quorate.local.server_process import ServerFiles
from quorate.procedures.offline_migration.formats import BACKUP_FILE, MANIFEST_FILE, read_manifest
from tests.e2e.offline.site import Site
from tests.rigs.jvms import release

MANIFEST: Final = f"move/{MANIFEST_FILE}"
PATIENT: Final = (
    "--controller-set controller.quorum.fetch.timeout.ms=10000 "
    "--controller-set broker.session.timeout.ms=120000"
)
"""A loaded machine must cause neither elections nor fenced brokers."""
_EAGER: Final = "--set log.initial.task.delay.ms=0 --set log.retention.check.interval.ms=200"
"""Retention has run many times when the clients look."""


async def convert_and_prepare(
    site: Site, version: str, controllers_of: str = "quorate", options: str = ""
) -> str:
    """Returns the initial controllers."""
    cluster = site.cluster
    for broker in cluster.brokers:
        await site.quorate("migrate offline inspect", broker.config, f"--out {broker.name}.json")
    converted = await site.quorate(
        f"migrate offline convert --zookeeper {cluster.zookeeper.address} --zookeeper-config",
        site.zookeeper_config(),
        f"--to {version[:3]} --controllers {cluster.voters} --controllers-of {controllers_of} --out move",
        f"--metadata-dir {cluster.metadata_dir.name} {PATIENT} {options}",
        _inventories(site),
    )
    for broker in cluster.brokers:
        await prepare(site, broker)
    return initial_controllers(converted)


async def prepare(site: Site, broker: ServerFiles) -> None:
    await site.quorate("migrate offline prepare", broker.config, f"--manifest {MANIFEST} {_EAGER}")


async def start(site: Site, version: str, voters: str, controllers_of: str = "quorate") -> dict[str, Any]:
    """Starts the controllers and the brokers, and verifies."""
    await start_controllers(site, version, voters, controllers_of)
    await site.cluster.start_kafka(release(version), site.cluster.brokers, kraft=True)
    return await verify(site)


async def start_controllers(site: Site, version: str, voters: str, controllers_of: str) -> None:
    """Restores them first."""
    cluster = site.cluster
    for controller in cluster.controllers:
        cluster.install_controller(controller, site.directory / "move")
    if controllers_of == "quorate":
        for controller in cluster.controllers:
            await site.quorate(
                f"storage restore move/{BACKUP_FILE}",
                controller.config,
                f"--initial-controllers {voters}",
            )
        await cluster.start_controllers()
    else:
        await site.quorate(f"storage restore move/{BACKUP_FILE} move/export.properties")
        for controller in cluster.controllers:
            await site.quorate(
                f"storage export-kraft move/restored --node-id {controller.id}",
                f"--dynamic {voters} --into",
                cluster.metadata_dir / controller.name,
            )
        await cluster.start_kafka(release(version), cluster.controllers)


async def verify(site: Site) -> dict[str, Any]:
    """The checks, by their subject."""
    cluster = site.cluster
    output = await site.quorate(
        f"migrate offline verify --manifest {MANIFEST} --bootstrap {cluster.bootstrap} --command-config",
        site.admin_config,
        "--wait 300 --timeout 120 --output json",
    )
    return {one["about"]: one for one in json.loads(output)["checks"]}


async def save_backup(site: Site, name: str) -> None:
    controllers = ",".join(one.address for one in site.cluster.controllers)
    await site.quorate(f"snapshot save {name} --bootstrap {controllers} --timeout 120")


async def revert(site: Site, options: str = "", *, to: str = "") -> None:
    stated = to and f"--release {to}"
    zookeeper = site.cluster.zookeeper.address
    await site.quorate(
        f"migrate offline revert --zookeeper {zookeeper} --manifest {MANIFEST} {options} {stated} --zookeeper-config",
        site.zookeeper_config(),
    )
    for broker in site.cluster.brokers:
        await site.quorate("migrate offline revert", broker.config, stated)


def announced(site: Site) -> str:
    """The notices of `convert`."""
    return "\n".join(f"{one.where}: {one.words}" for one in read_manifest(site.directory / MANIFEST).notices)


def _inventories(site: Site) -> str:
    return " ".join(f"{broker.name}.json" for broker in site.cluster.brokers)
