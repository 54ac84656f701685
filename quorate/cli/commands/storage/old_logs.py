"""Implements three `quorate storage` commands for a stopped node's old metadata log, as after a disaster recovery.

`set-aside` moves the log into a hidden folder. `join` also formats a controller to join the recovered quorum.
`forget-successor` lets a node serve its old log again after it has detected a recovered quorum, its successor.
"""

import contextlib
import enum
import pathlib
import random
from typing import Annotated, NamedTuple

import trio
import typer

from quorate.cli.terminal.make_command import offline_command
from quorate.cli.terminal.node_files import load_controller, load_either
from quorate.cli.terminal.options import ConfigArgument
from quorate.cli.terminal.output import Printer
from quorate.disks.kafka_disks.log_dirs import read_settings
from quorate.disks.metadata_logs.retired_logs import peer_warnings, set_aside_if_peer_is_lost
from quorate.disks.metadata_logs.set_aside import set_aside, set_aside_folders, set_aside_for_kafka_broker
from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.configs.java_values import split_list
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import ReplicaKey, uuid_to_text
from quorate.metadata.path_checks import exists
from quorate.procedures.recovery.joining import find_recovered_quorum, join
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.directory import describe_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import ENSEMBLE_FORMAT, FORMAT, is_kafka_directory, read_meta, read_swap_mark
from quorate.raft.log.layout import SETTING_ASIDE, SUCCESSOR
from quorate.raft.log.retired import TAKE_OVER
from quorate.raft.log.successors import forget_successors
from quorate.zookeeper.lineage import is_successor

_AnyConfigArgument = Annotated[
    pathlib.Path, typer.Argument(metavar="CONFIG", help="The node's configuration, or a member's zoo.cfg.")
]
_EpochOption = Annotated[
    int | None,
    typer.Option(
        "--epoch",
        metavar="N",
        min=0,
        max=2**31 - 1,
        help="For a Kafka broker: the new quorum's first epoch. The broker follows no older quorum.",
    ),
]
_ForceOption = Annotated[
    bool, typer.Option("--force", help="Proceed even on the only voter of a recovered quorum.")
]
_OtherLostOption = Annotated[
    bool,
    typer.Option(
        "--other-directory-lost",
        help="For a retired directory: declare that the one to which its voter has moved is lost for good.",
    ),
]


class _NodeKind(enum.Enum):
    """The kind of a stopped node. Each value tells the operator what follows once its log is set aside."""

    NODE = (
        "The node does not start until `quorate storage join` or `format` has prepared it. With "
        "quorate.bootstrap.voters or quorate.auto.format, a node whose files were set aside instead waits to join "
        "an existing quorum."
    )
    MEMBER = "At its next start the member fetches the tree from the others."
    KAFKA_BROKER = (
        "At its next start the broker fetches the metadata from a quorum of epoch {epoch} or later."
    )
    KAFKA_CONTROLLER = "The Kafka controller does not start unless it is formatted again."


class _Node(NamedTuple):
    kind: _NodeKind
    directory: pathlib.Path
    data_dir: pathlib.Path | None = None
    """The dataDir of a member, which may differ from the directory of its log."""

    @property
    def format(self) -> str:
        return ENSEMBLE_FORMAT if self.kind is _NodeKind.MEMBER else FORMAT


@offline_command
def set_aside_storage(
    printer: Printer,
    config: _AnyConfigArgument,
    epoch: _EpochOption = None,
    force: _ForceOption = False,
    other_directory_lost: _OtherLostOption = False,
) -> None:
    """Moves a stopped node's metadata log aside.

    For controllers, brokers and ZooKeeper members, and for Kafka controllers and brokers. The files go to a hidden
    folder in the same directory, which `storage recover` can read. Messages and myid stay. It can be repeated.
    """
    node, files = _read_node(config), RealFiles()
    _check_epoch(node, epoch)
    if epoch is not None:
        results = [set_aside_for_kafka_broker(files, node.directory, epoch)]
    else:
        if not force:
            _reject_sole_recovered_voter(node)
        results = [set_aside_if_peer_is_lost(node.directory, is_declared_lost=other_directory_lost)]
        results += [set_aside(files, path) for path in (node.directory, node.data_dir) if path is not None]
    moved = [str(path) for path in results if path is not None]
    lines = [f"The old files are in {path}. Keep them until the cluster is healthy." for path in moved]
    printer.show(
        {"directory": str(node.directory), "moved_to": moved, "epoch": epoch},
        *(lines or [f"{node.directory} has no log to set aside."]),
        node.kind.value.format(epoch=epoch),
    )


