"""The guardrails that replace an unreachable leader, and that delay a shutdown which would stop writes."""

import json

import attrs
import pytest

from quorate.controller.audit.trail import AuditTrail
from quorate.controller.engine import held_shrinks
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.replaced_leaders import ReplacedLeaders, Replacement
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import Kind
from quorate.metadata.image.table import PAGE_ROWS
from quorate.metadata.protocol import brokers, topics
from quorate.raft.core.voters import NO_VOTERS
from tests.controller.engine.guarded_cluster import DELAY, MIN_ISR, Cluster
from tests.controller.probed_brokers import Connection
from tests.controller.stepped_controller import create, set_config

# ---- unreachable leaders


@pytest.mark.parametrize("has_early_fencing", [True, False])
def test_a_leader_that_drops_its_live_followers_is_replaced_without_any_timer(has_early_fencing):
    cluster = Cluster(early_fencing_enabled=has_early_fencing)
    request = cluster.shrink()
    token = cluster.send(request)
    assert cluster.state() == (1, (1, 2, 3))

    cluster.run(1, round_ms=0)

    assert (cluster.state(), cluster.errors(token)) == ((2, (1, 2, 3)), ["new_leader_elected"])
    assert cluster.errors(cluster.send(request)) == ["fenced_leader_epoch"]
    assert "Broker 1 was replaced as the leader of 1 partition(s), such as t-0" in cluster.log_lines
    assert bool(cluster.probes) == has_early_fencing


@pytest.mark.parametrize(
    ("replicas", "key", "value"),
    [
        ((1, 2, 3), Kind.REPLACE_LEADER_PREFIX.key("t"), None),
        ((1, 2, 3), MIN_ISR, "1"),
        ((1, 2, 3), MIN_ISR, "3"),
        ((1, 2), MIN_ISR, "2"),
    ],
)
def test_other_shrinks_are_not_held(replicas, key, value):
    cluster = Cluster(replicas)
    cluster.configure(key, value)

    assert (cluster.errors(cluster.send()), cluster.state()) == (["none"], (1, (1,)))


@pytest.mark.parametrize("has_rebooted", [False, True])
def test_the_shrink_is_written_after_two_seconds_if_a_follower_has_lost_power(has_rebooted):
    cluster = Cluster()
    cluster.responding.remove(3)
    token = cluster.send()
    if has_rebooted:
        cluster.fetches[3] = Connection()
        cluster.fetch(3)
    cluster.run(1, round_ms=1_999)
    assert token not in cluster.node.responses

    cluster.node.pass_time(1)

    assert (cluster.errors(token), cluster.state()) == (["none"], (1, (1,)))
    assert "have not shown that they are alive: 3" in cluster.log_lines


def test_a_retry_neither_bypasses_nor_extends_the_hold():
    cluster = Cluster()
    first = cluster.send()
    cluster.node.pass_time(1_500)
    retry = cluster.send()
    assert cluster.node.responses[first].error_code is ErrorCode.request_timed_out
    assert cluster.state() == (1, (1, 2, 3))

    cluster.node.pass_time(500)

    assert cluster.errors(retry) == ["none"]


def test_a_request_is_not_held_beyond_the_memory_limit(monkeypatch):
    monkeypatch.setattr(held_shrinks, "MAX_QUEUED_BYTES", 0)
    cluster = Cluster()

    assert cluster.errors(cluster.send()) == ["none"]


def test_a_shrink_whose_partition_changes_during_the_hold_is_written_without_a_replacement():
    cluster = Cluster()
    token = cluster.send()
    cluster.reassign("t", (1, 2, 3, 4))

    cluster.run(1)

    assert (cluster.errors(token), cluster.state()) == (["invalid_update_version"], (1, (1,)))


def test_a_controller_failover_rejects_the_held_request():
    cluster = Cluster()
    token = cluster.send()

    cluster.fail_over()

    assert cluster.node.responses[token].error_code is ErrorCode.not_controller
    assert cluster.state() == (1, (1, 2, 3))


