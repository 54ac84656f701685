"""The client on real servers of ZooKeeper 3.4 and 3.5, which have no multi-reads."""

import pytest

from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.tree_loading import read_dump
from quorate.zookeeper.znodes import Create
from tests.e2e.java.artifacts import OLD_ZOOKEEPERS
from tests.rigs.zookeeper_servers import real_zookeeper

pytestmark = pytest.mark.slow

TREE = {"/null": None, "/empty": b"", **{f"/empty/{index}": b"%d" % index for index in range(520)}}


@pytest.fixture(scope="module", params=OLD_ZOOKEEPERS)
def port(request, tmp_path_factory):
    with real_zookeeper(tmp_path_factory.mktemp("zookeeper"), release=request.param) as port:
        yield port


async def test_a_tree_is_read_without_losing_the_connection(port):
    async with connected(ConnectSettings(hosts=f"127.0.0.1:{port}/kafka")) as zookeeper:
        await zookeeper.ensure_chroot()
        await zookeeper.multi([Create(path, data) for path, data in TREE.items()])

    for chroot, digest in (("", None), ("/kafka", "me:secret")):
        async with connected(ConnectSettings(hosts=f"127.0.0.1:{port}{chroot}", digest=digest)) as zookeeper:
            states = []
            zookeeper.on_state(states.append)
            root = "" if chroot else "/kafka"

            found = (await read_dump(zookeeper)).tree

            assert {path: found[root + path].data for path in TREE} == TREE
            assert await zookeeper.get_many(["/missing"]) == [None]
            assert states == []