@offline_command
def join_storage(printer: Printer, config: ConfigArgument) -> None:
    """Prepares a controller to join a recovered quorum.

    Finds that quorum among the bootstrap servers of CONFIG, sets the controller's old files aside, and formats its
    directory. At its next start the controller copies the log, and makes itself a voter. It can be repeated.
    """
    node = load_controller(config)
    quorum = trio.run(find_recovered_quorum, node)
    warnings = peer_warnings(node.metadata_log_dir)
    result = join(RealFiles(), node, quorum, random.SystemRandom())
    printer.warn(warnings)
    recovery_id = uuid_to_text(result.recovery_id)
    document = {
        "directory": str(node.metadata_log_dir),
        "node_id": node.node_id,
        "cluster_id": result.cluster_id,
        "recovery_id": recovery_id,
        "moved_to": [] if result.kept is None else [str(result.kept)],
        "already_prepared": result.was_prepared,
    }
    printer.show(
        document,
        *(() if result.kept is None else (f"The old files are in {result.kept}.",)),
        f"{node.metadata_log_dir} {'already' if result.was_prepared else 'now'} belongs to recovery {recovery_id}.",
        f"At its next start, controller {node.node_id} becomes a voter, unless this quorum has removed it.",
    )


@offline_command
def forget_successor(printer: Printer, config: _AnyConfigArgument) -> None:
    """Lets a replaced controller or member serve again.

    A node that has detected a recovered or restored quorum does not serve its old log. Run this on each such node, only
    after that quorum has permanently stopped: all writes it acknowledged are lost. If Kafka brokers have followed it,
    recover again instead.
    """
    node, files = _read_node(config), RealFiles()
    read_meta(files, node.directory, node.format)
    had_met = forget_successors(files, node.directory)
    printer.show(
        {"directory": str(node.directory), "had_met_successor": had_met},
        "At its next start the node serves its old log, unless it meets a successor again."
        if had_met
        else "The node has met no successor; nothing was changed.",
    )


def _read_node(config: pathlib.Path) -> _Node:
    """Determines a node's kind and directory from its configuration.

    Kafka and Quorate use the same keys, so only the directory's contents tell them apart.
    """
    settings = {} if config.suffix == ".toml" else read_settings(config)
    if "dataDir" in settings:
        member, _ = read_zoo_cfg(config)
        return _Node(_NodeKind.MEMBER, member.directory, member.data_dir)
    log_dirs = settings.get("log.dirs") or settings.get("log.dir", "")
    named = settings.get("metadata.log.dir") or next(iter(split_list(log_dirs)), "")
    directory = pathlib.Path(named).absolute()
    roles = set(split_list(settings.get("process.roles")))
    if named and roles == {"controller"}:
        identities = (directory, directory / SETTING_ASIDE, *set_aside_folders(directory)[-1:])
        if next((is_kafka for path in identities if (is_kafka := _was_kafkas(path)) is not None), False):
            return _Node(_NodeKind.KAFKA_CONTROLLER, directory)
    elif named and is_kafka_directory(directory):
        if roles != {"broker"}:
            raise Refused(
                "This Kafka configuration does not have process.roles=broker.",
                where=str(config),
                why="voters without their logs would bootstrap an empty cluster, and make a stray of every partition",
                remedy="first make it the configuration of a broker whose bootstrap servers are the new controllers",
            )
        return _Node(_NodeKind.KAFKA_BROKER, directory)
    return _Node(_NodeKind.NODE, load_either(config).metadata_log_dir)


def _was_kafkas(directory: pathlib.Path) -> bool | None:
    mark = read_swap_mark(directory)
    return is_kafka_directory(directory) if mark is None else mark.command == TAKE_OVER


def _check_epoch(node: _Node, epoch: int | None) -> None:
    if node.kind is _NodeKind.KAFKA_BROKER and epoch is None:
        raise WrongUsage(
            "A Kafka broker needs --epoch.",
            why="without a log and an epoch it would follow any quorum, also old controllers that return",
            remedy="run `quorate storage recover` first, which prints the epoch. For a quorum that is running, "
            "`quorate quorum status` shows it",
        )
    if node.kind is not _NodeKind.KAFKA_BROKER and epoch is not None:
        raise WrongUsage(
            "--epoch is only for Kafka brokers.",
            why=f"{node.directory} has no meta.properties of such a broker",
            remedy="mount the broker's disk. For any other node, leave out --epoch",
        )


def _reject_sole_recovered_voter(node: _Node) -> None:
    """Refuses to set aside the log of a recovered quorum's only voter, in case the command runs on the wrong host."""
    with contextlib.suppress(StorageRefused, StorageFailed):
        info = describe_directory(node.directory, form=node.format)
        meta = info.meta
        is_recovered = meta.recovery_id is not None or is_successor(meta.cluster_id)
        is_alone = len(info.voters) == 1 and info.voters.contains(ReplicaKey(meta.node_id, meta.directory_id))
        if is_recovered and is_alone and not exists(node.directory / SUCCESSOR):
            raise Refused(
                "This node is the only voter of a recovered quorum.",
                where=str(node.directory),
                why="the other nodes are to fetch their log from it",
                remedy="run this command on the other nodes. To give this recovery up, add --force",
            )
