"""`quorate migrate offline convert`: converts a stopped Kafka cluster's ZooKeeper metadata for KRaft controllers.

It writes a metadata backup, the controllers' configurations, and a manifest that describes the cluster to the later
steps. It also takes over /controller in ZooKeeper, so that the old cluster does not serve again by mistake.
"""

import contextlib
import os
import pathlib
import shlex
import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any, Final

import trio
import typer

from quorate.admin.client.zookeeper_settings import check_hosts, load_zookeeper_settings
from quorate.admin.client.zookeeper_trees import encoder_secrets, read_with_progress
from quorate.admin.text.parsing import is_digits
from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.commands.migrate.offline_options import (
    ControllerSecurityOption,
    ControllerSetOption,
    ControllersOfOption,
    DryRunOption,
    LostBrokerOption,
    SourceOption,
    controller_choices,
    is_jceks,
    old_release,
)
from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.options import TimeoutOption
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.tree_command import ZooKeeperConfigOption
from quorate.cli.terminal.zookeeper_option import ZooKeeperOption
from quorate.disks.kafka_disks import log_dirs
from quorate.disks.kafka_disks.inventory import Inventory, read_inventory
from quorate.metadata.command_errors import WrongUsage, option_value
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.path_checks import is_file
from quorate.network.addresses import parse_server
from quorate.procedures.offline_migration import controller_config
from quorate.procedures.offline_migration.brokers_zookeeper import secrets_of
from quorate.procedures.offline_migration.conversion import ConversionRequest
from quorate.procedures.offline_migration.convert import (
    EXPORT_DIRECTORY,
    EXPORT_FILE,
    INCOMPLETE_SUFFIX,
    Converted,
    converted,
    publish,
    write_controller_files,
)
from quorate.procedures.offline_migration.formats import (
    BACKUP_FILE,
    MANIFEST_FILE,
    Controller,
    ControllersOf,
    Manifest,
    Target,
)
from quorate.procedures.offline_migration.issue_text import issue_lines, issues_document, raise_blockers
from quorate.procedures.offline_migration.survey import derived_id
from quorate.server.config.settings import InvalidSettings
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings

_COMPLETE_FILES: Final = (
    f"the controller configurations end in {INCOMPLETE_SUFFIX}: "
    "follow the remedies above, and run `convert` again"
)
_FilesOption = Annotated[
    list[pathlib.Path] | None,
    typer.Option(
        "--server-properties",
        metavar="FILE",
        help="A broker's configuration, for its secrets. Default: the file of "
        "--zookeeper-config, and those on this host. Repeatable.",
    ),
]
_MetadataDirOption = Annotated[
    str,
    typer.Option(
        "--metadata-dir", metavar="PATH", help="Each controller keeps its log in PATH/controller-ID."
    ),
]
_InventoriesArgument = Annotated[
    list[pathlib.Path],
    typer.Argument(metavar="INVENTORY…", help="The file that `inspect` wrote for each broker."),
]
_ControllersOption = Annotated[
    str, typer.Option("--controllers", metavar="ID@HOST:PORT,…", help="The controllers of the new quorum.")
]
_OutOption = Annotated[
    pathlib.Path,
    typer.Option(
        "--out",
        metavar="DIRECTORY",
        help=f"Where to write {MANIFEST_FILE}, {BACKUP_FILE} and the controller configurations.",
    ),
]


