"""Each fallback of `metadata/system.py` keeps the promise of the call that it replaces."""

import contextlib
import errno
import fcntl
import os
import pathlib
import platform
import random
import re
import resource
import select
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading

import pytest
import trustme

from quorate.metadata import system
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.raft.log.reserve import Reserve
from tests import PACKAGES, ROOT

F_FULLFSYNC = 51
MIB = 2**20
NOT_PORTABLE = re.compile(
    r"""\bos\.(fsync|fdatasync|posix_f\w+|memfd_create|p(read|write)v|pipe2|eventfd|pidfd_\w+|sched_\w+|splice
        |copy_file_range|\w+xattr|getrandom|O_(DIRECT|TMPFILE|PATH|NOATIME)|uname)\b
    |\bselect\.(e?poll|kqueue)|\bsignal\.(SIGRT|SIGPWR|sig(timed)?waitinfo|sigtimedwait)|\btime\.CLOCK_
    |\bsocket\.(TCP_(?!NODELAY)|SO_(PEERCRED|REUSEPORT|BINDTODEVICE)|SOCK_(CLOEXEC|NONBLOCK|SEQPACKET)|MSG_(MORE|NOSIGNAL))
    |\b(import|from)\ (fcntl|ctypes)\b|\bresource\.(setrlimit|prlimit|getrusage)|\bsys\.platform\b
    |["']/(proc|sys|dev/shm)\b""",
    re.VERBOSE,
)


def failing(number):
    def call(*_):
        raise OSError(number, os.strerror(number))

    return call


@pytest.fixture
def macos(monkeypatch):
    monkeypatch.setattr(sys, "platform", "darwin")


@pytest.fixture
def file(tmp_path):
    with contextlib.closing(RealFiles().open(tmp_path / "file", "new")) as opened:
        yield opened


@pytest.mark.slow
def test_no_other_module_has_a_call_that_differs_between_systems():
    found = {
        str(path.relative_to(ROOT)): match[0]
        for package in PACKAGES
        for path in (ROOT / package).rglob("*.py")
        if (match := NOT_PORTABLE.search(path.read_text()))
    }

    assert found.pop("metadata/system.py")
    assert found == {}


@pytest.fixture
def flushes(macos, monkeypatch):
    calls = []
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", lambda _, command: calls.append(command))
    monkeypatch.setattr(os, "fsync", lambda _: calls.append("fsync"))
    return calls


def test_every_flush_on_macos_is_a_full_fsync(file, flushes, tmp_path):
    file.fdatasync()
    file.fsync()
    RealFiles().sync_directory(tmp_path)

    assert flushes == [F_FULLFSYNC] * 3


@pytest.mark.parametrize("number", [errno.ENOTSUP, errno.EINVAL, errno.ENOTTY])
def test_a_file_system_without_full_fsync_gets_fsync(file, flushes, monkeypatch, number):
    monkeypatch.setattr(fcntl, "fcntl", failing(number))
    file.fdatasync()

    assert flushes == ["fsync"]


@pytest.mark.parametrize("number", [errno.EIO, errno.ENOSPC])
def test_a_failed_full_fsync_is_not_retried(file, flushes, monkeypatch, number):
    monkeypatch.setattr(fcntl, "fcntl", failing(number))
    with pytest.raises(OSError, match=os.strerror(number)):
        file.fdatasync()

    assert flushes == []


def test_a_flush_without_fdatasync_is_an_fsync(file, monkeypatch):
    calls = []
    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.setattr(os, "fsync", calls.append)
    file.fdatasync()

    assert len(calls) == 1


def test_buffers_are_written_at_their_position_without_pwritev(file, monkeypatch):
    monkeypatch.delattr(os, "pwritev", raising=False)

    assert file.pwritev([b"ab", memoryview(b"cd")], 2) == 4
    assert file.pread(10, 0) == b"\0\0abcd"


