"""The rules of a restore's plan, one example each."""

import pytest

from quorate.metadata.acls.hosts import hosts_overlap
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.records import ConfigRecord
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.selection import Selection
from quorate.procedures.undo.topic_risks import topic_risks
from tests.procedures.undo.stepped_cluster import SteppedCluster, acl, defaults, resource_of

ORDERS = [resource_of(acl("ALLOW app ALL orders"))]
ALL = Selection(everything=True)


def changed_acls(then, toggled):
    cluster = SteppedCluster("orders")
    cluster.toggle(*map(acl, then))
    earlier = cluster.image
    cluster.toggle(*map(acl, toggled))
    return cluster, earlier


def changed_configs(then, now):
    cluster = SteppedCluster("orders")
    assert cluster.configure("orders", then) is ErrorCode.none
    earlier = cluster.image
    assert cluster.configure("orders", now) is ErrorCode.none
    return cluster, earlier


def test_denials_come_first_and_go_last_and_the_clusters_acls_end_each_phase():
    removed = ["DENY a READ orders", "ALLOW b READ orders", "ALLOW b READ group:g", "ALLOW b ALTER cluster"]
    added = ["ALLOW c READ orders", "DENY d READ orders"]
    cluster, earlier = changed_acls([*removed, "ALLOW admin ALL cluster"], [*removed, *added])
    plan = cluster.plan(earlier, Selection(everything=True, removes_added_acls=True))
    assert plan.steps == [AclStep(acl(text), adds=text in removed) for text in (*removed, *added)]


def test_added_acls_stay_and_every_added_denial_is_named():
    cluster, earlier = changed_acls([], ["ALLOW a READ orders", "ALLOW a READ other", "DENY a READ ord*"])
    plan = cluster.plan(earlier, Selection(resources=ORDERS))
    assert (plan.steps, plan.kept_acls) == ([], [acl("DENY a READ ord*"), acl("ALLOW a READ orders")])


def test_a_topic_does_not_select_prefixed_or_wildcard_acls():
    removed = ["ALLOW a READ orders", "ALLOW a READ orders*", "ALLOW a READ *"]
    cluster, earlier = changed_acls(removed, removed)
    assert cluster.plan(earlier, Selection(resources=ORDERS)).steps == [AclStep(acl(removed[0]), adds=True)]


@pytest.mark.parametrize(
    ("denial", "overlaps"),
    [
        ("DENY app WRITE ord*", True),
        ("DENY * ALL *", True),
        ("DENY app DESCRIBE ord*", True),
        ("DENY app READ ord*", False),
        ("DENY bob WRITE ord*", False),
        ("DENY app WRITE orders2*", False),
    ],
)
def test_a_grant_is_refused_only_if_an_unselected_denial_overlaps_it(denial, overlaps):
    removed = ["ALLOW app WRITE orders", denial]
    cluster, earlier = changed_acls(removed, removed)
    plan = cluster.plan(earlier, Selection(resources=ORDERS))
    assert (len(plan.steps), len(plan.left_out)) == (not overlaps, overlaps)
    assert all("unless the selection also restores DENY" in why for _, why in plan.left_out)


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        ("10.0.0.0/8", "10.1.2.3", True),
        ("10.1.0.0/16", "10.0.0.0/8", True),
        ("10.1.0.0/16", "10.2.0.0/16", False),
        ("::1", "0:0:0:0:0:0:0:1", True),
        ("::/0", "10.0.0.1", False),
        ("10.0.0.1", "10.0.0.2", False),
    ],
)
def test_hosts_overlap_as_addresses_and_networks(one, other, expected):
    assert hosts_overlap(one, other) is hosts_overlap(other, one) is expected


def test_the_plan_warns_of_a_first_and_of_a_last_acl():
    removed = ["ALLOW a READ orders", "ALLOW a READ covered"]
    cluster, earlier = changed_acls([*removed, "ALLOW b READ cov*"], [*removed, "ALLOW a READ new*"])
    assert cluster.plan(earlier, Selection(everything=True, removes_added_acls=True)).warnings == [
        "if allow.everyone.if.no.acl.found is true, a first ACL locks everybody else out of topic orders",
        "if allow.everyone.if.no.acl.found is true, removing the last ACL gives everybody access to topic new*",
    ]


def test_the_clusters_first_acl_needs_the_option():
    cluster, earlier = changed_acls(["ALLOW a ALTER cluster"], ["ALLOW a ALTER cluster"])
    plan = cluster.plan(earlier, ALL)
    assert not plan.steps
    assert "--accept-risks" in plan.left_out[0][1]
    assert len(cluster.plan(earlier, Selection(everything=True, accepts_risks=True)).steps) == 1


@pytest.mark.parametrize(
    ("allows_everyone", "wording"), [(None, "if allow."), (True, "with allow."), (False, None)]
)
def test_the_clusters_acls_return_if_the_controller_is_known_to_allow_nobody_by_default(
    allows_everyone, wording
):
    cluster, earlier = changed_acls(["ALLOW a ALTER cluster"], ["ALLOW a ALTER cluster"])
    plan = cluster.plan(earlier, ALL, allows_everyone=allows_everyone)
    assert [why.startswith(wording) for _, why in plan.left_out] == ([True] if wording else [])
    assert (len(plan.steps), plan.warnings) == (not wording, [])


