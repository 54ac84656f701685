"""Inspects and formats a controller's metadata directory during automatic bootstrap, which replaces `storage
format`.

It reports whether the directory is empty or shows traces of an earlier cluster. `machine` then decides whether to
format it for a new quorum or an existing one.

An empty controller stores its future directory id in the file `RESERVED_ID` before it tells a peer. It can then crash
at any point, and still be the voter that the new quorum expects. The file is deleted before the controller first
votes (`open_directory`), so a directory that loses its log afterwards never gets that id again.

With controller.quorum.voters, the operator formats the directory, and the same command serves a new cluster and a lost
disk. The result is a static voter's directory, whose first start asks the peers what it is. It may create a quorum only
if a plain format has left the marker `may_create_quorum`. A decision for a dynamic quorum takes effect with one file:
the first snapshot, or `JOINS`. From then on the marker is void, and the next write removes it.
"""

import contextlib
import random
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import attrs

from quorate.metadata.files import Files, failing_storage, read_whole, replace_file
from quorate.metadata.ids import (
    FIRST_OFFSET,
    LOG_START,
    NodeId,
    random_uuid,
    split_quorum_name,
    uuid_from_text,
    uuid_to_text,
)
from quorate.metadata.records.declare import DataRecord
from quorate.raft.bootstrap.machine import Format
from quorate.raft.bootstrap.remedies import format_again, new_cluster_advice
from quorate.raft.bootstrap.reports import CLUSTER_ID_KEY, ListedVoter, Report, State
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log import layout
from quorate.raft.log.directory import (
    FormatPlan,
    Quorum,
    describe_directory,
    first_snapshot,
    first_voters,
    format_directory,
)
from quorate.raft.log.errors import (
    ForeignDirectory,
    HalfFormatted,
    NotFormatted,
    QuorumStateRefused,
    StorageRefused,
)
from quorate.raft.log.identity import DirectoryLock, MetaProperties, check_identity, read_meta
from quorate.raft.log.quorum_state_file import QuorumStateFile

_RECOVERY_MARKERS: Final = (layout.SUCCESSOR, layout.JOINS, layout.REFUSED_LOGS, layout.STAGED_META)
_KAFKA_LOG: Final = "__cluster_metadata-0"
_FORMAT_TO_CREATE: Final = format_again(
    "remove any cluster.id from their configurations", "without --no-initial-controllers"
)


