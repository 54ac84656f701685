"""Creates a ZooKeeper server's data directory from a znode tree, and checks it before each start (shell, synchronous).

The tree comes from Apache ZooKeeper, a backup, a recovery, or the files of release 0.1.

The data becomes the first snapshot of a quorum of one. A crash may come after any step, so their order matters:

    1. write the snapshot and quorum-state   after a crash they are written again; releases 0.1 can still start here
    2. write `old_journal.FENCE`             from now on releases 0.1 refuse the directory
    3. commit meta.properties                from now on the directory is a member's
    4. move the old files to `PRE_CONVERSION_DIR`; after a crash the next start finishes this

meta.properties is staged before step 1, so that no member starts empty after an interrupted import or restore.

The snapshot's offset is above 0, so members that join empty must fetch it. The upper half of a zxid is the epoch of
its leader. The snapshot's epoch is above that of the last old zxid, so new zxids are above all old ones.

The checks have one aim: a member never serves an empty or an outdated tree while a better one may lie beside it.
"""

import contextlib
import random
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.settings import LISTENER, NO_ENDPOINT
from quorate.ensemble.snapshot import MAX_PATH_AND_ACL_BYTES, SnapshotEncoder
from quorate.ensemble.storage.apache_directory import VERSION_2, has_apache_data, log_fingerprint
from quorate.ensemble.storage.log_trace import check_trace
from quorate.ensemble.storage.old_journal import FENCE, old_files, read_old_directory
from quorate.ensemble.storage.source import SourceRefused, SourceTree
from quorate.metadata.files import (
    Files,
    RealFiles,
    failing_storage,
    read_whole,
    replace_file,
    write_fully,
)
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, random_uuid, uuid_to_text
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.control import KRaftVersionRecord, VotersRecord
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import FormatPlan, Quorum, first_voters
from quorate.raft.log.errors import AlreadyFormatted, HalfSetAside
from quorate.raft.log.identity import (
    ENSEMBLE_FORMAT,
    DirectoryLock,
    MetaProperties,
    read_meta,
    staging_meta,
)
from quorate.raft.log.layout import (
    META_PROPERTIES,
    SETTING_ASIDE,
    STAGED_META,
    TEMPORARY_SUFFIX,
    segment_base,
    snapshot_id_of,
    snapshot_name,
)
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.zookeeper.acls import acl_bytes
from quorate.zookeeper.paths import ROOT, UNDELETABLE, parent_of
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.znodes import path_bytes, shortened

PRE_CONVERSION_DIR: Final = "before-conversion"
"""The subdirectory that keeps the files of release 0.1. It gets this name only once it has all of them."""
_STAGING_DIR: Final = f"{PRE_CONVERSION_DIR}.incomplete"
"""The name of that subdirectory while the files are being moved."""
_FENCE_TEXT: Final = (
    b"This file keeps the ZooKeeper server of Quorate 0.1 from starting here. See docs/upgrading.md.\n"
)
RECOVERING: Final = "recovering"
"""The subdirectory that keeps the old log while `new_ensemble` replaces it."""
_IMPORTED: Final = "imported"
"""The file with the fingerprints of Apache's logs beside the member, as they were when it got its tree."""
MAX_ZXID: Final = 2**62
"""A tree's last zxid must be below this limit, which leaves room for a billion elections."""


def prepare_directory(
    config: MemberConfig, files: Files | None = None, *, may_be_empty: bool = False
) -> tuple[str, ...]:
    """Checks the directory before a start, and converts the files of release 0.1. Returns lines for the operator.

    With `may_be_empty`, it accepts a member that has run before and has no log now.

    Raises:
        StorageRefused: the member would serve an empty or an outdated tree.
        StorageFailed: an I/O error.
    """
    files = files or RealFiles()
    directory = config.directory
    with failing_storage("Preparing the directory", directory):
        names = check_directory(config, files, may_be_empty=may_be_empty)
        _make_directory(files, directory)
        if META_PROPERTIES in names and _STAGING_DIR not in names and not old_files(names):
            return ()  # the usual start: nothing is left to convert or to move
        with _locked(files, directory):
            return _prepare_locked(config, files)


