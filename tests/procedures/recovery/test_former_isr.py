"""After a live recovery, the former ISR protects a partition until its followers have rejoined."""

import attrs
import pytest

from quorate.controller.engine.early_fencing.availability import Availability
from quorate.controller.engine.events import Submitted
from quorate.controller.engine.held_registrations import ROLL_CALL_HOLD_MS
from quorate.controller.engine.requests import PendingRequest
from quorate.controller.handlers.former_isr import SHUTDOWN_WAIT_MS, held_partitions
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.former_isrs import NO_FORMER_ISRS
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import image_records
from quorate.metadata.protocol import brokers, topics
from quorate.metadata.records import FormerIsrRecord, RemoveTopicRecord
from tests.controller.cluster_state import directory
from tests.controller.stepped_controller import registration
from tests.procedures.offline_migration.hosts import id_of
from tests.procedures.recovery.site import RecoveredController

PARTITIONS = range(3)
ALL_HELD = {("t", index): (1, 2) for index in PARTITIONS}
UNCLEAN = topics.ElectLeadersRequest(election_type=1, topic_partitions=None)
SESSION_S = 20


def replayed(image, records, provenance):
    delta = MetadataDelta(image)
    delta.replay_all(records)
    return delta.apply(provenance)


def fail_over(image):
    """Returns the next active controller, which has loaded the records of a snapshot."""
    loaded = replayed(MetadataImage.EMPTY, image_records(image), image.provenance)
    assert loaded.former_isrs == image.former_isrs
    return RecoveredController.on(loaded, slices_of=2)


def recovered(site, *, is_absent=False, isr=(1, 2), replicas=(1, 3, 2), **fields):
    """Broker 1 led both topics. Broker 3 is out of sync, and would win an unclean election of `t`."""
    site.cluster.add_topic("t", *[replicas] * len(PARTITIONS), isr=isr, **fields)
    site.cluster.add_topic("alone", [1])
    site.configure("t", "unclean.leader.election.enable", "true")
    site.recover_running(*(["--absent-broker", 1] if is_absent else []))
    controller = site.start()
    controller.hear(*((2, 3) if is_absent else (1, 2, 3)))
    return fail_over(controller.image)


def crash_and_restart_leader(controller):
    controller.hear(2, 3, seconds=SESSION_S)
    controller.start_broker(1)
    controller.hear(1, 2, 3)


def set_isr(controller, *isr, indexes=PARTITIONS):
    partitions = tuple(
        brokers.AlterPartitionRequestPartitionData(
            partition_index=index,
            leader_epoch=controller.partition("t", index).leader_epoch,
            partition_epoch=controller.partition("t", index).partition_epoch,
            new_isr_with_epochs=tuple(
                brokers.BrokerState(broker_id=member, broker_epoch=-1) for member in isr
            ),
        )
        for index in indexes
    )
    image = controller.image
    topic = brokers.AlterPartitionRequestTopicData(
        topic_id=image.topics.by_name("t").id, partitions=partitions
    )
    epoch = image.cluster.broker(isr[0]).epoch
    controller.call(brokers.AlterPartitionRequest(broker_id=isr[0], broker_epoch=epoch, topics=(topic,)))


def reassign(controller, replicas):
    partitions = tuple(
        topics.ReassignablePartition(partition_index=index, replicas=replicas) for index in PARTITIONS
    )
    topic = topics.ReassignableTopic(name="t", partitions=partitions)
    response = controller.finish(topics.AlterPartitionReassignmentsRequest(topics=(topic,)))
    return response.responses[0].partitions[0].error_code


def leaders(controller):
    return {controller.partition("t", index).leader for index in PARTITIONS}


def ask_to_shut_down(controller, seconds, others=(2, 3)):
    for _ in range(seconds):
        token = controller.submit(controller.heartbeat(1, want_shut_down=True))
        controller.hear(*others)
    return controller.responses[token].should_shut_down


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_absent", [False, True])
def test_an_unclean_leader_stays_offline_until_the_operator_elects(either_site, is_absent):
    controller = recovered(either_site, is_absent=is_absent)
    crash_and_restart_leader(controller)
    controller = fail_over(controller.image)
    controller.hear(1, 2, 3)

    assert held_partitions(controller.image) == ALL_HELD
    assert not controller.is_fenced(1)
    assert controller.partition("alone").leader == 1
    assert reassign(controller, (2, 1, 3)) is ErrorCode.none
    assert leaders(controller) == {-1}
    controller.finish(UNCLEAN)
    controller.hear(1, 2, 3)
    assert leaders(controller) == {2}
    set_isr(controller, 2)  # ends the leader's recovery
    set_isr(controller, 2, 1)
    assert controller.image.former_isrs == NO_FORMER_ISRS


