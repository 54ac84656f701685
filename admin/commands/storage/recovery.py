"""`quorate storage recover` and `restore`: a new quorum from the remaining directories, or from a backup."""

import pathlib
import random
from collections.abc import Sequence
from typing import Annotated, Any

import typer

from quorate.admin.cli.client_settings import load_client_settings
from quorate.admin.cli.errors import WrongUsage
from quorate.admin.cli.first_voters import (
    InitialControllersOption,
    LostClusterIdOption,
    check_cluster_id,
    controller_endpoint,
    initial_voters,
    warn_about_voters,
)
from quorate.admin.cli.make_command import confirm, offline_command
from quorate.admin.cli.node_files import load_controller
from quorate.admin.cli.options import YesOption
from quorate.admin.cli.output import Printer, Table
from quorate.admin.cli.zookeeper_option import ZooKeeperOption
from quorate.admin.directories.backup import Backup, replay_backup
from quorate.admin.directories.backup_file import BackupFile, read_backup_file
from quorate.admin.directories.kraft_import import check_levels
from quorate.admin.recovery import recover, restore
from quorate.admin.recovery.member_backup import (
    peers_with_log,
    recover_member,
    replay_tree_backup,
    restore_member,
)
from quorate.admin.recovery.recovery_text import choice_document, choice_lines, done_lines, loss_warnings
from quorate.ensemble.zoo_cfg import read_zoo_cfg
from quorate.metadata.zookeeper.state import ServerState

EpochAboveOption = Annotated[
    int,
    typer.Option(
        "--epoch-above",
        metavar="N",
        min=0,
        help="Lower bound for the new epoch.",
    ),
]

_ProbeSettingsOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--command-config",
        metavar="FILE",
        help="Client settings (TLS, SASL) for checking whether voters are running.",
    ),
]

FormerName = Annotated[
    bool, typer.Option("--although-voters-answer", hidden=True, help="The same as --ignore-live-voters.")
]


@offline_command
def recover_storage(
    printer: Printer,
    directories: Annotated[
        list[pathlib.Path],
        typer.Argument(
            metavar="DIRECTORY…",
            help="All remaining metadata.log.dirs, of controllers and of brokers; or the dataDirs of an ensemble.",
        ),
    ],
    chosen: Annotated[
        pathlib.Path | None,
        typer.Option("--from", metavar="DIRECTORY", help="Source directory instead of the longest log."),
    ] = None,
    into: Annotated[
        pathlib.Path | None,
        typer.Option(
            "--into", metavar="DIRECTORY", help="Create the new directory here; the source stays in place."
        ),
    ] = None,
    epoch_above: EpochAboveOption = 0,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Report only; change nothing.")] = False,
    yes: YesOption = False,
    ignore_live_voters: Annotated[
        bool,
        typer.Option(
            "--ignore-live-voters",
            help="Proceed even if a voter of the old quorum responds. Two quorums may then serve one cluster.",
        ),
    ] = False,
    although_voters_answer: FormerName = False,
    command_config: _ProbeSettingsOption = None,
    cluster_id: LostClusterIdOption = None,
) -> None:
    """Recovers a cluster or ensemble without a majority.

    Continues with the log of one controller or member. Reports the longest log and what would be lost relative to the
    others. The old log is kept unchanged. Without --into the new one takes its place. See docs/recovery.md.
    """
    shown = recover.read_directories(directories, cluster_id)
    with printer.progress("Reading"):
        choice = recover.choose(shown, chosen, epoch_above)
    report = choice_lines(choice)
    if choice.tree is not None:
        printer.warn(loss_warnings(choice))
    if dry_run:
        printer.show(choice_document(choice, dry_run=True, done=None), *report)
        return
    recover.check_all_stopped(shown)
    if not (ignore_live_voters or although_voters_answer):
        recover.check_no_voter_responds(shown, load_client_settings(command_config).login())
    if not yes:
        confirm(report, f"Create a new quorum from {choice.chosen.directory}?")
    if choice.tree is not None:
        _recover_member(printer, choice, choice.tree, into, report if yes else ())
        return
    done = recover.recover(choice, into, random.SystemRandom())
    printer.warn(recover.owner_warnings(choice, done))
    document = choice_document(choice, dry_run=False, done=done)
    printer.show(document, *(report if yes else ()), *done_lines(choice, done))


