"""The manual's rolling restart on a ZooKeeper ensemble."""

import pytest

from quorate.local.cluster import QUORATE
from tests.e2e.maintenance.runbook import quorum_ports, run_ensemble_loop
from tests.rigs.commands import quorate
from tests.rigs.zookeeper_servers import ensemble

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_the_loop_restarts_every_member_with_the_settings_for_an_ensemble(tmp_path):
    with ensemble(tmp_path) as members:
        bootstrap = quorum_ports(tmp_path / "member-1/zoo.cfg")
        refused = quorate("quorum", "move-leader", 1, "--wait", "--bootstrap", bootstrap).checked(1)
        assert "set `trial=`" in refused.err

        def restart(member_id):
            members[member_id - 1].stop()
            members[member_id - 1].start()

        run_ensemble_loop(tmp_path, QUORATE, bootstrap, restart)
