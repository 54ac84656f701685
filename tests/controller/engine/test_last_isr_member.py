"""Broker 2 has taken over from broker 1. Whoever is the last ISR member must not lead after it has lost data."""

import attrs
import pytest

from quorate.controller.handlers.context import UNCLEAN_ELECTION
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import LOST_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.guardrails import Kind
from quorate.metadata.protocol import brokers, configs, features, topics
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.engine.guarded_cluster import DELAY, MIN_ISR, Cluster, reassignment
from tests.controller.probed_brokers import ports_of, with_ports
from tests.controller.stepped_controller import directory, registration, set_config

NEW_DISK = (directory(99),)


def leads(broker_id):
    return broker_id, (broker_id,)


def offline(last_member):
    return -1, (last_member,)


def taken_over(*replica_lists, own_min_isr="2", **settings):
    cluster = Cluster(*replica_lists, **settings)
    cluster.configure(DELAY, None)
    if own_min_isr:
        cluster.send(set_config("t", MIN_ISR, own_min_isr))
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


def left_to_3(*replica_lists, **options):
    cluster = taken_over(*replica_lists, **options)
    stop(cluster, 1, 2)
    assert cluster.state() == leads(3)
    return cluster


def waiting_for_2(*replica_lists):
    cluster = left_to_3(*replica_lists)
    lose_power(cluster, 3)
    assert cluster.state() == offline(3)
    return cluster


def reconnect(cluster, broker_id):
    cluster.connect(broker_id)
    cluster.run(2)


def delete_own_min_isr(cluster):
    request = set_config("t", MIN_ISR, "")
    change = configs.IncrementalAlterableConfig(name=MIN_ISR, config_operation=1, value=None)
    cluster.send(attrs.evolve(request, resources=(attrs.evolve(request.resources[0], configs=(change,)),)))


def enable_elr(cluster):
    for name, level in ((METADATA_VERSION, 25), (ELR_VERSION, 1)):
        update = features.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=1)
        cluster.send(features.UpdateFeaturesRequest(feature_updates=(update,)))
    assert cluster.node.controller.newest_image.features.level(ELR_VERSION) == 1


def remembered(cluster):
    return cluster.node.controller.sessions.complete_replicas.by_topic


# ---- who leads


@pytest.mark.parametrize(("first", "second"), [(1, 2), (2, 1)])
def test_the_partition_waits_for_the_broker_that_has_stopped_cleanly(first, second):
    cluster = taken_over()
    stop(cluster, first, second)

    lose_power(cluster, 3)
    assert cluster.state() == offline(3)
    assert "1 partition(s), such as t-0, stay offline" in cluster.log_lines
    assert (
        f"broker 3. Start the stopped brokers that were in sync until writes stopped, with all their data: {second}."
        in cluster.log_lines
    )
    restart(cluster, first, is_clean=True)
    cluster.run(70, round_ms=5_000)
    assert cluster.state() == offline(3)
    restart(cluster, second, is_clean=True)

    assert (cluster.state(), cluster.node.controller.counters.faults) == (leads(second), 0)
    assert f"lead instead: {second}." in cluster.log_lines
    assert (remembered(cluster), cluster.node.controller.is_settled) == ({}, True)


def test_a_broker_that_has_returned_earlier_leads_when_the_last_member_shows_its_crash():
    cluster = left_to_3()
    expire(cluster, 3)
    restart(cluster, 2, is_clean=True)
    assert cluster.state() == offline(3)

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == leads(2)
    assert "stay offline" not in cluster.log_lines


def test_the_log_names_only_the_waits_whose_last_member_runs():
    cluster = left_to_3()
    expire(cluster, 3)

    cluster.node.call(register(cluster, 3, is_clean=False))
    cluster.run(2)

    assert "stay offline" not in cluster.log_lines


def test_a_second_shrink_is_remembered_too():
    cluster = with_dropped_followers()
    cluster.set_isr("t", (2, 3))
    stop(cluster, 3)

    lose_power(cluster, 2)

    assert cluster.state() == offline(2)


def test_the_first_successor_waits_too():
    cluster = taken_over()
    stop(cluster, 1, 3)

    lose_power(cluster, 2)

    assert cluster.state() == offline(2)


