"""The cluster rig notices what goes wrong in it, and leaves no process behind."""

import os
import signal

import pytest
import trio

from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_a_failed_command_and_an_exited_node_fail_the_test(tmp_path):
    with Cluster(tmp_path, Layout(controller_kind=Kind.QUORATE, controllers=1)) as cluster:
        trio.run(cluster.start)
        (controller,) = cluster.voters

        with pytest.raises(AssertionError, match=r"exit code 2"):
            trio.run(cluster.quorate, "storage", "unknown")
        assert "$ quorate storage unknown" in (tmp_path / "commands.log").read_text()

        os.kill(controller.pid, signal.SIGKILL)
        with pytest.raises(AssertionError, match="quorate-1 has exited"):
            trio.run(cluster.until, lambda: False, "nothing")
        trio.run(controller.start)

    assert not controller.running
