"""`quorate partitions recover` after an unclean return of a leader, on the controller's real handlers."""

from types import SimpleNamespace

import attrs
import pytest

from quorate.admin.client.quorum_health import QuorumView
from quorate.cli.commands.partitions import longest_log, recover
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import BROKER_KINDS
from quorate.metadata.records import BrokerRegistrationChangeRecord, UnregisterBrokerRecord
from quorate.procedures.recovery import former_isr_election
from quorate.procedures.recovery.completion import unfinished_steps
from quorate.procedures.replicas.requests import reassign
from tests.cli.commands.documented_json import check_documented
from tests.procedures.replicas.partition_logs import PartitionLog
from tests.procedures.replicas.rig import LaggingCluster

DENIED = ErrorCode.topic_authorization_failed


@pytest.fixture
def cluster(site, monkeypatch):
    """Broker 1 has lost the end of its log. Broker 3 has caught up with broker 2, but was not in the ISR."""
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
    return LaggingCluster(site.cluster, site.root, logs={1: (137, 0), 2: (216, 0), 3: (216, 0)})


async def run(cluster, **options):
    options = {"allows_uncertain": False, "dry_run": False, "yes": True} | options
    await recover.recover_partitions(cluster, **options)
    return cluster.state.partition("t").leader


def fence(cluster, broker):
    epoch = cluster.state.broker(broker).epoch
    cluster.state.replay([BrokerRegistrationChangeRecord(broker_id=broker, broker_epoch=epoch, fenced=True)])


def test_the_check_asks_for_a_comparison(cluster):
    view = QuorumView(cluster_id="c", leader_id=3000, leader_epoch=1, high_watermark=1, replicas=())

    assert "t-0 offline" in " ".join(unfinished_steps(view, cluster.state.image, None))


@pytest.mark.parametrize("has_lost_replica", [False, True])
async def test_a_former_member_wins_a_tie(cluster, autojump_clock, has_lost_replica):
    if has_lost_replica:
        cluster.state.replay(
            [UnregisterBrokerRecord(broker_id=3, broker_epoch=cluster.state.broker(3).epoch)]
        )

    assert await run(cluster, dry_run=True) == -1
    assert await run(cluster) == 2
    assert cluster.state.partition("t").replicas == ((2, 1, 3) if has_lost_replica else (1, 3, 2))
    check_documented("partitions recover", *cluster.shown)
    assert await run(cluster, yes=False) == 2, "nothing is left to confirm"


async def test_the_longest_log_leads_on_a_marked_broker(cluster, autojump_clock):
    for kind in BROKER_KINDS:
        cluster.state.mark(kind, 2)
    assert await run(cluster) == 2


async def test_a_former_member_that_is_down_blocks_the_election(cluster, autojump_clock):
    fence(cluster, 2)
    del cluster.logs[2]

    with pytest.raises(Refused, match="broker 2 is offline"):
        await run(cluster)
    assert cluster.state.partition("t").leader == -1
    assert await run(cluster, allows_uncertain=True) == 3


@pytest.mark.parametrize(
    ("logs", "leader"),
    [
        pytest.param({3: (300, 0)}, 3, id="caught up outside the ISR"),
        pytest.param({2: PartitionLog(216, {0: 0, 1: 200}, timestamp_epoch=0), 3: (300, 0)}, 2, id="deposed"),
        pytest.param({1: PartitionLog(137, {0: 0, 5: 137})}, 2, id="led without writing"),
        pytest.param(
            {1: (137, 4), 2: PartitionLog(216, {4: 216}, timestamp_epoch=0), 3: (0, 0)},
            2,
            id="emptied by retention",
        ),
        pytest.param({2: PartitionLog(216, {})}, 3, id="records beat an emptied log"),
        pytest.param({2: PartitionLog(216, {0: 0}, fetch_error=DENIED)}, 2, id="a member without READ"),
        pytest.param({3: ErrorCode.kafka_storage_error}, 2, id="failed disk outside the ISR"),
    ],
)
async def test_the_newest_log_of_all_replicas_leads(cluster, autojump_clock, logs, leader):
    cluster.logs |= logs

    assert await run(cluster) == leader