def test_only_the_partitions_that_the_replacement_has_changed_wait():
    cluster = taken_over()
    for name, replicas in (("passed-over", (2, 1, 3)), ("as-kafka", (2, 3, 1)), ("lax", (2, 1, 3))):
        cluster.create(name, replicas)
        cluster.send(set_config(name, MIN_ISR, "1" if name == "lax" else "2"))
    stop(cluster, 2, 1)

    lose_power(cluster, 3)

    states = [cluster.state(0, name) for name in ("passed-over", "as-kafka", "lax")]
    assert states == [offline(3), leads(3), leads(3)]


def test_a_partition_that_waits_shares_no_decision_with_an_equal_one():
    cluster = taken_over((1, 2, 3))
    stop(cluster, 1, 2)
    cluster.create("u", (1, 2, 3))
    cluster.send(set_config("u", MIN_ISR, "2"))

    lose_power(cluster, 3)

    assert [cluster.state(), cluster.state(0, "u")] == [offline(3), leads(3)]


@pytest.mark.parametrize("returns", [True, False])
def test_nothing_waits_for_a_broker_whose_session_has_expired(returns):
    cluster = taken_over()
    stop(cluster, 1)
    expire(cluster, 2)
    if returns:
        reconnect(cluster, 2)

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


def with_dropped_followers(*replica_lists):
    cluster = taken_over(*replica_lists)
    stop(cluster, 1)
    assert cluster.drop() == leads(2)
    return cluster


@pytest.mark.parametrize("changes", [{}, {"log_dirs": NEW_DISK}])
def test_a_dropped_follower_is_not_elected_because_its_disk_may_hang(changes):
    cluster = with_dropped_followers()

    lose_power(cluster, 2, **changes)

    assert cluster.state()[1] == (2,)


def test_a_broker_whose_shutdown_has_not_ended_is_not_elected():
    cluster = with_dropped_followers()
    cluster.configure(DELAY, "60000")
    cluster.create("u", (4, 3, 1))
    cluster.stop(3)

    lose_power(cluster, 2)

    assert (cluster.node.is_fenced(3), cluster.state()) == (False, offline(2))


def test_a_broker_that_is_known_to_be_clean_is_preferred():
    cluster = with_dropped_followers((1, 2, 3, 4))
    stop(cluster, 3, 4)
    expire(cluster, 2)
    restart(cluster, 4, is_clean=True)

    restart(cluster, 2, is_clean=False)

    assert cluster.state() == leads(4)


def test_a_marked_broker_leads_last():
    cluster = with_dropped_followers((1, 2, 3, 4))
    cluster.configure(Kind.LEADS_LAST.key("3"), "true")
    stop(cluster, 3, 4)
    expire(cluster, 2)
    for broker_id in (3, 4):
        restart(cluster, broker_id, is_clean=True)

    restart(cluster, 2, is_clean=False)

    assert cluster.state() == leads(4)


def test_the_first_intact_broker_that_returns_ends_the_wait():
    cluster = with_dropped_followers((1, 2, 3, 4))
    stop(cluster, 3, 4)
    lose_power(cluster, 2)

    restart(cluster, 4, is_clean=True)

    assert cluster.state() == leads(4)


def test_the_replaced_broker_stays_the_last_member_as_under_kafka():
    cluster = taken_over()
    stop(cluster, 2, 3)

    lose_power(cluster, 1)

    assert cluster.state() == leads(1)


def test_nothing_waits_after_the_replacement_was_undone():
    cluster = Cluster()
    cluster.configure(DELAY, None)
    cluster.send(set_config("t", MIN_ISR, "2"))
    cluster.stuck = {2, 3}
    cluster.drop()
    cluster.run(10, round_ms=1_000)
    assert cluster.state() == leads(1)
    cluster.stuck = set()
    cluster.set_isr("t", (1, 2, 3))
    stop(cluster, 1, 2)

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


@pytest.mark.parametrize(("before", "after", "state"), [(61, 0, leads(3)), (55, 120, offline(3))])
def test_the_isr_must_shrink_within_the_hour_but_the_broker_may_return_later(before, after, state):
    cluster = taken_over((1, 2, 3))
    cluster.set_isr("t", (2, 3))
    cluster.send(reassignment("t", (2, 3)))
    cluster.run(before * 12, round_ms=5_000)
    stop(cluster, 2)
    cluster.run(after * 12, round_ms=5_000)

    lose_power(cluster, 3)
    assert cluster.state() == state
    unregister(cluster, 2)
    assert (cluster.state(), remembered(cluster)) == (leads(3), {})


