"""Moves a voter from one directory to another in steps that survive a crash. `voter_swap` supplies the contents.

Safety rule: at most one of the two directories can start. Otherwise: voter C acknowledges x, which leader A commits.
C is started on its old directory, which lacks x, and elects B.

    1. both directories are locked
    2. the target is marked as unfinished, and filled      the source can still start, so a full disk costs nothing
    3. the source's meta.properties becomes invalid        no new process starts on it
    4. the source's quorum-state becomes invalid           the point of no return
    5. the source's .lock becomes a directory              not even root can lock it
    6. the target gets its meta.properties                 the commit

A node reads meta.properties long before it takes the lock, and quorum-state after. So until step 4, a process that
was starting may have used the source since a crash, and a repeated command copies it again. From step 4 on, the
command only commits the copy that it has made.

When root runs it, `hand-back` gives its files to the owner of the retired `quorum-state`, or else to the owner of the
`--into` directory.
"""

import contextlib
import os
import secrets
import shlex
import shutil
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import attrs

from quorate.disks.metadata_logs.kraft_log import PARTITION, read_identity
from quorate.disks.metadata_logs.set_aside import is_node_file, move_files
from quorate.metadata import ownership, system
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, make_directory_like, replace_file
from quorate.metadata.ownership import Owner
from quorate.metadata.path_checks import exists, is_dir
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import MetaProperties, is_kafka_directory, read_meta, read_swap_mark
from quorate.raft.log.layout import (
    LOCK,
    META_PROPERTIES,
    QUORUM_STATE,
    SETTING_ASIDE,
    STAGED_META,
    TEMPORARY_SUFFIX,
    occupants,
)
from quorate.raft.log.retired import RETIRED_FORMAT, TAKE_OVER, RetiredDirectory, Stage, SwapMark

_FILES: Final = RealFiles()
_COMMAND_LOCK: Final = ".swap-lock"
"""Excludes a second command, also while .lock is a directory."""
_OLD_LOG_PREFIX: Final = ".retired-"
_NO_VOTE: Final = b'"This directory is retired: see its meta.properties."\n'
"""The first line of a retired quorum-state, which Kafka prints as it fails. The last vote follows it."""