@pytest.mark.parametrize(
    ("logs", "reason", "leader"),
    [
        ({3: None}, "broker 3 may be running", 2),
        ({2: ErrorCode.kafka_storage_error}, "broker 2 is offline", 3),
        ({3: PartitionLog(300, {0: 0}, fetch_error=DENIED)}, "not in the former ISR.*READ", 3),
        ({3: PartitionLog(300, {}, timestamp_epoch=0)}, "not in the former ISR.*checkpoint", 3),
        ({3: PartitionLog(300, {0: 0}, timestamp_epoch=1)}, "not in the former ISR.*checkpoint", 3),
        ({1: (137, 1), 2: PartitionLog(216, {0: 0}, fetch_error=DENIED)}, "may hide a later epoch", 1),
    ],
)
async def test_uncertain_evidence_needs_the_override(cluster, autojump_clock, logs, reason, leader):
    cluster.logs |= logs

    with pytest.raises(Refused, match=reason):
        await run(cluster)
    assert cluster.state.partition("t").leader == -1
    assert await run(cluster, allows_uncertain=True) == leader


@pytest.mark.parametrize("harmless_log", [None, (216, 0)])
async def test_another_fenced_replica_blocks_only_if_it_shows_more(cluster, autojump_clock, harmless_log):
    fence(cluster, 3)
    cluster.logs[3] = (300, 0)

    with pytest.raises(Refused, match="broker 3 is running and has more"):
        await run(cluster)
    cluster.logs[3] = harmless_log
    assert await run(cluster) == 2


async def test_a_shorter_log_is_not_elected_while_the_newest_is_shutting_down(cluster, autojump_clock):
    epoch = cluster.state.broker(3).epoch
    cluster.state.replay(
        [BrokerRegistrationChangeRecord(broker_id=3, broker_epoch=epoch, in_controlled_shutdown=True)]
    )
    cluster.logs[3] = (300, 0)

    with pytest.raises(Refused):
        await run(cluster)
    assert cluster.state.partition("t").leader == -1


async def test_fenced_replicas_that_respond_are_not_reported_as_silent(cluster, autojump_clock):
    for broker in (1, 2, 3):
        fence(cluster, broker)

    with pytest.raises(Refused, match="are fenced"):
        await run(cluster)


async def test_recover_fails_while_a_dead_broker_may_still_be_listed_as_leader(site, cluster, autojump_clock):
    controller = site.start()
    controller.hear(2, 3)
    cluster.state.image = controller.image

    with pytest.raises(Refused, match="still waiting for the brokers"):
        await run(cluster)


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize(
    ("replicas", "absent", "advice"),
    [
        ([4, 2], (), "broker 4. Start it.*--longest-log"),
        ([4], (), "no other replica"),
        ([4, 2], (4,), "unregister --id 4"),
    ],
)
async def test_other_offline_partitions_are_named(cluster, autojump_clock, replicas, absent, advice, dry_run):
    cluster.state.add_broker(4, fenced=True)
    cluster.state.add_topic("waits", replicas, isr=(4,), leader=-1)
    cluster.state.replay([attrs.evolve(cluster.state.image.recovery_state, absent_brokers=absent)])

    with pytest.raises(Refused, match=f"waits-0.*{advice}"):
        await run(cluster, dry_run=dry_run)
    assert [partition["leader"] for partition in cluster.shown[0]["partitions"]] == [2, None]


async def test_a_leader_that_stays_down_must_be_started_or_unregistered(cluster, autojump_clock):
    fence(cluster, 1)
    cluster.change("t", isr=(1,))

    with pytest.raises(Refused, match=r"waits for broker 1\. Start it.*unregister --id 1"):
        await run(cluster, allows_uncertain=True)


async def test_a_replica_that_is_being_added_can_lead_after_an_unregistration(cluster, autojump_clock):
    cluster.polls_per_copy = 10**9
    cluster.change("t", adding_replicas=(2,))
    cluster.state.replay([UnregisterBrokerRecord(broker_id=1, broker_epoch=cluster.state.broker(1).epoch)])

    with pytest.raises(Refused, match="being reassigned"):
        await run(cluster)
    assert await reassign(cluster, {("t", 0): (2, 3)}) == {}
    assert await run(cluster) == 2


async def test_only_the_confirmed_comparison_is_acted_on(cluster, autojump_clock, monkeypatch):
    monkeypatch.setattr(longest_log, "confirm", lambda *_: cluster.logs.update({2: (5, 0)}))

    with pytest.raises(Refused, match="have changed"):
        await run(cluster, yes=False)
    assert cluster.state.partition("t").leader == -1
    assert await run(cluster, yes=False) == 3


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