def test_a_topic_with_another_id_and_its_literal_acls_need_its_name():
    cluster, _ = changed_acls(["ALLOW a READ orders", "ALLOW a READ orders*"], [])
    cluster.configure("orders", {"max.message.bytes": "5"})
    earlier = cluster.image
    cluster.toggle(*earlier.acls.ids)
    cluster.delete("orders")
    assert cluster.plan(earlier, ALL).deleted_topics == ["orders"]
    cluster.create("orders")
    plan = cluster.plan(earlier, Selection(everything=True, accepts_risks=True))
    assert (plan.steps, len(plan.left_out)) == ([AclStep(acl("ALLOW a READ orders*"), adds=True)], 2)
    assert len(cluster.plan(earlier, Selection(everything=True, resources=ORDERS)).steps) == 3


_UNCLEAN = "unclean.leader.election.enable"


@pytest.mark.parametrize(
    ("then", "now", "brokers", "reason"),
    [
        ({"retention.ms": "9"}, {"retention.ms": "5"}, [{}], None),
        ({"retention.ms": "5"}, {"retention.ms": "9"}, [{}], "retention.ms may discard messages"),
        ({}, {"retention.ms": "5"}, [defaults()], None),
        ({}, {"retention.ms": "5"}, [defaults(), {}], "not every broker has described its defaults"),
        ({}, {"retention.ms": "5"}, [], "not every broker has described its defaults"),
        ({}, {"retention.ms": "7200000"}, [defaults(), defaults({"log.retention.hours": "1"})], "to 3600000"),
        ({"retention.bytes": "5"}, {"retention.bytes": None}, [defaults()], "from unlimited to 5"),
        ({}, {"cleanup.policy": "compact"}, [defaults()], "even the last one of a key"),
        ({}, {"cleanup.policy": "compact,delete"}, [defaults()], None),
        ({}, {_UNCLEAN: "false"}, [defaults()], "if the controller's default is true"),
        ({}, {_UNCLEAN: "true"}, [defaults()], None),
        ({_UNCLEAN: "true"}, {_UNCLEAN: None}, [defaults({_UNCLEAN: "true"})], "becomes true"),
        ({}, {"min.insync.replicas": "2"}, [defaults()], "min.insync.replicas falls from 2 to 1"),
        ({}, {"min.insync.replicas": "2"}, [{}], "min.insync.replicas may lower it"),
    ],
)
def test_a_risky_topic_is_left_out_whole(then, now, brokers, reason):
    cluster, earlier = changed_configs(then, now | {"max.message.bytes": "5"})
    plan = cluster.plan(earlier, ALL, brokers)
    assert [reason in why for _, why in plan.left_out] == ([True] if reason else [])
    assert [{*step.changes} for step in plan.steps] == ([] if reason else [{*now, "max.message.bytes"}])
    accepted = cluster.plan(earlier, Selection(everything=True, accepts_risks=True), brokers)
    assert (len(accepted.steps), bool(accepted.warnings)) == (1, bool(reason))


@pytest.mark.parametrize(
    ("own", "broker", "reason"),
    [
        ({"cleanup.policy": ""}, defaults(), "messages beyond retention.ms=604800000 are deleted"),
        ({}, defaults({"log.cleanup.policy": ""}), "messages beyond retention.ms=604800000 are deleted"),
        ({"cleanup.policy": ""}, {}, "not every broker has described its defaults"),
        ({"cleanup.policy": "", "retention.ms": "-1"}, defaults(), None),
        ({}, defaults(), None),
    ],
)
def test_tiered_storage_is_a_risk_if_it_makes_the_retention_apply(own, broker, reason):
    key = "remote.storage.enable"
    risks = topic_risks(own, own | {key: "true"}, [key], [broker])
    assert [reason in risk for risk in risks] == ([True] if reason else [])


@pytest.mark.parametrize(("key", "value"), [("vendor.key", "s3cret"), ("retention.ms", "${env:RETENTION}")])
def test_a_topic_with_an_unknown_value_is_left_out(key, value):
    cluster = SteppedCluster("orders")
    delta = MetadataDelta(cluster.image)
    delta.replay_all([ConfigRecord(resource_type=TOPIC, resource_name="orders", name=key, value=value)])
    plan = cluster.plan(delta.apply(cluster.image.provenance), ALL)
    ((_, why),) = plan.left_out
    assert (plan.steps, key in why, value in why) == ([], True, False)


def test_a_topic_that_did_not_exist_keeps_its_configs():
    cluster = SteppedCluster()
    earlier = cluster.image
    cluster.create("orders")
    cluster.configure("orders", {"retention.ms": "-1"})
    plan = cluster.plan(earlier, Selection(resources=ORDERS, accepts_risks=True))
    assert (plan.steps, plan.warnings) == (
        [],
        [
            (
                "topic orders did not exist in the earlier state, so its configs stay: retention.ms. "
                "If it was deleted and created again, choose a state before the deletion"
            )
        ],
    )


def test_a_large_restore_takes_several_requests():
    removed = [f"ALLOW user{number} READ orders" for number in range(450)]
    cluster, earlier = changed_acls(removed, removed)
    batches = len(cluster.node.log)
    assert len(cluster.run(cluster.plan(earlier, ALL).steps)) == 450
    assert (set(cluster.image.acls.ids), len(cluster.node.log) - batches) == (set(earlier.acls.ids), 3)