@pytest.mark.sampled(2)
@pytest.mark.parametrize("is_absent", [False, True])
@pytest.mark.parametrize("returns", [False, True])
def test_a_sole_member_is_held_because_another_replica_may_have_caught_up(either_site, is_absent, returns):
    controller = recovered(either_site, is_absent=is_absent, isr=(1,))
    if returns:
        crash_and_restart_leader(controller)
    else:
        controller.finish(brokers.UnregisterBrokerRequest(broker_id=1))
    controller = fail_over(controller.image)
    controller.hear(2, 3)

    assert held_partitions(controller.image) == dict.fromkeys(ALL_HELD, (1,) if returns else ())
    assert reassign(controller, (2, 1, 3)) is ErrorCode.none
    controller.finish(UNCLEAN)
    assert leaders(controller) == {2}


@pytest.mark.parametrize("event", ["crashed", "crashed while absent", "unregistered"])
def test_an_absent_leader_is_not_succeeded_by_a_member_that_may_have_lost_messages(either_site, event):
    either_site.cluster.add_topic("t", *[(1, 2, 3)] * len(PARTITIONS), isr=(1, 2))
    also_absent = ["--absent-broker", 2] if event == "crashed while absent" else []
    either_site.recover_running("--absent-broker", 1, *also_absent)
    controller = either_site.start()
    controller.hear(*((3,) if also_absent else (2, 3)))
    controller.hear(3, seconds=SESSION_S)
    if event == "unregistered":
        controller.finish(brokers.UnregisterBrokerRequest(broker_id=2))
    else:
        controller.start_broker(2)
    controller.finish(brokers.UnregisterBrokerRequest(broker_id=1))
    controller.hear(3)

    assert held_partitions(controller.image).keys() == ALL_HELD.keys()


def test_a_cleanly_restarted_member_succeeds_an_absent_leader(either_site):
    controller = recovered(either_site, is_absent=True)
    controller.hear(3, seconds=SESSION_S)
    epoch = controller.image.cluster.broker(2).epoch
    controller.finish(attrs.evolve(registration(2, life=1), previous_broker_epoch=epoch))
    controller.hear(2, 3)
    controller.finish(brokers.UnregisterBrokerRequest(broker_id=1))
    controller.hear(2, 3)

    assert leaders(controller) == {2}


def test_a_sole_member_is_forgotten_when_a_follower_joins_and_delays_no_shutdown(either_site):
    controller = recovered(either_site, isr=(1,))
    set_isr(controller, 1, 3, indexes=[0])

    assert [index for _, index, _ in controller.image.former_isrs] == [1, 2]
    assert ask_to_shut_down(controller, seconds=3)


def test_the_elected_leader_is_held_too_if_it_crashes_before_the_first_has_rejoined(either_site):
    controller = recovered(either_site)
    crash_and_restart_leader(controller)
    reassign(controller, (2, 1, 3))
    controller.finish(UNCLEAN)
    controller.hear(1, 3, seconds=SESSION_S)
    controller.start_broker(2)

    assert held_partitions(controller.image) == ALL_HELD


def test_a_failover_at_any_step_of_the_registration_keeps_the_hold(either_site):
    controller = recovered(either_site)
    controller.hear(2, 3, seconds=SESSION_S)
    token = controller.submit(registration(1, life=controller.wall_ms))
    while token not in controller.responses:
        controller.turn()
        controller.commit()
        successor = fail_over(controller.image)
        successor.start_broker(1)
        assert held_partitions(successor.image) == ALL_HELD


@pytest.mark.parametrize(("disk", "leader"), [(directory(1), 1), (directory(1, 5), -1)], ids=["same", "new"])
def test_a_cleanly_restarted_leader_leads_only_with_its_disk(either_site, disk, leader):
    controller = recovered(either_site)
    controller.hear(2, 3, seconds=SESSION_S)
    epoch = controller.image.cluster.broker(1).epoch
    controller.finish(attrs.evolve(registration(1, life=1), previous_broker_epoch=epoch, log_dirs=(disk,)))
    controller.hear(1, 2, 3)

    assert leaders(controller) == {leader}
    assert bool(held_partitions(controller.image)) == (leader == -1)


