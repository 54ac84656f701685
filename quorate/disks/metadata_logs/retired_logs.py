"""Moves the log and vote of a retired directory aside, so that a recovery or a replaced disk can use the directory.

A take-over or a hand-back copies a voter to another directory, and *retires* the original. The voter may still run on
the copy, and an emptied original could be formatted as a second voter with the same id. So the files are moved only for
a new quorum, or if the copy is lost. meta.properties and the blocked lock move last: until then, every node and every
format command refuses the directory.
"""

import os
from pathlib import Path
from typing import Final

from quorate.disks.metadata_logs import set_aside
from quorate.disks.metadata_logs.swap_steps import locked, readable_identity
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, failing_storage
from quorate.metadata.path_checks import is_dir
from quorate.raft.log.identity import MetaProperties, read_meta, read_swap_mark
from quorate.raft.log.layout import LOCK, META_PROPERTIES, SETTING_ASIDE
from quorate.raft.log.retired import HAND_BACK, RETIRED_FORMAT, RetiredDirectory, Stage, SwapMark

_FILES: Final = RealFiles()


def retirement(directory: Path) -> tuple[SwapMark, MetaProperties] | None:
    """Returns the mark and the identity of a retired directory, even if it is half set aside.

    Raises:
        RetiredDirectory: its swap is unfinished.
    """
    for path in (directory, directory / SETTING_ASIDE):
        if (mark := read_swap_mark(path)) is None:
            continue
        if mark.stage is not Stage.RETIRED:
            raise RetiredDirectory(directory, mark)
        peer = read_swap_mark(Path(mark.peer)) if _is_readable(Path(mark.peer)) else None
        if peer is not None and (peer.stage, peer.id) == (Stage.UNFINISHED, mark.id):
            raise RetiredDirectory(Path(mark.peer), peer)
        return mark, read_meta(_FILES, path, RETIRED_FORMAT, is_half_moved=True)
    return None


def _is_readable(directory: Path) -> bool:
    return os.access(directory / META_PROPERTIES, os.R_OK)


def is_retired_quorate_directory(directory: Path) -> bool:
    return (retired := retirement(directory)) is not None and retired[0].command == HAND_BACK


def intact_peer(directory: Path) -> Path | None:
    """Returns the directory in which a retired directory's voter has continued, if it can start on this machine.

    It follows any later take-overs and hand-backs. The voter may have got a new directory id meanwhile, which a static
    quorum ignores.
    """
    if (retired := retirement(directory)) is None:
        return None
    (mark, meta), visited = retired, set[Path]()
    while (peer := Path(mark.peer)) not in visited and _is_readable(peer):
        visited.add(peer)
        if (later := read_swap_mark(peer)) is None:
            identity = readable_identity(peer)
            return peer if identity is not None and _voter_of(identity) == _voter_of(meta) else None
        if (later.stage, later.id) == (Stage.UNFINISHED, mark.id):  # a repeated swap commits it
            return peer
        mark = later
    return None


def _voter_of(meta: MetaProperties) -> tuple[object, ...]:
    return meta.cluster_id, meta.recovery_id, meta.node_id


def peer_warnings(directory: Path) -> list[str]:
    """Warns if a recovery leaves a directory on this machine on which an old controller can still start."""
    if (peer := intact_peer(directory)) is None:
        return []
    danger = f"an old controller can still start on {peer}, and form a quorum with others"
    return [f"{danger}. Run `quorate storage set-aside` with its configuration"]


def set_aside_if_peer_is_lost(directory: Path, *, is_declared_lost: bool) -> Path | None:
    """Sets a retired directory's files aside for `storage set-aside`. Returns None if it is not retired."""
    if (retired := retirement(directory)) is None:
        return None
    if not is_declared_lost:
        raise RetiredDirectory(directory, retired[0])
    if (peer := intact_peer(directory)) is not None:
        raise Refused(
            "The other directory is not lost.",
            where=str(peer),
            why=f"voter {retired[1].node_id} can start on it, and two directories must never vote as one node",
            remedy="keep using it. If it is damaged, first run `quorate storage set-aside` with its configuration",
        )
    return set_aside_retired(directory)


def set_aside_retired(directory: Path) -> Path | None:
    """Moves a retired directory's files into a new folder, and returns that. Returns None if it is not retired."""
    if retirement(directory) is None:
        return None
    with failing_storage("Setting the files aside", directory), locked(directory):
        # Check again under the lock, because a take-over or a hand-back may have reused the directory meanwhile.
        if retirement(directory) is None:
            return None
        names = [name for name in _FILES.names(directory) if set_aside.is_node_file(name)]
        last = [META_PROPERTIES] if META_PROPERTIES in names else []
        if is_dir(directory / LOCK):
            last.append(LOCK)
        return set_aside.move_aside(_FILES, directory, [name for name in names if name not in last], last)