def check_directory(config: MemberConfig, files: Files, *, may_be_empty: bool = False) -> list[str]:
    """Refuses a directory that `prepare_directory` cannot use, without changing a file. Returns its file names."""
    directory = config.directory
    names = _names(files, directory)
    old_names = old_files(names)
    if not may_be_empty:
        check_trace(config, files, has_tree=_has_run(names) or bool(old_names))
    if SETTING_ASIDE in names:
        raise HalfSetAside(directory)
    _check_no_recovery(directory, names)
    if META_PROPERTIES in names:
        _check_apache_has_not_written(config, files)
    if _has_run(names):
        is_before_step_4 = FENCE in names and PRE_CONVERSION_DIR not in names
        if old_names and not is_before_step_4:
            raise _two_trees_error(directory, old_names[0])
    elif PRE_CONVERSION_DIR in names:
        raise SourceRefused(
            "This directory was converted before, but the member's files are missing",
            where=directory,
            why=f"it has {PRE_CONVERSION_DIR}/, and no {META_PROPERTIES}",
            remedy=f"to join an ensemble as an empty member, move {PRE_CONVERSION_DIR}/ away;\n"
            "to go back to the tree from before the conversion, "
            f"name {directory / PRE_CONVERSION_DIR} as the directory",
        )
    elif STAGED_META in names and not old_names:
        raise SourceRefused(
            "This directory is unfinished",
            where=directory,
            why="a recovery, restore or import was interrupted or still runs, so the member would serve an empty tree",
            remedy="run that command again. To start empty instead, run `quorate storage set-aside zoo.cfg`",
        )
    elif not old_names:
        _check_nothing_to_import(config, files)
    return names


def is_conversion_file(name: str) -> bool:
    """Tells whether an import, a conversion or a recovery reads or leaves this file, so that it affects a start."""
    is_known = name in (PRE_CONVERSION_DIR, _STAGING_DIR, _IMPORTED, FENCE, VERSION_2)
    return is_known or name.startswith(RECOVERING) or bool(old_files([name]))


def _prepare_locked(config: MemberConfig, files: Files) -> tuple[str, ...]:
    """Does the steps that are still missing. It lists the files again, now that no other process can change them."""
    directory = config.directory
    names = check_directory(config, files, may_be_empty=True)
    notes: tuple[str, ...] = ()
    if _has_run(names):
        read_meta(files, directory, ENSEMBLE_FORMAT)  # it raises unless the directory is a member's
    elif old_files(names):
        source = _convert(config, partial(read_old_directory, files, directory), files)
        size = f"{len(source.state.tree)} znodes at zxid {source.state.last_zxid:#x}"
        notes = (
            *source.notes,
            f"converted the journal of an earlier release: {size}; it is kept in {PRE_CONVERSION_DIR}/",
        )
    elif FENCE not in names:  # otherwise a release 0.1 would serve an empty tree beside the member's log
        replace_file(files, directory / FENCE, _FENCE_TEXT)
    _archive_old_files(files, directory)
    return notes


def _apache_directories(config: MemberConfig) -> list[Path]:
    """Returns the version-2/ directories that Apache ZooKeeper would use with the same zoo.cfg."""
    parents = [config.directory]
    if config.data_dir is not None and config.data_dir != config.directory:
        parents.insert(0, config.data_dir)
    return [parent / VERSION_2 for parent in parents]


def _check_apache_has_not_written(config: MemberConfig, files: Files) -> None:
    """Refuses the start if Apache ZooKeeper has a log here that differs from the one that was imported."""
    imported_fingerprints = b""
    if _IMPORTED in files.names(config.directory):
        imported_fingerprints = read_whole(files, config.directory / _IMPORTED)
    for apache_directory in _apache_directories(config):
        fingerprint = log_fingerprint(files, apache_directory)
        if fingerprint and fingerprint not in imported_fingerprints:
            raise SourceRefused(
                "Apache ZooKeeper has written here, and the member lacks those writes",
                where=apache_directory,
                why="its newest log was not imported, or has changed since: the server ran during or after the import",
                remedy=f"to keep the member's tree, rename {VERSION_2}/. To take Apache's, stop its servers, move\n"
                "Quorate's files away at every member, and run `quorate zookeeper import` again",
            )