@pytest.fixture(params=["missing", errno.EOPNOTSUPP, errno.EINVAL])
def no_fallocate(request, monkeypatch):
    monkeypatch.delattr(os, "posix_fallocate", raising=False)
    if request.param != "missing":
        monkeypatch.setattr(os, "posix_fallocate", failing(request.param), raising=False)


@pytest.mark.parametrize(("position", "size"), [(0, 2), (0, MIB + 1), (2, 9), (4, MIB), (100, 1)])
def test_allocating_keeps_the_content_and_adds_zeros(file, no_fallocate, position, size):
    file.pwritev([b"kept"], 0)
    file.fallocate(position, size)

    assert file.pread(2 * MIB, 0) == b"kept".ljust(position + size, b"\0")


def test_the_reserve_occupies_disk_space_without_fallocate(no_fallocate, tmp_path):
    assert Reserve(RealFiles(), tmp_path, MIB).ensure()

    [reserve] = tmp_path.iterdir()
    assert reserve.stat().st_blocks * 512 >= MIB


def test_the_reserve_is_not_held_if_its_zeros_do_not_fit(no_fallocate, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "pwrite", failing(errno.ENOSPC))

    assert not Reserve(RealFiles(), tmp_path, MIB).ensure()


def test_allocating_does_not_overwrite_a_concurrent_append(file, no_fallocate, monkeypatch):
    """The flush thread allocates ahead while the event loop appends."""
    appender, pwrite = threading.Thread(target=file.pwritev, args=([b"record"], 0)), os.pwrite

    def append_before_the_zeros(*arguments):
        if appender.ident is None:
            appender.start()
            appender.join(0.05)  # it ends only if nothing makes it wait
        return pwrite(*arguments)

    monkeypatch.setattr(os, "pwrite", append_before_the_zeros)
    file.fallocate(0, MIB)
    appender.join()

    assert file.pread(7, 0) == b"record\0"


def test_a_lock_on_macos_is_taken_and_excludes_a_second_user(file, macos, tmp_path, monkeypatch):
    monkeypatch.setattr(fcntl, "lockf", failing(errno.EAGAIN))  # there it conflicts with our own flock
    with contextlib.closing(RealFiles().open(tmp_path / "file", "write")) as second:
        assert file.try_lock()
        assert not second.try_lock()
        assert not second.try_lock(shared=True)
        file.close()
        assert second.try_lock()


def test_the_holder_of_a_lock_is_found(tmp_path):
    hold = "import fcntl, sys; f = open(sys.argv[1], 'w'); fcntl.lockf(f, fcntl.LOCK_EX); print(flush=True); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (tmp_path / "lock").open("w") as lock:
        with subprocess.Popen([sys.executable, "-c", hold, lock.name], **pipes) as holder:
            holder.stdout.readline()
            found = system.lock_holder(lock.fileno())
            holder.communicate(b"\n")

        assert (found, system.lock_holder(lock.fileno())) == (holder.pid, None)


