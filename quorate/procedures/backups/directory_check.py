"""Runs the checks of `log verify` on a node's directory for a scheduled backup.

A node reads its old files only at a start, or for a replica that lags. Without this check, damage could accumulate on
all voters unnoticed.
"""

import pathlib

import attrs

from quorate.disks.metadata_logs.offline_log import DirectoryKeptChanging
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.metadata.explained import ExplainedError
from quorate.metadata.files import RealFiles
from quorate.metadata.records.codec import MalformedRecord
from quorate.raft.log.layout import occupants


@attrs.frozen(kw_only=True)
class DirectoryCheck:
    """The outcome of the checks. `has_failed` is None if they could not be made."""

    has_failed: bool | None
    warnings: tuple[str, ...] = ()


def check_directory(directory: pathlib.Path | None) -> DirectoryCheck:
    """Verifies the directory, unless this host has no node's files there. No outcome prevents a backup."""
    if directory is None or _has_no_files(directory):
        return DirectoryCheck(has_failed=None)
    try:
        verify_directory(directory)
    except (DirectoryKeptChanging, MalformedRecord) as error:
        return DirectoryCheck(has_failed=None, warnings=(f"{directory} was not verified: {error}",))
    except (ExplainedError, OSError) as error:
        what = error.what if isinstance(error, ExplainedError) else str(error)
        warning = f"{directory} fails the checks of `quorate log verify`, which shows the details: {what}"
        return DirectoryCheck(has_failed=True, warnings=(warning,))
    return DirectoryCheck(has_failed=False)


def _has_no_files(directory: pathlib.Path) -> bool:
    try:
        return not occupants(RealFiles().names(directory))
    except OSError as error:
        return isinstance(error, FileNotFoundError)
