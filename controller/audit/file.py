"""Opens the audit log's file, reopens it after a rotation, and exports the count of dropped lines (shell). A `LogSink`
writes the file, so a slow disk delays no request.
"""

import contextlib
import os
import pathlib
import threading
from collections.abc import Iterator
from typing import Final

import structlog
import trio

from quorate.controller.audit.lines import dropped_line
from quorate.controller.audit.trail import AuditTrail
from quorate.controller.config import ControllerConfig
from quorate.metadata.clock import wall_ms
from quorate.metadata.explained import ErrorKind
from quorate.metadata.path_checks import exists
from quorate.raft.log.errors import StorageRefused
from quorate.server.log_sink import LogSink
from quorate.server.metrics.families import Sample, counter
from quorate.server.service_manager import probe_directory

DROPPED: Final = counter(
    "controller_audit_lines_dropped",
    "Lines that are missing in the audit log, mostly because its file was full or too slow. 0 without an audit log.",
)

_ROTATION_CHECK_S: Final = 1.0
_log = structlog.get_logger("controller")


class AuditFile:
    """An open audit log. `trail` writes to it."""

    def __init__(self, path: pathlib.Path, node_id: int) -> None:
        """Opens the file.

        Raises:
            StorageRefused: it cannot be written.
        """
        with _explaining_failure(path):
            self._descriptor = _open(path)
        self._path = path
        self._is_closed = False
        self._descriptor_lock = threading.Lock()
        """The lock that keeps a late rotation from replacing a descriptor whose number another file has taken."""
        self._sink = LogSink(self._descriptor)
        self._sink.notice = lambda count: dropped_line(count, wall_ms())
        self.trail: Final = AuditTrail(node_id, self._sink.write, wall_ms)

    @property
    def dropped(self) -> int:
        return self.trail.dropped + self._sink.dropped

    async def follow_rotation(self) -> None:
        """Continues in a new file whenever the old one was renamed or removed, until it is cancelled."""
        has_warned = False
        while True:
            await trio.sleep(_ROTATION_CHECK_S)
            try:
                await trio.to_thread.run_sync(self._reopen_if_rotated, abandon_on_cancel=True)
            except OSError as error:
                if not has_warned:
                    _log.warning(
                        "the audit log stays in its old file", path=str(self._path), why=error.strerror
                    )
                has_warned = True
            else:
                has_warned = False

    def _reopen_if_rotated(self) -> None:
        """Reopens the path if the file was rotated. Runs in a thread, because a stalled file system blocks these
        calls.
        """
        with contextlib.suppress(FileNotFoundError):
            if os.path.samestat(self._path.stat(), os.fstat(self._descriptor)):
                return
        new_descriptor = _open(self._path)
        with self._descriptor_lock:
            if not self._is_closed:
                # The sink's thread may be writing. This replaces the file behind its descriptor in one step.
                os.dup2(new_descriptor, self._descriptor, inheritable=False)
        os.close(new_descriptor)

    def close(self) -> None:
        self.trail.flush()
        self._sink.close()
        with self._descriptor_lock:
            self._is_closed = True
            os.close(self._descriptor)


class AuditLog:
    """A controller's audit log. It does nothing if no file is configured."""

    def __init__(self, config: ControllerConfig) -> None:
        """Opens the configured file, with the errors of `AuditFile`."""
        path = config.audit_log_file
        self._file = None if path is None else AuditFile(path, config.node_id)
        self.trail: Final = None if self._file is None else self._file.trail

    async def run(self) -> None:
        """Writes the backlog and follows rotations, until it is cancelled."""
        if self._file is None:
            await trio.sleep_forever()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._file.trail.run)
            nursery.start_soon(self._file.follow_rotation)

    def samples(self) -> Iterator[Sample]:
        yield DROPPED.of(0 if self._file is None else self._file.dropped)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()


def check_audit_path(path: pathlib.Path | None) -> None:
    """Raises StorageRefused if the audit log could not be opened.

    It creates no file, because the path may be in a metadata directory that must stay empty until it is formatted.
    """
    if path is None:
        return
    with _explaining_failure(path):
        if not exists(path):
            probe_directory(pathlib.Path(os.path.realpath(path)).parent)
        elif not (path.is_fifo() and os.access(path, os.W_OK)):  # closing a pipe would end its reader's input
            os.close(_open(path))


@contextlib.contextmanager
def _explaining_failure(path: pathlib.Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        refusal = StorageRefused(
            "The audit log cannot be opened.",
            where=path,
            why=error.strerror or str(error),
            remedy="create its directory and let this user write there, or change quorate.audit.log.file",
        )
        if os.path.exists(path) and path.is_socket():  # such as /dev/stdout under systemd
            refusal.kind = ErrorKind.SETTINGS
        raise refusal from error


def _open(path: pathlib.Path) -> int:
    """Opens without blocking, which a named pipe without a reader would do for ever."""
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NONBLOCK, 0o600)
