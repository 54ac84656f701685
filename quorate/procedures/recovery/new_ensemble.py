"""Creates the first server of a new ZooKeeper ensemble after the loss of a majority, from a backup or from a surviving
server's data directory.
"""

import contextlib
import pathlib
import random
from collections.abc import Iterator
from typing import Any, Final

import attrs
import trio

from quorate.disks.metadata_logs.new_directory import MYID, check_can_create, claiming_directory, occupied
from quorate.disks.metadata_logs.salvage import UNKNOWN_CLUSTER, read_myid, salvage
from quorate.ensemble.agreement import authentication_failures, describe_peers, responses
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.peers import PeerSecurity
from quorate.ensemble.settings import NO_ENDPOINT
from quorate.ensemble.storage.conversion import bootstrap_ensemble, import_tree
from quorate.ensemble.storage.new_ensemble import first_zxid, replace_log, source_of_recovery, take_over
from quorate.ensemble.storage.source import SourceTree
from quorate.metadata.clock import wall_ms
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, failing_storage
from quorate.metadata.ids import NodeId
from quorate.metadata.ownership import copy_access
from quorate.metadata.path_checks import exists, is_file
from quorate.procedures.backups.tree_backup import TreeBackup
from quorate.procedures.recovery.live_voter_check import check_live_members
from quorate.procedures.recovery.new_quorum import SourceChanged
from quorate.raft.log.directory import DirectoryInfo
from quorate.raft.log.errors import AlreadyFormatted
from quorate.raft.log.identity import ENSEMBLE_FORMAT, DirectoryLock, MetaProperties, read_meta
from quorate.raft.log.layout import META_PROPERTIES
from quorate.zookeeper.lineage import successor_id
from quorate.zookeeper.state import ServerState

_FILES: Final = RealFiles()


@attrs.frozen(kw_only=True)
class NewEnsemble:
    """The directory of the first voter of a new ensemble."""

    directory: pathlib.Path
    source_id: str
    """The cluster id of the copy."""
    meta: MetaProperties
    zxid: int
    """The zxid above which the new ensemble continues."""
    aside: pathlib.Path | None = None
    """The folder to which the old log was moved, or None if it was not moved."""

    def document(self) -> dict[str, Any]:
        return {
            "directory": str(self.directory),
            "new_cluster_id": self.meta.cluster_id,
            "node_id": self.meta.node_id,
            "zxids_above": f"{self.zxid:#x}",
        }

    def lines(self) -> list[str]:
        member = f"member {self.meta.node_id}"
        succession = f"Members of ensemble {self.source_id} stop serving when they reach it."
        if self.source_id == UNKNOWN_CLUSTER:
            succession = (
                "The old cluster id is unknown, so a majority of old members would still serve the old tree."
            )
        return [
            "",
            f"Created ensemble {self.meta.cluster_id} with {member} as its only voter, in {self.directory}.",
            f"Its zxids are above {self.zxid:#x}.",
            "No session can be resumed. Each keeps its ephemeral znodes for its timeout once clients are served.",
            succession,
            *([] if self.aside is None else [f"The old log is kept in {self.aside}."]),
            "",
            "Next:",
            "  stop every other member, and run `quorate storage set-aside zoo.cfg` there",
            "  wait until maxSessionTimeout has passed since the last old member stopped: the copy may lack held locks",
            f"  start {member} and the others: they fetch the tree, and become voters by themselves",
            "  expect clients to be served only once a majority of the participants in zoo.cfg has joined",
            "  unless it is a standalone server, run `quorate quorum check-recovery` on a quorum port until it passes",
        ]


def restore_member(
    backup: TreeBackup, state: ServerState[Any], config: MemberConfig, epoch_above: int
) -> NewEnsemble:
    """Creates the first member's directory of a new ensemble from a backup. Raises the errors of `import_tree`."""
    zxid = first_zxid([backup.snapshot_id.epoch, state.last_zxid >> 32, epoch_above], wall_ms())
    take_over(state, zxid)
    cluster_id = _successor_of(backup.cluster_id)
    import_tree(
        config,
        lambda: SourceTree(state=state, snapshot=None, replayed=0, notes=(), new_cluster_id=cluster_id),
    )
    meta = read_meta(_FILES, config.directory, ENSEMBLE_FORMAT)
    return NewEnsemble(directory=config.directory, source_id=backup.cluster_id, meta=meta, zxid=zxid)


