"""After a replacement, a last ISR member that may have lost data waits until an operator has compared the logs."""

import attrs
import pytest

from quorate.controller.engine.requests import OwnOperation
from quorate.controller.handlers.context import UNCLEAN_ELECTION
from quorate.controller.handlers.result import ControllerResult
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.former_isrs import FormerIsr, former_isr_records
from quorate.metadata.protocol import topics
from quorate.metadata.records import RecoveryStateRecord
from tests.controller.engine.after_replacement import (
    NEW_DISK,
    add_disk_to_3,
    assign,
    crash,
    cut_off,
    delete_own_min_isr,
    enable_elr,
    kill,
    leads,
    lose_power,
    reconnect,
    register,
    remembered,
    restart,
    stop,
    taken_over,
    unregister,
)
from tests.controller.engine.guarded_cluster import DELAY, MIN_ISR, Cluster, reassignment
from tests.controller.stepped_controller import directory, set_config

UNCLEAN = topics.ElectLeadersRequest(election_type=1)


@pytest.fixture(params=["own minimum", "inherited minimum", "eligible leader replicas"])
def new_cluster(request):
    def create(*replica_lists, **settings):
        own_min_isr = None if request.param == "inherited minimum" else "2"
        cluster = taken_over(*replica_lists, own_min_isr=own_min_isr, **settings)
        if request.param == "eligible leader replicas":
            enable_elr(cluster)
        return cluster

    return create


@pytest.fixture
def alone(new_cluster):
    """Returns a cluster in which broker 3 is the last ISR member. Broker 2 has crashed, and is back."""

    def create(*replica_lists, **settings):
        cluster = new_cluster(*replica_lists, **settings)
        stop(cluster, 1)
        kill(cluster, 2)
        restart(cluster, 2, is_clean=False)
        assert cluster.state() == leads(3)
        return cluster

    return create


def leader(cluster, index=0):
    return cluster.state(index)[0]


# ---- the signs of a loss


def test_a_last_member_that_has_lost_power_does_not_lead(alone):
    cluster = alone()

    lose_power(cluster, 3)
    restart(cluster, 1, is_clean=True)
    cluster.run(800, round_ms=5_000)

    assert (leader(cluster), cluster.node.controller.counters.faults) == (-1, 0)
    assert "1 partition(s), such as t-0, stay offline" in cluster.log_lines
    assert (
        "broker 3. Start all their replicas, and run `quorate partitions elect-leaders" in cluster.log_lines
    )


def test_it_does_not_lead_when_the_crashed_broker_returns_later(new_cluster):
    cluster = new_cluster()
    stop(cluster, 1)
    kill(cluster, 2)
    lose_power(cluster, 3)

    restart(cluster, 2, is_clean=False)

    assert leader(cluster) == -1
    assert "stay offline" in cluster.log_lines


@pytest.mark.parametrize("down_s", [0, 10, 300])
def test_a_last_member_that_has_crashed_does_not_lead(alone, down_s):
    """It looks the same as one that has halted because its only disk has failed."""
    cluster = alone()
    cluster.kill(3)
    cluster.run(1)
    cluster.run(down_s, round_ms=1_000)

    restart(cluster, 3, is_clean=False)

    assert leader(cluster) == -1
    assert "stay offline" in cluster.log_lines


def test_a_last_member_that_loses_power_while_it_starts_again_does_not_lead(alone):
    cluster = alone()
    kill(cluster, 3)
    cluster.node.call(register(cluster, 3, is_clean=False))
    cluster.run(10, round_ms=1_000)

    restart(cluster, 3, is_clean=False, life=2)

    assert leader(cluster) == -1


def test_two_members_that_crash_together_wait(new_cluster):
    cluster = new_cluster()
    stop(cluster, 1)
    for broker_id in (2, 3, 4):
        cluster.kill(broker_id)
    cluster.run(30, round_ms=1_000)

    for broker_id in (2, 3):
        restart(cluster, broker_id, is_clean=False)

    assert leader(cluster) == -1