@offline_command
def convert(
    printer: Printer,
    inventories: _InventoriesArgument,
    target: Annotated[Target, typer.Option("--to", help="The Kafka release to migrate to.")],
    controllers: _ControllersOption,
    out: _OutOption,
    source: SourceOption = None,
    controllers_of: ControllersOfOption = ControllersOf.QUORATE,
    metadata_dir: _MetadataDirOption = controller_config.DIRECTORY,
    controller_security: ControllerSecurityOption = None,
    controller_settings: ControllerSetOption = None,
    configs: _FilesOption = None,
    lost: LostBrokerOption = None,
    zookeeper: ZooKeeperOption = None,
    zookeeper_config: ZooKeeperConfigOption = None,
    dry_run: DryRunOption = False,
    timeout: TimeoutOption = None,
) -> None:
    """Converts ZooKeeper's metadata for the new controllers.

    All brokers must be stopped, and ZooKeeper must be running. Writes a backup, a configuration for each controller,
    and a manifest for the brokers, and claims /controller, so that the old cluster does not serve again by mistake. The
    configurations contain passwords. Running it again gives the same result. Exit code 10 if there are blockers.
    """
    if not zookeeper:
        raise WrongUsage("No ZooKeeper given.", remedy="add --zookeeper with the brokers' zookeeper.connect")
    check_hosts(zookeeper)
    voters, broker_inventories = _controllers(controllers), [read_inventory(path) for path in inventories]
    files = _read_broker_configs(configs or (), zookeeper_config, broker_inventories)
    order = ConversionRequest(
        target=target,
        source=old_release("--from", source),
        controllers_of=controllers_of,
        controllers=voters,
        inventories=broker_inventories,
        lost=frozenset(lost or ()),
        zookeeper=zookeeper,
        secrets=_secrets(printer, zookeeper_config, files),
        files=list(files.values()),
        is_jceks=is_jceks,
        choices=controller_choices(controller_security, controller_settings),
    )
    settings = load_zookeeper_settings(zookeeper, zookeeper_config, timeout, warn=printer.warn)
    metadata_dir = os.path.abspath(metadata_dir)
    result = trio.run(_run, printer, settings, order, out, metadata_dir, dry_run)
    document = {"dry_run": dry_run, "can_run": result.manifest is not None, **issues_document(result.issues)}
    if result.manifest is None:
        printer.show(document, *issue_lines(result.issues))
        raise_blockers(result.issues)
        return
    first_steps = [_COMPLETE_FILES] if result.suffix else []
    steps = [] if dry_run else [*first_steps, *_next_steps(result.manifest, order, out, metadata_dir)]
    printer.show(
        document | _document(result.manifest, out, result.suffix) | {"next": steps},
        *_summary(result.manifest),
        *issue_lines(result.issues),
        "",
        *(["Nothing was changed. Next: run it without --dry-run."] if dry_run else _written(out)),
        *(f"  {step}" for step in steps),
    )


async def _run(
    printer: Printer,
    settings: ConnectSettings,
    order: ConversionRequest,
    out: pathlib.Path,
    metadata_dir: str,
    dry_run: bool,
) -> Converted:
    async with connected(settings) as session:
        tree = await read_with_progress(printer, session)
        with printer.progress("Converting"):
            result = converted(tree, order, out, metadata_dir)
        if result.manifest is not None and not dry_run:
            with printer.progress("Writing"):
                await publish(session, tree, result.manifest, result.backup, out)
            edited = write_controller_files(result.files, out)
            printer.warn(
                [
                    f"{path} was edited, and stays as it is. Remove it to have it written again"
                    for path in edited
                ]
            )
    return result


def _secrets(
    printer: Printer, zookeeper_config: pathlib.Path | None, broker_files: Iterable[pathlib.Path]
) -> tuple[str, ...]:
    """Returns every secret that may decrypt a broker's passwords; those of --zookeeper-config come first."""
    secrets = encoder_secrets(zookeeper_config, printer.warn)
    for path in broker_files:
        secrets += secrets_of(path, printer.warn)
    return secrets


def _read_broker_configs(
    paths: Sequence[pathlib.Path], zookeeper_config: pathlib.Path | None, inventories: Sequence[Inventory]
) -> Mapping[pathlib.Path, Mapping[str, str]]:
    files = {path: log_dirs.read_settings(path) for path in paths}
    local = [
        pathlib.Path(inventory.server_properties)
        for inventory in inventories
        if inventory.host == socket.gethostname()
    ]
    for path in filter(None, (zookeeper_config, *local)):
        with contextlib.suppress(InvalidSettings):  # it need not be a broker's, or readable by this user
            files |= {path: log_dirs.read_settings(path)} if is_file(path) else {}
    return files


def _controllers(text: str) -> tuple[Controller, ...]:
    controllers = []
    with option_value("--controllers", remedy="give ID@HOST:PORT of each controller, comma-separated"):
        for part in text.split(","):
            id, at, address = part.strip().partition("@")
            if not (at and is_digits(id) and int(id) < 2**31):
                raise ValueError(f"{part!r} does not begin with a node's id and @")
            server = parse_server(address)
            controllers.append(Controller(id=int(id), host=server.host, port=server.port))
        if (
            not len(controllers)
            == len({controller.id for controller in controllers})
            == len({controller.address for controller in controllers})
        ):
            raise ValueError("two controllers have the same id or address")
    return tuple(sorted(controllers, key=lambda controller: controller.id))


