"""The rules for undoing one change."""

import pytest

from quorate.metadata.image.configs import BROKER
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.selection import Selection
from tests.procedures.undo.stepped_cluster import SteppedCluster, acl, resource_of

READ, WRITE, DENY = map(acl, ("ALLOW app READ orders", "ALLOW app WRITE orders", "DENY app ALL ord*"))
OTHER = acl("ALLOW other READ orders")
USER = (("user", "app"),)


@pytest.fixture
def cluster():
    return SteppedCluster("orders", "audit")


def reasons(plan):
    return [why for _, why in plan.left_out]


def test_an_added_acl_is_removed_and_a_later_revocation_stays(cluster):
    cluster.toggle(WRITE, OTHER, READ)
    added = cluster.image.offset
    cluster.toggle(WRITE)
    assert cluster.plan_change(added).steps == [AclStep(READ, adds=False)]


@pytest.mark.parametrize("is_closed", [False, True])
def test_a_last_acl_is_removed_only_if_no_node_then_allows_everyone(cluster, is_closed):
    cluster.toggle(WRITE, READ)
    added = cluster.image.offset
    cluster.toggle(WRITE)
    plan = cluster.plan_change(added, allows_everyone=False, is_closed=is_closed)
    assert (len(plan.steps), len(plan.left_out)) == (is_closed, not is_closed)


def test_a_grant_does_not_return_without_the_denial_that_was_removed_later(cluster):
    cluster.toggle(DENY, READ, READ)
    revoked = cluster.image.offset
    cluster.toggle(DENY)
    plan = cluster.plan_change(revoked)
    assert (plan.steps, ["could grant new access" in why for why in reasons(plan)]) == ([], [True])


def test_an_item_that_has_changed_again_is_left_out_even_if_it_has_the_same_value(cluster):
    cluster.toggle(READ, READ)
    revoked = cluster.image.offset
    cluster.toggle(READ, READ)
    assert reasons(cluster.plan_change(revoked)) == [
        f"it has changed again, at offset {cluster.image.offset}"
    ]


def test_only_the_keys_of_the_change_return_and_a_repetition_finds_nothing(cluster):
    cluster.configure("orders", {"flush.ms": "1", "segment.ms": "100"})
    offset = cluster.image.offset
    cluster.configure("orders", {"segment.ms": "200", "max.message.bytes": "5"})
    cluster.configure("audit", {"flush.ms": "1"})
    plan = cluster.plan_change(offset)
    assert [(step.name, step.changes) for step in plan.steps] == [("orders", {"flush.ms": ("1", None)})]
    assert [step.changes for step, _ in plan.left_out] == [{"segment.ms": ("200", None)}]
    cluster.run(plan.steps)
    assert cluster.plan_change(offset).steps == []


def test_a_quota_returns_to_its_previous_value(cluster):
    cluster.set_quota(USER, "producer_byte_rate", 10.0)
    cluster.set_quota(USER, "producer_byte_rate", 20.0)
    offset = cluster.image.offset
    cluster.set_quota(USER, "consumer_byte_rate", 30.0)
    assert [step.changes for step in cluster.plan_change(offset).steps] == [
        {"producer_byte_rate": (20.0, 10.0)}
    ]


def test_naming_a_topic_does_not_restore_its_successor(cluster):
    cluster.configure("orders", {"flush.ms": "1"})
    cluster.delete("orders")
    deleted = cluster.image.offset
    assert cluster.plan_change(deleted).deleted_topics == ["orders"]
    cluster.create("orders")
    plan = cluster.plan_change(deleted, Selection(resources=[resource_of(READ)], accepts_risks=True))
    assert (plan.steps, reasons(plan)) == ([], ["the topic has another id now, so it is another topic"])


def test_a_risk_is_named_and_needs_the_option(cluster):
    cluster.configure("orders", {"retention.ms": "-1"})
    plan = cluster.plan_change(cluster.image.offset)
    assert (plan.steps, ["falls from unlimited" in risk for risk in plan.risks]) == ([], [True])


def test_a_change_of_the_brokers_defaults_needs_no_selector(cluster):
    cluster.configure("", {"log.retention.ms": "5"}, BROKER)
    (step,) = cluster.plan_change(cluster.image.offset).steps
    assert step == ("", {"log.retention.ms": ("5", None)})
