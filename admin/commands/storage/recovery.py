"""`quorate storage recover` and `restore`: a new quorum from the remaining directories, or from a backup."""

import pathlib
import random
from collections.abc import Callable, Sequence
from typing import Annotated, Any

import typer

from quorate.admin.cli.command import login_from
from quorate.admin.cli.first_voters import (
    InitialControllersOption,
    LostClusterIdOption,
    initial_voters,
    warn_about_voters,
)
from quorate.admin.cli.make_command import confirm, offline_command
from quorate.admin.cli.node_files import load_controller
from quorate.admin.cli.options import YesOption
from quorate.admin.cli.output import Printer
from quorate.admin.cli.zookeeper_option import ZooKeeperOption
from quorate.admin.commands.storage.disk_options import (
    AbsentBrokerOption,
    BrokersRunningOption,
    InventoryOption,
    LostBrokerOption,
    TopicIdOption,
    read_disks,
    read_running,
    refuse_for_ensemble,
)
from quorate.admin.directories.backup import Backup, replay_backup
from quorate.admin.directories.backup_file import BackupFile, read_backup_file
from quorate.admin.directories.identity import check_cluster_id, controller_endpoint
from quorate.admin.directories.kraft_import import check_levels
from quorate.admin.errors import WrongUsage
from quorate.admin.recovery import recover, recovered_controller, restore
from quorate.admin.recovery.beginning import Beginning
from quorate.admin.recovery.disks import Disks
from quorate.admin.recovery.member_backup import (
    recover_member,
    replay_tree_backup,
    restore_member,
    warnings_about_peers,
)
from quorate.admin.recovery.recovery_text import (
    choice_document,
    choice_lines,
    controller_document,
    controller_report,
    done_lines,
    loss_warnings,
)
from quorate.admin.recovery.running import Running
from quorate.admin.text.table import Table
from quorate.controller.config import ControllerConfig
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.metadata.clock import wall_ms
from quorate.metadata.raft.log.initial_voters import InitialVoter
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

_DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Report only; change nothing.")]

FormerName = Annotated[
    bool, typer.Option("--although-voters-answer", hidden=True, help="The same as --ignore-live-voters.")
]


_DirectoriesArgument = Annotated[
    list[pathlib.Path],
    typer.Argument(
        metavar="DIRECTORY…",
        help="All remaining metadata.log.dirs, of controllers and of brokers; or the dataDirs of an ensemble.",
    ),
]
_FromOption = Annotated[
    pathlib.Path | None,
    typer.Option("--from", metavar="DIRECTORY", help="Source directory instead of the newest log."),
]
_ConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--config", metavar="FILE", help="The new controller; needed if no controller's directory is left."
    ),
]
_IntoOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--into", metavar="DIRECTORY", help="Create the new directory here; the source stays in place."
    ),
]
_IgnoreVotersOption = Annotated[
    bool,
    typer.Option(
        "--ignore-live-voters",
        help="Proceed even if a voter of the old quorum responds. Two quorums may then serve one cluster.",
    ),
]