@attrs.frozen
class Swap:
    """The two directories of a take-over or hand-back."""

    command: str
    source: Path
    target: Path

    @property
    def _vote_file(self) -> Path:
        return (self.source / PARTITION if self.command == TAKE_OVER else self.source) / QUORUM_STATE

    def owner(self) -> Owner:
        """Returns the user who will run the controller on the target directory.

        The best evidence is the owner of a quorum-state file, because a running node rewrites that file. The owner of a
        directory is weaker evidence: many volumes belong to root, and are writable for a group or for everybody.
        """
        if self.command == TAKE_OVER:
            return Owner.of(self._vote_file)
        mark = read_swap_mark(self.target)
        folders = [self.target] if mark is not None and mark.stage is Stage.RETIRED else []
        votes = [folder / PARTITION / QUORUM_STATE for folder in (*self.old_logs(), *folders)]
        if retired_votes := [vote for vote in votes if os.path.exists(vote)]:
            return Owner.of(max(retired_votes, key=os.path.getmtime))
        existing = next(path for path in (self.target, *self.target.parents) if os.path.exists(path))
        stats = existing.stat()
        is_shared = stats.st_mode & (stat.S_IWGRP | stat.S_IWOTH) != 0
        is_prepared = stats.st_uid != 0 or (existing == self.target and not is_shared)
        return Owner.of(existing if is_prepared else self._vote_file)

    def keeping_owners(self) -> contextlib.AbstractContextManager[None]:
        """Returns a context in which the files and locks that root creates belong to each controller's user."""
        if not os.path.exists(self._vote_file):  # the swap is refused
            return ownership.owned_by({})
        return ownership.owned_by({self.source: Owner.of(self._vote_file), self.target: self.owner()})

    def owner_warnings(self, desired: Owner) -> list[str]:
        """Warns if the target's files belong to another user than its controller's, because root did not run the swap.

        `desired` is the result of `owner` before the swap. After a take-over, the suggested `chown` also covers the
        retired quorum-state file, from which a later hand-back determines the owner.
        """
        actual = Owner.of(self.target / META_PROPERTIES)
        if desired.uid in (actual.uid, 0):
            return []
        paths = [self.target, *[self._vote_file] * (self.command == TAKE_OVER)]
        chown = shlex.join(["chown", "-R", f"{desired.uid}:{desired.gid}", *map(str, paths)])
        return [
            f"the new files belong to user {actual.uid}. If the controller runs as user {desired.uid}, run: {chown}"
        ]

    def decided(self) -> SwapMark | None:
        """Returns the source's mark if an earlier run has passed the point of no return."""
        mark = read_swap_mark(self.source)
        if mark is None:
            return None
        if mark.stage is Stage.UNFINISHED or mark.command != self.command:
            raise RetiredDirectory(self.source, mark)
        return mark if mark.stage is Stage.RETIRED or self._has_no_vote() else None

    def _has_no_vote(self) -> bool:
        return self._vote_file.read_bytes().startswith(_NO_VOTE)

    def awaits_commit(self, mark: SwapMark) -> bool:
        """Tells whether the target has the uncommitted copy of this attempt."""
        target_mark = read_swap_mark(self.target)
        return target_mark is not None and (target_mark.stage, target_mark.id) == (Stage.UNFINISHED, mark.id)

    def has_partial_copy(self) -> bool:
        mark = read_swap_mark(self.target)
        return mark is not None and mark.stage is Stage.UNFINISHED

    def old_logs(self) -> list[Path]:
        """Returns the folders in the target that have the logs of earlier rounds."""
        return sorted(self.target.glob(f"{_OLD_LOG_PREFIX}*"))

    def check_target(self, meta: MetaProperties) -> None:
        """Accepts a missing or empty directory, and one that this voter has retired or left unfinished."""
        source, target = self.source.resolve(), self.target.resolve()
        is_same = exists(target) and target.samefile(source)
        if is_same and self.command == TAKE_OVER:
            raise self._unusable(
                "it is the source",
                "give --config the Quorate controller's file, with a metadata.log.dir of its own.\n"
                "`quorate quorum check-controller FILE --write-from KAFKA_FILE` writes one",
            )
        if is_same or PARTITION in target.parts:
            raise self._unusable(
                "it is the source" if is_same else f"{PARTITION} is reserved for Kafka's log"
            )
        mark = read_swap_mark(target)
        if mark is not None:  # reading its identity refuses a directory that is half set aside
            owner = read_meta(_FILES, target, RETIRED_FORMAT)
            self._check_owner(owner, meta)
            is_own_copy = (mark.stage, owner.directory_id) == (Stage.UNFINISHED, meta.directory_id)
            if mark.stage is not Stage.RETIRED and not is_own_copy:
                raise RetiredDirectory(self.target, mark)
            return
        names = os.listdir(target) if exists(target) else []
        if META_PROPERTIES in names or SETTING_ASIDE in names:
            if (occupant := readable_identity(target)) is not None:
                self._check_owner(occupant, meta)
            raise self._unusable(
                "it is formatted, and a log is never overwritten",
                f"check the path. If voter {meta.node_id} has run on it more recently than on {self.source}, keep "
                "using it.\nOtherwise disable the service that formats it, move its files away, and try again",
            )
        for name in occupants(names):
            if name != META_PROPERTIES + TEMPORARY_SUFFIX and not source.is_relative_to(target / name):
                raise self._unusable(f"it holds {name}")

    def _check_owner(self, owner: MetaProperties, meta: MetaProperties) -> None:
        if (owner.cluster_id, owner.node_id) != (meta.cluster_id, meta.node_id):
            raise self._unusable(f"it belongs to node {owner.node_id} of cluster {owner.cluster_id}")

    def _unusable(
        self, why: str, remedy: str = "name a new or empty directory, or this voter's retired one"
    ) -> Refused:
        what = f"This directory cannot be the target of the {self.command}."
        return Refused(what, where=str(self.target), why=why, remedy=remedy)

    def move(self, meta: MetaProperties, end_offset: int, write: Callable[[], bytes]) -> None:
        """Runs all steps on a locked source. `write` fills the target, and returns its meta.properties."""
        owner = self.owner()
        if not exists(self.target):
            make_directory_like(self.source, self.target, owner)
        attempt = f"{end_offset}-{secrets.token_hex(4)}"
        mark = SwapMark(Stage.RETIRING, self.command, attempt, str(self.target))
        with locked(self.target):
            self.check_target(meta)
            self._keep_old_log()
            _mark(self.target, meta, attrs.evolve(mark, stage=Stage.UNFINISHED, peer=str(self.source)))
            _block_lock(self.target)
            self._give_existing_files(owner)
            self._remove_copy()
            try:
                replace_file(_FILES, self.target / STAGED_META, write())
            except Exception:
                with contextlib.suppress(OSError):
                    self._remove_copy()  # the source may need the space
                raise
            if not self.awaits_commit(mark):  # Kafka's format takes no lock
                raise self._unusable("it was formatted during the copy")
            _mark(self.source, meta, mark)
            self.commit(meta, mark)

    def commit(self, meta: MetaProperties, mark: SwapMark) -> None:
        """Runs steps 4 to 6, which may be repeated. Both directories are locked."""
        if not self._has_no_vote():
            replace_file(_FILES, self._vote_file, _NO_VOTE + self._vote_file.read_bytes())
        _FILES.sync_directory(self._vote_file.parent)
        _block_lock(self.source)
        _mark(self.source, meta, attrs.evolve(mark, stage=Stage.RETIRED))
        if is_dir(self.target / LOCK):
            (self.target / LOCK).rmdir()
        _FILES.sync_directory(self.target)
        _FILES.rename(self.target / STAGED_META, self.target / META_PROPERTIES)
        _FILES.sync_directory(self.target)

    def _give_existing_files(self, owner: Owner) -> None:
        """Gives the target's existing files to `owner`, and the directory too, unless that user can write to it."""
        ownership.give(self.target / META_PROPERTIES, owner)  # its replacement inherits that
        ownership.give(self.target / _COMMAND_LOCK, owner)
        stats = self.target.stat()
        shared = stat.S_IWOTH | (stat.S_IWGRP if stats.st_gid == owner.gid else 0)
        if stats.st_uid != owner.uid and not stats.st_mode & shared:
            ownership.give(self.target.resolve(), owner)

    def _keep_old_log(self) -> None:
        """Moves the files of a retired target into a folder inside it, since it may be a mount point."""
        mark = read_swap_mark(self.target)
        if mark is not None and mark.stage is Stage.RETIRED:
            folder = self.target / f"{_OLD_LOG_PREFIX}{mark.id}"
            _FILES.make_directory(folder)
            _FILES.sync_directory(self.target)
            replace_file(_FILES, folder / META_PROPERTIES, (self.target / META_PROPERTIES).read_bytes())
            move_files(_FILES, self._target_files(), self.target, folder)

    def _remove_copy(self) -> None:
        for name in self._target_files():
            path = self.target / name
            if is_dir(path):
                shutil.rmtree(path)
            else:
                path.unlink()

    def _target_files(self) -> list[str]:
        return [name for name in _FILES.names(self.target) if is_node_file(name) and name != META_PROPERTIES]