def test_a_last_member_that_is_killed_during_its_shutdown_does_not_lead(alone):
    cluster = alone()
    cluster.stop(3)
    cluster.run(20, round_ms=1_000)
    stop(cluster, 3)
    cluster.run(30, round_ms=1_000)

    restart(cluster, 3, is_clean=False)

    assert leader(cluster) == -1


def test_a_last_member_that_has_hung_leads_after_a_clean_shutdown(alone):
    cluster = alone()
    cut_off(cluster, 3)

    restart(cluster, 3, is_clean=True)

    assert leader(cluster) == 3


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_last_member_that_has_lost_its_disk_does_not_lead(alone, is_clean):
    cluster = alone()
    kill(cluster, 3)

    restart(cluster, 3, is_clean=is_clean, log_dirs=NEW_DISK)
    assign(cluster, 3, NEW_DISK[0])
    cluster.run(2)

    assert leader(cluster) == -1


def test_a_last_member_whose_disk_has_failed_does_not_lead_after_the_repair(alone):
    cluster = alone()
    cluster.heartbeat(3, offline_log_dirs=(directory(3),))
    cluster.run(2)

    crash(cluster, 3)

    assert leader(cluster) == -1


def test_a_replica_that_stays_eligible_leads_although_another_disk_is_missing():
    cluster = taken_over()
    enable_elr(cluster)
    add_disk_to_3(cluster)
    stop(cluster, 1, 2, 3)
    cluster.run(10, round_ms=1_000)

    restart(cluster, 3, is_clean=True, life=2)

    assert leader(cluster) == 3


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_follower_whose_disk_was_replaced_does_not_succeed_a_last_member_with_a_new_disk(
    new_cluster, is_clean
):
    cluster = new_cluster()
    stop(cluster, 2)
    cluster.run(10, round_ms=1_000)
    restart(cluster, 2, is_clean=True, log_dirs=(directory(2), directory(98)))
    cluster.set_isr("t", (1, 2, 3))
    cluster.set_isr("t", (2, 3))
    cluster.heartbeat(2, offline_log_dirs=(directory(2),))
    cluster.run(2)
    crash(cluster, 2, life=2, log_dirs=(directory(97), directory(98)))
    assign(cluster, 2, directory(97))
    kill(cluster, 3)

    restart(cluster, 3, is_clean=is_clean, log_dirs=NEW_DISK)
    assign(cluster, 3, NEW_DISK[0])
    cluster.run(2)

    assert leader(cluster) == -1
    assert "stay offline" in cluster.log_lines


def test_the_wait_is_logged_if_the_eligible_replica_returns_without_its_disk():
    cluster = taken_over()
    enable_elr(cluster)
    for broker_id in (2, 3):
        stop(cluster, broker_id)
        cluster.run(10, round_ms=1_000)
        restart(cluster, broker_id, is_clean=True, log_dirs=(directory(broker_id), directory(90 + broker_id)))
        cluster.set_isr("t", (1, 2, 3))
    stop(cluster, 1, 2)
    cluster.heartbeat(3, offline_log_dirs=(directory(3),))
    cluster.run(10, round_ms=1_000)
    restart(cluster, 2, is_clean=True, life=2, log_dirs=(directory(92),))

    crash(cluster, 3, life=2, log_dirs=(directory(3), directory(93)))

    assert leader(cluster) == -1
    assert "stay offline" in cluster.log_lines


def test_a_last_member_that_was_unregistered_does_not_lead(alone):
    cluster = alone()
    kill(cluster, 3)
    unregister(cluster, 3)

    restart(cluster, 3, is_clean=False)

    assert leader(cluster) == -1