def _successor_of(source_id: str) -> str:
    return successor_id(source_id, wall_ms(), random.SystemRandom())


def check_peers(config: MemberConfig, cluster_id: str, *, ignores_live_voters: bool) -> list[str]:
    """Returns a warning for each running peer that would not join a restored member: any with a log.

    Raises:
        Refused: the restored member would stop such a peer.
    """
    answers = trio.run(describe_peers, config, PeerSecurity(config).client_security)
    if not ignores_live_voters:
        trio.run(check_live_members, config, cluster_id, answers)
    with_log = [
        f"member {peer} at {config.address(peer)} responds: it has the log of another ensemble. "
        "Stop it, and run `quorate storage set-aside` for it"
        for peer, response in responses(answers).items()
        if response.cluster_id
    ]
    return [*with_log, *authentication_failures(config, answers)]


def recover_member(
    directory: pathlib.Path,
    info: DirectoryInfo,
    state: ServerState[Any],
    zxid: int,
    into: pathlib.Path | None,
) -> NewEnsemble:
    """Creates a new ensemble from the `info` and `state` of a member's directory, in place unless `into` is given.

    Raises:
        Refused: `into` is inside the directory.
        StorageRefused: `into` is neither empty nor unfinished, or a directory is in use or has changed.
        StorageFailed: an I/O error.
    """
    member_id = info.meta.node_id
    endpoint = info.voters.endpoint(member_id) or NO_ENDPOINT
    take_over(state, zxid)
    source_id = info.meta.cluster_id
    cluster_id = _successor_of(source_id)
    with _lock_if_unchanged(directory, info):
        if into is None:
            meta, aside = replace_log(_FILES, directory, member_id, endpoint, state, cluster_id)
            return NewEnsemble(directory=directory, source_id=source_id, meta=meta, zxid=zxid, aside=aside)
        target = into.absolute()
        if target.resolve() == directory.resolve():
            raise Refused("--into names the source.", where=str(into), remedy="leave out --into")
        with failing_storage("Creating the directory", target):
            myid = directory / MYID
            copies = {MYID: myid.read_bytes()} if is_file(myid) else {}
            _FILES.make_directory(target)
            _check_target(target, member_id)
            copy_access(directory, target)
        with claiming_directory(_FILES, target):
            meta = bootstrap_ensemble(
                _FILES, target, member_id, endpoint, state, copies, cluster_id=cluster_id
            )
        return NewEnsemble(directory=target, source_id=source_id, meta=meta, zxid=zxid)


def _check_target(target: pathlib.Path, member_id: NodeId) -> None:
    """Accepts an empty directory, or an unfinished one of the same member."""
    if exists(target / META_PROPERTIES):
        raise AlreadyFormatted(
            "The directory is not empty",
            where=target,
            why=f"it has {META_PROPERTIES}, and a finished directory is never replaced",
            remedy="if an earlier run of this command has created it, start the new ensemble on it\n"
            "(docs/ensemble-recovery.md#start-the-new-ensemble). Otherwise name another directory",
        )
    check_can_create(_FILES, target)
    if (owner := read_myid(target, otherwise=member_id)) != member_id:
        raise occupied(target, f"its {MYID} names member {owner}, but the log belongs to member {member_id}")


@contextlib.contextmanager
def _lock_if_unchanged(directory: pathlib.Path, info: DirectoryInfo) -> Iterator[None]:
    """Holds the directory's lock, after checking that its log and identity still match `info`."""
    lock = DirectoryLock.take(_FILES, directory)
    try:
        current = salvage(source_of_recovery(directory))
        if current.info.log.end != info.log.end or (current.has_identity and current.info.meta != info.meta):
            raise SourceChanged.of(directory, current.info.log.end, info.log.end)
        yield
    finally:
        lock.release()