# ---- who has lost data


def test_a_last_member_that_has_stopped_cleanly_leads_and_may_crash_later():
    cluster = left_to_3()
    stop(cluster, 3)
    restart(cluster, 2, is_clean=True)
    restart(cluster, 3, is_clean=True)
    assert (cluster.state(), remembered(cluster)) == (leads(3), {})

    lose_power(cluster, 3, life=2)

    assert cluster.state() == leads(3)


def test_a_last_member_that_was_only_cut_off_leads_and_may_still_lose_data():
    cluster = left_to_3()
    expire(cluster, 3)
    cluster.node.call(register(cluster, 3, is_clean=False, life=0))  # the same process
    reconnect(cluster, 3)
    assert cluster.state() == leads(3)

    lose_power(cluster, 3)

    assert cluster.state() == offline(3)


def left_to_3_with_two_disks():
    cluster = taken_over()
    stop(cluster, 3)
    cluster.run(10, round_ms=1_000)
    restart(cluster, 3, is_clean=True, log_dirs=(directory(3), *NEW_DISK))
    cluster.set_isr("t", (1, 2, 3))
    stop(cluster, 1, 2)
    return cluster


def test_a_running_last_member_does_not_wait_because_another_disk_has_failed():
    cluster = left_to_3_with_two_disks()
    cluster.heartbeat(3, offline_log_dirs=NEW_DISK)
    expire(cluster, 3)

    reconnect(cluster, 3)

    assert cluster.state() == leads(3)


def test_a_last_member_that_has_lost_one_of_its_disks_waits_after_a_clean_shutdown():
    cluster = left_to_3_with_two_disks()
    stop(cluster, 3)
    cluster.run(10, round_ms=1_000)

    restart(cluster, 3, is_clean=True, life=2)

    assert cluster.state() == offline(3)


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


def assign(cluster, broker_id, directory_id):
    image = cluster.node.controller.newest_image
    partition = brokers.AssignReplicasToDirsRequestPartitionData(partition_index=0)
    topic = brokers.AssignReplicasToDirsRequestTopicData(
        topic_id=image.topics.by_name("t").id, partitions=(partition,)
    )
    assigned = brokers.AssignReplicasToDirsRequestDirectoryData(id=directory_id, topics=(topic,))
    epoch = image.cluster.broker(broker_id).epoch
    cluster.send(
        brokers.AssignReplicasToDirsRequest(broker_id=broker_id, broker_epoch=epoch, directories=(assigned,))
    )


def test_an_empty_replica_is_not_elected_after_its_broker_has_reported_the_new_disk():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=True, log_dirs=NEW_DISK)
    assign(cluster, 2, NEW_DISK[0])

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


def test_nothing_waits_for_a_replica_that_its_broker_has_reported_as_lost():
    cluster = with_dropped_followers()
    assign(cluster, 3, LOST_DIRECTORY)
    stop(cluster, 3)

    lose_power(cluster, 2)

    assert cluster.state() == leads(2)


def test_a_replica_that_has_left_the_isr_because_it_was_lost_is_not_remembered():
    cluster = taken_over()
    stop(cluster, 1)

    assign(cluster, 3, LOST_DIRECTORY)

    assert (cluster.state(), remembered(cluster)) == (leads(2), {})


def test_a_replica_is_not_trusted_after_a_further_restart():
    cluster = left_to_3()
    expire(cluster, 3)
    restart(cluster, 2, is_clean=True)
    lose_power(cluster, 2, life=2)

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == leads(3)


@pytest.mark.parametrize(("stuck", "leader"), [(set(), 3), ({3}, 2)])
def test_a_broker_that_has_not_rejoined_a_working_leader_is_not_trusted(stuck, leader):
    cluster = left_to_3()
    cluster.stuck = stuck
    restart(cluster, 2, is_clean=True)
    expire(cluster, 3)
    cluster.stuck = set()

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == leads(leader)


def test_a_replica_in_an_unknown_directory_is_not_remembered():
    cluster = taken_over()
    stop(cluster, 1)
    assign(cluster, 3, UNASSIGNED_DIRECTORY)

    assert (cluster.drop(), remembered(cluster)) == (leads(2), {})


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

    assert cluster.state() == offline(2)


