"""The manual's rolling restart on a ZooKeeper ensemble."""

import re
import shlex
import subprocess

import pytest

from quorate.local.cluster import QUORATE
from tests import ROOT
from tests.e2e.maintenance.runbook import printed_blocks
from tests.rigs.commands import environment, quorate
from tests.rigs.zookeeper_servers import ensemble

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_the_loop_restarts_every_member_with_the_settings_for_an_ensemble(tmp_path):
    (advice,) = re.findall(
        r"^For a ZooKeeper ensemble.*", (ROOT / "docs/operations.md").read_text(), re.MULTILINE
    )
    settings, loop = printed_blocks()
    with ensemble(tmp_path) as members:
        zoo_cfg = (tmp_path / "member-1/zoo.cfg").read_text()
        bootstrap = ",".join(re.findall(r"^server\.\d=(.*):\d+$", zoo_cfg, re.MULTILINE))
        refused = quorate("quorum", "move-leader", 1, "--wait", "--bootstrap", bootstrap).checked(1)
        assert "set `trial=`" in refused.err

        script = f"""{settings}
            export QUORATE_BOOTSTRAP={bootstrap}
            {"; ".join(re.findall(r"`(\w+=.*?)`", advice))}
            exec 3>&1 >loop.log 2>&1
            restart() {{ echo "$2" >&3; read -r; }}
            quorate() {{ {shlex.join(QUORATE)} "$@" --timeout 120 </dev/null; }}
            {loop}"""
        restarted = []
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen(["bash", "-c", script], cwd=tmp_path, env=environment(), **pipes) as shell:
            for line in shell.stdout:
                restarted.append(int(line))
                members[int(line) - 1].stop()
                members[int(line) - 1].start()
                print(file=shell.stdin, flush=True)

    log = (tmp_path / "loop.log").read_text()
    assert (shell.returncode, restarted) == (0, [1, 2, 3]), log
    assert log.endswith("healthy\n")