def _voters(manifest: Manifest) -> str:
    """Returns the value of --initial-controllers, with the directory ids that must be the same on every controller."""
    return ",".join(
        f"{controller.id}@{controller.address}:{uuid_to_text(derived_id(manifest.backup_sha256, controller.id))}"
        for controller in manifest.controllers
    )


def _document(manifest: Manifest, out: pathlib.Path, suffix: str) -> dict[str, Any]:
    return {
        "cluster_id": manifest.cluster_id,
        "target": manifest.target.value,
        "controllers_of": manifest.controllers_of.value,
        "manifest": str(out / MANIFEST_FILE),
        "backup": str(out / BACKUP_FILE),
        "controller_configs": [
            f"{out / controller_config.file_name(controller)}{suffix}" for controller in manifest.controllers
        ],
        "initial_controllers": _voters(manifest),
        "topics": len(manifest.topics),
        "partitions": sum(len(topic.partitions) for topic in manifest.topics.values()),
        "brokers": [
            {
                "id": broker.id,
                "host": broker.host,
                "replicas": sum(
                    len(indexes)
                    for directory in broker.directories
                    for indexes in directory.replicas.values()
                ),
                "strays": sum(len(directory.strays) for directory in broker.directories),
                "sole_copies": broker.sole_copies,
            }
            for broker in manifest.brokers
        ],
    }


def _summary(manifest: Manifest) -> Iterator[str | Table]:
    facts = _document(manifest, pathlib.Path(), "")
    yield f"Cluster {manifest.cluster_id}, to Kafka {manifest.target}"
    yield (
        f"{plural(facts['topics'], 'topic')}, {plural(facts['partitions'], 'partition')}, "
        f"{plural(len(manifest.acls), 'ACL')}, {plural(len(manifest.users), 'user')}, "
        f"{plural(len(manifest.quotas), 'quota')}, {plural(manifest.tokens, 'token')}"
    )
    yield ""
    titles = ("BROKER", "HOST", "REPLICAS", "STRAYS", "ONLY ONE IN SYNC")
    yield Table(titles, [tuple(broker.values()) for broker in facts["brokers"]])
    if needed := [str(broker.id) for broker in manifest.brokers if broker.sole_copies]:
        yield f"These brokers must start again, or partitions stay offline: {', '.join(needed)}."
    yield ""


def _written(out: pathlib.Path) -> Iterator[str]:
    yield f"Wrote {out / MANIFEST_FILE}; and {out / BACKUP_FILE} and the configurations, which contain passwords."
    yield "Claimed /controller in ZooKeeper."
    yield ""
    yield "Next:"


def _next_steps(
    manifest: Manifest, order: ConversionRequest, out: pathlib.Path, metadata_dir: str
) -> Iterator[str]:
    def quoted(name: str) -> str:
        return shlex.quote(str(out / name))

    backup, voters = quoted(BACKUP_FILE), _voters(manifest)
    zookeeper, choices = f"--zookeeper {shlex.quote(order.zookeeper)}", order.choices.for_brokers
    if manifest.controllers_of is ControllersOf.QUORATE:
        config = quoted("controller-ID.properties")
        restore = f"quorate storage restore {backup} {config} {zookeeper}"
        yield f"on each controller: {restore} --initial-controllers {voters}"
    else:
        yield f"once, here: quorate storage restore {backup} {quoted(EXPORT_FILE)} {zookeeper}"
        yield (
            f"for each Kafka controller: quorate storage export-kraft {quoted(EXPORT_DIRECTORY)} "
            f"--into {shlex.quote(os.path.join(metadata_dir, 'controller-ID'))} --node-id ID --dynamic {voters}"
        )
    option = "".join(f" --set {shlex.quote(f'{key}={value}')}" for key, value in choices.settings.items())
    option += (
        "" if choices.controller_security is None else f" --controller-security {choices.controller_security}"
    )
    options = f"--manifest {quoted(MANIFEST_FILE)} {zookeeper}{option}"
    yield f"on each broker host: quorate migrate offline prepare SERVER_PROPERTIES {options}"