@offline_command
def recover_storage(
    printer: Printer,
    directories: _DirectoriesArgument,
    config: _ConfigOption = None,
    brokers_running: BrokersRunningOption = False,
    inventory: InventoryOption = None,
    absent_broker: AbsentBrokerOption = None,
    lost_broker: LostBrokerOption = None,
    topic_id: TopicIdOption = None,
    chosen: _FromOption = None,
    into: _IntoOption = None,
    epoch_above: EpochAboveOption = 0,
    dry_run: _DryRunOption = False,
    yes: YesOption = False,
    ignore_live_voters: _IgnoreVotersOption = False,
    although_voters_answer: FormerName = False,
    command_config: _ProbeSettingsOption = None,
    cluster_id: LostClusterIdOption = None,
) -> None:
    """Recovers a cluster or ensemble without a majority.

    Continues with the newest log of any controller, broker or member, and reports what would be lost relative to the
    others. Give it an --inventory of each of Kafka's brokers. Old logs are kept unchanged. See docs/recovery.md.
    """
    node = None if config is None else load_controller(config)
    shown = recover.read_directories(directories, cluster_id, printer.warn)
    printer.warn(recover.missing_paths(shown))
    with printer.progress("Reading"):
        choice = recover.choose(shown, chosen, epoch_above)

    def approve(report: Sequence[str | Table]) -> Sequence[str | Table]:
        """Returns what the operator has not seen yet."""
        recover.check_all_stopped(shown)
        if not (ignore_live_voters or although_voters_answer):
            recover.check_no_voter_responds(choice, login_from(command_config))
        if yes:
            return report
        confirm(report, f"Create a new quorum from {choice.chosen.directory}?")
        return ()

    if choice.tree is None:
        disks: Disks | Running | None
        if brokers_running:
            disks = read_running(
                choice, absent_broker, lost_broker, has_inventories=bool(inventory or topic_id)
            )
        else:
            disks = read_disks(
                printer, choice.info.meta.cluster_id, inventory, lost_broker, topic_id, absent_broker
            )
        _recover_controller(printer, choice, disks, node, into, approve, dry_run=dry_run)
        return
    refuse_for_ensemble(config=config, inventory=inventory, lost_broker=lost_broker, topic_id=topic_id)
    refuse_for_ensemble(brokers_running=brokers_running, absent_broker=absent_broker)
    printer.warn(loss_warnings(choice))
    if dry_run:
        printer.show(choice_document(choice, dry_run=True, done=None), *choice_lines(choice))
    else:
        _recover_member(printer, choice, choice.tree, into, approve(choice_lines(choice)))


def _recover_controller(
    printer: Printer,
    choice: recover.Choice,
    disks: Disks | Running | None,
    node: ControllerConfig | None,
    into: pathlib.Path | None,
    approve: Callable[[Sequence[str | Table]], Sequence[str | Table]],
    *,
    dry_run: bool,
) -> None:
    beginning = recovered_controller.beginning_of(choice, disks, wall_ms())
    voter = recovered_controller.new_voter(choice, node)
    report = controller_report(choice, beginning, wall_ms())
    printer.warn(beginning.warnings())
    if dry_run:
        printer.show(controller_document(choice, beginning, voter, None), *report)
        return
    voter = recovered_controller.checked_voter(voter, beginning, into)
    unseen = approve(report)
    done = recovered_controller.recover(choice, beginning, voter, into, random.SystemRandom())
    printer.warn(recovered_controller.owner_warnings(voter, done))
    document = controller_document(choice, beginning, voter, done)
    printer.show(document, *unseen, *done_lines(choice, beginning, voter, done))


_BackupArgument = Annotated[
    pathlib.Path, typer.Argument(metavar="FILE", help="Backup written by `quorate snapshot save`.")
]
_ConfigArgument = Annotated[
    pathlib.Path,
    typer.Argument(metavar="CONFIG", help="The configuration of a new controller, or a member's zoo.cfg."),
]
_NewClusterIdOption = Annotated[
    str | None,
    typer.Option("--cluster-id", "-t", metavar="ID", help="New cluster id instead of the backup's."),
]
_AcceptLossOption = Annotated[
    bool,
    typer.Option(
        "--accept-message-loss", help="Serve Kafka's brokers without inventories. They may delete messages."
    ),
]