def readable_identity(directory: Path) -> MetaProperties | None:
    try:
        return read_identity(directory) if is_kafka_directory(directory) else read_meta(_FILES, directory)
    except StorageRefused, Refused:
        return None


def _mark(directory: Path, meta: MetaProperties, mark: SwapMark) -> None:
    content = attrs.evolve(meta, format=RETIRED_FORMAT).encode() + mark.encode()
    replace_file(_FILES, directory / META_PROPERTIES, content)


def _block_lock(directory: Path) -> None:
    if not is_dir(directory / LOCK):
        (directory / LOCK).unlink(missing_ok=True)
        _FILES.make_directory(directory / LOCK)


@contextlib.contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Keeps Kafka, Quorate and a second command out of a directory."""
    with contextlib.ExitStack() as stack:
        for path in (directory / LOCK, directory / _COMMAND_LOCK):
            if is_dir(path):
                continue
            fd = ownership.open_file(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC)
            stack.callback(os.close, fd)
            # A stopping Kafka node deletes its lock file.
            if not (system.try_descriptor_lock(fd) and system.is_file_at(fd, path)):
                holder = system.lock_holder(fd)
                raise Refused(
                    "A process is using this directory.",
                    where=str(directory),
                    why=f"its lock is held by {f'process {holder}' if holder else 'another process'}",
                    remedy="stop the controller, disable its service, and repeat this command",
                )
        yield
