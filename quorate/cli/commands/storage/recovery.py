"""`quorate storage recover` and `restore`: rebuild a controller quorum or ZooKeeper ensemble that has lost its
majority, from surviving metadata directories or from a backup, and print the operator's next steps.
"""

import os
import pathlib
import random
from collections.abc import Sequence
from typing import Annotated, Any, Final

import attrs
import typer

from quorate.admin.text.table import Table
from quorate.cli.commands.storage.disk_options import (
    AbsentBrokerOption,
    BrokersRunningOption,
    InventoryOption,
    LostBrokerOption,
    TopicIdOption,
    read_disks,
    read_running,
    refuse_for_ensemble,
)
from quorate.cli.terminal.command import credentials_from
from quorate.cli.terminal.initial_voter_options import (
    InitialControllersOption,
    LostClusterIdOption,
    initial_voters,
    warn_about_voters,
)
from quorate.cli.terminal.make_command import confirm, offline_command
from quorate.cli.terminal.node_files import load_controller
from quorate.cli.terminal.options import YesOption
from quorate.cli.terminal.output import Printer
from quorate.cli.terminal.zookeeper_option import ZooKeeperOption
from quorate.controller.config import ControllerConfig
from quorate.disks.kafka_disks.checked_files import has_file_header
from quorate.disks.kafka_disks.inventory import read_inventory
from quorate.disks.metadata_logs.backup_file import BackupFile, read_backup_file
from quorate.disks.metadata_logs.identity import check_cluster_id, controller_endpoint
from quorate.disks.metadata_logs.retired_logs import (
    is_retired_quorate_directory,
    peer_warnings,
    set_aside_retired,
)
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.ids import Endpoint
from quorate.network.addresses import Address
from quorate.procedures.backups.backup import Backup, replay_backup
from quorate.procedures.backups.tree_backup import replay_tree_backup
from quorate.procedures.recovery import old_voters, plan, recover, recovered_controller, restore, sources
from quorate.procedures.recovery.disks import Disks
from quorate.procedures.recovery.initial_metadata import InitialMetadata, NoInventoryPolicy
from quorate.procedures.recovery.live_plan import Running
from quorate.procedures.recovery.live_voter_check import LiveVoterCheck
from quorate.procedures.recovery.new_ensemble import check_peers, recover_member, restore_member
from quorate.procedures.recovery.new_quorum import undo_interrupted_exchange
from quorate.procedures.recovery.next_steps import FirstController, next_steps, step_lines
from quorate.procedures.recovery.recovery_text import (
    choice_document,
    choice_lines,
    controller_document,
    controller_report,
    done_lines,
    loss_warnings,
)
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.log.layout import SETTING_ASIDE
from quorate.zookeeper.state import ServerState
lazy from quorate.procedures.offline_migration.brokers_zookeeper import BrokersZooKeeper
lazy from quorate.procedures.offline_migration.zookeeper_revert import read_claim, require_current

_UNCOMPARED: Final = "the disks of the Kafka brokers were not compared, and --brokers-running is not given"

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

_AcceptLossOption = Annotated[
    bool,
    typer.Option(
        "--accept-message-loss", help="Serve Kafka brokers without inventories. They may delete messages."
    ),
]

_DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Report only; change nothing.")]