def _check_nothing_to_import(config: MemberConfig, files: Files) -> None:
    """Refuses an empty start beside the data of Apache ZooKeeper."""
    _check_is_not_version_2(files, config.directory)
    for apache_directory in _apache_directories(config):
        if has_apache_data(files, apache_directory):
            raise _not_imported_error(apache_directory)


def import_tree(
    config: MemberConfig, read: Callable[[], SourceTree], files: Files | None = None
) -> SourceTree:
    """Makes the member's directory from the tree that `read` returns. It calls `read` while it holds the lock.

    Raises:
        StorageRefused: the directory has a tree already, or `read` refuses.
        StorageFailed: an I/O error.
    """
    files = files or RealFiles()
    directory = config.directory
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
            _check_is_not_version_2(files, directory)
            return _convert(config, read, files)


def _check_no_recovery(directory: Path, names: Sequence[str]) -> None:
    if RECOVERING in names:
        raise SourceRefused(
            "The recovery of this directory has not finished",
            where=directory,
            why=f"`quorate storage recover` was interrupted, or still runs; the old log is in {RECOVERING}/",
            remedy="run that command again",
        )


def _check_is_not_version_2(files: Files, directory: Path) -> None:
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
    except FileExistsError, NotADirectoryError:
        raise SourceRefused(
            "The directory cannot be created",
            where=directory,
            why="the path or one of its parents is a file",
            remedy="name another directory",
        ) from None


def _has_run(names: Sequence[str]) -> bool:
    """Tells whether a member has used the directory. Only a running member creates segments."""
    return META_PROPERTIES in names or any(segment_base(name) is not None for name in names)


def _names(files: Files, directory: Path) -> list[str]:
    try:
        return list(files.names(directory))
    except FileNotFoundError, NotADirectoryError:
        return []


@contextlib.contextmanager
def _locked(files: Files, directory: Path) -> Iterator[None]:
    """Keeps other processes out of the directory. Releases 0.1 take the same lock."""
    lock = DirectoryLock.take(files, directory)
    try:
        yield
    finally:
        lock.release()


def _convert(config: MemberConfig, read: Callable[[], SourceTree], files: Files) -> SourceTree:
    """Reads the tree, and bootstraps an ensemble from it with this member as its only voter."""
    directory = config.directory
    if config.is_observer:
        raise SourceRefused(
            f"Member {config.member_id} is an observer, so it cannot bring data to an ensemble",
            where=directory,
            why="the member with the data becomes the first voter",
            remedy="give the data to a voter, and start this member on an empty directory",
        )
    # The fingerprints come first. If Apache ZooKeeper writes during `read`, the next start then finds them outdated.
    fingerprints = b"".join(log_fingerprint(files, path) for path in _apache_directories(config))
    source = read()
    endpoint = NO_ENDPOINT if config.has_wildcard_host else config.endpoint(config.member_id)
    bootstrap_ensemble(
        files,
        directory,
        config.member_id,
        endpoint,
        source.state,
        {_IMPORTED: fingerprints} if fingerprints else None,
        cluster_id=source.new_cluster_id,
    )
    return source


def bootstrap_ensemble(
    files: Files,
    directory: Path,
    member_id: NodeId,
    endpoint: Endpoint,
    state: ServerState[Any],
    extra_files: Mapping[str, bytes] | None = None,
    *,
    cluster_id: str | None = None,
) -> MetaProperties:
    """Bootstraps an ensemble from `state` in a directory without a log (steps 1 to 3). Returns its new identity.

    Args:
        extra_files: the names and contents of other files that must exist before the commit.
        cluster_id: the id of the new ensemble. By default it is a random one.
    """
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
    meta = MetaProperties(
        cluster_id=plan.cluster_id, node_id=plan.node_id, directory_id=directory_id, format=ENSEMBLE_FORMAT
    )
    last_epoch = state.last_zxid >> 32
    end = OffsetAndEpoch(Offset(1), Epoch(last_epoch + 1))
    with staging_meta(files, directory, meta):
        for name in files.names(directory):  # an interrupted attempt's snapshot may have another name
            if snapshot_id_of(name.removesuffix(TEMPORARY_SUFFIX)) is not None:
                files.remove(directory / name)
        _write_snapshot(files, directory / snapshot_name(end), snapshot_batches(state, end, voters))
        QuorumStateFile(files, directory).write(ElectionState(end.epoch, origin=end.offset))
        for name, content in (extra_files or {}).items():
            replace_file(files, directory / name, content)
        replace_file(files, directory / FENCE, _FENCE_TEXT)
    return meta


