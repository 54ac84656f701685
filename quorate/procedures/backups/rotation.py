"""Rotates scheduled backups in a folder: names them, removes old ones, and writes metrics about the newest.

Safety rule: a backup is removed only after a verified one has been stored that supersedes it. Otherwise a cluster that
has lost its data, and runs on empty, would push out the very backups that are needed to restore it.

Clusters may share a folder, a name and even a cluster id. So a run counts and removes only the backups of its own
history. Where a history id is missing, only offsets, epochs and sizes can show that a backup belongs to another one.
"""

import contextlib
import datetime
import pathlib
import re
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.disks.metadata_logs.backup_file import BackupHeader, History, check_is_new, read_backup_header
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.files import RealFiles, replace_file
from quorate.metadata.path_checks import is_dir, is_file

_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")
_TIME: Final = r"\d{8}T\d{6}\.\d{3}Z"
_FILES: Final = RealFiles()
LAST_SUCCESS_METRIC: Final = "quorate_backup_last_success_timestamp_seconds"
CONFIRMED_METRIC: Final = "quorate_backup_leader_confirmed"
DAMAGED_METRIC: Final = "quorate_backup_directory_damaged"
_READABLE_BY_ALL: Final = 0o644


@attrs.frozen(kw_only=True)
class Rotated:
    """The old backups that a rotation removed or kept."""

    removed: tuple[pathlib.Path, ...]
    spared: tuple[pathlib.Path, ...]
    """The backups that were due for removal but that the new backup does not supersede, and unreadable files."""
    of_other_histories: tuple[pathlib.Path, ...]


@attrs.frozen(kw_only=True)
class OldBackups:
    """The files that a rotation finds besides the backups that `--keep` covers, each newest first."""

    due: Mapping[pathlib.Path, BackupHeader]
    """The backups that may be removed if the new one supersedes them."""
    of_other_histories: tuple[pathlib.Path, ...]
    unreadable: tuple[pathlib.Path, ...]


def supersedes(new: BackupHeader, old: BackupHeader) -> bool:
    """Whether the new backup continues the history of the old one, and is at least as reliable."""
    if new.history.differs_from(old.history):
        return False
    if old.leader_confirmed and not new.leader_confirmed:
        return False
    return new.snapshot_id.offset >= old.snapshot_id.offset and new.snapshot_id.epoch >= old.snapshot_id.epoch


def _has_shrunk(new: pathlib.Path, old: pathlib.Path) -> bool:
    """Returns whether the new backup is less than half the size of the old one.

    Without history ids, nothing else detects reformatted controllers: they keep the cluster id, and even an idle log
    grows. With them, it still keeps the last backups from before a mass deletion.
    """
    return 2 * new.stat().st_size < old.stat().st_size


class Rotation:
    """One scheduled backup run. It touches only regular files with names that an earlier run could have chosen."""

    def __init__(self, folder: pathlib.Path, name: str, now_ms: int) -> None:
        if not _NAME.fullmatch(name):
            raise WrongUsage(
                f"{name!r} cannot be the name of backups.",
                remedy="use up to 100 letters, digits, dots, dashes and underscores; begin with a letter or a digit",
            )
        if not is_dir(folder):
            raise Refused(
                "There is no such folder.",
                where=str(folder),
                why="it is never created, because a missing mount would leave the backups on the local disk",
                remedy="create or mount it",
            )
        self._folder = folder
        self._name = name
        self._now_s, milliseconds = divmod(now_ms, 1000)
        now = datetime.datetime.fromtimestamp(self._now_s, datetime.UTC)
        self.path: Final = folder / f"{name}-{now:%Y%m%dT%H%M%S}.{milliseconds:03}Z.backup"

    @contextlib.contextmanager
    def storing(self) -> Iterator[pathlib.Path]:
        """Yields a temporary path for the block to write and verify, and then renames the file to its final name."""
        check_is_new(self.path)
        unverified = self.path.with_suffix(".part")
        self._remove_unfinished()
        try:
            yield unverified
            _FILES.rename(unverified, self.path)
            _FILES.sync_directory(self._folder)
        finally:
            self._remove_unfinished()

    def old_backups(self, history: History, keep: int) -> OldBackups:
        """Classifies the earlier files. Only the readable backups that may be of this history count toward `keep`."""
        own: list[tuple[pathlib.Path, BackupHeader]] = []
        others, unreadable = [], []
        for path in self._files(r"\.backup"):
            if path == self.path:
                continue
            try:
                header = read_backup_header(path)
            except FileNotFoundError:
                continue  # a concurrent run has removed it
            except Refused, OSError:
                unreadable.append(path)
                continue
            if history.differs_from(header.history):
                others.append(path)
            else:
                own.append((path, header))
        return OldBackups(
            due=dict(own[keep - 1 :]), of_other_histories=tuple(others), unreadable=tuple(unreadable)
        )

    def remove_old(self, new: BackupHeader, keep: int) -> Rotated:
        """Keeps the new backup and the `keep - 1` of its history before it."""
        old = self.old_backups(new.history, keep)
        removed, spared = [], [*old.unreadable]
        for path, header in old.due.items():
            try:
                is_removable = supersedes(new, header) and not _has_shrunk(self.path, path)
            except OSError:
                is_removable = False
            if is_removable:
                path.unlink(missing_ok=True)
                removed.append(path)
            else:
                spared.append(path)
        return Rotated(
            removed=tuple(removed),
            spared=tuple(sorted(spared, reverse=True)),
            of_other_histories=old.of_other_histories,
        )

    def write_metrics(self, new: BackupHeader, *, is_directory_damaged: bool | None = None) -> None:
        """Writes NAME.prom for the textfile collector of the node exporter, which runs as another user."""
        gauges = [
            (LAST_SUCCESS_METRIC, "When the last verified backup began.", self._now_s),
            (CONFIRMED_METRIC, "1 if a majority confirmed its leader.", 1 if new.leader_confirmed else 0),
        ]
        if is_directory_damaged is not None:
            gauges.append(
                (DAMAGED_METRIC, "1 if the node's directory fails log verify.", int(is_directory_damaged))
            )
        text = "".join(
            f'# HELP {gauge} {meaning}\n# TYPE {gauge} gauge\n{gauge}{{backup="{self._name}"}} {value}\n'
            for gauge, meaning, value in gauges
        )
        path = self._folder / f"{self._name}.prom"
        replace_file(_FILES, path, text.encode())
        with contextlib.suppress(PermissionError):  # some network file systems have fixed modes
            path.chmod(_READABLE_BY_ALL)

    def _remove_unfinished(self) -> None:
        for path in self._files(r"\.part(\.tmp)?"):
            path.unlink(missing_ok=True)

    def _files(self, suffix_pattern: str) -> list[pathlib.Path]:
        """Lists the matching files up to this run's time, newest first.

        Later files are skipped, because they come from a concurrent run or a wrong clock.
        """
        pattern = re.compile(f"({re.escape(self._name)}-{_TIME}){suffix_pattern}")
        matches = []
        for path in self._folder.iterdir():
            name_match = pattern.fullmatch(path.name)
            if name_match and name_match[1] <= self.path.stem and is_file(path) and not path.is_symlink():
                matches.append(path)
        return sorted(matches, reverse=True)
