"""Starts `quorate zookeeper lock` so that nothing depends on how the tests were started."""

import contextlib
import os
import signal
import subprocess
import threading

from quorate.local.cluster import QUORATE
from tests.rigs.commands import environment
from tests.testing.kazoo_client import WITHIN_S

DEFAULT_SIGNALS = ["env", "--default-signal"]
"""nohup and a shell's `&` leave signals ignored."""


def words(server, path, *rest):
    return ["zookeeper", "lock", path, "--zookeeper", server.hosts, *rest]


@contextlib.contextmanager
def started(command, **options):
    """A process with pipes, in a session of its own. Its group is killed after the block, or when it takes too long."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    options = {**pipes, "text": True, "env": environment(), "start_new_session": True, **options}
    with subprocess.Popen(command, **options) as process:

        def kill():
            if process.returncode is None:
                process.kill()
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

        watchdog = threading.Timer(WITHIN_S, kill)
        watchdog.start()
        try:
            yield process
        finally:
            watchdog.cancel()
            kill()


def locking(server, path, script, *options, before=()):
    """The end of its stdout shows that every process of the command is gone."""
    return started([*before, *QUORATE, *words(server, path, *options, "--", "sh", "-c", script)])


def until_queued(client, path, count):
    client.ensure_path(path)
    while True:
        changed = threading.Event()
        if len(client.get_children(path, lambda _, changed=changed: changed.set())) == count:
            return
        assert changed.wait(WITHIN_S)


def has_no_writer(pipe):
    """At this moment. It discards what is unread."""
    os.set_blocking(pipe.fileno(), False)
    try:
        while os.read(pipe.fileno(), 4096):
            pass
    except BlockingIOError:
        return False
    return True