_DirectoriesArgument = Annotated[
    list[pathlib.Path],
    typer.Argument(
        metavar="SOURCE…",
        help="All surviving metadata directories, backups and inventories; or the dataDirs of an ensemble.",
    ),
]
_FromOption = Annotated[
    pathlib.Path | None,
    typer.Option("--from", metavar="SOURCE", help="Recover from this source instead of the newest."),
]
_ConfigOption = Annotated[
    pathlib.Path | None,
    typer.Option(
        "--config",
        metavar="FILE",
        help="The new controller's configuration; needed if no controller's directory is left.",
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


@attrs.frozen(kw_only=True)
class _RecoveryOptions:
    """The options of a recovery or restore, apart from those for the sources and the brokers."""

    config: pathlib.Path | None
    node: ControllerConfig | None
    inventories: Sequence[pathlib.Path]
    dry_run: bool
    yes: bool
    into: pathlib.Path | None = None
    asks_voters: bool = False
    command_config: pathlib.Path | None = None

    def servers(self, first: Endpoint | None) -> list[str]:
        """Returns the addresses of the new controllers, as far as they are known."""
        if first is None:
            return []
        others = () if self.node is None else self.node.bootstrap_servers
        return list(dict.fromkeys(map(str, [Address(first.host, first.port), *others])))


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
    accept_message_loss: _AcceptLossOption = False,
    chosen: _FromOption = None,
    into: _IntoOption = None,
    epoch_above: EpochAboveOption = 0,
    dry_run: _DryRunOption = False,
    yes: YesOption = False,
    ignore_live_voters: _IgnoreVotersOption = False,
    command_config: _ProbeSettingsOption = None,
    cluster_id: LostClusterIdOption = None,
) -> None:
    """Recovers a cluster or ensemble without a majority.

    Recovers from the newest log or backup, reports what would be lost, and prints the remaining steps. Kafka
    brokers need either --brokers-running or an inventory each. Old logs are kept unchanged. See docs/recovery.md.
    """
    inventory = [
        *(inventory or ()),
        *(source for source in directories if has_file_header(source, "inventory")),
    ]
    order = _RecoveryOptions(
        config=config,
        node=None if config is None else load_controller(config),
        inventories=inventory,
        dry_run=dry_run,
        yes=yes,
        into=into,
        asks_voters=not ignore_live_voters,
        command_config=command_config,
    )
    shown = _read_sources(printer, directories, order, cluster_id)
    with printer.progress("Reading"):
        choice = recover.choose(shown, chosen, epoch_above)
    if choice.tree is not None:
        refuse_for_ensemble(config=config, inventory=inventory, lost_broker=lost_broker, topic_id=topic_id)
        refuse_for_ensemble(brokers_running=brokers_running, absent_broker=absent_broker)
        _recover_member(printer, choice, choice.tree, order)
    elif brokers_running:
        running = read_running(
            choice, absent_broker, lost_broker, has_inventories=bool(inventory or topic_id)
        )
        _recover_controller(printer, choice, running, order)
    else:
        disks = read_disks(
            printer, choice.info.meta.cluster_id, inventory, lost_broker, topic_id, absent_broker
        )
        otherwise = plan.without_inventories(choice, accepts_loss=accept_message_loss)
        _recover_controller(printer, choice, disks or otherwise, order)


def _read_sources(
    printer: Printer, named: Sequence[pathlib.Path], order: _RecoveryOptions, cluster_id: str | None
) -> tuple[sources.RecoverySource, ...]:
    """Reads the given logs and backups.

    An earlier attempt in the new controller's directory is included, so that the command can be repeated. A retired log
    in that directory is included too, because it may be the newest log that is left.
    """
    paths = [source for source in named if source not in order.inventories]
    if not order.dry_run:
        for path in paths if order.node is None else [*paths, order.node.metadata_log_dir]:
            undo_interrupted_exchange(path)
            if os.path.isdir(path / SETTING_ASIDE) and is_retired_quorate_directory(path):
                set_aside_retired(path)
    if order.node is not None and order.into is None:
        new_directory = order.node.metadata_log_dir
        has_log = sources.holds_a_recovery(new_directory) or sources.holds_a_retired_log(new_directory)
        if has_log and new_directory.resolve() not in {source.resolve() for source in paths}:
            paths.append(new_directory)
    inspected = (
        read_inventory(order.inventories[0], "storage inspect").cluster_id if order.inventories else None
    )
    shown = sources.read_sources(paths, cluster_id, printer.warn, inspected_cluster=inspected)
    printer.warn(sources.missing_path_warnings(shown))
    return shown


def _approve(
    choice: recover.Choice,
    order: _RecoveryOptions,
    report: Sequence[str | Table],
    *,
    is_uncompared: bool = False,
) -> Sequence[str | Table]:
    """Checks that the old nodes are stopped, and asks for confirmation. Returns the report unless it was shown."""
    sources.check_all_stopped(choice.sources)
    if order.asks_voters:
        old_voters.check_no_voter_responds(choice, credentials_from(order.command_config))
    if is_uncompared:
        raise Refused(
            "The Kafka brokers could delete messages that this copy does not know of.",
            why=_UNCOMPARED,
            remedy="if they still run, name a copy of each one's metadata log, and add --brokers-running.\n"
            "Otherwise add an --inventory of each (docs/recovery.md). --accept-message-loss needs neither",
        )
    if order.yes:
        return report
    confirm(report, f"Create a new quorum from {choice.chosen.directory}?")
    return ()


def _recover_controller(
    printer: Printer,
    choice: recover.Choice,
    disks: Disks | Running | NoInventoryPolicy,
    order: _RecoveryOptions,
) -> None:
    """Plans a controller's recovery, carries it out after confirmation, and prints the remaining steps."""
    voter = recovered_controller.new_voter(choice, order.node)
    servers = order.servers(voter.endpoints[0] if voter is not None and voter.endpoints else None)
    directories = [source.directory for source in (*choice.sources, voter) if source is not None]
    beginning = plan.plan_initial_metadata(
        choice, disks, wall_ms(), servers=servers, set_aside=sources.logs_set_aside(directories)
    )
    is_uncompared = disks is NoInventoryPolicy.SERVED and beginning.has_kafka_brokers
    report = controller_report(choice, beginning, wall_ms())
    printer.warn(beginning.warnings())
    if order.dry_run:
        if is_uncompared:
            printer.warn([f"the recovery will be refused: {_UNCOMPARED}"])
        printer.show({**controller_document(choice, beginning, voter, None), "next_steps": []}, *report)
        return
    voter = recovered_controller.checked_voter(voter, beginning, order.into)
    printer.warn(peer_warnings(order.into or voter.directory))
    unprinted = _approve(choice, order, report, is_uncompared=is_uncompared)
    result = recovered_controller.recover(choice, beginning, voter, order.into, random.SystemRandom())
    printer.warn(recovered_controller.owner_warnings(voter, result))
    first = FirstController(
        node_id=voter.node_id,
        address=servers[0],
        recovery_id=result.record.recovery_id,
        config=order.config,
        new_directory=None if order.into is None else result.directory,
    )
    steps = next_steps(beginning, first, order.inventories, order.command_config)
    document = controller_document(choice, beginning, voter, result)
    document["next_steps"] = [step.document() for step in steps]
    printer.show(document, *unprinted, *done_lines(choice, voter, result), *step_lines(steps))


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
    ignore_live_voters: _IgnoreVotersOption = False,
) -> None:
    """Restores a controller or a member from a backup.

    `storage recover` takes backups too, and compares them with logs. The directory is the metadata.log.dir of CONFIG,
    which must be missing or empty. Kafka brokers are blocked unless each has an --inventory or is a --lost-broker.

    This controller is the only voter unless --initial-controllers lists several: then use the same files and options
    for each of them. With --zookeeper it refuses the backup of a `migrate offline convert` that was reverted. An
    ensemble is restored on one member, and the others start empty. See docs/recovery.md.
    """
    file = read_backup_file(backup)
    if file.is_of_ensemble:
        if initial_controllers or cluster_id is not None:
            raise _not_for_an_ensemble()
        refuse_for_ensemble(inventory=inventory, lost_broker=lost_broker, topic_id=topic_id, dry_run=dry_run)
        refuse_for_ensemble(absent_broker=absent_broker)
        _restore_member(printer, backup, file, config, epoch_above, ignores_live_voters=ignore_live_voters)
        return
    if cluster_id is not None:
        check_cluster_id(cluster_id, printer.warn)
    node, initial = load_controller(config), initial_voters(initial_controllers)
    replayed = replay_backup(backup, file)
    choice = recover.choice_of_backup(backup, replayed, epoch_above)
    if zookeeper:
        _require_current(printer, zookeeper, replayed)
    order = _RecoveryOptions(config=config, node=node, inventories=inventory or (), dry_run=dry_run, yes=yes)
    disks = read_disks(
        printer, cluster_id or replayed.cluster_id, inventory, lost_broker, topic_id, absent_broker
    )
    beginning = plan.plan_initial_metadata(
        choice,
        disks
        or plan.without_inventories(choice, accepts_loss=accept_message_loss, new_cluster_id=cluster_id),
        wall_ms(),
        servers=order.servers(controller_endpoint(node)),
        set_aside=sources.logs_set_aside([node.metadata_log_dir]),
        is_one_of_several=len(initial) > 1,
    )
    live_voters = LiveVoterCheck(choice.chosen, node, ignore_live_voters, printer)
    _restore_controller(
        printer, replayed, beginning, live_voters, initial, cluster_id=cluster_id, order=order
    )
    printer.warn(beginning.warnings())