def test_each_partition_of_a_request_is_decided_by_itself_and_only_replacements_are_audited():
    cluster = Cluster((1, 2, 4), (1, 2, 3), (1, 3, 2))
    cluster.create("other", (1, 2, 3))
    cluster.responding.remove(4)
    node, lines = cluster.node, []
    first_effect, first_batch = len(node.effects), len(node.log)

    token = cluster.send(cluster.shrink("other", "t"))
    cluster.run(2, round_ms=1_000)

    assert cluster.errors(token) == ["none", "none", "new_leader_elected", "new_leader_elected"]
    assert node.controller.counters.leaders_replaced == 2
    trail = AuditTrail(1, lines.append, lambda: 0)
    trail.on_appended([write for effects in node.effects[first_effect:] for write in effects.writes])
    trail.on_committed(node.log[first_batch:], NO_VOTERS, None)
    (entry,) = map(json.loads, lines)
    assert entry["operation"] == "AlterPartition"
    assert [(change["partition"], change["leader"]) for change in entry["changes"]] == [(1, 2), (2, 3)]


def test_a_request_that_runs_in_the_worker_is_held_too():
    cluster = Cluster()
    node = cluster.node
    node.controller._has_worker = True
    node.controller._limits = attrs.evolve(node.limits, long_cost=-1)
    token = node.submit(cluster.shrink())

    for _ in range(2):
        node.turn().run.run()
        node.turn()
        node.commit()
        cluster.fetch(2)
        cluster.fetch(3)

    assert cluster.errors(token) == ["new_leader_elected"]


def with_replaced_leader(*replica_lists):
    cluster = Cluster(*replica_lists, broker_session_timeout_ms=10**8)
    assert cluster.drop()[0] == 2
    return cluster


@pytest.mark.parametrize(("pause_ms", "state"), [(599_999, (1, (1,))), (600_000, (2, (1, 2, 3)))])
def test_a_partition_gets_one_replacement_in_ten_minutes(pause_ms, state):
    cluster = with_replaced_leader()
    cluster.node.call(topics.ElectLeadersRequest())
    cluster.node.pass_time(pause_ms)

    assert cluster.drop() == state


def test_the_successor_is_the_first_follower_that_does_not_lead_last():
    cluster = Cluster((1, 4, 2, 3))
    cluster.set_isr("t", (1, 3, 2, 4))
    cluster.configure(Kind.LEADS_LAST.key(4), "true")

    assert cluster.drop() == (2, (1, 3, 2, 4))


def test_a_marked_follower_replaces_the_leader_if_there_is_no_other():
    cluster = Cluster()
    for broker_id in (2, 3):
        cluster.configure(Kind.LEADS_LAST.key(broker_id), "true")

    assert cluster.drop() == (2, (1, 2, 3))


@pytest.mark.parametrize("failed", [(2, 3), (3, 2)])
def test_the_replaced_leader_leads_again_when_its_hung_followers_have_restarted(failed):
    cluster = Cluster()
    cluster.drop()

    for broker_id in failed:
        cluster.kill(broker_id)
        cluster.run(12, round_ms=1_000)
        cluster.start(broker_id, life=1)
        cluster.run()

    assert cluster.state() == (1, (1,))


# ---- the leadership returns


def test_a_successor_that_drops_all_followers_too_returns_the_leadership_and_the_old_leader_may_shrink():
    cluster = with_replaced_leader()
    cluster.responding.clear()  # no barrier is needed
    request = cluster.shrink()

    assert (cluster.errors(cluster.send(request)), cluster.state()) == (
        ["new_leader_elected"],
        (1, (1, 2, 3)),
    )
    assert cluster.errors(cluster.send(request)) == ["fenced_leader_epoch"]
    assert (
        "Broker 2 has returned the leadership of 1 partition(s), such as t-0 to broker 1" in cluster.log_lines
    )
    assert (cluster.errors(cluster.send()), cluster.state()) == (["none"], (1, (1,)))
    assert cluster.node.controller.counters.leaders_replaced == 1
    writes = [write for effects in cluster.node.effects for write in effects.writes]
    assert [write.replaced_leaders for write in writes if write.replaced_leaders] == [1, 1]


