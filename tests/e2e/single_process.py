"""One controller as a process whose streams and limits a test chooses."""

import contextlib
import random
import subprocess

import pytest
import trio

from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.local.readiness import poll_readiness
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.e2e.conftest import WITHIN_S
from tests.rigs.waiting import until


@pytest.fixture
def single(tmp_path):
    """The files of one controller, and the port of its metrics."""
    with HeldPorts() as ports:
        port = ports.reserve(random.Random())
        settings = {"quorate.metrics.listener": f"{LOOPBACK}:{port}", "quorate.log.format": "json"}
        wanted = ClusterSpec(controllers=1, brokers=0, controller_settings=settings)
        yield lay_out(tmp_path / "cluster", ports, random.Random(), wanted), port


@contextlib.contextmanager
def process_of(words, **streams):
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


async def wait_while_running(condition, process):
    """Waits for the condition, and fails at once if the process ends."""

    def holds():
        if condition():
            return True
        assert process.poll() is None, "the process has ended"
        return False

    await until(holds, within_s=WITHIN_S, every_s=0.01)


async def serves(files, process):
    with trio.fail_after(WITHIN_S):
        while (await poll_readiness(files.controllers, (), files.client_security())).missing is not None:
            assert process.poll() is None
            await trio.sleep(0.02)