@attrs.frozen(kw_only=True)
class BootstrapDirectory:
    """A controller's metadata directory, with the settings that apply to its bootstrap."""

    files: Files
    path: Path
    node_id: NodeId
    listener: str
    voters: tuple[ListedVoter, ...]
    new_cluster_id: str | None = None
    """quorate.bootstrap.cluster.id: the id with which a quorum may be created."""
    existing_cluster_id: str | None = None
    """cluster.id, which alone does not permit a new quorum: old brokers would follow it."""
    has_static_list: bool = False
    """Whether `voters` is controller.quorum.voters, which never formats a directory."""

    def prepare(self, rng: random.Random) -> Report | None:
        """Returns the controller's own report, or None if it starts with its directory as it is.

        Raises:
            StorageRefused: the directory is damaged, in use, or not this node's. StorageFailed: an I/O error.
        """
        meta = self.read_meta()
        if self.has_static_list:
            return None if meta is None else self._prepare_static(meta)
        if meta is None:
            directory_id = self._reserve_id(rng)
        elif meta.cluster_id == self.new_cluster_id and self.is_unused(meta):
            directory_id = meta.directory_id
        else:
            return None
        return self._report(directory_id, self.new_cluster_id or self.existing_cluster_id or "", self._veto())

    def _prepare_static(self, meta: MetaProperties) -> Report | None:
        if not meta.static_voters:
            return None
        names = self._names()
        joins = layout.JOINS in names
        if joins or not self._has_no_history(meta):
            is_dynamic = joins or (meta.may_create_quorum and layout.snapshot_name(LOG_START) in names)
            self._end_first_start(meta, static_voters=() if is_dynamic else meta.static_voters)
            return None
        if meta.may_create_quorum:
            return self._report(meta.directory_id, meta.cluster_id, self._veto())
        if meta.static_voters != tuple(voter.id for voter in self.voters):
            return None  # the start refuses a changed list
        advice = new_cluster_advice(_FORMAT_TO_CREATE)
        veto = f"was not formatted for a new quorum, so it only joins an existing one: {advice}"
        return self._report(meta.directory_id, meta.cluster_id, self._veto() or veto)

    def _report(self, directory_id: uuid.UUID, quorum_name: str, veto: str) -> Report:
        return Report(
            state=State.VETO if veto else State.EMPTY,
            node_id=self.node_id,
            directory_id=directory_id,
            quorum_name=quorum_name,
            listed_voters=self.voters,
            reason=veto,
        )

    def format(
        self, own: Report, decision: Format, first_records: Sequence[DataRecord], rng: random.Random
    ) -> None:
        """Carries out the decision. A directory that is already formatted keeps its own first records."""
        cluster_id, recovery = split_quorum_name(decision.quorum_name)
        if decision.quorum_name == own.quorum_name:  # a configured id may itself contain a slash
            cluster_id, recovery = own.quorum_name, None
        plan = FormatPlan(
            directory=self.path,
            cluster_id=cluster_id,
            recovery_id=None if recovery is None else uuid_from_text(recovery),
            node_id=self.node_id,
            directory_id=own.directory_id,
            listener=self.listener,
            is_controller=True,
            quorum=Quorum.INITIAL_CONTROLLERS if decision.initial_voters else Quorum.NONE,
            initial=decision.initial_voters,
            first_records=first_records,
            static_voters=decision.static_voters,
        )
        meta = self.read_meta()
        if meta is None or meta.directory_id != own.directory_id:
            if self.has_static_list:
                raise StorageRefused(
                    "The directory was removed or replaced while the controller waited",
                    where=self.path,
                    why=f"{layout.META_PROPERTIES} no longer has the directory id that its peers know",
                    remedy="check its mount, and start the controller again",
                )
            format_directory(plan, rng, self.files)  # refuses if someone else has formatted it meanwhile
            return
        if decision.initial_voters:
            self._add_initial_voters(plan, rng)
        elif self.has_static_list and not decision.static_voters:
            self._write("Joining the quorum", layout.JOINS, b"")
        if self.has_static_list:
            self._end_first_start(meta, static_voters=decision.static_voters, recovery_id=plan.recovery_id)

    def _end_first_start(
        self, meta: MetaProperties, *, static_voters: tuple[NodeId, ...], recovery_id: uuid.UUID | None = None
    ) -> None:
        """Removes the marker, and stores what kind of quorum the directory belongs to."""
        decided = attrs.evolve(
            meta,
            may_create_quorum=False,
            static_voters=static_voters,
            recovery_id=recovery_id or meta.recovery_id,
        )
        if decided != meta:
            self._write("Completing the first start", layout.META_PROPERTIES, decided.encode())

    def _write(self, action: str, name: str, content: bytes) -> None:
        with failing_storage(action, self.path), DirectoryLock.held(self.files, self.path):
            self.files.sync_directory(self.path)  # a crash may have left the previous step unsynced
            replace_file(self.files, self.path / name, content)

    def read_meta(self) -> MetaProperties | None:
        """Returns the directory's identity, or None if the controller may format it."""
        try:
            meta = read_meta(self.files, self.path)
        except NotFormatted:
            return None
        except HalfFormatted:
            if layout.RESERVED_ID in self._names():
                return None
            raise  # an operator's command was interrupted, and it may have had other arguments
        check_identity(meta, self.path, node_id=self.node_id, cluster_id=self.existing_cluster_id)
        return meta

    def is_unused(self, meta: MetaProperties) -> bool:
        """Tells whether a formatted directory has no voters, and has never seen a record or an election."""
        return not meta.static_voters and self._recovery_marker() is None and self._has_no_history(meta)

    def _has_no_history(self, meta: MetaProperties) -> bool:
        if meta.recovery_id is not None:
            return False
        try:
            election = QuorumStateFile(self.files, self.path).read()
        except QuorumStateRefused:
            return False  # opening the directory reports it
        if election != ElectionState.primordial() or election.was_voter:
            return False
        log = describe_directory(self.path, self.files).log
        return log.end.offset == FIRST_OFFSET and not log.snapshots

    def _names(self) -> list[str]:
        with failing_storage("Reading the directory", self.path):
            return self.files.names(self.path)

    def _recovery_marker(self) -> str | None:
        for name in self._names():
            if name in _RECOVERY_MARKERS or name.startswith(layout.SET_ASIDE_PREFIX):
                return name
        return None

    def _veto(self) -> str:
        """Returns why this controller may only join an existing quorum, or "" if nothing forbids a new one."""
        if marker := self._recovery_marker():
            advice = new_cluster_advice(f"move {marker} out of that directory, and restart the controller")
            return f"has {marker} of an earlier quorum in its directory, so it only joins an existing quorum: {advice}"
        if self.existing_cluster_id and not self.new_cluster_id:
            remedy = (
                _FORMAT_TO_CREATE
                if self.has_static_list
                else f"set {CLUSTER_ID_KEY}={self.existing_cluster_id} (in a container, BOOTSTRAP_QUORUM=true) on "
                "all listed voters, and restart them"
            )
            advice = new_cluster_advice(remedy)
            return f"has cluster.id={self.existing_cluster_id}, so it only joins that cluster: {advice}"
        return ""

    def _reserve_id(self, rng: random.Random) -> uuid.UUID:
        path = self.path / layout.RESERVED_ID
        with failing_storage("Reserving a directory id", self.path):
            self.files.make_directory(self.path)
            if _KAFKA_LOG in self._names():
                raise ForeignDirectory(
                    "This directory belongs to Apache Kafka",
                    where=self.path,
                    why=f"it contains {_KAFKA_LOG}",
                    remedy="give this node an empty directory (metadata.log.dir)",
                )
            with DirectoryLock.held(self.files, self.path):
                directory_id = random_uuid(rng)
                # A file that is damaged, or was copied from another node, is replaced. A new id is always safe.
                with contextlib.suppress(FileNotFoundError, ValueError):
                    node_id, id_text = read_whole(self.files, path).decode().split()
                    if node_id == str(self.node_id):
                        directory_id = uuid_from_text(id_text)
                # It is written at every start, because the previous process may have crashed before its fsync.
                replace_file(self.files, path, f"{self.node_id} {uuid_to_text(directory_id)}\n".encode())
        return directory_id

    def _add_initial_voters(self, plan: FormatPlan, rng: random.Random) -> None:
        """Adds the initial voters to a formatted directory. The snapshot comes last, so a crash leaves it unused."""
        _, voters = first_voters(plan, rng)
        with (
            failing_storage("Writing the initial voters", self.path),
            DirectoryLock.held(self.files, self.path),
        ):
            election = attrs.evolve(ElectionState.primordial(), origin=FIRST_OFFSET)
            QuorumStateFile(self.files, self.path).write(election)
            replace_file(self.files, self.path / layout.snapshot_name(LOG_START), first_snapshot(voters, ()))
