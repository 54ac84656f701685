"""Reads the cluster metadata or znode tree from the quorum leader or a node's directory, and writes it as a backup,
for `quorate snapshot save`. It also records whether a majority confirmed that leader.

Safety rule: a backup counts as confirmed only if a majority of the voters was still in its leader's epoch after the
command began. Otherwise: the leader is cut off, its successor acknowledges a write, and the backup lacks that write.

A directory does not record its high watermark, and a leader sends its uncommitted records to voters; Kafka's also sends
them to observers. A backup keeps that tail, which may have the last acknowledged writes, and says that it is uncertain.
"""

import contextlib
import pathlib
from typing import Final

import attrs
import trio

from quorate.admin.client.session import Session
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.cluster.log_leader import Leader, find_leader
from quorate.disks.metadata_logs.backup_file import History
from quorate.disks.metadata_logs.member_log import TreeBuilder, salvaged_tree
from quorate.disks.metadata_logs.offline_log import read_consistently
from quorate.disks.metadata_logs.salvage import Salvage, cluster_unknown, salvage
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.path_checks import exists
from quorate.metadata.records.batch import RecordBatch
from quorate.network.cluster_client import NoResponse
from quorate.procedures.backups.backup import Backup, write_backup
from quorate.procedures.backups.tree_backup import TreeBackup, write_tree_backup
from quorate.raft.core.voters import VoterHistory, VoterSet
from quorate.raft.log.history import quorum_records
from quorate.raft.log.layout import BOOTSTRAP

_CONFIRM_WITHIN_MS: Final = 10_000
"""With default timeouts, this is enough for a deposed leader to resign, and for the command to find the next."""
_RETRY_INTERVAL_S: Final = 0.2


@attrs.frozen(kw_only=True)
class ReadState:
    """An image or a tree that is ready to be written."""

    cluster_id: str
    history_id: int | None
    builder: ImageBuilder | TreeBuilder
    voters: VoterSet
    leader_confirmed: bool
    may_have_uncommitted: bool = False
    damage: tuple[str, ...] = ()

    @property
    def history(self) -> History:
        is_of_ensemble = isinstance(self.builder, TreeBuilder)
        return History(cluster_id=self.cluster_id, is_of_ensemble=is_of_ensemble, history_id=self.history_id)

    def write(self, path: pathlib.Path) -> Backup | TreeBackup:
        """Writes a new backup file, then reads it back and verifies it."""
        if isinstance(self.builder, TreeBuilder):
            return write_tree_backup(
                path, self.cluster_id, self.builder, self.leader_confirmed, history_id=self.history_id
            )
        voters = self.voters.record() if len(self.voters) else None
        return write_backup(
            path,
            self.cluster_id,
            self.builder.image(),
            voters,
            self.leader_confirmed,
            may_have_uncommitted=self.may_have_uncommitted,
            history_id=self.history_id,
        )


def read_directory(directory: pathlib.Path, cluster_id: str | None) -> ReadState:
    """Reads the state for a backup from a node's directory.

    Raises `Refused` or `StorageRefused` if the log is empty, records are lost to damage, or the cluster is unknown.
    """

    def read() -> tuple[Salvage, ImageBuilder | TreeBuilder]:
        salvaged = salvage(directory)
        salvaged.check_complete()
        return salvaged, salvaged_tree(salvaged) if salvaged.is_member else salvaged.built()

    salvaged, builder = read_consistently(directory, read)
    salvaged.check_cluster(cluster_id)
    info = salvaged.info
    if not info.log.end.offset:
        raise Refused(
            "This node's log is empty.",
            where=str(directory),
            why="it has fetched nothing, so the backup would have none of the data",
            remedy="name the directory of another node, or the running quorum with --bootstrap",
        )
    cluster_id = cluster_id or info.meta.cluster_id
    if not cluster_id and not salvaged.is_member:
        raise cluster_unknown(directory)
    is_voter = info.voters.contains(ReplicaKey(info.meta.node_id, info.meta.directory_id))
    is_own_majority = is_voter and len(info.voters) == 1
    gets_uncommitted = salvaged.files.is_kafka or exists(
        directory / BOOTSTRAP
    )  # all but a lightweight broker
    return ReadState(
        cluster_id=cluster_id,
        history_id=None if info.election is None else info.election.history_id,
        builder=builder,
        voters=info.voters if info.kraft_version else VoterSet.empty(),
        leader_confirmed=is_own_majority and info.process is not None,  # a stopped one may be an old copy
        may_have_uncommitted=gets_uncommitted and not is_own_majority and not salvaged.is_member,
        damage=salvaged.damage,
    )