def _not_for_an_ensemble() -> WrongUsage:
    return WrongUsage(
        "--initial-controllers and --cluster-id do not apply to the backup of an ensemble.",
        remedy="restore it on one member, and start the others empty. The ensemble gets a new cluster id",
    )


def _restore_controller(
    printer: Printer,
    backup: Backup,
    beginning: InitialMetadata,
    live_voters: LiveVoterCheck,
    initial: Sequence[InitialVoter],
    *,
    cluster_id: str | None,
    order: _RecoveryOptions,
) -> None:
    node = live_voters.node
    report = restore.report(backup, beginning, wall_ms())
    if beginning.disks is not None and not order.dry_run:
        beginning.check_not_broker_id(node.node_id)
        if not order.yes:
            confirm(report, f"Restore this into {node.metadata_log_dir}?")
            report = []
    result = restore.restore(
        backup,
        beginning,
        directory=node.metadata_log_dir,
        node_id=node.node_id,
        endpoint=controller_endpoint(node),
        initial=initial,
        cluster_id=cluster_id,
        rng=random.SystemRandom(),
        check=live_voters.run,
        dry_run=order.dry_run,
    )
    if order.dry_run:
        printer.show({"dry_run": True, "backup": backup.document(), **beginning.document()}, *report)
        printer.warn(live_voters.warnings)
        return
    warn_about_voters(initial, node)
    document = {"dry_run": False, **restore.document(result), **beginning.document()}
    endpoints = {voter.voter_id: voter.endpoints[0] for voter in result.voters.voters}
    first = FirstController(
        node_id=node.node_id,
        address=order.servers(endpoints[node.node_id])[0],
        recovery_id=result.record.recovery_id,
        config=order.config,
        other_voters=tuple(voter_id for voter_id in endpoints if voter_id != node.node_id),
    )
    steps = next_steps(beginning, first, order.inventories)
    document["next_steps"] = [step.document() for step in steps]
    printer.show(document, *report, *restore.lines(result), *step_lines(steps))
    printer.warn(live_voters.warnings)


