"""With skipACL=yes, a member skips the checks of its clients' reads, and a leader those of all writes."""

from kazoo.protocol import serialization as kazoo
from kazoo.security import CREATOR_ALL_ACL, make_digest_acl

from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.zookeeper.znodes import ErrorCode, EventType
from tests.ensemble.cluster import members
from tests.rigs.zookeeper_requests import add_watch, create, delete, set_data

SKIP = {"skipACL": "yes"}
PRIVATE = [make_digest_acl("owner", "secret", all=True)]
READS = (
    kazoo.GetData("/a", None),
    kazoo.Exists("/a", None),
    kazoo.GetChildren("/a", None),
    kazoo.GetACL("/a"),
)


def test_the_start_warns_of_it(tmp_path):
    (tmp_path / "zoo.cfg").write_text(f"dataDir={tmp_path}\nclientPort=2181\nskipACL=yes\n")
    _config, (warning,) = read_zoo_cfg(tmp_path / "zoo.cfg")

    assert "every client" in warning.why


async def test_the_leaders_setting_counts_for_writes_and_the_members_for_reads(tmp_path):
    async with members(tmp_path) as ensemble:
        lines = ensemble.lines([1], observers=[2])
        ensemble.start(1, {**lines, **SKIP})
        await ensemble.start_all(lines, 2)
        client = await ensemble.client(2)

        await client.do(create("/a", acl=PRIVATE), set_data("/a"), create("/a/b"), delete("/a/b"))
        assert [(await client.call(read)).error for read in READS] == [ErrorCode.NO_AUTH] * len(READS)
        assert (await client.call(create("/b", acl=CREATOR_ALL_ACL))).error == ErrorCode.INVALID_ACL


async def test_a_member_that_skips_cannot_make_the_leader_skip(tmp_path):
    async with members(tmp_path) as ensemble:
        lines = ensemble.lines([1], observers=[2])
        ensemble.start(1, lines)
        await ensemble.start_all({**lines, **SKIP}, 2)
        client = await ensemble.client(2)

        await client.do(add_watch("/a", 0), create("/a", acl=PRIVATE), *READS)
        assert await client.synced_events() == [(EventType.CREATED, "/a")]
        assert (await client.call(set_data("/a"))).error == ErrorCode.NO_AUTH
