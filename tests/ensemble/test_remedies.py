"""A member's operator is not given the advice for controllers."""

import re

import attrs
import structlog.testing

from quorate.raft.core.safeguards.remedies import FOR_MEMBERS
from tests.ensemble.cluster import members
from tests.rigs.commands import quorate
from tests.rigs.waiting import until

_FOR_CONTROLLERS = re.compile(r"format|controller|metadata\.log\.dir|listeners")


def test_no_remedy_for_members_names_a_command_or_key_of_controllers():
    assert list(filter(_FOR_CONTROLLERS.search, attrs.astuple(FOR_MEMBERS))) == []


async def test_a_member_that_finds_another_peer_at_an_address_names_the_server_line(tmp_path):
    async with members(tmp_path) as ensemble:
        lines = ensemble.lines((1, 2), observers=(3,))
        await ensemble.start_all(lines, 1, 2, 3)
        await ensemble.kill(2, 3)
        with structlog.testing.capture_logs() as logs:
            ensemble.start(3, lines | {"quorate.quorum.listen.address": ensemble.address(2)})
            await until(lambda: ", not node 2" in str(logs), every_s=0.02)

    assert "is this server line" in str(logs)


def test_storage_info_does_not_suggest_formatting_an_empty_member(tmp_path):
    (tmp_path / "myid").write_text("1\n")

    ran = quorate("storage", "info", str(tmp_path))

    assert ran.code == 1
    assert "quorate zookeeper start" in ran.err
    assert "storage format" not in ran.err
