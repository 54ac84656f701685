"""Tells systemd whether a node has started, and whether a restart could help if it has not (shell).

A node has started once its configuration, its ports and its paths are accepted. That does not need a majority:
`systemctl start` would otherwise block on the first host of every cluster.
"""

import errno
import os
import socket
import tempfile
from pathlib import Path
from typing import Final

import attrs
import structlog

from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.files import failing_storage
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.errors import ForeignDirectory, IdentityMismatch, NotFormatted, StorageRefused
from quorate.server.config.settings import EXIT_CODE_VARIABLE

_SEND_TIMEOUT_S: Final = 5.0
_BAD_PATH: Final = frozenset(
    {
        errno.EACCES,
        errno.EPERM,
        errno.EROFS,
        errno.ENOENT,
        errno.ENOTDIR,
        errno.EISDIR,
        errno.EEXIST,
        errno.ELOOP,
        errno.ENAMETOOLONG,
    }
)
"""The errors that come from a path or its permissions, and not from a full or failing disk."""
_log = structlog.get_logger("process")


@attrs.define
class _Process:
    notify_socket: str = ""
    has_started: bool = False


_PROCESS: Final = _Process()


def enable_notification() -> None:
    """Declares that the node is this process's service. A node that is embedded in another program must not notify."""
    _PROCESS.notify_socket = os.environ.pop("NOTIFY_SOCKET", "")


def check_writable(directory: Path, *, if_exists: bool = False) -> None:
    """Raises StorageFailed unless the node may create files in the directory, or may create the directory.

    `if_exists` is for a caller that goes on to create or reject a missing directory at once.
    """
    if if_exists and not os.path.isdir(directory):
        return
    with failing_storage("Writing to the directory", directory):
        probe_directory(
            next((path for path in (directory, *directory.parents) if os.path.lexists(path)), directory)
        )


def probe_directory(directory: Path) -> None:
    """Raises OSError if no file may be created in the directory. A full disk passes, because a node can start on it."""
    try:
        tempfile.TemporaryFile(dir=directory, prefix=".").close()
    except OSError as error:
        if error.errno in _BAD_PATH:
            raise


def notify_started() -> None:
    """Sends READY=1 once, as sd_notify(3) does. A node calls this at the latest before it waits for other nodes."""
    address, _PROCESS.notify_socket = _PROCESS.notify_socket, ""
    if not address:
        return
    _PROCESS.has_started = True
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.settimeout(_SEND_TIMEOUT_S)
            sender.sendto(b"READY=1", "\0" + address[1:] if address.startswith("@") else address)
    except OSError as error:
        _log.warning("cannot notify the service manager", socket=address, why=str(error))


def configuration_exit_code(failure: ExplainedError) -> int | None:
    """Returns the exit code that the unit has asked for, if a bad configuration or command line has stopped the start.

    The usual code is 1, as after a crash, so systemd could not tell the two apart. A busy port or a locked directory
    does not count, because it may be free at the next attempt.
    """
    is_wrong_directory = isinstance(failure, NotFormatted | ForeignDirectory | IdentityMismatch)
    is_wrong_input = failure.kind in (ErrorKind.SETTINGS, ErrorKind.USAGE)
    if _PROCESS.has_started or not (is_wrong_input or is_wrong_directory or _is_bad_path(failure)):
        return None
    return {str(code): code for code in range(1, 256)}.get(os.environ.get(EXIT_CODE_VARIABLE, ""))


def _is_bad_path(failure: ExplainedError) -> bool:
    cause = failure.__cause__ or failure.__context__
    is_storage = isinstance(failure, StorageFailed | StorageRefused)
    return is_storage and isinstance(cause, OSError) and cause.errno in _BAD_PATH
