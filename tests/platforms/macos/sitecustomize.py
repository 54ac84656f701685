"""With this folder in PYTHONPATH, Python on Linux has only the calls that it has on macOS. Event loops keep epoll."""

import errno
import fcntl
import os
import resource
import select
import selectors
import signal
import sys
import sysconfig
import types
import urllib.request  # noqa: F401 - on macOS it imports an extension that is missing here
import uuid  # noqa: F401

import trio

HIDDEN = {
    os: (
        "fdatasync",
        "posix_fallocate",
        "posix_fadvise",
        "memfd_create",
        "MFD_",
        "pwritev",
        "pipe2",
    ),
    select: ("epoll", "EPOLL"),
    fcntl: ("F_SETLEASE", "F_GETLEASE", "F_OFD_", "F_SETPIPE_SZ"),
    signal: ("SIGRT", "SIGPWR", "pidfd_"),
}
F_FULLFSYNC = 51
OPEN_FILES, MAX_OPEN_FILES = 256, 10_240


def refuse_proc(path):
    if isinstance(path, str | bytes | os.PathLike) and (os.fsdecode(path) + "/").startswith("/proc/"):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        refuse_proc(arguments[0])
    elif event == "resource.setrlimit" and arguments[1][0] > MAX_OPEN_FILES:
        raise ValueError("current limit exceeds maximum limit")


def stat(path, *, real=os.stat, **options):
    refuse_proc(path)
    return real(path, **options)


def control(fd, command, *arguments, real=fcntl.fcntl):
    return os.fsync(fd) if command == F_FULLFSYNC else real(fd, command, *arguments)


sysconfig.get_config_vars()
trio._core._io_epoll.select = selectors.select = types.SimpleNamespace(**vars(select))
for module, prefixes in HIDDEN.items():
    for name in [name for name in vars(module) if name.startswith(prefixes)]:
        delattr(module, name)
os.stat, fcntl.fcntl, fcntl.F_FULLFSYNC = stat, control, F_FULLFSYNC
resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
sys.addaudithook(audit)
sys.platform = "darwin"
