"""Makes a new ensemble from the tree of a lost one: `quorate storage restore` and `recover` (shell, synchronous).

The new ensemble may lack the last writes of the old one, and must not be mistaken for it. Its cluster id marks it as
the successor, so members that start on old directories stand down (`agreement.Rivals`). Its zxids begin above the old
ones (`first_zxid`), and no client can resume an old session (`take_over`).

A member's directory has myid, and is often a mount point. So a recovery does not rename it:

    1. the log's files are copied to `RECOVERING`       from here on no member starts, and the copy is the source
    2. they are removed, and the new ones are written
    3. the copy is renamed to before-CLUSTER_ID          the commit
"""

import contextlib
import datetime
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

from quorate.ensemble.storage.conversion import MAX_ZXID, RECOVERING, bootstrap_ensemble
from quorate.metadata.files import Files, copy_file, failing_storage, read_fully
from quorate.metadata.ids import Endpoint, NodeId
from quorate.metadata.ownership import copy_access
from quorate.metadata.path_checks import is_dir
from quorate.raft.core.safeguards.recovery_ids import first_epoch
from quorate.raft.log.directory import describe_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import ENSEMBLE_FORMAT, MetaProperties
from quorate.raft.log.layout import (
    BOOTSTRAP,
    FLUSHED,
    MAGIC,
    META_PROPERTIES,
    QUORUM_STATE,
    segment_base,
    snapshot_id_of,
)
from quorate.zookeeper.paths import parent_of
from quorate.zookeeper.sequence import NUMBER
from quorate.zookeeper.state import ServerState

_SEQUENTIAL: Final = re.compile(NUMBER)
"""Finds the number in the name of a sequential znode."""
_INCOMPLETE_COPY_DIR: Final = f"{RECOVERING}.incomplete"
"""The name of the copy until it is complete."""
_CLOCK_BEGINS_S: Final = int(datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC).timestamp())


def first_zxid(known_epochs: Iterable[int], now_ms: int) -> int:
    """Returns the zxid above which the new ensemble continues. Clients use zxids as fencing tokens, so none may repeat.

    The upper half of a zxid is an epoch. The new one is well above all known epochs, and is at least the number of
    seconds since 2026. The clock covers elections that no file shows, and an earlier restore of the same backup.

    Raises:
        StorageRefused: a member could not go on from there.
    """
    epoch_by_clock = now_ms // 1000 - _CLOCK_BEGINS_S
    epoch = max(first_epoch(known_epochs), epoch_by_clock)
    if epoch << 32 >= MAX_ZXID:
        raise StorageRefused(
            "The new epoch is too high",
            where="--epoch-above, or this machine's clock",
            why=f"it would be {epoch}, and must be below {MAX_ZXID >> 32}",
            remedy="pass only the upper half of a zxid, such as 26 for 0x1a00000007; and check the date",
        )
    return epoch << 32


def take_over(state: ServerState[Any], zxid: int) -> None:
    """Continues the state above `zxid`, with sessions that nobody can resume.

    A client that resumed its session would rely on writes that may be lost. But it counts on its locks until its
    timeout has passed, so the session stays until the new leader expires it.

    The ensemble is new, so it serves only once enough members have joined (`first_service`).
    """
    state.last_zxid = zxid
    state.is_bootstrapped = False
    for session in state.sessions.values():
        session.password = b""
    _align_lock_queue_timeouts(state)


def _align_lock_queue_timeouts(state: ServerState[Any]) -> None:
    """Gives the sessions that queue for one lock the longest of their timeouts.

    A waiter of kazoo keeps its place if it finds its znode again, also from a new session. If the holder's znode went
    first, the waiter would take the lock with a znode that is about to expire.
    """
    # A queue is a znode with sequential ephemeral children.
    queues_of: defaultdict[int, set[str]] = defaultdict(set)
    sessions_in: defaultdict[str, set[int]] = defaultdict(set)
    for session in state.sessions:
        for path in filter(_SEQUENTIAL.search, state.tree.owned.get(session, ())):
            queue = parent_of(path)
            queues_of[session].add(queue)
            sessions_in[queue].add(session)
    # A session may wait in several queues, so a timeout spreads from queue to queue. The longest timeout spreads
    # first. What it visits is taken out of both maps, so that no shorter one reaches those sessions later.
    longest_first = sorted(queues_of, key=lambda session: state.sessions[session].timeout_ms, reverse=True)
    for origin in longest_first:
        timeout_ms = state.sessions[origin].timeout_ms
        to_visit = [origin]
        while to_visit:
            session = to_visit.pop()
            state.sessions[session].timeout_ms = timeout_ms
            for queue in queues_of.pop(session, ()):
                to_visit.extend(sessions_in.pop(queue, ()))


def source_of_recovery(directory: Path) -> Path:
    """Returns the directory that has the old log. An interrupted recovery may have left it only in its copy."""
    return directory / RECOVERING if is_dir(directory / RECOVERING) else directory


def replace_log(
    files: Files,
    directory: Path,
    member_id: NodeId,
    endpoint: Endpoint,
    state: ServerState[Any],
    cluster_id: str,
) -> tuple[MetaProperties, Path]:
    """Replaces the old log with a new ensemble's, in the module's three steps. The caller holds the lock.

    Returns the new identity, and where the old log is kept.
    """
    with failing_storage("Recovering the directory", directory):
        if RECOVERING not in files.names(directory):
            _copy_log(files, directory)
        files.sync_directory(directory)
        remove_log(files, directory)
        meta = bootstrap_ensemble(files, directory, member_id, endpoint, state, cluster_id=cluster_id)
        old_log_dir = directory / f"before-{meta.cluster_id}"
        files.rename(directory / RECOVERING, old_log_dir)
        files.sync_directory(directory)
    return meta, old_log_dir


def _copy_log(files: Files, directory: Path) -> None:
    """Copies the log's files to `RECOVERING` (step 1). The files of an interrupted attempt are discarded."""
    copy = directory / _INCOMPLETE_COPY_DIR
    files.make_directory(copy)
    for name in files.names(copy):
        files.remove(copy / name)
    for name in _log_files(files, directory):
        copy_file(files, directory / name, copy / name)
        copy_access(directory / name, copy / name)
    files.sync_directory(copy)
    files.rename(copy, directory / RECOVERING)


def remove_log(files: Files, directory: Path) -> None:
    """Removes the log's files, each durably before the next.

    The segments and snapshots go before meta.properties. Without it, they would look like a log of unknown origin.
    """
    for name in _log_files(files, directory):
        files.remove(directory / name)
        files.sync_directory(directory)


def _log_files(files: Files, directory: Path) -> Iterator[str]:
    """Yields the names of the log's files, in the order in which they may be removed."""
    names = files.names(directory)
    yield from (name for name in names if segment_base(name) is not None or snapshot_id_of(name) is not None)
    yield from (name for name in (FLUSHED, META_PROPERTIES, QUORUM_STATE, BOOTSTRAP) if name in names)


def has_empty_log(files: Files, directory: Path) -> bool:
    """Tells whether the member has joined an ensemble, but has fetched nothing. It may then join another one."""
    # A snapshot or a first batch settles the question, without reading a long log at every start.
    for name in files.names(directory):
        if snapshot_id_of(name) is not None:
            return False
        if segment_base(name) is not None:
            with contextlib.closing(files.open(directory / name, "read")) as file:
                if read_fully(file, len(MAGIC), 0) == MAGIC:
                    return False
    try:
        return describe_directory(directory, files, form=ENSEMBLE_FORMAT).log.end.offset == 0
    except StorageRefused:
        return False
