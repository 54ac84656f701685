"""The recovery without a stop: what the command needs, whom the controller waits for, and who may lead."""

import attrs
import pytest

from quorate.controller.handlers.former_isr import held_partitions
from quorate.controller.handlers.recovery import has_counters_to_raise
from quorate.controller.handlers.roll_call import ROLL_CALL_MS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import AllocateProducerIdsRequest, UnregisterBrokerRequest
from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    ElectLeadersRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from quorate.metadata.records.features import ELR_VERSION, format_records
from tests.controller.cluster_state import directory
from tests.controller.stepped_controller import registration
from tests.procedures.offline_migration.hosts import batch
from tests.procedures.recovery.site import NOW_MS, RecoveredController, fetch, guard_of

ROLL_CALL_S = ROLL_CALL_MS // 1_000 + 1
UNCLEAN = ElectLeadersRequest(election_type=1, topic_partitions=None)


def test_the_command_needs_the_log_of_each_broker_that_serves_or_leads(site):
    site.cluster.add_broker(4, fenced=True)
    site.cluster.add_broker(5, lightweight=True)

    assert "log of broker 3." in site.recover_running(brokers=(1, 2), code=1)["what"]
    assert site.recover_running("--absent-broker", 3, brokers=(1, 2))["running_brokers"] == [1, 2]
    site.cluster.add_topic("t", [4, 1])
    assert "log of broker 4." in site.recover_running(code=1)["what"]


def test_without_a_running_kafka_broker_the_error_names_the_procedure_that_fits(site):
    for broker in (1, 2):
        site.cluster.add_broker(broker, lightweight=True)
    assert "#recover-with-stopped-brokers" in str(site.recover_running("--absent-broker", 3, code=1))

    site.cluster.add_broker(3, lightweight=True)
    assert "#recover-with-lightweight-brokers" in str(site.recover_running(code=1))


def test_contradicting_options_are_refused(site):
    older = site.copied_log(1)
    site.cluster.add_topic("t", [1])

    assert "is ahead" in site.recover_running(older, "--from", older, code=1)["what"]
    assert "and as lost" in site.recover_running("--absent-broker", 3, "--lost-broker", 3, code=1)["what"]
    assert "cannot be combined with --inventory" in site.recover_running(*site.inventories(1), code=2)["what"]
    assert "needs --inventory" in site.restore("--absent-broker", 3, code=2)["what"]


def test_a_log_that_was_copied_during_a_write_counts(site):
    torn = site.copied_log(3)
    end = site.cluster.next_offset
    (torn / "__cluster_metadata-0" / f"{end:020}.log").write_bytes(batch(end, epoch=1)[:-5])

    assert site.recover_running(torn, brokers=(1, 2))["running_brokers"] == [1, 2, 3]


def test_leaders_start_alone_in_their_isrs_and_brokers_keep_their_epochs(site):
    site.cluster.replay(format_records(25, {ELR_VERSION: 1}))
    site.cluster.add_topic("t", *[[2, 1, 3]] * 5, isr=(1, 2), eligible_leader_replicas=(3,))
    site.cluster.add_topic("moving", [1, 2, 3], isr=(1, 2), adding_replicas=(3,), removing_replicas=(1,))
    site.recover_running()
    controller = RecoveredController.on(site.image(), slices_of=2)
    controller.pass_time(100)
    controller.hear(1, 2, 3)

    assert {controller.leader_and_isr("t", index) for index in range(5)} == {(2, (2,))}
    assert controller.partition("t").eligible_leader_replicas == ()
    assert controller.partition("t").leader_epoch == controller.image.recovery_state.first_epoch
    assert controller.leader_and_isr("moving") == (1, (1,))
    assert controller.partition("moving").adding_replicas == (3,)
    assert controller.image.cluster.brokers == site.cluster.image.cluster.brokers
    block = AllocateProducerIdsRequest(broker_id=1, broker_epoch=controller.image.cluster.broker(1).epoch)
    assert controller.call(block).producer_id_start > 1_000_000