@pytest.fixture(params=["no memfd_create", "memfd_create forbidden", "no /proc", "full"])
def temporary(request, monkeypatch, tmp_path):
    """The directory for temporary files, on a system that has no file in memory."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    if request.param == "no /proc":
        monkeypatch.setattr(system, "_OWN_DESCRIPTORS", str(tmp_path / "missing"))
    elif request.param == "full":
        monkeypatch.setattr(system, "_memory_descriptor", lambda: os.open("/dev/full", os.O_WRONLY))
    elif request.param == "no memfd_create":
        monkeypatch.delattr(os, "memfd_create", raising=False)
        monkeypatch.setattr(system, "_SHARED_MEMORY", str(tmp_path / "missing"))
    else:
        monkeypatch.setattr(os, "memfd_create", failing(errno.EPERM), raising=False)
    return tmp_path


@pytest.mark.parametrize("read", [None, 0, 10, -1], ids=["unopened", "unread", "in part", "whole"])
def test_a_memory_file_is_on_no_disk_and_leaves_nothing_behind(temporary, read):
    content, threads = random.Random(1).randbytes(MIB), set(threading.enumerate())
    with system.memory_file(content) as path:
        assert pathlib.Path(path).is_fifo()
        assert pathlib.Path(path).parent.stat().st_mode & 0o077 == 0
        if read is not None:
            with open(path, "rb") as reader:
                assert reader.read(read) == (content if read < 0 else content[:read])

    assert list(temporary.iterdir()) == []
    assert set(threading.enumerate()) <= threads


def test_a_python_without_memfd_create_has_a_memory_file_that_can_be_read_twice(monkeypatch):
    monkeypatch.delattr(os, "memfd_create", raising=False)
    with system.memory_file(b"key") as path:
        assert os.stat(path).st_nlink == 0
        assert [pathlib.Path(path).read_bytes() for _ in range(2)] == [b"key", b"key"]


def test_openssl_reads_a_key_and_its_certificate_from_memory_files(temporary):
    pem = trustme.CA().issue_cert("localhost").private_key_and_cert_chain_pem.bytes()
    with system.memory_file(pem) as chain, system.memory_file(pem) as key:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(chain, key)

        assert not os.path.exists(key), "a second reader would wait forever"


def test_a_node_on_macos_listens_on_a_reserved_port_without_sharing_it(macos):
    with HeldPorts() as ports, HeldPorts() as others, HeldPorts() as later, socket.socket() as node:
        port = ports.reserve(random.Random(6))
        assert others.reserve(random.Random(6)) != port
        later.hold(port, "controller-1")
        node.bind((LOOPBACK, port))
        node.listen()
        with pytest.raises(Refused, match="The port of controller-1 is in use"):
            others.hold(port, "controller-1")


@pytest.mark.parametrize(
    ("soft", "hard", "kernel", "raised_to"),
    [
        (1024, 4096, 2**30, 4096),
        (256, resource.RLIM_INFINITY, 2**30, MIB),
        (256, resource.RLIM_INFINITY, 10_240, 8192),
        (256, resource.RLIM_INFINITY, 256, 256),
        (2 * MIB, resource.RLIM_INFINITY, 2**30, 2 * MIB),
    ],
)
def test_the_limit_of_open_files_rises_as_far_as_the_kernel_allows(
    monkeypatch, soft, hard, kernel, raised_to
):
    limits = [soft, hard]

    def set_limits(_, wanted):
        if wanted[0] > kernel:
            raise ValueError("current limit exceeds maximum limit")
        limits[:] = wanted

    monkeypatch.setattr(resource, "getrlimit", lambda _: tuple(limits))
    monkeypatch.setattr(resource, "setrlimit", set_limits)
    system.raise_open_files_limit(MIB)

    assert limits == [raised_to, hard]


def test_a_signal_has_a_name_without_real_time_signals(monkeypatch):
    monkeypatch.delattr(signal, "SIGRTMIN", raising=False)

    assert [system.signal_name(number) for number in (15, 40)] == ["SIGTERM", "signal 40"]


def test_a_python_without_epoll_has_no_poller(monkeypatch):
    monkeypatch.delattr(select, "epoll", raising=False)

    assert not system.has_epoll()


_FREE_BETWEEN_LIVE_BUFFERS = """
from quorate.metadata import system
buffers = [b"x" * 50_000 for _ in range(1_000)][9::10]
for _ in range(2):
    print(open("/proc/self/statm").read().split()[1])
    system.release_free_memory()
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc has malloc_trim")
def test_free_memory_between_live_buffers_is_released() -> None:
    output = subprocess.check_output([sys.executable, "-c", _FREE_BETWEEN_LIVE_BUFFERS])

    before, after = (int(pages) * resource.getpagesize() for pages in output.split())
    assert before - after > 30_000_000