def test_the_leadership_returns_only_once():
    cluster = with_replaced_leader()
    cluster.drop()
    cluster.configure(Kind.LEADS_LAST.key(1), "true")
    cluster.node.call(topics.ElectLeadersRequest())

    assert cluster.drop() == (2, (2,))


def test_a_working_successor_may_drop_the_old_leader():
    cluster = with_replaced_leader()

    assert cluster.drop(keeping=[3]) == (2, (2, 3))
    assert cluster.drop() == (2, (2,))


def test_the_leadership_returns_if_the_successor_drops_its_followers_in_turn():
    cluster = with_replaced_leader()

    assert cluster.drop(keeping=[1]) == (2, (2, 1))
    assert cluster.drop() == (1, (2, 1))


@pytest.mark.parametrize(("keeping", "state"), [([3], (1, (1, 2, 3, 4))), ([1], (2, (2, 1)))])
def test_with_a_higher_minimum_the_leadership_returns_only_to_a_broker_that_is_dropped(keeping, state):
    cluster = with_replaced_leader((1, 2, 3, 4))
    cluster.configure(MIN_ISR, "3")

    assert cluster.drop(keeping=keeping) == state


def test_the_leadership_returns_from_a_later_successor():
    cluster = with_replaced_leader()
    cluster.node.pass_time(3_500_000)
    cluster.configure(DELAY, None)
    cluster.stop(2)
    assert cluster.state() == (3, (1, 3))

    assert cluster.drop() == (1, (1, 3))


def test_a_replacement_is_forgotten_after_an_hour():
    cluster = with_replaced_leader()
    cluster.drop(keeping=[1])
    cluster.node.pass_time(3_600_000 - 1)
    cluster.configure(Kind.LEADS_LAST.key(1), "true")
    cluster.node.pass_time(1)

    assert cluster.drop() == (2, (2,))


@pytest.mark.parametrize(
    ("key", "value"),
    [(Kind.REPLACE_LEADER_PREFIX.key("t"), None), (MIN_ISR, "1"), (Kind.LEADS_LAST.key(1), "true")],
)
def test_no_reaction_of_the_operator_lets_a_lone_successor_drop_the_old_leader(key, value):
    cluster = with_replaced_leader()
    cluster.configure(key, value)

    assert cluster.drop() == (1, (1, 2, 3))
    cluster.node.pass_time(599_000)  # neither a mark nor balancing takes the leadership away again
    assert cluster.drop() == (1, (1,))


def test_balancing_leaves_a_returned_leadership_alone_for_ten_minutes():
    cluster = Cluster(broker_session_timeout_ms=10**8, leader_imbalance_check_interval_ms=100_000)
    cluster.reassign("t", (2, 1, 3))
    assert [cluster.drop()[0], cluster.drop()[0]] == [2, 1]

    cluster.node.pass_time(599_000)
    assert cluster.state()[0] == 1
    cluster.node.pass_time(102_000)
    assert cluster.state()[0] == 2


@pytest.mark.parametrize("is_new", [False, True])
def test_a_leadership_for_which_a_replaced_broker_was_passed_over_returns_too(is_new):
    cluster = Cluster()
    cluster.configure(DELAY, None)
    if not is_new:
        cluster.create("u", (4, 1, 3))
    cluster.drop()
    cluster.stop(4)
    if is_new:
        cluster.create("u", (4, 1, 3))
    assert cluster.state(0, "u") == (3, (1, 3))

    assert [cluster.drop("u"), cluster.drop("u")] == [(1, (1, 3)), (1, (1,))]


def test_a_replaced_broker_gets_no_leadership_that_it_would_not_have_had():
    cluster = Cluster()
    cluster.configure(DELAY, None)
    cluster.create("led-before", (3, 1))
    cluster.reassign("led-before", (1, 3))
    cluster.create("ranked-after", (4, 3, 1))
    cluster.drop()
    cluster.stop(4)

    assert [cluster.drop("led-before"), cluster.drop("ranked-after")] == [(3, (3,)), (3, (3,))]