def test_nothing_changes_until_a_broker_has_loaded_the_new_log(site):
    site.recover_running()
    controller = site.start()
    waiting = controller.submit(registration(4))
    for broker in (1, 2, 3):
        controller.call(controller.heartbeat(broker, current_metadata_offset=site.cluster.image.offset))
    controller.pass_time(1_000)
    assert waiting not in controller.responses
    controller.pass_time(2 * ROLL_CALL_MS)

    assert not controller.image.recovery_state.is_decided
    (finding,) = guard_of(controller.image).findings(controller.image, 0)
    assert "Writes wait until broker 1, 2, 3" in finding.text
    controller.hear(1, 2, 3)
    assert not has_counters_to_raise(controller.image)
    assert controller.image.absent_brokers == ()


def test_brokers_get_the_log_when_all_have_asked_or_the_time_is_over(site):
    site.recover_running()
    image, end = site.start().image, site.cluster.next_offset
    all_ask, one_asks = guard_of(image), guard_of(image)

    served = [all_ask.check_fetch(image, fetch(end, 1, broker), 0) is None for broker in (1, 2, 3, 1)]
    assert served == [False, False, True, True]
    assert one_asks.check_fetch(image, fetch(end, 1), 0) is not None
    assert one_asks.check_fetch(image, fetch(end, 1), ROLL_CALL_MS) is None
    assert all_ask.check_fetch(image, fetch(end + 5, 0), 0) is None, "the end of a deposed leader's epoch"


def test_a_broker_that_is_ahead_holds_all_back(site):
    site.recover_running()
    image, end = site.start().image, site.cluster.next_offset
    guard = guard_of(image)
    for broker, offset in ((1, end), (2, end), (3, end + 1)):
        assert guard.check_fetch(image, fetch(offset, 1, broker), 0) is not None

    assert guard.check_fetch(image, fetch(end, 1), 10 * ROLL_CALL_MS) is not None
    (finding,) = guard.findings(image, 0)
    assert finding.is_outage
    assert "Broker 3 is ahead" in finding.text


def test_a_second_attempt_from_the_same_copies_finds_the_brokers_ahead(site, monkeypatch):
    images = []
    for now_ms in (NOW_MS, NOW_MS + 10_000):
        monkeypatch.setattr("quorate.cli.commands.storage.recovery.wall_ms", lambda at=now_ms: at)
        site.recover_running()
        images.append(site.start().image)
    first, second = images

    why = guard_of(second).check_fetch(second, fetch(first.offset, first.provenance.epoch), 0)
    assert "records that the recovered quorum lacks" in why


def test_a_second_attempt_does_not_hide_that_an_absent_broker_was_ahead(site):
    site.cluster.add_topic("t", [3, 1])
    level = site.copied_log(3)
    site.recover_running("--absent-broker", 3, brokers=(1, 2))
    site.cluster.add_topic("lost", [3])
    ahead = site.copied_log(3)
    site.cluster.image = site.image()

    assert "left behind" in site.recover_running(ahead, brokers=(1, 2), code=1)["what"]
    assert site.recover_running(level, brokers=(1, 2))["running_brokers"] == [1, 2, 3]


def without_broker_3(site, *, is_named=True):
    site.cluster.add_topic("led", *[[3, 1, 2]] * 5, isr=(2, 3))
    site.cluster.add_topic("followed", [1, 3])
    site.cluster.add_topic("alone", [3, 1], isr=(3,))
    site.configure("led", "unclean.leader.election.enable", "true")
    site.recover_running(*(["--absent-broker", 3] if is_named else []))
    controller = site.start()
    controller.hear(1, 2, seconds=1 if is_named else ROLL_CALL_S)
    successor = RecoveredController.on(controller.image, slices_of=2)
    successor.hear(1, 2)
    return successor


