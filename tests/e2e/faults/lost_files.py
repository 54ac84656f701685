"""The ways in which the files of a running node are removed or replaced.

Each takes the node's directory and returns a check whether the loss no longer matters. The node may have rewritten the
file, or retention may have dropped the segments, before the node looked.
"""

import pathlib
import shutil
from collections.abc import Callable, Mapping
from typing import Final

from quorate.raft.log.layout import META_PROPERTIES, QUORUM_STATE, segment_base, snapshot_id_of

IsRepaired = Callable[[], bool]


def _never() -> bool:
    return False


def _remove_directory(directory: pathlib.Path) -> IsRepaired:
    shutil.rmtree(directory)
    return _never


def _empty_directory(directory: pathlib.Path) -> IsRepaired:
    for path in directory.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
    return _never


def _replace_directory(directory: pathlib.Path) -> IsRepaired:
    aside = directory.rename(directory.with_suffix(".aside"))
    shutil.copytree(aside, directory)
    shutil.rmtree(aside)
    return _never


def _remove_identity(directory: pathlib.Path) -> IsRepaired:
    (directory / META_PROPERTIES).unlink()
    return _never


def _remove_election_state(directory: pathlib.Path) -> IsRepaired:
    (directory / QUORUM_STATE).unlink()
    return (directory / QUORUM_STATE).exists


def _remove_segments(directory: pathlib.Path) -> IsRepaired:
    segments = _segments(directory)
    for path in segments:
        path.unlink()
    return lambda: _are_obsolete(segments)


def _replace_segments(directory: pathlib.Path) -> IsRepaired:
    segments = _segments(directory)
    for path in segments:
        shutil.copyfile(path, directory / "copy").rename(path)
    return lambda: _are_obsolete(segments)


def _segments(directory: pathlib.Path) -> list[pathlib.Path]:
    return sorted(path for path in directory.iterdir() if segment_base(path.name) is not None)


def _are_obsolete(segments: list[pathlib.Path]) -> bool:
    """Whether a later segment and a snapshot that reaches it have taken their place."""
    directory = segments[-1].parent
    later = [segment_base(path.name) for path in _segments(directory) if path > segments[-1]]
    snapshots = [found.offset for path in directory.iterdir() if (found := snapshot_id_of(path.name))]
    return bool(later) and max(snapshots, default=0) >= later[0]


LOSSES: Final[Mapping[str, Callable[[pathlib.Path], IsRepaired]]] = {
    "directory removed": _remove_directory,
    "directory emptied": _empty_directory,
    "directory replaced by a copy": _replace_directory,
    "meta.properties removed": _remove_identity,
    "quorum-state removed": _remove_election_state,
    "segments removed": _remove_segments,
    "segments replaced by copies": _replace_segments,
}
