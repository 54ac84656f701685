"""Makes a member's directory from other data: the first snapshot of a quorum of one (shell, synchronous).

    1. the snapshot, and quorum-state       after a crash they are written again; releases 0.1 still start
    2. `old_journal.FENCE`                  releases 0.1 refuse the directory
    3. meta.properties                      the commit
    4. the old files move to `ASIDE`        the next start finishes this

The snapshot's offset is above 0, so members that join empty must fetch it. Its epoch is above the upper half of the
last zxid, so that zxids go on above the old ones.
"""

import contextlib
import random
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from quorate.ensemble.config import NO_ENDPOINT, MemberConfig
from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.settings import LISTENER
from quorate.ensemble.snapshot import MAX_PATH_AND_ACL_BYTES, SnapshotEncoder
from quorate.ensemble.storage.apache_directory import VERSION_2, has_apache_data, log_fingerprint
from quorate.ensemble.storage.log_trace import check_trace
from quorate.ensemble.storage.old_journal import FENCE, old_files, read_old_directory
from quorate.ensemble.storage.source import Source, SourceRefused
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, random_uuid, uuid_to_text
from quorate.metadata.network.addresses import is_wildcard
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.log.directory import FormatPlan, Quorum, first_voters
from quorate.metadata.raft.log.errors import AlreadyFormatted
from quorate.metadata.raft.log.files import (
    Files,
    RealFiles,
    failing_storage,
    read_whole,
    replace_file,
    write_fully,
)
from quorate.metadata.raft.log.identity import ENSEMBLE_FORMAT, DirectoryLock, MetaProperties, read_meta
from quorate.metadata.raft.log.layout import (
    META_PROPERTIES,
    TEMPORARY_SUFFIX,
    segment_base,
    snapshot_id_of,
    snapshot_name,
)
from quorate.metadata.raft.log.quorum_state_file import QuorumStateFile
from quorate.metadata.raft.log.snapshot_format import SnapshotComposer
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import KRaftVersionRecord, VotersRecord
from quorate.metadata.zookeeper.acls import acl_bytes
from quorate.metadata.zookeeper.paths import ROOT, UNDELETABLE, parent_of
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.znodes import path_bytes, shortened

ASIDE: Final = "before-conversion"
"""A complete directory of the former release. It gets this name once it has all files."""
_MOVING: Final = f"{ASIDE}.incomplete"
_FENCE_TEXT: Final = (
    b"This file keeps the ZooKeeper server of Quorate 0.1 from starting here. See docs/upgrading.md.\n"
)
RECOVERING: Final = "recovering"
"""The old log, while `new_ensemble` replaces it."""
_IMPORTED: Final = "imported"
"""The fingerprints of Apache's logs beside the member, as they were when it got its tree."""
MAX_ZXID: Final = 2**62
"""It leaves room for a billion elections."""


def prepare_directory(
    config: MemberConfig, files: Files | None = None, *, may_be_empty: bool = False
) -> tuple[str, ...]:
    """Comes before each start. Converts the files of releases 0.1, and returns lines for the operator.

    With `may_be_empty`, a member that has run before needs no log.

    Raises:
        StorageRefused: the member would serve an empty or an outdated tree. StorageFailed: an I/O error.
    """
    files, directory = files or RealFiles(), config.directory
    with failing_storage("Preparing the directory", directory):
        if not may_be_empty:
            check_trace(config, files, has_tree=_has_tree(files, directory))
        _make_directory(files, directory)
        names = files.names(directory)
        _check_no_recovery(directory, names)
        if META_PROPERTIES in names:
            _check_apache_has_not_written(config, files)
            if _MOVING not in names and not old_files(names):
                return ()
        with _locked(files, directory):
            return _prepare(config, files)


def _prepare(config: MemberConfig, files: Files) -> tuple[str, ...]:
    directory = config.directory
    names = files.names(directory)
    notes: tuple[str, ...] = ()
    if _has_run(names):
        read_meta(files, directory, ENSEMBLE_FORMAT)
        if old_files(names) and (FENCE not in names or ASIDE in names):
            raise _two_trees(directory, old_files(names)[0])
    elif ASIDE in names:
        raise SourceRefused(
            "This directory was converted before, but the member's files are missing",
            where=directory,
            why=f"it has {ASIDE}/, and no {META_PROPERTIES}",
            remedy=f"to join an ensemble as an empty member, move {ASIDE}/ away;\n"
            f"to go back to the tree from before the conversion, name {directory / ASIDE} as the directory",
        )
    elif old_files(names):
        source = _convert(config, partial(read_old_directory, files, directory), files)
        size = f"{len(source.state.tree)} znodes at zxid {source.state.last_zxid:#x}"
        notes = (
            *source.notes,
            f"converted the journal of an earlier release: {size}; it is kept in {ASIDE}/",
        )
    else:
        _check_nothing_to_import(config, files)
        if FENCE not in names:
            replace_file(files, directory / FENCE, _FENCE_TEXT)
    _move_aside(files, directory)
    return notes