def test_a_rejoined_follower_takes_over_while_another_is_missing(either_site):
    controller = recovered(either_site, isr=(1, 2, 3))
    set_isr(controller, 1, 2)
    crash_and_restart_leader(controller)

    assert leaders(controller) == {2}
    assert {former.missing for _, _, former in controller.image.former_isrs} == {(3,)}


def test_unclean_elections_resume_for_each_partition_whose_members_have_rejoined(either_site):
    controller = recovered(either_site)
    set_isr(controller, 1, 2, indexes=[0])
    set_isr(controller, 1, indexes=[0])
    controller.hear(2, 3, seconds=SESSION_S)

    assert [controller.partition("t", index).leader for index in PARTITIONS] == [3, -1, -1]


@pytest.mark.parametrize("event", ["unregistered", "reassigned", "deleted"])
def test_the_former_isr_is_forgotten_when_no_member_can_rejoin(site, event):
    controller = recovered(site)
    controller.hear(1, 2, 3, seconds=2)
    image = controller.image
    assert len(image.former_isrs) == len(PARTITIONS)
    if event == "unregistered":
        controller.finish(brokers.UnregisterBrokerRequest(broker_id=2))
        controller.hear(1, 3)
        assert len(controller.image.former_isrs) == len(PARTITIONS), "broker 3 may have caught up"
        controller.finish(brokers.UnregisterBrokerRequest(broker_id=3))
    elif event == "reassigned":
        reassign(controller, (1,))
    else:
        removal = RemoveTopicRecord(topic_id=image.topics.by_name("t").id)
        controller = fail_over(replayed(image, [removal], image.provenance))
    controller.hear(1)

    assert controller.image.former_isrs == NO_FORMER_ISRS


def test_unregistering_a_dead_leader_leaves_the_election_to_the_operator(either_site):
    controller = recovered(either_site, isr=(1, 2, 3))
    controller.hear(2, 3, seconds=SESSION_S)
    controller.finish(brokers.UnregisterBrokerRequest(broker_id=1))
    controller.hear(2, 3)

    assert held_partitions(controller.image) == dict.fromkeys(ALL_HELD, (2, 3))
    assert controller.image.recovery_state.given_up_brokers == (1,)
    assert reassign(controller, (2, 1, 3)) is ErrorCode.none
    controller.finish(UNCLEAN)
    assert leaders(controller) == {2}


def test_a_leader_that_was_unregistered_by_mistake_is_compared_when_it_returns(either_site):
    controller = recovered(either_site)
    controller.finish(brokers.UnregisterBrokerRequest(broker_id=1))
    crash_and_restart_leader(controller)

    assert held_partitions(controller.image) == ALL_HELD


def test_cancelling_a_reassignment_does_not_replace_a_lone_leader_uncleanly(either_site):
    controller = recovered(either_site, adding_replicas=(1, 4), replicas=(1, 4, 3, 2))

    assert reassign(controller, None) is ErrorCode.invalid_replica_assignment
    assert leaders(controller) == {1}
    set_isr(controller, 1, 2)
    assert reassign(controller, None) is ErrorCode.none
    assert leaders(controller) == {2}


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("adding", "running", "replicas"), [(3, (1, 2), (1, 2)), (3, (1, 3), (1, 3, 2)), (2, (1, 3), (1, 3, 2))]
)
def test_cancelling_a_held_reassignment_deletes_no_member_or_running_replica(
    either_site, adding, running, replicas
):
    controller = recovered(either_site, adding_replicas=(adding,))
    crash_and_restart_leader(controller)
    controller.hear(*running, seconds=SESSION_S)
    reassign(controller, None)

    assert controller.partition("t").replicas == replicas
    assert held_partitions(controller.image) == ALL_HELD


@pytest.mark.sampled(1)
@pytest.mark.parametrize("was_held", [False, True])
def test_a_second_recovery_from_the_brokers_logs_keeps_the_protection(either_site, was_held):
    controller = recovered(either_site)
    if was_held:
        crash_and_restart_leader(controller)
    either_site.cluster.image = controller.image
    either_site.recover_running()
    controller = either_site.start()
    controller.hear(1, 2, 3)
    if not was_held:
        crash_and_restart_leader(controller)

    assert set(held_partitions(controller.image)["t", 0]) == {1, 2, 3}