def with_rejoined_broker(**settings):
    """Broker 1 is replaced in `t`. It is then restarted, and rejoins an unguarded topic that it has led."""
    cluster = Cluster(broker_session_timeout_ms=10**8, **settings)
    cluster.configure(DELAY, None)
    cluster.create("u", (1, 3))
    cluster.drop()
    cluster.stop(1)
    cluster.disconnect(1)
    cluster.stopping.clear()
    cluster.start(1, life=1)
    cluster.run()
    cluster.set_isr("u", (3, 1))
    assert cluster.state(0, "u") == (3, (3, 1))
    return cluster


@pytest.mark.parametrize(
    ("balances", "pause_ms", "state"),
    [(True, 0, (3, (3,))), (False, 301_000, (3, (3,))), (True, 301_000, (1, (3, 1)))],
)
def test_a_broker_that_was_out_of_sync_gets_only_the_leaderships_that_balancing_withheld(
    balances, pause_ms, state
):
    cluster = with_rejoined_broker(auto_leader_rebalance_enable=balances)
    cluster.node.pass_time(pause_ms)

    assert cluster.drop("u") == state


def test_a_broker_that_has_rejoined_can_be_passed_over_in_the_next_failover():
    cluster = with_rejoined_broker()
    cluster.reassign("u", (1, 3, 4))
    cluster.set_isr("u", (3, 1, 4))
    cluster.stop(3)

    assert cluster.drop("u") == (1, (1, 4))


@pytest.mark.parametrize("was_returned", [False, True])
def test_an_earlier_replacement_in_a_partition_does_not_hide_a_broker_that_was_passed_over(was_returned):
    cluster = Cluster(broker_session_timeout_ms=10**8)
    cluster.configure(DELAY, None)
    cluster.create("t2", (2, 1, 3))
    assert cluster.drop("t2")[0] == 1
    if was_returned:
        cluster.drop("t2")
    else:
        cluster.node.call(topics.ElectLeadersRequest())
    assert (cluster.state(0, "t2"), cluster.drop()[0]) == ((2, (2, 1, 3)), 3)
    cluster.stop(2)
    assert cluster.state(0, "t2") == (3, (1, 3))

    assert [cluster.drop("t2"), cluster.drop("t2")] == [(1, (1, 3)), (1, (1,))]


@pytest.mark.parametrize(("pause_ms", "state"), [(599_000, (3, (3,))), (600_000, (1, (1, 3)))])
def test_a_broker_that_is_passed_over_again_gets_a_leadership_back_once_in_ten_minutes(pause_ms, state):
    cluster = Cluster(broker_session_timeout_ms=10**8)
    cluster.configure(DELAY, None)
    cluster.create("u", (4, 1, 3))
    cluster.drop()
    cluster.reassign("u", (1, 3))
    assert cluster.drop("u") == (1, (1, 3))
    cluster.reassign("u", (4, 1, 3))
    cluster.set_isr("u", (1, 3, 4))
    cluster.node.call(topics.ElectLeadersRequest())
    cluster.node.pass_time(pause_ms)
    cluster.stop(4)

    assert cluster.drop("u") == state


def test_a_returned_leadership_is_not_passed_on_to_another_replaced_broker():
    cluster = Cluster()
    cluster.create("t2", (2, 3, 4))
    cluster.drop()
    cluster.drop("t2")
    cluster.configure(MIN_ISR, "3")
    cluster.create("u", (1, 2, 3))
    assert cluster.drop("u", keeping=[1]) == (2, (1, 2, 3))

    assert cluster.drop("u") == (2, (2,))


# ---- a replaced broker leads last