def _recover_member(
    printer: Printer, choice: recover.Choice, tree: ServerState[Any], order: _RecoveryOptions
) -> None:
    printer.warn(loss_warnings(choice))
    if order.dry_run:
        printer.show(choice_document(choice, dry_run=True, done=None), *choice_lines(choice))
        return
    report = _approve(choice, order, choice_lines(choice))
    document = choice_document(choice, dry_run=False, done=None)
    new = recover_member(choice.chosen.directory, choice.info, tree, choice.epoch << 32, order.into)
    document |= {**new.document(), "old_directory": str(new.aside or choice.chosen.directory)}
    printer.show(document, *report, *new.lines())
    if choice.chosen.has_identity and not sources.is_voter(choice.info):
        printer.warn([f"member {new.meta.node_id} did not vote: its server line must not say :observer"])


def _restore_member(
    printer: Printer,
    path: pathlib.Path,
    file: BackupFile,
    zoo_cfg: pathlib.Path,
    epoch_above: int,
    *,
    ignores_live_voters: bool,
) -> None:
    config = read_zoo_cfg(zoo_cfg, {})[0]
    warnings = check_peers(config, file.cluster_id, ignores_live_voters=ignores_live_voters)
    with printer.progress("Restoring"):
        backup, state = replay_tree_backup(path, file)
        new = restore_member(backup, state, config, epoch_above)
    document = {**new.document(), "cluster_id": new.meta.cluster_id, "backup": backup.document()}
    printer.show(document, *backup.lines(), *new.lines())
    printer.warn(warnings)


def _require_current(printer: Printer, zookeeper: str, backup: Backup) -> None:
    failure_message = "ZooKeeper cannot tell whether the backup is of the last attempt"
    if backup.is_converted and (
        tree := BrokersZooKeeper(printer.warn, None, zookeeper, None).ask(failure_message, read_claim)
    ):
        require_current(tree, backup)