@pytest.mark.parametrize(
    "first",
    [
        pytest.param(lambda cluster, id: (crash(cluster, id), cluster.send(UNCLEAN)), id="elected"),
        pytest.param(lambda cluster, id: (cut_off(cluster, id), reconnect(cluster, id)), id="cut off"),
    ],
)
def test_a_last_member_that_leads_again_may_lose_power_later(alone, first):
    cluster = alone()
    first(cluster, 3)
    assert leader(cluster) == 3

    lose_power(cluster, 3, life=2)

    assert leader(cluster) == -1


# ---- which partitions wait


def test_the_replaced_broker_waits_if_its_followers_have_left_one_by_one(new_cluster):
    cluster = new_cluster()
    stop(cluster, 3)
    crash(cluster, 2)

    lose_power(cluster, 1)

    assert leader(cluster) == -1


def test_the_replaced_broker_waits_after_a_return_because_writes_may_have_resumed():
    cluster = taken_over()
    assert cluster.drop()[0] == 1
    cluster.run(2)
    assert cluster.drop() == leads(1)

    lose_power(cluster, 1)

    assert leader(cluster) == -1


@pytest.mark.parametrize("has_elr", [True, False])
@pytest.mark.parametrize(("stopped", "expected"), [((), 1), ((3,), -1)])
def test_the_replaced_broker_leads_as_under_kafka_if_an_undo_has_dropped_all_followers(
    has_elr, stopped, expected
):
    cluster = Cluster()
    cluster.configure(DELAY, None)
    if has_elr:
        enable_elr(cluster)
    cluster.stuck = {2, 3}
    cluster.drop()
    for broker_id in stopped:
        cluster.stop(broker_id)
    cluster.run(10, round_ms=1_000)
    assert cluster.state() == leads(1)
    cluster.stuck, cluster.stopping = set(), set()
    for broker_id in (2, 3):
        crash(cluster, broker_id)

    crash(cluster, 1)

    assert leader(cluster) == expected


@pytest.mark.parametrize("is_clean", [True, False])
def test_nothing_waits_after_a_shutdown_has_undone_the_replacement(is_clean):
    cluster = Cluster()
    cluster.configure(DELAY, None)
    cluster.stuck = {2, 3}
    cluster.drop()
    stop(cluster, 1)
    assert cluster.state() == (-1, (1,))
    cluster.stuck = set()
    cluster.run(10, round_ms=1_000)

    restart(cluster, 1, is_clean=is_clean)

    assert leader(cluster) == 1


def test_a_successor_that_was_replaced_too_waits(new_cluster):
    cluster = new_cluster((1, 2, 3, 4))
    stop(cluster, 1)
    cluster.run(130, round_ms=5_000)
    assert cluster.drop()[0] == 3
    cluster.run(2)
    for broker_id in (4, 3):
        crash(cluster, broker_id)

    lose_power(cluster, 2)

    assert leader(cluster) == -1


def test_a_last_member_that_was_replaced_in_another_partition_waits(new_cluster):
    cluster = new_cluster()
    cluster.create("u", (4, 1, 2, 3))
    cluster.create("t2", (2, 3, 4))
    assert cluster.drop("t2")[0] == 3
    cluster.run(2)
    for broker_id in (4, 1, 3):
        crash(cluster, broker_id)

    lose_power(cluster, 2)

    assert [leader(cluster), cluster.state(0, "u")[0]] == [-1, -1]


def test_only_the_first_replaced_broker_ends_the_protection_by_being_alone(new_cluster):
    cluster = new_cluster()
    cluster.create("t2", (2, 3, 4))
    assert cluster.drop("t2")[0] == 3
    cluster.run(2)
    cluster.send(reassignment("t", (2, 3, 1)))
    for broker_id in (1, 3):
        crash(cluster, broker_id)
    cluster.set_isr("t", (2, 3))
    crash(cluster, 3, life=2)

    lose_power(cluster, 2)

    assert leader(cluster) == -1


