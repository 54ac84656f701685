"""The rules for restoring the brokers' defaults of topic configs."""

import pytest

from quorate.metadata import records as r
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records.features import ELR_VERSION
from quorate.procedures.undo.exclusions import Exclusion
from quorate.procedures.undo.plan import BrokerStep
from quorate.procedures.undo.selection import Selection
from tests.history.logs import config
from tests.procedures.undo.stepped_cluster import SteppedCluster, defaults, replayed

RETENTION, MIN_ISR = "log.retention.ms", "min.insync.replicas"
UNCLEAN = "unclean.leader.election.enable"
SHARED = Selection(brokers=[""])


def changed(then, now, name="", own=None):
    cluster = SteppedCluster("orders", "audit")
    cluster.configure("audit", own or {"max.message.bytes": "5"})
    cluster.configure(name, then, BROKER)
    earlier = cluster.image
    cluster.configure(name, now, BROKER)
    return cluster, earlier


def test_only_the_defaults_of_topic_configs_are_restored_and_not_by_all():
    cluster, earlier = changed({RETENTION: "9000"}, {RETENTION: "5", "log.cleaner.threads": "2"})
    assert cluster.plan(earlier, Selection(everything=True)).is_empty()
    assert cluster.plan(earlier, Selection(brokers=[cluster.broker])).is_empty()
    plan = cluster.plan(earlier, SHARED)
    assert plan.steps == [BrokerStep("", {RETENTION: ("5", "9000")})]
    assert plan.left_out == [(BrokerStep("", {"log.cleaner.threads": ("2", None)}), Exclusion.NOT_A_DEFAULT)]
    cluster.run(plan.steps)
    assert dict(cluster.image.configs.of(BROKER, "")) == {RETENTION: "9000", "log.cleaner.threads": "2"}


@pytest.mark.parametrize(
    ("then", "now", "own", "static", "reason"),
    [
        (
            {RETENTION: "5"},
            {RETENTION: "9"},
            {},
            defaults(),
            "topics audit, orders: retention.ms falls from 9 to 5",
        ),
        (
            {RETENTION: "5"},
            {RETENTION: "9"},
            {"retention.ms": "7"},
            defaults(),
            "topic orders: retention.ms falls",
        ),
        (
            {RETENTION: "5"},
            {RETENTION: "9"},
            {"cleanup.policy": "compact"},
            defaults(),
            "topic orders: retention",
        ),
        ({}, {RETENTION: "9"}, {}, defaults(), None),
        ({}, {RETENTION: "7200000"}, {}, defaults({"log.retention.hours": "1"}), "from 7200000 to 3600000"),
        ({}, {RETENTION: "9"}, {}, None, "not every broker has described its defaults"),
        ({RETENTION: "9"}, {RETENTION: "5"}, {}, None, None),
        ({RETENTION: "9"}, {RETENTION: "-5"}, {}, defaults(), "from unlimited to 9"),
        ({}, {"log.cleanup.policy": "compact"}, {}, defaults(), "even the last one of a key"),
        ({}, {UNCLEAN: "false"}, {}, defaults(), "if the controller's default is true"),
        (
            {MIN_ISR: "1"},
            {MIN_ISR: "2"},
            {MIN_ISR: "2"},
            defaults(),
            "topic orders: min.insync.replicas falls",
        ),
    ],
)
def test_a_risk_for_a_topic_that_inherits_the_value_leaves_it_out(then, now, own, static, reason):
    cluster, earlier = changed(then, now, own=own)
    known = {"static": {cluster.broker: static} if static else {}}
    plan = cluster.plan(earlier, SHARED, **known)
    assert [reason in why for _, why in plan.left_out] == ([True] if reason else [])
    assert len(plan.steps) == (not reason)
    accepted = cluster.plan(earlier, Selection(brokers=[""], accepts_risks=True), **known)
    assert (len(accepted.steps), bool(accepted.warnings)) == (1, bool(reason))


