"""`quorate partitions recover` after an unclean return of a leader, on the controller's real handlers."""

from types import SimpleNamespace

import pytest

from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.commands.partitions import recover
from quorate.admin.errors import Refused
from quorate.admin.recovery import former_isr_election
from quorate.admin.recovery.completion import unfinished_steps
from quorate.metadata.errors import ErrorCode
from quorate.metadata.records import BrokerRegistrationChangeRecord, UnregisterBrokerRecord
from tests.admin.commands.documented_json import check_documented
from tests.admin.replicas.rig import LaggingCluster


@pytest.fixture
def cluster(site, monkeypatch):
    """Broker 1 has lost the end of its log. Broker 3 has the longest one, but was not in the ISR."""
    site.cluster.add_topic("t", [1, 3, 2], isr=(1, 2))
    site.recover_running()
    controller = site.start()
    controller.hear(1, 2, 3)
    controller.hear(2, 3, seconds=20)
    controller.start_broker(1)
    site.cluster.image = controller.image

    async def committed_image(session):
        session.catch_up()
        return session.state.image

    monkeypatch.setattr(former_isr_election, "committed_image", committed_image)
    return LaggingCluster(site.cluster, site.root, logs={1: (137, 0), 2: (216, 0), 3: (300, 0)})


async def run(cluster, **options):
    options = {"allows_uncertain": False, "dry_run": False, "yes": True} | options
    await recover.recover_partitions(cluster, cluster, **options)
    return cluster.state.partition("t").leader


def test_the_check_asks_for_a_comparison(cluster):
    view = QuorumView(cluster_id="c", leader_id=3000, leader_epoch=1, high_watermark=1, replicas=())

    assert "t-0 offline" in " ".join(unfinished_steps(view, cluster.state.image, None))


@pytest.mark.parametrize("has_lost_replica", [False, True])
async def test_the_longest_log_of_the_former_isr_leads(cluster, autojump_clock, has_lost_replica):
    if has_lost_replica:
        cluster.state.replay(
            [UnregisterBrokerRecord(broker_id=3, broker_epoch=cluster.state.broker(3).epoch)]
        )

    assert await run(cluster, dry_run=True) == -1
    assert await run(cluster) == 2
    assert cluster.state.partition("t").replicas == ((2, 1, 3) if has_lost_replica else (1, 3, 2))
    check_documented("partitions recover", *cluster.shown)
    assert await run(cluster, yes=False) == 2, "nothing is left to confirm"


async def test_a_former_member_that_is_down_blocks_the_election(cluster, autojump_clock):
    epoch = cluster.state.broker(2).epoch
    cluster.state.replay([BrokerRegistrationChangeRecord(broker_id=2, broker_epoch=epoch, fenced=True)])

    with pytest.raises(Refused, match="broker 2 is offline"):
        await run(cluster)
    assert cluster.state.partition("t").leader == -1
    assert await run(cluster, allows_uncertain=True) == 1


async def test_only_the_confirmed_comparison_is_acted_on(cluster, autojump_clock, monkeypatch):
    monkeypatch.setattr(recover, "confirm", lambda *_: cluster.logs.update({2: (5, 0)}))

    with pytest.raises(Refused, match="have changed"):
        await run(cluster, yes=False)
    assert cluster.state.partition("t").leader == -1
    assert await run(cluster, yes=False) == 1


@pytest.mark.parametrize(("allowing_port", "chosen_port"), [(1, 1), (2, 2), (None, 1)])
async def test_a_listener_that_denies_the_topic_is_only_a_fallback(cluster, allowing_port, chosen_port):
    async def call_each(nodes, request_for):
        cluster.logs[1] = (137, 0) if nodes[1].port == allowing_port else ErrorCode.topic_authorization_failed
        return await cluster.call_each(nodes, request_for)

    listeners = [SimpleNamespace(host="broker", port=port) for port in (1, 2, 3)]
    broker = SimpleNamespace(id=1, fenced=False, listeners=listeners)
    image = SimpleNamespace(cluster=SimpleNamespace(brokers={1: broker}))
    session = SimpleNamespace(call_each=call_each)

    chosen = await former_isr_election._usable_listeners(session, image, {("t", 0): (1,)})

    assert chosen[1].port == chosen_port
