"""`quorate.ensemble.child.member`: a program's own member."""

import random

import pytest

from quorate.ensemble.child import MemberError, member
from quorate.local.ensemble import plan_members, write_members
from quorate.network.ports import HeldPorts
from tests.testing.kazoo_client import client_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_the_member_serves_in_the_block_and_shuts_down_after_it(tmp_path):
    config = tmp_path / "zoo.cfg"
    config.write_text(f"dataDir={tmp_path}/data\nclientPortAddress=127.0.0.1\nclientPort=0\n")
    with member(config, log=tmp_path / "log") as own, client_of(own.address) as (client, _):
        client.create("/a", b"kept")
    assert own.process.returncode == 0

    with member(config, log=tmp_path / "log") as own:
        with client_of(own.address) as (client, _):
            assert client.get("/a")[0] == b"kept"
        own.process.stdin.close()  # as when the program dies
        assert own.process.wait(60) == 0


def test_a_bad_configuration_is_raised_with_its_reason(tmp_path):
    (tmp_path / "zoo.cfg").write_text("clientPort=0\n")
    with pytest.raises(MemberError, match="dataDir"), member(tmp_path / "zoo.cfg", log=tmp_path / "log"):
        pass


def test_a_member_without_its_peers_times_out(tmp_path):
    with HeldPorts() as ports:
        members = plan_members(tmp_path, 3, ports, random.Random())
        write_members(members)
        with pytest.raises(MemberError, match="does not serve"), member(members[0].config, timeout=0.2):
            pass