@pytest.mark.parametrize("how", ["failover", "preferred election", "reassignment"])
def test_a_partition_that_has_passed_over_the_replaced_broker_waits_whoever_leads_later(new_cluster, how):
    cluster = new_cluster()
    cluster.create("u", (4, 1, 3))
    crash(cluster, 4)
    cluster.set_isr("u", (3, 1, 4))
    assert cluster.state(0, "u")[0] == 3
    if how == "preferred election":
        cluster.send(
            topics.ElectLeadersRequest(topic_partitions=(topics.TopicPartitions(topic="u", partitions=(0,)),))
        )
    elif how == "reassignment":
        cluster.send(reassignment("u", (3, 4, 1)))
    for broker_id in (3, 1):
        crash(cluster, broker_id)
    assert cluster.state(0, "u") == leads(4)

    lose_power(cluster, 4, life=2)

    assert cluster.state(0, "u")[0] == -1


def test_a_new_partition_that_has_passed_over_the_replaced_broker_waits_after_a_reassignment(new_cluster):
    cluster = new_cluster()
    cluster.create("u", (1, 4, 3))
    cluster.send(reassignment("u", (4, 3, 1)))
    for broker_id in (3, 1):
        crash(cluster, broker_id)

    lose_power(cluster, 4)

    assert cluster.state(0, "u")[0] == -1


@pytest.mark.parametrize("replicas", [(4, 1, 3), (1, 3, 4)], ids=["failover", "new partition"])
def test_a_partition_still_waits_after_the_passed_over_broker_has_rejoined(new_cluster, replicas):
    cluster = new_cluster()
    cluster.create("u", replicas)
    for broker_id in (4, 1):
        crash(cluster, broker_id)
    cluster.set_isr("u", (3, 1))
    crash(cluster, 1, life=2)

    lose_power(cluster, 3)

    assert cluster.state(0, "u")[0] == -1


def test_a_broker_that_was_down_during_the_election_was_not_passed_over(new_cluster):
    cluster = new_cluster()
    cluster.create("u", (4, 1, 3))
    for broker_id in (1, 4):
        crash(cluster, broker_id)
    cluster.set_isr("u", (3, 4))
    cluster.send(reassignment("u", (4, 3, 1)))
    crash(cluster, 3)

    crash(cluster, 4, life=2)

    assert cluster.state(0, "u") == leads(4)


def about_to_elect_its_former_leader():
    """Broker 4 led topic u when broker 1 was replaced. Now broker 2 leads, and the order is 2, 1, 4."""
    cluster = Cluster()
    cluster.configure(DELAY, None)
    cluster.create("u", (4, 2, 1))
    assert cluster.drop()[0] == 2
    cluster.run(2)
    crash(cluster, 4)
    cluster.set_isr("u", (2, 1, 4))
    cluster.send(reassignment("u", (2, 1, 4)))
    return cluster


def test_the_election_of_the_former_leader_passes_over_the_replaced_broker_too():
    cluster = about_to_elect_its_former_leader()
    for broker_id in (2, 1):
        crash(cluster, broker_id)

    lose_power(cluster, 4, life=2)

    assert cluster.state(0, "u")[0] == -1


def test_that_election_is_undone_if_the_former_leader_hangs():
    cluster = about_to_elect_its_former_leader()
    cluster.stuck = {4}

    kill(cluster, 2)
    cluster.run(10, round_ms=1_000)

    assert cluster.state(0, "u")[0] == 1


def test_other_partitions_do_not_wait(new_cluster):
    cluster = new_cluster()
    cluster.create("u", (2, 3, 1))
    stop(cluster, 1)
    crash(cluster, 2)

    lose_power(cluster, 3)

    assert [leader(cluster), cluster.state(0, "u")] == [-1, leads(3)]


def test_a_partition_that_has_never_had_another_member_does_not_wait(new_cluster):
    cluster = new_cluster()
    stop(cluster, 1, 2)
    cluster.create("u", (1, 2, 3))

    lose_power(cluster, 3)

    assert cluster.state(0, "u") == leads(3)