def test_a_brokers_own_value_hides_the_shared_one_and_falls_back_to_it():
    cluster, earlier = changed({RETENTION: "5"}, {RETENTION: "9"})
    cluster.configure(cluster.broker, {RETENTION: "7"}, BROKER)
    known = {"static": {cluster.broker: defaults()}}
    assert len(cluster.run(cluster.plan(earlier, SHARED, **known).steps)) == 1
    ((_, why),) = cluster.plan(earlier, Selection(brokers=[cluster.broker]), **known).left_out
    assert "falls from 7 to 5" in why


@pytest.mark.parametrize(
    ("is_own", "then", "restores"), [(False, "3", True), (False, None, False), (True, "3", False)]
)
def test_eligible_leader_replicas_keep_one_min_isr_for_all_brokers(is_own, then, restores):
    cluster = SteppedCluster()
    name = cluster.broker if is_own else ""
    image = replayed(cluster.image, r.FeatureLevelRecord(name=ELR_VERSION, feature_level=1))
    earlier, current = (replayed(image, config(name, MIN_ISR, value, BROKER)) for value in (then, "2"))
    plan = cluster.plan(earlier, Selection(brokers=[name], accepts_risks=True), current=current)
    assert len(plan.steps) == restores
    assert [why for _, why in plan.left_out] == [Exclusion.ELIGIBLE_LEADERS] * (not restores)


@pytest.mark.parametrize("odd", ["1", "2", "3", None])
@pytest.mark.parametrize(
    ("static", "dynamic", "reason"),
    [
        ({RETENTION: "5"}, {}, "falls from 9000 to 5"),
        (None, {}, "not every broker has described its defaults"),
        ({RETENTION: "5", "log.cleanup.policy": "compact"}, {"log.cleanup.policy": "delete"}, "to 5"),
    ],
)
def test_a_risk_on_any_one_broker_leaves_the_shared_default_out(odd, static, dynamic, reason):
    cluster = SteppedCluster("orders", brokers=3)
    cluster.configure(odd or "1", dynamic, BROKER)
    earlier = cluster.image
    cluster.configure("", {RETENTION: "9000"}, BROKER)
    configs = {id: static if id == odd else {} for id in "123"}
    plan = cluster.plan(
        earlier, SHARED, static={id: defaults(own) for id, own in configs.items() if own is not None}
    )
    assert (len(plan.steps), [reason in why for _, why in plan.left_out]) == ((0, [True]) if odd else (1, []))


@pytest.mark.parametrize("inheriting", ["1", "2", "3", None])
def test_the_shared_default_is_a_risk_while_any_broker_lacks_its_own(inheriting):
    cluster = SteppedCluster("orders", brokers=3)
    for id in {*"123"} - {inheriting}:
        cluster.configure(id, {RETENTION: "7"}, BROKER)
    cluster.configure("", {RETENTION: "5"}, BROKER)
    earlier = cluster.image
    cluster.configure("", {RETENTION: "9"}, BROKER)
    plan = cluster.plan(earlier, SHARED, static=dict.fromkeys("123", defaults()))
    assert ["falls from 9 to 5" in why for _, why in plan.left_out] == [True] * bool(inheriting)


@pytest.mark.parametrize("odd", ["1", "2", "3", None])
def test_a_risk_on_any_one_broker_leaves_a_topics_config_out(odd):
    cluster = SteppedCluster("orders", brokers=3)
    earlier = cluster.image
    cluster.configure("orders", {"retention.ms": "9000"})
    inherited = [defaults({RETENTION: "5"} if id == odd else {}) for id in "123"]
    plan = cluster.plan(earlier, Selection(everything=True), inherited)
    assert ["falls from 9000 to 5" in why for _, why in plan.left_out] == [True] * bool(odd)


def test_the_reason_names_the_other_run_that_removes_the_risk():
    cluster, earlier = changed({RETENTION: "9000"}, {RETENTION: "5"})
    cluster.configure("orders", {"retention.ms": "7"})
    ((_, why),) = cluster.plan(earlier, Selection(everything=True), [defaults({RETENTION: "5"})]).left_out
    assert "restore that first, with --broker-defaults" in why

    cluster, earlier = changed({RETENTION: "5"}, {RETENTION: "9000"}, own={"retention.ms": "-1"})
    cluster.configure("audit", {"retention.ms": None})
    ((_, why),) = cluster.plan(earlier, SHARED).left_out
    assert "Topic audit had a value of its own, so restore the topics' configs first" in why