@pytest.mark.parametrize("is_named", [True, False])
def test_the_partitions_of_an_absent_or_dead_leader_get_no_other(either_site, is_named):
    controller = without_broker_3(either_site, is_named=is_named)
    refused = controller.finish(UNCLEAN).replica_election_results[0].partition_result[0]
    move = ReassignableTopic(
        name="led", partitions=(ReassignablePartition(partition_index=0, replicas=(2,)),)
    )
    controller.finish(AlterPartitionReassignmentsRequest(topics=(move,)))

    assert "brokers unregister --id 3" in refused.error_message
    assert controller.leader_and_isr("led") == (-1, (3, 2))
    assert controller.leader_and_isr("alone") == (-1, (3,))
    assert controller.leader_and_isr("followed") == (1, (1,))
    assert controller.is_fenced(3)
    assert [one.is_outage for one in guard_of(controller.image).findings(controller.image, 0)] == [True]


def test_a_leader_that_dies_during_the_roll_call_keeps_its_former_isr(site):
    site.cluster.add_topic("t", [2, 1])
    site.recover_running()
    controller = site.start()
    controller.hear(1, 2)
    controller.hear(1, seconds=ROLL_CALL_S)

    assert controller.leader_and_isr("t") == (-1, (2, 1))


@pytest.mark.parametrize("has_restarted", [False, True])
def test_an_absent_leader_that_returns_leads_alone(either_site, has_restarted):
    controller = without_broker_3(either_site)
    if has_restarted:
        epoch = controller.image.cluster.broker(3).epoch
        controller.finish(attrs.evolve(registration(3, life=1), previous_broker_epoch=epoch))
    controller.hear(1, 2, 3)

    assert {controller.leader_and_isr("led", index) for index in range(5)} == {(3, (3,))}
    assert controller.leader_and_isr("alone") == (3, (3,))
    assert controller.image.awaited_brokers == ()


def test_a_failover_during_the_return_elects_no_former_member(site):
    controller = without_broker_3(site)
    controller.submit(controller.heartbeat(3))
    while controller.is_fenced(3):
        controller.turn()
        controller.commit()
        successor = RecoveredController.on(controller.image)
        successor.hear(1, 2)
        assert {successor.partition("led", index).leader for index in range(5)} <= {-1, 3}


def test_unregistering_accepts_the_former_isr_and_the_rest_waits_for_a_comparison(either_site):
    controller = without_broker_3(either_site)
    assert controller.finish(UnregisterBrokerRequest(broker_id=3)).error_code is ErrorCode.none
    controller.hear(1, 2)

    assert {controller.leader_and_isr("led", index) for index in range(5)} == {(2, (2,))}
    assert controller.partition("alone").leader == -1
    assert controller.image.recovery_state.given_up_brokers == (3,)
    controller.start_broker(3)
    assert held_partitions(controller.image) == {("alone", 0): (3,)}


def test_an_absent_broker_is_not_registered_without_its_disk(site):
    controller = without_broker_3(site)
    emptied = attrs.evolve(registration(3, life=1), log_dirs=(directory(3, 5),))

    assert controller.finish(emptied).error_code is ErrorCode.broker_id_not_registered
    controller.finish(UnregisterBrokerRequest(broker_id=3))
    assert controller.finish(emptied).error_code is ErrorCode.none


def test_a_suspension_survives_a_recovery_from_the_brokers_logs(site):
    site.cluster.image = without_broker_3(site).image

    assert "log of broker 3." in site.recover_running(brokers=(1, 2), code=1)["what"]
    site.recover_running()
    controller = site.start()
    controller.hear(1, 2, 3, seconds=2)
    assert controller.leader_and_isr("led") == (3, (3,))


def test_a_lost_leader_leaves_its_former_isr_to_lead(either_site):
    either_site.cluster.add_topic("t", [3, 1, 2], isr=(3, 2))
    either_site.cluster.add_topic("alone", [3, 1], isr=(3,))
    remarks = either_site.recover_running("--lost-broker", 3, brokers=(1, 2))["remarks"]
    controller = either_site.start()
    controller.hear(1, 2)

    named = {(one["kind"], one["subject"]) for one in remarks}
    assert named >= {("former_isr", "t-0"), ("lost_broker", "alone-0")}
    assert controller.leader_and_isr("t") == (2, (2,))
    assert controller.partition("t").replicas == (3, 1, 2)
    assert controller.partition("alone").leader == -1
    controller.finish(UNCLEAN)
    assert controller.partition("alone").leader == 1