def test_a_partition_with_one_replica_is_forgotten(alone):
    cluster = alone()
    cluster.run(60, round_ms=1_000)

    cluster.send(reassignment("t", (3,)))

    assert remembered(cluster) == {}


def test_two_members_that_lose_power_together_wait(new_cluster):
    cluster = new_cluster(*[(1, 2, 3)] * 5)
    stop(cluster, 1)
    cluster.node.use_slices_of(2)
    cluster.responding -= {2, 3}
    cluster.run(10, round_ms=1_000)

    for broker_id in (2, 3):
        restart(cluster, broker_id, is_clean=False)

    assert [leader(cluster, index) for index in range(5)] == [-1] * 5


def test_nothing_waits_once_the_isr_has_grown_and_the_hour_is_over(alone):
    cluster = alone()
    cluster.set_isr("t", (3, 2))
    cluster.run(730, round_ms=5_000)
    crash(cluster, 2, life=2)

    lose_power(cluster, 3)

    assert (leader(cluster), remembered(cluster)) == (3, {})


def test_an_eligible_replica_leads_without_an_operator_and_may_lose_power_too():
    cluster = taken_over()
    enable_elr(cluster)
    stop(cluster, 1)
    cut_off(cluster, 2)
    lose_power(cluster, 3)
    assert "stay offline" not in cluster.log_lines
    reconnect(cluster, 2)
    assert cluster.state() == leads(2)

    lose_power(cluster, 2)

    assert leader(cluster) == -1


def test_nothing_shows_whether_an_unregistered_last_member_outlived_a_restart_of_the_other():
    cluster = taken_over()
    stop(cluster, 1, 2)
    restart(cluster, 2, is_clean=True)
    kill(cluster, 3)
    unregister(cluster, 3)

    restart(cluster, 3, is_clean=False)

    assert (leader(cluster), cluster.node.controller.counters.faults) == (-1, 0)


def test_a_cleanly_stopped_replica_leads_without_an_operator():
    cluster = taken_over()
    stop(cluster, 1, 2)
    lose_power(cluster, 3)

    restart(cluster, 2, is_clean=True)

    assert cluster.state() == leads(2)


@pytest.mark.parametrize("has_elr", [True, False])
def test_a_complete_replica_wins_an_unclean_election_between_the_slices_of_its_return(has_elr):
    cluster = taken_over(*[(1, 2, 3)] * 12)
    if has_elr:
        enable_elr(cluster)
    stop(cluster, 1, 2)
    lose_power(cluster, 3)
    cluster.send(reassignment("t", (3, 1, 2), 11))
    cluster.send(register(cluster, 2, is_clean=True))
    cluster.connect(2)
    cluster.node.use_slices_of(2)

    cluster.heartbeat(2)
    last = topics.TopicPartitions(topic="t", partitions=(11,))
    cluster.node.submit(attrs.evolve(UNCLEAN, topic_partitions=(last,)))
    cluster.run()

    assert [leader(cluster, index) for index in range(12)] == [2] * 12


# ---- the ways out


@pytest.mark.parametrize("order", [(2, 1, 3), (1, 2, 3), (3, 2, 1)])
def test_an_unclean_election_follows_the_order_that_the_operator_has_set(alone, order):
    cluster = alone()
    lose_power(cluster, 3)
    restart(cluster, 1, is_clean=True)

    cluster.send(reassignment("t", (3, 1, 2)))
    cluster.send(reassignment("t", order))
    assert leader(cluster) == -1
    cluster.send(UNCLEAN)

    assert cluster.state() == leads(order[0])


def test_the_order_counts_if_the_last_member_returns_before_the_election(alone):
    cluster = alone()
    cut_off(cluster, 3)
    cluster.send(reassignment("t", (2, 3, 1)))
    cluster.send(reassignment("t", (2, 1, 3)))
    restart(cluster, 3, is_clean=False)

    cluster.send(UNCLEAN)

    assert cluster.state() == leads(2)