def test_a_quick_restart_counts_in_the_partitions_that_it_leaves_after_its_registration():
    cluster = taken_over(*[(1, 2, 3)] * 5)
    stop(cluster, 1)
    cluster.node.use_slices_of(1)
    cluster.disconnect(2)
    cluster.run(1)
    restart(cluster, 2, is_clean=False)

    lose_power(cluster, 3)

    assert [cluster.state(index) for index in range(5)] == [leads(3)] * 5


def test_all_slices_wait_and_resume():
    cluster = left_to_3(*[(1, 2, 3)] * 5)
    cluster.node.use_slices_of(2)

    lose_power(cluster, 3)
    assert [cluster.state(index) for index in range(5)] == [offline(3)] * 5
    restart(cluster, 2, is_clean=True)
    assert [cluster.state(index) for index in range(5)] == [leads(2)] * 5


def test_a_replica_is_forgotten_once_writes_could_resume_without_it():
    cluster = left_to_3()
    restart(cluster, 1, is_clean=True)
    cluster.set_isr("t", (3, 1))
    lose_power(cluster, 1, life=2)

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


def test_a_replica_that_was_removed_and_added_again_is_empty():
    cluster = left_to_3()
    cluster.send(reassignment("t", (3,)))
    cluster.send(reassignment("t", (3, 2)))

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


# ---- whether the last member has committed messages alone


@pytest.mark.parametrize(("missing", "state"), [(0, leads(3)), (1, offline(3))])
def test_with_an_inherited_minimum_the_last_member_yields_only_if_it_has_not_applied_the_shrink(
    missing, state
):
    cluster = taken_over(own_min_isr=None)
    stop(cluster, 1)
    cluster.stuck = {3}
    offset = cluster.node.controller.committed_image.offset + 1 - missing
    stop(cluster, 2)
    cluster.node.call(cluster.node.heartbeat(3, current_metadata_offset=offset))
    expire(cluster, 3)
    cluster.stuck = set()

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == state


@pytest.mark.parametrize(
    ("broker", "value", "state"), [("", "3", offline(3)), ("4", "1", offline(3)), ("3", "1", leads(3))]
)
def test_with_an_inherited_minimum_only_the_last_members_default_counts(broker, value, state):
    cluster = taken_over(own_min_isr=None)
    stop(cluster, 1)
    cluster.stuck = {3}
    stop(cluster, 2)
    request = set_config(broker, MIN_ISR, value)
    cluster.send(attrs.evolve(request, resources=(attrs.evolve(request.resources[0], resource_type=4),)))
    expire(cluster, 3)
    cluster.stuck = set()

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == state


def test_with_an_inherited_minimum_a_shrink_that_the_leader_has_requested_is_not_remembered():
    cluster = taken_over(own_min_isr=None)
    stop(cluster, 1)

    assert (cluster.drop(), remembered(cluster)) == (leads(2), {})


def test_with_an_inherited_minimum_an_unregistered_last_member_may_have_applied_the_shrink():
    cluster = left_to_3(own_min_isr=None)
    unregister(cluster, 3)

    restart(cluster, 3, is_clean=False)

    assert cluster.state() == leads(3)


def test_a_later_override_proves_nothing_about_the_past():
    cluster = left_to_3(own_min_isr=None)
    cluster.send(set_config("t", MIN_ISR, "2"))

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)


@pytest.mark.parametrize(
    ("change", "state"),
    [
        (lambda cluster: cluster.send(set_config("t", MIN_ISR, "1")), leads(3)),
        (delete_own_min_isr, leads(3)),
        (lambda cluster: cluster.send(set_config("t", MIN_ISR, "3")), offline(3)),
        (lambda cluster: cluster.send(set_config("u", MIN_ISR, "1")), offline(3)),
        (lambda cluster: cluster.configure(MIN_ISR, "1"), offline(3)),
    ],
    ids=["lowered", "deleted", "raised", "other topic", "default"],
)
def test_the_last_member_leads_if_it_could_commit_alone_for_a_while(change, state):
    cluster = left_to_3()
    cluster.create("u", (3,))
    change(cluster)
    cluster.send(set_config("t", MIN_ISR, "2"))

    lose_power(cluster, 3)

    assert cluster.state() == state


