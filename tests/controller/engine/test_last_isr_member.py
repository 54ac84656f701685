"""Broker 2 has taken over from broker 1. Whoever is the last ISR member must not lead after it has lost data."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers, configs, features, topics
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.engine.guarded_cluster import DELAY, MIN_ISR, Cluster, reassignment
from tests.controller.probed_brokers import ports_of, with_ports
from tests.controller.stepped_controller import codes, directory, registration, set_config

NEW_DISK = (directory(99),)


def leads(broker_id):
    return broker_id, (broker_id,)


def waits_for(broker_id):
    return -1, (broker_id,)


def taken_over(*replica_lists, **settings):
    cluster = Cluster(*replica_lists, **settings)
    cluster.configure(DELAY, None)
    assert cluster.drop()[0] == 2
    cluster.run(2)
    return cluster


def stop(cluster, *broker_ids):
    for broker_id in broker_ids:
        cluster.stop(broker_id)
        cluster.run(10, round_ms=1_000)
        cluster.stopping.remove(broker_id)
        cluster.kill(broker_id)


def expire(cluster, broker_id):
    cluster.responding.remove(broker_id)
    cluster.run(10, round_ms=1_000)


def register(cluster, broker_id, *, is_clean, life=1, **changes):
    epoch = cluster.node.controller.newest_image.cluster.broker(broker_id).epoch if is_clean else -1
    request = with_ports(registration(broker_id, life), ports_of(broker_id))
    return attrs.evolve(request, previous_broker_epoch=epoch, **changes)


def restart(cluster, broker_id, **options):
    assert cluster.node.call(register(cluster, broker_id, **options)).error_code is ErrorCode.none
    cluster.connect(broker_id)
    cluster.run(2)
    assert not cluster.node.is_fenced(broker_id)


def lose_power(cluster, broker_id, **options):
    expire(cluster, broker_id)
    restart(cluster, broker_id, is_clean=False, **options)


def unregister(cluster, broker_id):
    cluster.responding.discard(broker_id)
    cluster.send(brokers.UnregisterBrokerRequest(broker_id=broker_id))


def left_to_3(*replica_lists):
    cluster = taken_over(*replica_lists)
    stop(cluster, 1, 2)
    assert cluster.state() == leads(3)
    return cluster


def set_for_broker(cluster, broker_id, value):
    change = configs.IncrementalAlterableConfig(name=MIN_ISR, config_operation=0, value=value)
    resource = configs.IncrementalAlterConfigsResource(
        resource_type=4, resource_name=str(broker_id), configs=(change,)
    )
    assert codes(cluster.node.call(configs.IncrementalAlterConfigsRequest(resources=(resource,)))) == [
        ErrorCode.none
    ]


@pytest.mark.parametrize("stuck", [set(), {3}])
@pytest.mark.parametrize(("first", "second"), [(1, 2), (2, 1)])
def test_the_partition_waits_for_the_broker_that_has_stopped_cleanly(first, second, stuck):
    cluster = taken_over()
    stop(cluster, first)
    cluster.stuck = stuck
    stop(cluster, second)
    cluster.stuck = set()

    lose_power(cluster, 3)
    assert cluster.state() == waits_for(second)
    restart(cluster, first, is_clean=True)
    assert cluster.state() == waits_for(second)
    restart(cluster, second, is_clean=True)

    assert (cluster.state(), cluster.node.controller.counters.faults) == (leads(second), 0)
    assert "Broker 3 is no longer the last ISR member of 1 partition(s), such as t-0" in cluster.log_lines
    assert f"offline until then: {second}." in cluster.log_lines


def test_a_broker_that_has_returned_earlier_leads_at_once():
    cluster = left_to_3()
    expire(cluster, 3)
    restart(cluster, 2, is_clean=True)
    assert cluster.state() == waits_for(3)

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == leads(2)
    assert "offline until then" not in cluster.log_lines


def test_the_first_successor_is_replaced_too():
    cluster = taken_over()
    stop(cluster, 1, 3)

    lose_power(cluster, 2)

    assert cluster.state() == waits_for(3)


def test_a_follower_that_the_last_member_has_dropped_takes_its_place():
    cluster = taken_over()
    stop(cluster, 1)
    assert cluster.drop() == leads(2)

    lose_power(cluster, 2)

    assert cluster.state() == leads(3)


def test_a_last_member_that_has_stopped_cleanly_leads_and_may_crash_later():
    cluster = left_to_3()
    stop(cluster, 3)
    restart(cluster, 3, is_clean=True)
    assert cluster.state() == leads(3)

    lose_power(cluster, 3, life=2)

    assert cluster.state() == leads(3)


def test_a_last_member_that_was_only_cut_off_leads_although_another_is_known_to_be_clean():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=True)
    expire(cluster, 3)

    cluster.connect(3)
    cluster.run(2)

    assert cluster.state() == leads(3)


def test_a_last_member_without_its_disk_is_replaced_after_a_clean_shutdown():
    cluster = left_to_3()
    stop(cluster, 3)

    restart(cluster, 3, is_clean=True, log_dirs=NEW_DISK)

    assert cluster.state() == waits_for(2)


@pytest.mark.parametrize("returns_first", [True, False])
@pytest.mark.parametrize("loss", [{"is_clean": False}, {"is_clean": True, "log_dirs": NEW_DISK}])
def test_the_last_member_leads_if_the_other_has_lost_data_too(loss, returns_first):
    cluster = left_to_3()
    if returns_first:
        restart(cluster, 2, **loss)
    lose_power(cluster, 3)
    if not returns_first:
        restart(cluster, 2, **loss)

    assert cluster.state() == leads(3)


def test_an_unclean_replica_is_preferred_to_an_empty_disk():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=False)

    lose_power(cluster, 3, log_dirs=NEW_DISK)

    assert cluster.state() == leads(2)


def test_the_isr_stays_if_all_disks_are_gone():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=False, log_dirs=(directory(98),))

    lose_power(cluster, 3, log_dirs=NEW_DISK)

    assert (cluster.state()[1], cluster.node.controller.counters.faults) == ((3,), 0)


def test_a_replica_that_was_flushed_once_is_trusted_after_a_crash():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=True)
    lose_power(cluster, 3)

    lose_power(cluster, 2, life=2)

    assert cluster.state() == leads(2)


def test_a_clean_restart_does_not_make_up_for_an_earlier_crash():
    cluster = left_to_3()
    cluster.node.call(register(cluster, 2, is_clean=False))
    cluster.run(10, round_ms=1_000)
    restart(cluster, 2, is_clean=True, life=2)

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


def test_a_crash_before_the_replica_has_rejoined_the_isr_does_not_count():
    cluster = taken_over()
    lose_power(cluster, 3)
    cluster.set_isr("t", (1, 2, 3))
    stop(cluster, 1, 3)

    lose_power(cluster, 2)

    assert cluster.state() == waits_for(3)


def test_a_broker_that_is_known_to_be_clean_is_preferred():
    cluster = taken_over((1, 2, 3, 4))
    stop(cluster, 1)
    cluster.configure(MIN_ISR, "3")
    assert cluster.drop() == leads(2)
    stop(cluster, 4)
    restart(cluster, 4, is_clean=True)

    lose_power(cluster, 2)

    assert cluster.state() == leads(4)


def test_a_running_broker_is_preferred():
    cluster = taken_over((1, 2, 3, 4))
    stop(cluster, 1)
    assert cluster.drop() == leads(2)
    expire(cluster, 3)

    lose_power(cluster, 2)

    assert cluster.state() == leads(4)


def test_unregistering_the_awaited_broker_gives_the_partition_back():
    cluster = left_to_3()
    lose_power(cluster, 3)

    unregister(cluster, 2)

    assert cluster.state() == leads(3)


def test_unregistering_the_last_member_gives_the_partition_to_the_other():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=True)
    expire(cluster, 3)

    unregister(cluster, 3)

    assert cluster.state() == leads(2)


def test_nothing_waits_for_an_unregistered_broker():
    cluster = left_to_3()
    unregister(cluster, 2)

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


def test_the_replaced_broker_stays_the_last_member_as_under_kafka():
    cluster = taken_over()
    stop(cluster, 2, 3)

    lose_power(cluster, 1)

    assert cluster.state() == leads(1)


def test_only_partitions_that_the_replacement_has_changed_wait():
    cluster = taken_over()
    cluster.create("passed-over", (2, 1, 3))
    cluster.create("as-kafka", (2, 3, 1))
    stop(cluster, 2, 1)

    lose_power(cluster, 3)

    assert [cluster.state(0, "passed-over"), cluster.state(0, "as-kafka")] == [waits_for(1), leads(3)]


@pytest.mark.parametrize(("before", "after", "state"), [(61, 0, leads(3)), (55, 120, waits_for(2))])
def test_the_isr_must_shrink_within_the_hour_but_the_broker_may_return_later(before, after, state):
    cluster = taken_over()
    cluster.run(before * 12, round_ms=5_000)
    stop(cluster, 1, 2)
    cluster.run(after * 12, round_ms=5_000)

    lose_power(cluster, 3)

    assert cluster.state() == state


def test_a_replica_is_forgotten_once_writes_could_resume_without_it():
    cluster = left_to_3()
    restart(cluster, 1, is_clean=True)
    cluster.set_isr("t", (3, 1))
    lose_power(cluster, 1, life=2)

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


lower_min_isr = pytest.mark.parametrize(
    "lower",
    [
        pytest.param(lambda cluster, value: cluster.configure(MIN_ISR, value), id="cluster"),
        pytest.param(lambda cluster, value: cluster.send(set_config("t", MIN_ISR, value)), id="topic"),
        pytest.param(lambda cluster, value: set_for_broker(cluster, 3, value), id="broker"),
    ],
)


@lower_min_isr
@pytest.mark.parametrize(("value", "state"), [("1", leads(3)), ("3", waits_for(2))])
def test_the_last_member_keeps_its_place_if_it_could_commit_alone_for_a_while(lower, value, state):
    cluster = left_to_3()
    lower(cluster, value)
    lower(cluster, "2")

    lose_power(cluster, 3)

    assert cluster.state() == state


@lower_min_isr
def test_the_last_member_keeps_its_place_if_it_could_commit_alone_from_the_start(lower):
    cluster = taken_over()
    lower(cluster, "1")
    stop(cluster, 1, 2)

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


def test_a_replica_that_was_removed_and_added_again_is_empty():
    cluster = left_to_3()
    cluster.send(reassignment("t", (3,)))
    cluster.send(reassignment("t", (3, 2)))

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


def test_an_unclean_election_is_final():
    cluster = left_to_3()
    expire(cluster, 3)
    restart(cluster, 2, is_clean=False)
    cluster.send(topics.ElectLeadersRequest(election_type=1))

    lose_power(cluster, 2, life=2)

    assert cluster.state() == leads(2)


def test_a_topic_that_allows_unclean_elections_is_left_alone():
    cluster = left_to_3()
    cluster.send(set_config("t", "unclean.leader.election.enable", "true"))

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)
    assert "no longer the last ISR member" not in cluster.log_lines


def test_eligible_leader_replicas_take_over_from_the_memory():
    cluster = left_to_3()
    for name, level in ((METADATA_VERSION, 25), (ELR_VERSION, 1)):
        update = features.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=1)
        cluster.send(features.UpdateFeaturesRequest(feature_updates=(update,)))

    assert cluster.node.controller.sessions.complete_replicas.by_topic == {}


def test_a_deleted_topic_is_forgotten():
    cluster = left_to_3()
    assert cluster.node.controller.sessions.complete_replicas.by_topic

    cluster.send(topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name="t"),), timeout_ms=30_000))

    assert cluster.node.controller.sessions.complete_replicas.by_topic == {}


def test_the_broker_is_unfenced_after_the_last_slice():
    cluster = left_to_3(*[(1, 2, 3)] * 5)
    expire(cluster, 3)
    cluster.node.call(register(cluster, 3, is_clean=False))
    cluster.node.use_slices_of(2)
    cluster.connect(3)

    cluster.heartbeat(3)
    cluster.node.turn()
    cluster.node.commit()
    assert [cluster.state(index) for index in range(5)].count(waits_for(2)) in (2, 4)
    assert cluster.node.is_fenced(3)

    cluster.run(2)
    assert [cluster.state(index) for index in range(5)] == [waits_for(2)] * 5
    assert not cluster.node.is_fenced(3)


def test_a_quick_restart_counts_in_the_partitions_that_it_leaves_after_its_registration():
    cluster = taken_over(*[(1, 2, 3)] * 5)
    stop(cluster, 1)
    cluster.node.use_slices_of(1)
    cluster.disconnect(2)
    cluster.run(1)
    restart(cluster, 2, is_clean=False)

    lose_power(cluster, 3)

    assert [cluster.state(index) for index in range(5)] == [leads(3)] * 5
