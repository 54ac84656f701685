"""A broker's host with replicas, a broker that runs on it, and steps that are killed at a chosen write."""

import contextlib
import itertools
import os
import subprocess
import sys

import pytest

from quorate.metadata import system
from tests.procedures.offline_migration.hosts import FIRST, HEX, Host, batch, id_of

HOLD_LOCK = (
    "import fcntl, sys; f = open(sys.argv[1], 'a'); fcntl.lockf(f, fcntl.LOCK_EX); print(flush=True); input()"
)
WRITES = ("open", "pwrite", "pwritev", "fchown", "fchmod", "link", "replace", "rename", "unlink", "rmdir")


def populated(root, **more):
    host = Host.make(root, **more)
    host.replica("orders-0")
    host.replica("orders-1", topic_id=id_of("orders"))
    host.replica("orders-2", {FIRST: batch(0), "partition.metadata": bytes(43)}, at=1)
    host.replica("doomed-0", at=1)
    host.replica(f"gone-0.{HEX}-delete")
    return host


@pytest.fixture
def host(tmp_path):
    return populated(tmp_path / "host")


@pytest.fixture
def manifest(host):
    return host.manifest(strays=["doomed-0"])


@contextlib.contextmanager
def running_broker(directory):
    command = [sys.executable, "-S", "-c", HOLD_LOCK, directory / ".lock"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()
        try:
            yield process.pid
        finally:
            process.communicate(b"\n")


class Killed(BaseException):
    pass


def is_killed_at(point, step):
    """From this write on, every call that could write fails: no handler cleans up, as after SIGKILL."""
    count = itertools.count()

    def guarded(name, call):
        def guard(*arguments, **named):
            if (name != "open" or arguments[1] & os.O_CREAT) and next(count) >= point:
                raise Killed
            return call(*arguments, **named)

        return guard

    with pytest.MonkeyPatch.context() as patch:
        for name in WRITES:
            patch.setattr(os, name, guarded(name, getattr(os, name)))
        try:
            step()
        except Killed:
            return True
    return False


@pytest.fixture
def no_flushes(monkeypatch):
    """A kill does not lose the page cache."""
    monkeypatch.setattr(system, "fsync", lambda fd: None)
    monkeypatch.setattr(system, "sync_file_system", lambda fd: True)
