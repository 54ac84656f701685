"""Converts any exception to an `ExplainedError`, which tells the user what failed, why and what to do. Operating
system errors get a remedy, and unknown exceptions are reported as bugs.
"""

import errno
from typing import Final

from quorate.metadata.command_errors import (
    Fault,
    Interrupted,
    Refused,
)
from quorate.metadata.explained import ExplainedError


def as_explained(error: BaseException) -> ExplainedError:
    """Returns the error as an `ExplainedError`. An exception group is represented by its first cause."""
    match error:
        case BaseExceptionGroup():
            return as_explained(first_cause(error))
        case ExplainedError():
            return error
        case KeyboardInterrupt():
            return Interrupted()
        case OSError():
            return _explain_os_error(error)
        case RuntimeError():
            return _explain_runtime_error(error)
        case MemoryError():
            return Refused("The process is out of memory.", remedy=_MORE_MEMORY)
        case _:
            return _bug(error)


def _bug(error: BaseException) -> ExplainedError:
    return Fault(
        "Internal error; this is a bug in quorate.",
        why=f"{type(error).__name__}: {error}",
        remedy="run the command again with --debug and report its output",
    )


def first_cause(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Returns the exception that stands for a group. A Ctrl-C takes precedence over the errors that it caused."""
    interrupted = group.subgroup(KeyboardInterrupt)
    cause: BaseException = group if interrupted is None else interrupted
    while isinstance(cause, BaseExceptionGroup):
        cause = cause.exceptions[0]
    return cause


def _explain_os_error(error: OSError) -> ExplainedError:
    """Explains an operating system error from a file, a socket or a process."""
    where = " -> ".join(str(name) for name in (error.filename, error.filename2) if name is not None)
    return Refused(
        "Operating system error.",
        where=where or None,
        why=error.strerror or str(error),
        remedy=_ERRNO_REMEDIES.get(
            error.errno or 0, "run the command again with --debug to see the stack trace"
        ),
    )


def _explain_runtime_error(error: RuntimeError) -> ExplainedError:
    """Explains a failure to start a thread, for which Python has no exception class. Any other `RuntimeError` is a
    bug.
    """
    if "can't start new thread" not in str(error):
        return _bug(error)
    return Refused(
        "No thread can be started.",
        why="this user or container has reached its limit of processes, or of memory",
        remedy=_MORE_PROCESSES,
    )


_MORE_PROCESSES: Final = (
    "raise the limit of processes (ulimit -u, systemd's TasksMax, a container's pids limit)"
)
_MORE_MEMORY: Final = "free memory, or raise its limit (ulimit -v, systemd's MemoryMax, a container's limit)"
_ERRNO_REMEDIES: Final = {
    errno.ENOMEM: _MORE_MEMORY,
    errno.EAGAIN: f"try again; if no process could be started, {_MORE_PROCESSES}",
    errno.ENFILE: "raise the system's limit of open files (sysctl fs.file-max)",
    errno.EDQUOT: "free space, or raise this user's disk quota",
    errno.EFBIG: "raise the limit of a file's size (ulimit -f), or use another file system",
    errno.EROFS: "choose a path on a writable file system",
    errno.EACCES: "grant this user permission, or run as a user who has it",
    errno.ENOENT: "check the path",
    errno.EADDRINUSE: "stop the other program on that port, or choose another port",
    errno.ENOSPC: "free space on that disk",
    errno.EMFILE: "raise the open file limit (ulimit -n)",
    errno.ENOTDIR: "the path must be a directory",
    errno.EISDIR: "the path must be a file",
}


def belongs_to_ensemble(subject: str, where: object) -> Refused:
    """Returns the error for a command that needs Kafka metadata, but was given a ZooKeeper member's directory or
    port.
    """
    from quorate.raft.log.errors import MemberDirectory  # most commands need nothing of Raft

    return Refused.like(MemberDirectory(str(where), subject))
