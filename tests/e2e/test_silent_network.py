"""Every kind of node and client recovers by itself from dropped packets.

TCP gives a forgotten connection up only after a quarter of an hour, so whoever keeps using one exceeds these timeouts.
"""

import contextlib
import pathlib
from typing import Final

import pytest
import trio

import quorate
from tests.e2e.conftest import needs
from tests.e2e.mixed.writes import Writes
from tests.rigs import jvms, zookeeper_servers
from tests.rigs.cluster import JOINING, Cluster, Layout
from tests.rigs.firewall import Firewall
from tests.rigs.namespaces import in_own_namespace
from tests.rigs.nodes import Kind
from tests.rigs.waiting import wait_until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

WITHIN_S: Final = 120.0


def cluster_of(directory: pathlib.Path, kind: Kind = Kind.QUORATE, **layout) -> Cluster:
    cluster = Cluster(directory, Layout(controller_kind=kind, fetch_timeout_ms=None, **layout))
    cluster.within_s = WITHIN_S
    return cluster


@pytest.fixture
def kafka_archives() -> None:
    needs("java")
    needs("mvn")
    jvms.release(Layout().version)


@in_own_namespace
async def test_controllers_recover_from_forgotten_connections_an_outage_and_a_silent_leader(tmp_path):
    firewall = Firewall()
    async with cluster_of(tmp_path) as cluster:
        await cluster.start()
        writes = Writes(cluster)

        assert firewall.forget()
        await writes.settle()

        leader = await cluster.leader()
        logged = len(leader.lines())
        with firewall.dropping():
            await cluster.until(lambda: "resigned" in "".join(leader.lines()[logged:]).lower(), "it resigns")
        await writes.settle()

        leader = await cluster.leader()
        firewall.forget()  # the election must not depend on the idle connections between the followers
        with firewall.silencing(leader.pid):
            await leader.crash()
            await writes.settle()
        await leader.start()
        await writes.settle()


@in_own_namespace
async def test_a_broker_replicates_and_forwards_after_its_connections_were_forgotten(tmp_path):
    async with cluster_of(tmp_path, controllers=1, lightweight_ids=(101,)) as cluster:
        await cluster.start()
        writes, broker = Writes(cluster), cluster.nodes[101]
        await cluster.until(lambda: writes.write_at(broker), "the broker forwards")

        assert Firewall().forget(pid=broker.pid)

        await cluster.until(lambda: writes.write_at(broker), "the broker forwards again")
        await writes.settle(broker)


@in_own_namespace
async def test_a_standby_follows_kafka_after_its_connections_were_forgotten(tmp_path, kafka_archives):
    async with cluster_of(tmp_path, Kind.KAFKA, controllers=1) as cluster:
        await cluster.start()
        writes, standby = Writes(cluster), cluster.new_node(Kind.QUORATE, cluster.new_place(4))
        await cluster.launch(standby, JOINING)
        await writes.settle(standby)

        assert Firewall().forget(pid=standby.pid)

        await writes.settle(standby)


@in_own_namespace
async def test_a_feed_continues_after_its_connection_was_forgotten(tmp_path):
    async with cluster_of(tmp_path, controllers=1) as cluster:
        await cluster.start()
        async with quorate.Feed(cluster.bootstrap_controllers, timeout=WITHIN_S) as feed:
            await anext(feed)

            assert Firewall().forget()
            await Writes(cluster).write()

            with trio.fail_after(WITHIN_S):
                while not (await anext(feed)).acls:
                    pass


@pytest.mark.full
@in_own_namespace
def test_an_ensemble_grants_locks_after_forgotten_connections_and_with_a_silent_leader(tmp_path):
    firewall = Firewall()
    with (
        zookeeper_servers.ensemble(tmp_path) as members,
        quorate.Coordinator(",".join(member.address for member in members)) as coordinator,
    ):

        def take_lock() -> bool:
            with contextlib.suppress(quorate.LockLost), coordinator.lock("/lock", timeout=WITHIN_S):
                return True
            return False

        wait_until(take_lock)
        assert firewall.forget()
        wait_until(take_lock)

        leader = wait_until(lambda: [member for member in members if member.mode() == "leader"])[0]
        firewall.forget()
        with firewall.silencing(leader.pid):
            leader.kill()
            wait_until(take_lock)
        leader.start()
        leader.wait_until_serving()