@pytest.mark.parametrize("how", ["shutdown", "crash", "reassignment"])
def test_a_failover_elects_a_replaced_broker_only_as_the_last_resort(how):
    cluster = with_replaced_leader()
    cluster.configure(DELAY, None)
    cluster.create("pair", (2, 1))

    if how == "shutdown":
        cluster.stop(2)
    elif how == "crash":
        cluster.kill(2)
        cluster.run()
    else:
        cluster.run(62, round_ms=1_000)
        cluster.reassign("t", (1, 3))
        cluster.reassign("pair", (1,))

    assert (cluster.state(), cluster.state(0, "pair")) == ((3, (1, 3)), (1, (1,)))


def test_a_replaced_broker_leads_a_new_partition_only_as_the_last_resort():
    cluster = with_replaced_leader()

    cluster.create("new", (1, 3))
    cluster.create("alone", (1,))

    assert (cluster.state(0, "new")[0], cluster.state(0, "alone")[0]) == (3, 1)


@pytest.mark.parametrize("is_requested", [False, True])
def test_an_unclean_election_ignores_a_replacement(is_requested):
    cluster = with_replaced_leader()
    cluster.create("u", (4, 1, 3))
    cluster.set_isr("u", (4,))
    cluster.stop(4)

    if is_requested:
        cluster.node.call(topics.ElectLeadersRequest(election_type=1))
    else:
        cluster.configure("unclean.leader.election.enable", "true")
        cluster.run()

    assert cluster.state(0, "u") == (1, (1,))


def test_a_replaced_broker_keeps_its_other_leaderships():
    cluster = Cluster(broker_session_timeout_ms=10**8)
    cluster.create("u", (1, 2, 3))
    cluster.reassign("u", (4, 1, 2, 3))  # the preferred replica is not in sync
    cluster.configure(Kind.LEADS_LAST.key(3), "true")  # balancing then checks more partitions
    cluster.drop()

    cluster.node.pass_time(1_000_000)
    assert cluster.state(0, "u")[0] == 1
    cluster.node.call(topics.ElectLeadersRequest())
    assert cluster.state(0, "u")[0] == 1


def test_automatic_balancing_avoids_a_replaced_leader_for_an_hour():
    cluster = with_replaced_leader()
    cluster.node.pass_time(3_599_000)
    assert cluster.state()[0] == 2

    cluster.node.pass_time(302_000)

    assert cluster.state()[0] == 1


@pytest.mark.parametrize("is_waiting", [False, True])
def test_a_leader_that_must_yield_skips_a_replaced_leader(is_waiting):
    cluster = with_replaced_leader()
    cluster.create("u", (2, 1, 3), (2, 4, 3))
    cluster.create("pair", (2, 1))
    cluster.create("needs-2", (3, 2, 4))
    cluster.set_isr("needs-2", (3, 2))

    if is_waiting:
        cluster.stop(2)
    else:
        cluster.configure(Kind.LEADS_LAST.key(2), "true")
    cluster.run()

    assert cluster.state() == (3, (1, 2, 3))
    assert [cluster.state(index, "u")[0] for index in range(2)] == [3, 4]
    assert cluster.state(0, "pair")[0] == 2


def test_an_operator_can_elect_a_replaced_leader():
    cluster = with_replaced_leader()

    cluster.node.call(topics.ElectLeadersRequest())

    assert cluster.state()[0] == 1


def test_expired_replacements_are_forgotten():
    replaced = ReplacedLeaders()
    for hour in range(5):
        replaced.add(Replacement(hour, [(b"a", hour)], {(b"b", hour): 1}, None), hour * 3_600_000)

    assert (len(replaced._moves), len(replaced._brokers)) == (2, 1)


def test_a_heartbeat_frees_the_image_of_an_expired_replacement():
    cluster = with_replaced_leader()
    replaced = cluster.node.controller._leadership.sessions.replaced_leaders
    cluster.node.pass_time(3_600_000)
    assert replaced._brokers

    cluster.run(1)

    assert not replaced._brokers


# ---- delayed shutdowns


def waiting():
    cluster = Cluster()
    cluster.stop(3)
    cluster.disconnect(3)
    cluster.stop(1)
    return cluster