@offline_command
def restore_storage(
    printer: Printer,
    backup: _BackupArgument,
    config: _ConfigArgument,
    inventory: InventoryOption = None,
    absent_broker: AbsentBrokerOption = None,
    lost_broker: LostBrokerOption = None,
    topic_id: TopicIdOption = None,
    accept_message_loss: _AcceptLossOption = False,
    dry_run: _DryRunOption = False,
    yes: YesOption = False,
    initial_controllers: InitialControllersOption = None,
    cluster_id: _NewClusterIdOption = None,
    epoch_above: EpochAboveOption = 0,
    zookeeper: ZooKeeperOption = None,
) -> None:
    """Restores a controller or a member from a backup.

    Prefer `storage recover` if any node still has its metadata log. The directory is the metadata.log.dir of CONFIG,
    which must be missing or empty. Kafka's brokers are held back unless each has an --inventory or is a --lost-broker.

    This controller is the only voter unless --initial-controllers lists several: then use the same files and options
    for each of them. With --zookeeper it refuses the backup of a `migrate offline convert` that was reverted. An
    ensemble is restored on one member, and the others start empty. See docs/recovery.md.
    """
    file = read_backup_file(backup)
    if file.is_of_ensemble:
        if initial_controllers or cluster_id is not None:
            raise WrongUsage(
                "--initial-controllers and --cluster-id do not apply to the backup of an ensemble.",
                remedy="restore it on one member, and start the others empty. The ensemble gets a new cluster id",
            )
        refuse_for_ensemble(inventory=inventory, lost_broker=lost_broker, topic_id=topic_id, dry_run=dry_run)
        refuse_for_ensemble(absent_broker=absent_broker)
        _restore_member(printer, backup, file, config, epoch_above)
        return
    if cluster_id is not None:
        check_cluster_id(cluster_id, printer.warn)
    node, initial = load_controller(config), initial_voters(initial_controllers)
    found = replay_backup(backup, file)
    check_levels(backup, found.image)  # the backup may be one of Kafka's quorum
    if zookeeper:
        _require_current(printer, zookeeper, found)
    beginning = restore.beginning_of(
        found,
        disks=read_disks(
            printer, cluster_id or found.cluster_id, inventory, lost_broker, topic_id, absent_broker
        ),
        accepts_loss=accept_message_loss,
        cluster_id=cluster_id,
        epoch_above=epoch_above,
        now_ms=wall_ms(),
    )
    if dry_run:
        document = {"dry_run": True, "backup": found.document(), **beginning.document()}
        printer.show(document, *restore.report(found, beginning, wall_ms()))
    else:
        _restore_controller(printer, found, beginning, node, initial, cluster_id=cluster_id, yes=yes)
    printer.warn(beginning.warnings())


def _restore_controller(
    printer: Printer,
    backup: Backup,
    beginning: Beginning,
    node: ControllerConfig,
    initial: Sequence[InitialVoter],
    *,
    cluster_id: str | None,
    yes: bool,
) -> None:
    report = restore.report(backup, beginning, wall_ms())
    if beginning.disks is not None:
        beginning.check_is_no_broker(node.node_id)
    if beginning.disks is not None and not yes:
        confirm(report, f"Restore this into {node.metadata_log_dir}?")
        report = []
    done = restore.restore(
        backup,
        beginning,
        directory=node.metadata_log_dir,
        node_id=node.node_id,
        endpoint=controller_endpoint(node),
        initial=initial,
        cluster_id=cluster_id,
        rng=random.SystemRandom(),
    )
    warn_about_voters(initial, node)
    document = {"dry_run": False, **restore.document(done), **beginning.document()}
    printer.show(document, *report, *restore.lines(done), *beginning.next_steps(len(done.voters.voters)))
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
    printer.warn(warnings_about_peers(config))


def _require_current(printer: Printer, zookeeper: str, backup: Backup) -> None:
    # Only a migration needs ZooKeeper's client.
    from quorate.admin.offline_migration.brokers_zookeeper import BrokersZooKeeper
    from quorate.admin.offline_migration.way_back import read_claim, require_current

    unsure = "ZooKeeper cannot tell whether the backup is of the last attempt"
    if backup.is_converted and (
        tree := BrokersZooKeeper(printer.warn, None, zookeeper, None).ask(unsure, read_claim)
    ):
        require_current(tree, backup)