def _check_fits(state: ServerState[Any], directory: Path) -> None:
    """Refuses a tree whose snapshot a member could not load. After the commit it would be too late to find that."""

    def refused(why: str, remedy: str = "restore a copy of the directory") -> SourceRefused:
        return SourceRefused("A member cannot hold this tree", where=directory, why=why, remedy=remedy)

    if not 0 <= state.last_zxid < MAX_ZXID:
        raise refused(f"its last zxid is {state.last_zxid:#x}, outside 0 to {MAX_ZXID:#x}")
    missing = UNDELETABLE - state.tree.nodes.keys()
    if missing:
        raise refused(f"it lacks {min(missing)}")
    parents_so_far = {ROOT}
    for path, node in state.tree.nodes.items():
        if parent_of(path) not in parents_so_far:
            raise refused(f"{shortened(path)} has no parent")
        if node.children:
            parents_so_far.add(path)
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
    """Yields the batches of a whole snapshot of the state. Without `voters`, its header names no quorum."""
    wall_ms = time.time_ns() // 1_000_000
    composer = SnapshotComposer(end, wall_ms=wall_ms)
    version = None if voters is None else KRaftVersionRecord(k_raft_version=1)
    yield composer.header(last_contained_log_timestamp=wall_ms, kraft_version=version, voters=voters)
    with contextlib.closing(SnapshotEncoder(state)) as encoder:
        yield from composer.data(encoder.records())
    yield composer.footer()


def _write_snapshot(files: Files, path: Path, batches: Iterable[RecordBatch]) -> None:
    """Writes the file durably. It gets its name only when it is complete."""
    temporary = path.with_name(path.name + TEMPORARY_SUFFIX)
    position = 0
    with contextlib.closing(files.open(temporary, "replace")) as file:
        for batch in batches:
            position = write_fully(file, [batch.data], position)
        file.fsync()
    files.rename(temporary, path)
    files.sync_directory(path.parent)


def _archive_old_files(files: Files, directory: Path) -> None:
    """Moves the files of release 0.1 to `PRE_CONVERSION_DIR` (step 4), or finishes that after a crash."""
    names = files.names(directory)
    staging_dir = directory / _STAGING_DIR
    if not old_files(names) and _STAGING_DIR not in names:
        return
    files.sync_directory(directory)  # a process that was killed may have left the commit unflushed
    files.make_directory(staging_dir)
    for name in old_files(names):
        files.rename(directory / name, staging_dir / name)
    files.sync_directory(staging_dir)
    files.sync_directory(directory)
    files.rename(staging_dir, directory / PRE_CONVERSION_DIR)
    files.sync_directory(directory)


def _two_trees_error(directory: Path, name: str) -> SourceRefused:
    return SourceRefused(
        "This directory has the files of two releases",
        where=directory,
        why=f"{name} came here after a member had used the directory, so either tree may be the newer one",
        remedy="to keep the member's tree, move journal.* and snapshot.* away;\n"
        f"to keep the other one, move them, except {FENCE}, to an empty directory, and start on that",
    )


def _not_imported_error(apache_directory: Path) -> SourceRefused:
    return SourceRefused(
        "This directory has the data of Apache ZooKeeper, which was not imported",
        where=apache_directory,
        why="the member would serve an empty tree",
        remedy="stop all of Apache's servers. On the one with the highest zxid, run `quorate zookeeper import` with\n"
        "the same ZOO_CFG or --directory. On the others, rename version-2/: they fetch the tree when they join",
    )