def _apaches_places(config: MemberConfig) -> list[Path]:
    return [one / VERSION_2 for one in dict.fromkeys((config.data_dir or config.directory, config.directory))]


def _check_apache_has_not_written(config: MemberConfig, files: Files) -> None:
    has_file = _IMPORTED in files.names(config.directory)
    known = read_whole(files, config.directory / _IMPORTED) if has_file else b""
    for place in _apaches_places(config):
        if log_fingerprint(files, place) not in known:
            raise SourceRefused(
                "Apache ZooKeeper has written here, and the member lacks those writes",
                where=place,
                why="its newest log was not imported, or has changed since: the server ran during or after the import",
                remedy=f"to keep the member's tree, rename {VERSION_2}/. To take Apache's, stop its servers, move\n"
                "Quorate's files away at every member, and run `quorate zookeeper import` again",
            )


def _check_nothing_to_import(config: MemberConfig, files: Files) -> None:
    _check_not_apaches(files, config.directory)
    for place in _apaches_places(config):
        if has_apache_data(files, place):
            raise _not_imported(place)


def import_tree(config: MemberConfig, read: Callable[[], Source], files: Files | None = None) -> Source:
    """Makes the member's directory from what `read` returns.

    Raises:
        StorageRefused: the directory has a tree already, or `read` refuses. StorageFailed: an I/O error.
    """
    files, directory = files or RealFiles(), config.directory
    with failing_storage("Importing", directory):
        _make_directory(files, directory)
        with _locked(files, directory):
            names = files.names(directory)
            _check_no_recovery(directory, names)
            if _has_run(names) or old_files(names):
                raise AlreadyFormatted(
                    "This directory has Quorate's data already",
                    where=directory,
                    why="an import or a restore would replace it",
                    remedy="start the member, if that was done before; otherwise move Quorate's files\n"
                    "away, at every member, and keep myid and version-2/",
                )
            _check_not_apaches(files, directory)
            return _convert(config, read, files)


def _check_no_recovery(directory: Path, names: Sequence[str]) -> None:
    if RECOVERING in names:
        raise SourceRefused(
            "The recovery of this directory has not finished",
            where=directory,
            why=f"`quorate storage recover` was interrupted, or still runs; the old log is in {RECOVERING}/",
            remedy="run that command again",
        )


def _check_not_apaches(files: Files, directory: Path) -> None:
    if has_apache_data(files, directory):
        raise SourceRefused(
            "This directory has the files of Apache ZooKeeper",
            where=directory,
            why=f"it is a {VERSION_2}/ directory, which a member never writes to",
            remedy="name another directory, and fill it with `quorate zookeeper import --from` this one",
        )


def _make_directory(files: Files, directory: Path) -> None:
    try:
        files.make_directory(directory)
    except (FileExistsError, NotADirectoryError):
        raise SourceRefused(
            "The directory cannot be created",
            where=directory,
            why="the path or one of its parents is a file",
            remedy="name another directory",
        ) from None


def _has_run(names: Sequence[str]) -> bool:
    """Only a running member creates segments."""
    return META_PROPERTIES in names or any(segment_base(name) is not None for name in names)


def _has_tree(files: Files, directory: Path) -> bool:
    try:
        names = files.names(directory)
    except (FileNotFoundError, NotADirectoryError):
        return False
    return _has_run(names) or bool(old_files(names))


def _locked(files: Files, directory: Path) -> contextlib.AbstractContextManager[object]:
    """Releases 0.1 take the same lock."""
    stack = contextlib.ExitStack()
    stack.callback(DirectoryLock.take(files, directory).release)
    return stack


def _convert(config: MemberConfig, read: Callable[[], Source], files: Files) -> Source:
    directory = config.directory
    if config.is_observer:
        raise SourceRefused(
            f"Member {config.member_id} is an observer, so it cannot bring data to an ensemble",
            where=directory,
            why="the member with the data becomes the first voter",
            remedy="give the data to a voter, and start this member on an empty directory",
        )
    fingerprints = b"".join(log_fingerprint(files, place) for place in _apaches_places(config))
    source, own = read(), config.endpoint(config.member_id)
    endpoint = NO_ENDPOINT if is_wildcard(own.host) else own
    found_ensemble(
        files,
        directory,
        config.member_id,
        endpoint,
        source.state,
        fingerprints,
        cluster_id=source.new_cluster_id,
    )
    return source