def test_the_order_is_forgotten_when_the_last_member_leads_again(alone):
    cluster = alone()
    cut_off(cluster, 3)
    cluster.send(reassignment("t", (2, 3, 1)))
    reconnect(cluster, 3)
    lose_power(cluster, 3)

    cluster.send(UNCLEAN)

    assert cluster.state() == leads(3)


def test_the_order_may_name_stopped_and_unregistered_brokers(alone):
    cluster = alone()
    lose_power(cluster, 3)
    unregister(cluster, 1)

    cluster.send(reassignment("t", (3, 1, 2)))
    cluster.send(reassignment("t", (1, 2, 3)))
    cluster.send(UNCLEAN)

    assert cluster.state() == leads(2)


@pytest.mark.parametrize("order", [(1, 2, 3), (1, 3, 2)])
def test_an_order_that_keeps_the_first_replica_chooses_nobody(alone, order):
    cluster = alone()
    lose_power(cluster, 3)
    restart(cluster, 1, is_clean=True)

    cluster.send(reassignment("t", order))
    cluster.send(UNCLEAN)

    assert leader(cluster) == 3


@pytest.mark.parametrize("how", ["before the wait", "a move", "a move after it", "an automatic election"])
def test_nothing_else_chooses_a_leader(alone, how):
    cluster = alone()
    if how == "before the wait":
        cluster.send(reassignment("t", (2, 1, 3)))
    lose_power(cluster, 3)
    if how in ("a move after it", "an automatic election"):
        cluster.send(reassignment("t", (2, 1, 3)))
    if how in ("a move", "a move after it"):
        cluster.send(reassignment("t", (4, 2, 3)))

    cluster.send(set_config("t", UNCLEAN_ELECTION, "true") if how == "an automatic election" else UNCLEAN)
    cluster.run(2)

    assert leader(cluster) == 3


@pytest.mark.parametrize(
    "give_up",
    [
        pytest.param(lambda cluster: cluster.send(UNCLEAN), id="unclean election"),
        pytest.param(
            lambda cluster: cluster.send(set_config("t", UNCLEAN_ELECTION, "true")), id="allow unclean"
        ),
        pytest.param(Cluster.fail_over, id="failover"),
    ],
)
def test_the_last_member_leads_when_the_wait_is_given_up(alone, give_up):
    cluster = alone()
    lose_power(cluster, 3)
    restart(cluster, 1, is_clean=True)

    warnings = cluster.log_lines.count("stay offline")
    give_up(cluster)
    cluster.run(2)

    assert cluster.state() == leads(3)
    assert cluster.log_lines.count("stay offline") == warnings


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda cluster: unregister(cluster, 2), id="unregister one"),
        pytest.param(lambda cluster: cluster.send(reassignment("t", (3, 2, 1))), id="reorder"),
        pytest.param(lambda cluster: cluster.send(reassignment("t", (3, 2, 4))), id="move a replica"),
        pytest.param(
            lambda cluster: (stop(cluster, 3), restart(cluster, 3, is_clean=True, life=2)), id="restart"
        ),
        delete_own_min_isr,
        enable_elr,
    ],
)
def test_the_wait_goes_on(alone, change):
    cluster = alone()
    lose_power(cluster, 3)

    change(cluster)
    cluster.run(2)

    assert (leader(cluster), cluster.node.controller.counters.faults) == (-1, 0)


def test_the_operator_also_elects_when_no_other_replica_is_registered(alone):
    """They may register again with their data."""
    cluster = alone()
    lose_power(cluster, 3)
    for broker_id in (1, 2):
        unregister(cluster, broker_id)
    cluster.run(2)
    assert leader(cluster) == -1

    cluster.send(UNCLEAN)

    assert cluster.state() == leads(3)