@offline_command
def restore_storage(
    printer: Printer,
    backup: Annotated[
        pathlib.Path, typer.Argument(metavar="FILE", help="Backup written by `quorate snapshot save`.")
    ],
    config: Annotated[
        pathlib.Path,
        typer.Argument(
            metavar="CONFIG",
            help="The configuration of a new controller, or a member's zoo.cfg.",
        ),
    ],
    initial_controllers: InitialControllersOption = None,
    cluster_id: Annotated[
        str | None,
        typer.Option("--cluster-id", "-t", metavar="ID", help="New cluster id instead of the backup's."),
    ] = None,
    epoch_above: EpochAboveOption = 0,
    zookeeper: ZooKeeperOption = None,
) -> None:
    """Restores a controller or a member from a backup.

    The directory is the metadata.log.dir of CONFIG, which must be missing or empty. This controller is the only voter
    unless --initial-controllers lists several: then use the same list, FILE and options for each of them. With
    --zookeeper it refuses the backup of a `migrate offline convert` that was reverted. An ensemble is restored on one
    member, and the others start empty.
    """
    file = read_backup_file(backup)
    if file.is_of_ensemble:
        if initial_controllers or cluster_id is not None:
            raise WrongUsage(
                "--initial-controllers and --cluster-id do not apply to the backup of an ensemble.",
                remedy="restore it on one member, and start the others empty. The ensemble gets a new cluster id",
            )
        _restore_member(printer, backup, file, config, epoch_above)
        return
    if cluster_id is not None:
        check_cluster_id(cluster_id)
    node, initial = load_controller(config), initial_voters(initial_controllers)
    found = replay_backup(backup, file)
    check_levels(backup, found.image)  # the backup may be one of Kafka's quorum
    if zookeeper:
        _require_current(printer, zookeeper, found)
    done = restore.restore(
        found,
        directory=node.metadata_log_dir,
        node_id=node.node_id,
        endpoint=controller_endpoint(node),
        initial=initial,
        cluster_id=cluster_id,
        epoch_above=epoch_above,
        rng=random.SystemRandom(),
    )
    warn_about_voters(initial, node)
    printer.show(restore.document(done), *restore.lines(done))
    printer.warn(
        f"{server} responds: a quorum of this cluster is running. Stop it before you start this controller: otherwise "
        "there are two quorums"
        for server in recover.running_controllers(node.bootstrap_servers, done.meta.cluster_id)
    )


def _recover_member(
    printer: Printer,
    choice: recover.Choice,
    tree: ServerState[Any],
    into: pathlib.Path | None,
    report: Sequence[str | Table],
) -> None:
    document = choice_document(choice, dry_run=False, done=None)
    new = recover_member(choice.chosen.directory, choice.info, tree, choice.epoch << 32, into)
    document |= {**new.document(), "old_directory": str(new.aside or choice.chosen.directory)}
    printer.show(document, *report, *new.lines())
    if choice.chosen.has_identity and not recover.votes(choice.info):
        printer.warn([f"member {new.meta.node_id} did not vote: its server line must not say :observer"])


def _restore_member(
    printer: Printer, path: pathlib.Path, file: BackupFile, zoo_cfg: pathlib.Path, epoch_above: int
) -> None:
    config = read_zoo_cfg(zoo_cfg, {})[0]
    with printer.progress("Restoring"):
        backup, state = replay_tree_backup(path, file)
        new = restore_member(backup, state, config, epoch_above)
    document = {**new.document(), "cluster_id": new.meta.cluster_id, "backup": backup.document()}
    printer.show(document, *backup.lines(), *new.lines())
    printer.warn(
        f"member {peer} at {config.address(peer)} responds: it has the log of another ensemble. "
        "Stop it and move its files away, except myid"
        for peer in peers_with_log(config)
    )


def _require_current(printer: Printer, zookeeper: str, backup: Backup) -> None:
    # Only a migration needs ZooKeeper's client.
    from quorate.admin.offline_migration.brokers_zookeeper import BrokersZooKeeper
    from quorate.admin.offline_migration.convert import is_converted
    from quorate.admin.offline_migration.way_back import read_claim, require_current

    unsure = "ZooKeeper cannot tell whether the backup is of the last attempt"
    if is_converted(backup) and (
        tree := BrokersZooKeeper(printer, None, zookeeper, None).ask(unsure, read_claim)
    ):
        require_current(tree, backup)