@pytest.mark.parametrize("value", ["1", None])
def test_an_inherited_minimum_below_two_leaves_nothing_to_remember(value):
    cluster = left_to_3(own_min_isr=None)
    cluster.create("u", (3,))
    cluster.send(set_config("u", MIN_ISR, "1"))
    assert remembered(cluster)
    cluster.configure(MIN_ISR, value)
    assert not remembered(cluster)

    cluster = taken_over(own_min_isr=None)
    cluster.configure(MIN_ISR, value)
    stop(cluster, 1, 2)
    assert not remembered(cluster)


# ---- the ways out of a wait


@pytest.mark.parametrize(
    "give_up",
    [
        pytest.param(lambda cluster: unregister(cluster, 2), id="unregister"),
        pytest.param(
            lambda cluster: cluster.send(topics.ElectLeadersRequest(election_type=1)), id="unclean election"
        ),
        pytest.param(
            lambda cluster: cluster.send(set_config("t", UNCLEAN_ELECTION, "true")), id="allow unclean"
        ),
        pytest.param(lambda cluster: cluster.send(set_config("t", MIN_ISR, "1")), id="lower the minimum"),
        pytest.param(lambda cluster: cluster.send(reassignment("t", (3,))), id="remove the replica"),
        pytest.param(Cluster.fail_over, id="failover"),
        enable_elr,
    ],
)
def test_the_last_member_leads_when_the_wait_is_given_up(give_up):
    cluster = waiting_for_2()
    restart(cluster, 1, is_clean=True)

    give_up(cluster)
    cluster.run(2)

    assert (cluster.state(), remembered(cluster)) == (leads(3), {})
    assert "lead instead" not in cluster.log_lines


def test_a_preferred_election_names_the_awaited_broker():
    cluster = waiting_for_2()
    cluster.send(reassignment("t", (3, 2, 1)))

    (result,) = cluster.node.call(topics.ElectLeadersRequest()).replica_election_results[0].partition_result

    assert (cluster.state(), result.error_code) == (offline(3), ErrorCode.preferred_leader_not_available)
    assert "with all their data: 2." in result.error_message


def test_the_last_member_is_not_removed_while_the_awaited_broker_is_down():
    cluster = left_to_3()
    cluster.send(reassignment("t", (2,)))

    lose_power(cluster, 3)

    assert 3 in cluster.node.controller.committed_image.topics.by_name("t").partition(0).replicas


def test_unregistering_the_last_member_elects_nobody():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=False)

    unregister(cluster, 3)

    assert cluster.state() == offline(3)


def test_an_unclean_election_of_another_replica_is_not_reported_as_safe():
    cluster = left_to_3()
    restart(cluster, 2, is_clean=False)
    expire(cluster, 3)
    cluster.node.call(register(cluster, 3, is_clean=False))

    cluster.send(topics.ElectLeadersRequest(election_type=1))

    assert (cluster.state(), remembered(cluster)) == (leads(2), {})
    assert "lead instead" not in cluster.log_lines


def test_an_unclean_election_in_another_partition_is_not_remembered():
    cluster = taken_over()
    cluster.create("u", (4, 3))
    cluster.set_isr("u", (4,))
    expire(cluster, 4)

    cluster.send(topics.ElectLeadersRequest(election_type=1))

    assert (cluster.state(0, "u"), remembered(cluster)) == (leads(3), {})
    assert cluster.node.controller.counters.faults == 0


def test_a_topic_that_allows_unclean_elections_never_waits():
    cluster = left_to_3()
    cluster.send(set_config("t", UNCLEAN_ELECTION, "true"))

    lose_power(cluster, 3)

    assert cluster.state() == leads(3)
    assert "stay offline" not in cluster.log_lines


def test_nothing_is_remembered_with_eligible_leader_replicas():
    cluster = taken_over()
    enable_elr(cluster)

    stop(cluster, 1, 2)

    assert (cluster.state(), remembered(cluster)) == (leads(3), {})


def test_a_deleted_topic_is_forgotten():
    cluster = waiting_for_2()

    cluster.send(topics.DeleteTopicsRequest(topics=(topics.DeleteTopicState(name="t"),), timeout_ms=30_000))

    assert (remembered(cluster), cluster.node.controller.counters.faults) == ({}, 0)