def test_lowering_the_minimum_ends_the_wait_unless_it_clears_the_last_known_leader(alone):
    cluster = alone()
    lose_power(cluster, 3)
    has_isr = bool(cluster.state()[1])

    cluster.send(set_config("t", MIN_ISR, "1"))
    cluster.run(2)

    assert leader(cluster) == (3 if has_isr else -1)


def test_a_partition_whose_last_known_leader_was_cleared_is_offline_as_under_kafka():
    cluster = taken_over()
    enable_elr(cluster)
    stop(cluster, 1)
    crash(cluster, 2)
    cut_off(cluster, 3)
    cluster.send(set_config("t", MIN_ISR, "3"))

    restart(cluster, 3, is_clean=False)

    assert leader(cluster) == -1
    assert "stay offline" not in cluster.log_lines


def test_a_preferred_election_names_the_command(alone):
    cluster = alone()
    lose_power(cluster, 3)
    cluster.send(reassignment("t", (3, 2, 1)))

    (result,) = cluster.node.call(topics.ElectLeadersRequest()).replica_election_results[0].partition_result

    assert (leader(cluster), result.error_code) == (-1, ErrorCode.preferred_leader_not_available)
    assert "--longest-log" in result.error_message


# ---- after a recovery of the quorum


def recover(cluster, *, has_former_isr):
    """The controller still awaits a broker, and may remember that brokers 1 and 2 have not rejoined."""
    counters = dict.fromkeys(("highest_epoch", "highest_producer_id", "highest_broker_epoch"), 0)
    state = {"first_offset": 0, "first_epoch": 1, "former_voters": 3, "known_at_ms": 0, "is_raised": True}
    records = [RecoveryStateRecord(awaited_brokers=(9,), **state, **counters)]
    if has_former_isr:
        topic = cluster.node.controller.newest_image.topics.by_name("t")
        records += former_isr_records([(topic.id, 0, FormerIsr(3, (1, 2, 3), (1, 2)))])
    cluster.node.call(OwnOperation(name="recovery", epoch=1, run=lambda _: ControllerResult(records, None)))


@pytest.mark.parametrize("has_former_isr", [True, False])
def test_after_a_recovery_the_operator_chooses_the_leader_too(alone, has_former_isr):
    cluster = alone()
    recover(cluster, has_former_isr=has_former_isr)
    lose_power(cluster, 3)
    restart(cluster, 1, is_clean=True)
    cluster.send(reassignment("t", (2, 1, 3)))
    assert leader(cluster) == -1

    cluster.send(UNCLEAN)

    assert (cluster.state(), cluster.node.controller.counters.faults) == (leads(2), 0)


@pytest.mark.parametrize(("has_former_isr", "expected"), [(True, -1), (False, 2)])
def test_a_partition_that_a_recovery_holds_elects_no_former_member(has_former_isr, expected):
    cluster = taken_over()
    stop(cluster, 1, 2)
    recover(cluster, has_former_isr=has_former_isr)
    lose_power(cluster, 3)

    restart(cluster, 2, is_clean=True)

    assert (leader(cluster), cluster.node.controller.counters.faults) == (expected, 0)


def test_a_new_leader_epoch_for_the_same_leader_passes_over_nobody():
    cluster = Cluster(auto_leader_rebalance_enable=False)
    cluster.configure(DELAY, None)
    cluster.create("u", (4, 1, 3, 2))
    for broker_id in (1, 4):
        crash(cluster, broker_id)
    cluster.set_isr("u", (3, 1, 4, 2))
    cluster.create("t2", (1, 2, 3))
    assert cluster.drop("t2")[0] == 2
    cluster.run(2)
    cluster.send(reassignment("u", (4, 1, 3)))
    stop(cluster, 1, 4)

    crash(cluster, 3)

    assert cluster.state(0, "u") == leads(3)