@pytest.mark.sampled(2)
@pytest.mark.parametrize("change", ["reordered", "fenced", "absent"])
def test_a_second_recovery_protects_a_partition_that_has_changed_since_the_first(either_site, change):
    controller = recovered(either_site, is_absent=change == "absent")
    running = (1, 2, 3) if change == "reordered" else (2, 3)
    if change == "reordered":
        reassign(controller, (1, 2, 3))
    controller.hear(*running, seconds=SESSION_S)
    either_site.cluster.image = controller.image
    either_site.recover_running()
    controller = either_site.start()
    controller.hear(*running, seconds=SESSION_S)
    crash_and_restart_leader(controller)

    assert {1, 2} <= set(held_partitions(controller.image)["t", 0])


def test_a_restore_as_another_cluster_has_no_former_isrs(site):
    site.cluster.image = recovered(site).image
    site.restore("--cluster-id", id_of("copy"))

    assert site.image().former_isrs == NO_FORMER_ISRS


@pytest.mark.parametrize(("has_records", "members"), [(True, (2,)), (False, (2, 3))])
def test_a_second_recovery_compares_every_replica_only_if_it_lacks_the_records(site, has_records, members):
    first = site.cluster.image = recovered(site).image
    site.recover_running()
    image = site.image()
    if has_records:  # as in a controller's log
        image = attrs.evolve(
            image, former_isrs=first.former_isrs, recoveries=first.recoveries + image.recoveries
        )
    controller = RecoveredController.on(image)
    controller.hear(1, 2, 3)
    controller.hear(2, 3, seconds=SESSION_S)
    controller.finish(brokers.UnregisterBrokerRequest(broker_id=1))

    assert held_partitions(controller.image)["t", 0] == members


@pytest.mark.parametrize("was_live", [True, False])
def test_a_recovery_by_an_earlier_release_gets_the_hold_without_a_new_record(either_site, was_live):
    image = recovered(either_site, is_absent=True).image
    if not was_live:
        image = attrs.evolve(image, recovery_state=attrs.evolve(image.recovery_state, running_brokers=()))
    controller = fail_over(attrs.evolve(image, former_isrs=NO_FORMER_ISRS))
    crash_and_restart_leader(controller)

    assert held_partitions(controller.image).keys() == ALL_HELD.keys()
    assert FormerIsrRecord not in {type(record) for batch in controller.log for record in batch.records()}


def test_a_shutdown_that_was_requested_during_the_outage_waits_for_the_followers(either_site):
    either_site.cluster.add_topic("t", *[[1, 2]] * len(PARTITIONS))
    either_site.recover_running()
    controller = either_site.start()

    assert not ask_to_shut_down(controller, seconds=35)
    assert leaders(controller) == {1}
    set_isr(controller, 1, 2)
    assert ask_to_shut_down(controller, seconds=3)
    assert leaders(controller) == {2}


def test_a_shutdown_waits_only_for_a_limited_time(site):
    controller = recovered(site)

    assert not ask_to_shut_down(controller, seconds=SHUTDOWN_WAIT_MS // 1_000)
    assert ask_to_shut_down(controller, seconds=3)
    assert leaders(controller) == {-1}


def test_a_dead_follower_does_not_delay_a_leader_that_has_a_successor(site):
    controller = recovered(site, isr=(1, 2, 3))
    set_isr(controller, 1, 2)
    controller.hear(1, 2, seconds=SESSION_S)

    assert ask_to_shut_down(controller, seconds=3, others=(2,))


@pytest.mark.parametrize("rejoins", [False, True])
def test_early_fencing_resumes_when_the_followers_rejoin_or_the_time_is_over(site, rejoins, monkeypatch):
    monkeypatch.setattr("quorate.controller.engine.early_fencing.detector.REJOIN_WAIT_MS", 5_000)
    controller = recovered(site)
    controller.hear(1, 2, 3)
    assert controller.controller.early_fencing()[1] is Availability.RECOVERY
    if rejoins:
        set_isr(controller, 1, 2)
    else:
        controller.hear(1, 2, 3, seconds=5)

    assert controller.controller.early_fencing()[1] is not Availability.RECOVERY


def test_a_registration_during_the_roll_call_is_logged_and_times_out(site):
    site.recover_running()
    controller = site.start()
    controller.submit(UNCLEAN)
    pending = PendingRequest(request=registration(4), token=-1, deadline_ms=10**9, api_version=3)
    (warning,) = controller.step(Submitted(pending)).warnings
    controller.pass_time(ROLL_CALL_HOLD_MS + 100)

    assert "Broker 4 cannot register yet" in warning
    assert controller.responses[-1].error_code is ErrorCode.request_timed_out
    retry = controller.submit(registration(4))
    controller.hear(1, 2, 3)
    assert controller.responses[retry].error_code is ErrorCode.none