async def read_from_leader(session: Session) -> ReadState:
    """Reads the committed state, and only then confirms the leader, so that even a failing quorum yields a backup."""
    view = await session.client.describe(session.timeout_ms)
    view.check_has_id()
    cluster_id = view.cluster_id or ""
    replay = _Replay(LiveLog(session))
    await replay.read_to_end()
    leader = await _confirmed_leader(session, cluster_id)
    is_confirmed = leader is not None and await replay.catch_up(leader)
    return ReadState(
        cluster_id=cluster_id,
        history_id=replay.history_id,
        builder=replay.builder,
        voters=replay.history.last,
        leader_confirmed=is_confirmed,
    )


async def _confirmed_leader(session: Session, cluster_id: str) -> Leader | None:
    with trio.move_on_after(min(session.timeout_ms, _CONFIRM_WITHIN_MS) / 1000):
        while True:
            with contextlib.suppress(NoResponse):
                leader = await find_leader(session)
                if leader.cluster_id == cluster_id and await leader.has_majority():
                    return leader
            await trio.sleep(_RETRY_INTERVAL_S)
    return None


class _Replay:
    """The committed log of a running quorum, replayed as far as it was read."""

    def __init__(self, log: LiveLog) -> None:
        self._log = log
        self.builder: ImageBuilder | TreeBuilder = ImageBuilder()
        self.history = VoterHistory()
        self.history_id: int | None = None

    async def read_to_end(self) -> None:
        while (piece := await self._log.next(wait=False)) is not None:
            self._add(piece)
        self._note_history_id()

    def _note_history_id(self) -> None:
        """Takes the history id from the leader's last response. A Kafka leader reports none.

        Raises:
            Refused: an earlier leader reported another id, so the state may be a mixture of two logs.
        """
        reported = None if self._log.identity is None else self._log.identity.history_id
        if reported is None:
            return
        if self.history_id not in (None, reported):
            raise Refused(
                "Two different quorums with the same cluster id have responded.",
                why=f"one has the history id {self.history_id}, and the other has {reported}",
                remedy="name the nodes of only one quorum in --bootstrap, and repeat the command",
            )
        self.history_id = reported

    async def catch_up(self, leader: Leader) -> bool:
        """Reads on from this leader. Returns whether the state has all that it and its predecessors had committed."""
        self._log.follow(leader)
        with contextlib.suppress(NoResponse):
            await self.read_to_end()
        end = self._log.position
        # A new leader knows what its predecessors committed only once it has committed a record of its own epoch.
        return end.epoch >= leader.epoch and end.offset >= leader.high_watermark

    def _add(self, piece: LoadedSnapshot | RecordBatch) -> None:
        self._note_history_id()
        if self._log.is_ensemble and isinstance(self.builder, ImageBuilder):
            self.builder = TreeBuilder()
        if isinstance(piece, LoadedSnapshot):
            self.builder.load_snapshot(piece.id, piece.batches)
            control = [batch for batch in piece.batches if batch.is_control]
            self.history = VoterHistory.of(entry for batch in control for entry in quorum_records(batch))
        else:
            self.builder.add(piece)
            for offset, record in quorum_records(piece) if piece.is_control else ():
                self.history = self.history.with_record(offset, record)