def test_a_needed_broker_gives_up_its_leaderships_and_stops_once_its_peer_is_in_sync():
    cluster = waiting()
    assert (cluster.fenced, cluster.state()) == ([3], (2, (1, 2)))
    reason = cluster.node.controller.delayed_shutdowns()[1]
    assert "60 s more: t-0 would fall below min.insync.replicas=2, and waits for broker 3" in reason
    cluster.stopping.remove(3)
    cluster.start(3, life=1)
    cluster.run()
    assert cluster.fenced == []

    cluster.set_isr("t", (1, 2, 3))
    cluster.run()

    assert (cluster.fenced, cluster.state()) == ([1], (2, (2, 3)))
    assert cluster.node.controller.delayed_shutdowns() == {}
    assert cluster.log_lines.count("is delayed") == cluster.log_lines.count(reason) == 1


@pytest.mark.parametrize(("has_failover", "seconds"), [(False, 60), (True, 15)])
def test_the_wait_is_limited_and_a_failover_leaves_a_quarter(has_failover, seconds):
    cluster = waiting()
    if has_failover:
        cluster.fail_over()
    cluster.run(seconds, round_ms=1_000)
    assert cluster.state() == (2, (1, 2))

    cluster.stop(1)

    assert (cluster.fenced, cluster.state()) == ([1, 3], (2, (2,)))
    assert "shutdown.delay.ms has passed, although t-0" in cluster.log_lines


@pytest.mark.parametrize(
    "end_wait",
    [
        lambda cluster: cluster.configure(DELAY, None),
        lambda cluster: cluster.node.call(set_config("t", MIN_ISR, "1")),
        lambda cluster: cluster.node.call(brokers.UnregisterBrokerRequest(broker_id=3)),
    ],
)
def test_an_operator_can_end_the_wait(end_wait):
    cluster = waiting()

    end_wait(cluster)
    cluster.run()

    assert cluster.node.is_fenced(1)


def test_a_waiting_broker_gets_no_replicas_and_no_leaderships():
    cluster = waiting()

    cluster.node.call(create("new", partitions=8, factor=2))
    cluster.node.call(topics.ElectLeadersRequest())

    created = cluster.node.controller.committed_image.topics.by_name("new")
    assert not any(1 in partition.replicas for _, partition in created.partitions())
    assert cluster.state()[0] == 2


@pytest.mark.parametrize(("replicas", "isr"), [((1, 2), (1, 2)), ((1,), (1,)), ((1, 2, 3), (1,))])
def test_a_partition_for_which_waiting_cannot_help_delays_nothing(replicas, isr):
    cluster = Cluster(replicas)
    cluster.set_isr("t", replicas[:2])
    cluster.set_isr("t", isr)

    cluster.stop(1)

    assert cluster.fenced == [1]


def test_no_broker_waits_for_a_waiting_broker_to_catch_up():
    cluster = waiting()
    cluster.create("u", (4, 2, 1))
    cluster.set_isr("u", (4, 2))

    cluster.stop(4)

    assert cluster.fenced == [3, 4]


@pytest.mark.parametrize(
    ("shared_index", "is_mixed"), [(0, False), (3 * PAGE_ROWS, False), (3 * PAGE_ROWS, True)]
)
def test_only_one_of_two_brokers_gets_consent_although_the_work_is_sliced(
    shared_index, is_mixed, monkeypatch
):
    monkeypatch.setattr(Context, "is_quorum_mixed", lambda _: is_mixed)
    replica_lists = [(1, 3, 4), (2, 3, 4)] * (2 * PAGE_ROWS)
    replica_lists[shared_index] = (3, 1, 2)
    cluster = Cluster(*replica_lists)
    cluster.node.use_slices_of(10)

    cluster.stop(1, 2)

    assert (cluster.fenced, cluster.state(shared_index)) == ([1], (3, (3, 2)))
    assert {cluster.state(index)[0] for index in range(len(replica_lists))} == {3}
