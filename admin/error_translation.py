"""Translates every exception that may end an operation to a `CommandError`: one table.

The errors of other packages already say what, where, why and what to do; here they get their kind. An
unexpected exception is reported as a bug.
"""

import errno
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from quorate.admin.errors import (
    CommandError,
    Fault,
    Interrupted,
    Refused,
    TimedOut,
    belongs_to_ensemble,
)


def as_command_error(error: BaseException) -> CommandError:
    """The error as a `CommandError`. Of a group, the first member that is not a consequence of another one."""
    if isinstance(error, BaseExceptionGroup):
        return as_command_error(first_cause(error))
    for kind in type(error).__mro__:  # the most specific class first
        translation = TRANSLATIONS.get(_name(kind))
        if translation is not None:
            return translation(error)
    return _bug(error)


def _bug(error: BaseException) -> CommandError:
    return Fault(
        "Internal error; this is a bug in quorate.",
        why=f"{type(error).__name__}: {error}",
        remedy="run the command again with --debug and report its output",
    )


def _name(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"


def first_cause(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Returns the exception that stands for a group. A Ctrl-C takes precedence over the errors that it caused."""
    interrupted = group.subgroup(KeyboardInterrupt)
    cause: BaseException = group if interrupted is None else interrupted
    while isinstance(cause, BaseExceptionGroup):
        cause = cause.exceptions[0]
    return cause


def _system(error: OSError) -> CommandError:
    """An operating system error of a file, a socket or a process."""
    where = " -> ".join(str(name) for name in (error.filename, error.filename2) if name is not None)
    return Refused(
        "Operating system error.",
        where=where or None,
        why=error.strerror or str(error),
        remedy=_ERRNO_REMEDIES.get(
            error.errno or 0, "run the command again with --debug to see the stack trace"
        ),
    )


def _runtime(error: RuntimeError) -> CommandError:
    """Python has no class of its own for a lack of threads."""
    if "can't start new thread" not in str(error):
        return _bug(error)
    return Refused(
        "No thread can be started.",
        why="this user or container has reached its limit of processes, or of memory",
        remedy=_MORE_PROCESSES,
    )


def _encoding(error: UnicodeEncodeError) -> CommandError:
    if error.encoding == "utf-8" or sys.getfilesystemencoding() == "utf-8":
        return _bug(error)
    return Refused(
        "The locale's encoding lacks a character of a name or a text.",
        why=str(error),
        remedy="use a UTF-8 locale, or set PYTHONUTF8=1",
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


def _protocol(error: Any) -> CommandError:
    return Refused(
        "The server violated the Kafka protocol.",
        why=str(error),
        remedy="check that the address and port belong to a controller or broker",
    )


def _rejected(error: Any) -> CommandError:
    from quorate.metadata.errors import ErrorCode

    too_old = error.code is ErrorCode.unsupported_version
    return Refused(
        f"{error.code.name.upper()}: {error.message}",
        remedy="if no node supports this, upgrade the cluster; `quorate features describe` shows its levels"
        if too_old
        else None,
    )


def _no_response(error: Any) -> CommandError:
    return TimedOut(
        f"{error.what}.",
        where=", ".join(str(address) for address in error.reasons) or None,
        why="\n".join(dict.fromkeys(error.reasons.values())) or None,
        remedy="check that these nodes are running, or name others with --bootstrap",
    )


def _leader_silent(error: Any) -> CommandError:
    timed_out = _no_response(error)
    return TimedOut(
        f"{timed_out.what}\nUse that listener's client settings (--command-config), or read a node's files "
        "(--directory).",
        where=timed_out.where,
        why=timed_out.why,
        remedy=timed_out.remedy,
    )


def _log_refused(remedy: str) -> Callable[[Any], CommandError]:
    """The library says what has happened. What to do depends on the command line, which it does not know."""
    return lambda error: Refused(error.what, where=error.where, why=error.why, remedy=remedy)


def _failure(error: Any) -> CommandError:
    """The error of one node; its text already says what to do."""
    return (Refused if error.failure.kind.node_responded else TimedOut)(error.failure.text)


def _storage(error: Any) -> CommandError:
    return Refused(error.what, where=str(error.where), why=error.why, remedy=error.remedy)


_CREDENTIALS: Final = (
    "the file of --zookeeper-config (`quorate migrate`) or --command-config (`quorate zookeeper`)"
)


def _zookeeper(error: Any) -> CommandError:
    """ZooKeeper's errors are only codes."""
    from quorate.metadata.zookeeper.znodes import ErrorCode, ReadFailed

    if error.outcome_unknown and isinstance(error, ReadFailed):
        return TimedOut(
            f"The connection to ZooKeeper was lost ({error.code.name}).",
            where=error.path or None,
            why="a read got no response",
            remedy="check that the servers run, and try again",
        )
    if error.outcome_unknown:
        return TimedOut(
            f"The connection to ZooKeeper was lost ({error.code.name}).",
            where=error.path or None,
            why="the write may have succeeded",
            remedy="check the znodes before you retry",
        )
    remedies = {
        ErrorCode.NO_NODE: "list the znodes with `quorate zookeeper ls`; a chroot must exist",
        ErrorCode.NO_AUTH: f"set credentials (quorate.zookeeper.digest or .sasl) in {_CREDENTIALS}",
        ErrorCode.INVALID_ACL: "zookeeper.set.acl requires authentication (quorate.zookeeper.digest or .sasl)",
        ErrorCode.QUOTA_EXCEEDED: "see the leader's log: its disk may be below quorate.free.space.floor.bytes, or the "
        "tree at quorate.tree.max.bytes. On Apache's server, check the path's quota",
        ErrorCode.AUTH_FAILED: f"check the credentials in {_CREDENTIALS}",
    }
    return Refused(
        f"ZooKeeper rejected the request: {error.code.name}.",
        where=error.path or None,
        remedy=remedies.get(
            error.code, "look up this code in the documentation of ZooKeeper's KeeperException"
        ),
    )


def _unreadable(error: Any) -> CommandError:
    return Refused(
        "The metadata log cannot be read.",
        why=str(error),
        remedy="if a later release of Kafka or Quorate wrote it, use a later release of Quorate; "
        "otherwise read another node's copy",
    )


def _with_own_text(error: Any) -> CommandError:
    return Refused(str(error))


TRANSLATIONS: Final[Mapping[str, Callable[[Any], CommandError]]] = {
    _name(CommandError): lambda error: error,
    _name(KeyboardInterrupt): lambda _: Interrupted(""),
    _name(OSError): _system,
    _name(RuntimeError): _runtime,
    _name(UnicodeEncodeError): _encoding,
    _name(MemoryError): lambda _: Refused("The process is out of memory.", remedy=_MORE_MEMORY),
    "quorate.broker.main.CannotJoin": _with_own_text,
    "quorate.zookeeper_mode.registration.CannotRegister": _with_own_text,
    "quorate.library.cluster.live_log.LeaderSilent": _leader_silent,
    "quorate.library.cluster.refusals.LeaderUnlisted": _log_refused(
        "Kafka reports it since release 3.9; with older releases, read a node's files with --directory"
    ),
    "quorate.library.cluster.refusals.LogDiverges": _log_refused("read it again from the beginning"),
    "quorate.library.cluster.refusals.NoQuorum": _log_refused(
        "see `quorate brokers list`. For the quorum of a migration, name one of its controllers with --bootstrap"
    ),
    "quorate.library.cluster.refusals.NotAuthorized": _log_refused(
        "read a node's files with --directory, or have an administrator run\n"
        "quorate acls add --allow-principal User:NAME --cluster --operation Describe --operation ClusterAction"
    ),
    "quorate.metadata.server.startup.CannotListen": _with_own_text,
    "quorate.metadata.errors.InvariantViolated": _with_own_text,
    "quorate.metadata.errors.RemoteProtocolError": _protocol,
    "quorate.metadata.errors.RequestRejected": _rejected,
    "quorate.metadata.network.cluster_client.NeedsBroker": lambda error: Refused(
        "This command needs a broker.",
        why=error.message,
        remedy="name a broker with --bootstrap. Without one, `quorate image tree` shows the same metadata",
    ),
    "quorate.metadata.image.replay.ReplayError": _unreadable,
    "quorate.metadata.records.batch.CorruptBatch": _unreadable,
    "quorate.metadata.records.codec.MalformedRecord": _unreadable,
    "quorate.metadata.network.cluster_client.NoResponse": _no_response,
    "quorate.metadata.network.failures.CallFailed": _failure,
    "quorate.metadata.network.failures.ConnectFailed": _failure,
    "quorate.metadata.raft.core.log_interface.StorageFailed": _with_own_text,
    "quorate.metadata.raft.log.errors.MemberDirectory": lambda error: belongs_to_ensemble(
        "This directory", error.where
    ),
    "quorate.metadata.raft.log.errors.StorageRefused": _storage,
    "quorate.metadata.network.security.tls.TlsConfigError": _with_own_text,
    "quorate.metadata.server.config.settings.InvalidSettings": _with_own_text,
    "quorate.metadata.zookeeper.client.session.CannotConnect": lambda error: TimedOut(
        error.what, why=error.why, remedy=error.remedy
    ),
    "quorate.metadata.zookeeper.tree_dump.DumpUnreadable": lambda error: Refused(
        "The file is not a ZooKeeper dump.", why=str(error)
    ),
    "quorate.metadata.zookeeper.znodes.ZooKeeperError": _zookeeper,
}
"""By the exception's name, so that its package need not be imported."""