def found_ensemble(
    files: Files,
    directory: Path,
    member_id: NodeId,
    endpoint: Endpoint,
    state: ServerState[Any],
    fingerprints: bytes = b"",
    *,
    cluster_id: str | None = None,
) -> MetaProperties:
    """Steps 1 to 3, in a directory without a log. The cluster id is a random one by default."""
    _check_fits(state, directory)
    rng = random.Random()
    plan = FormatPlan(
        directory=directory,
        cluster_id=cluster_id or uuid_to_text(random_uuid(rng)),
        node_id=member_id,
        listener=LISTENER,
        is_controller=True,
        quorum=Quorum.STANDALONE,
        endpoint=endpoint,
    )
    directory_id, voters = first_voters(plan, rng)
    for name in files.names(directory):
        if snapshot_id_of(name.removesuffix(TEMPORARY_SUFFIX)) is not None:
            files.remove(directory / name)
    end = OffsetAndEpoch(Offset(1), Epoch((state.last_zxid >> 32) + 1))
    _write_snapshot(files, directory / snapshot_name(end), snapshot_batches(state, end, voters))
    QuorumStateFile(files, directory).write(ElectionState(end.epoch, origin=end.offset))
    if fingerprints:
        replace_file(files, directory / _IMPORTED, fingerprints)
    replace_file(files, directory / FENCE, _FENCE_TEXT)
    meta = MetaProperties(
        cluster_id=plan.cluster_id, node_id=plan.node_id, directory_id=directory_id, format=ENSEMBLE_FORMAT
    )
    replace_file(files, directory / META_PROPERTIES, meta.encode())
    return meta


def _check_fits(state: ServerState[Any], directory: Path) -> None:
    """After the commit it would be too late to find that a member cannot load the snapshot."""

    def refused(why: str, remedy: str = "restore a copy of the directory") -> SourceRefused:
        return SourceRefused("A member cannot hold this tree", where=directory, why=why, remedy=remedy)

    if not 0 <= state.last_zxid < MAX_ZXID:
        raise refused(f"its last zxid is {state.last_zxid:#x}, outside 0 to {MAX_ZXID:#x}")
    if missing := UNDELETABLE - state.tree.nodes.keys():
        raise refused(f"it lacks {min(missing)}")
    seen = {ROOT}
    for path, node in state.tree.nodes.items():
        if parent_of(path) not in seen:
            raise refused(f"{shortened(path)} has no parent")
        if node.children:
            seen.add(path)
        for what, size, limit in (
            ("data", len(node.data or b""), MAX_REQUEST_BYTES),
            ("path and ACL", path_bytes(path) + acl_bytes(node.stored_acl), MAX_PATH_AND_ACL_BYTES),
        ):
            if size > limit:
                raise refused(
                    f"{shortened(path)} has {size:,} bytes of {what}, above the limit of {limit:,}",
                    "start the former server, delete or shorten that znode, and stop the server again",
                )


def snapshot_batches(
    state: ServerState[Any], end: OffsetAndEpoch, voters: VotersRecord | None
) -> Iterator[RecordBatch]:
    wall_ms = time.time_ns() // 1_000_000
    composer = SnapshotComposer(end, wall_ms=wall_ms)
    version = None if voters is None else KRaftVersionRecord(k_raft_version=1)
    yield composer.header(last_contained_log_timestamp=wall_ms, kraft_version=version, voters=voters)
    with contextlib.closing(SnapshotEncoder(state)) as encoder:
        yield from composer.data(encoder.records())
    yield composer.footer()


def _write_snapshot(files: Files, path: Path, batches: Iterable[RecordBatch]) -> None:
    temporary, position = path.with_name(path.name + TEMPORARY_SUFFIX), 0
    with contextlib.closing(files.open(temporary, "replace")) as file:
        for batch in batches:
            position = write_fully(file, [batch.data], position)
        file.fsync()
    files.rename(temporary, path)
    files.sync_directory(path.parent)


def _move_aside(files: Files, directory: Path) -> None:
    names, moving = files.names(directory), directory / _MOVING
    if not old_files(names) and _MOVING not in names:
        return
    files.sync_directory(directory)  # a process that was killed may have left the commit unflushed
    files.make_directory(moving)
    for name in old_files(names):
        files.rename(directory / name, moving / name)
    files.sync_directory(moving)
    files.sync_directory(directory)
    files.rename(moving, directory / ASIDE)
    files.sync_directory(directory)


def _two_trees(directory: Path, name: str) -> SourceRefused:
    return SourceRefused(
        "This directory has the files of two releases",
        where=directory,
        why=f"{name} came here after a member had used the directory, so either tree may be the newer one",
        remedy="to keep the member's tree, move journal.* and snapshot.* away;\n"
        f"to keep the other one, move them, except {FENCE}, to an empty directory, and start on that",
    )


def _not_imported(place: Path) -> SourceRefused:
    return SourceRefused(
        "This directory has the data of Apache ZooKeeper, which was not imported",
        where=place,
        why="the member would serve an empty tree",
        remedy="stop all of Apache's servers. On the one with the highest zxid, run `quorate zookeeper import` with\n"
        "the same ZOO_CFG or --directory. On the others, rename version-2/: they fetch the tree when they join",
    )
