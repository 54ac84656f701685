"""Restores a random selection after random changes, on the real controller, and asks the real authorizer."""

import random

import attrs
import pytest

from quorate.metadata.acls.conversion import convert_acl
from quorate.metadata.acls.permissions import Acl
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.image.delta import MetadataDelta
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.plan import TopicStep
from quorate.procedures.undo.selection import KINDS, Selection
from tests.procedures.undo.random_access import RESOURCES, TOPICS, access, random_acls
from tests.procedures.undo.stepped_cluster import SteppedCluster, acl, defaults, resource_of
from tests.rigs.sizes import size

ENTITIES = ((("user", "u"),), (("user", None),), (("client-id", "c"), ("user", "u")))
THROTTLE = "leader.replication.throttled.replicas"
VALUES = {
    "retention.ms": ("1000", "5000", "-1"),
    "min.insync.replicas": ("1", "2", "3"),
    "cleanup.policy": ("delete", "compact"),
    "max.message.bytes": ("100", "200"),
    THROTTLE: ("0:1", "*"),
}
BROKER = {"log.retention.ms": "3000", "min.insync.replicas": "2"}


def change(rng, cluster, pool):
    cluster.toggle(*(one for one in pool if rng.random() < 0.5))
    for _ in range(rng.randrange(5)):
        key = rng.choice([*VALUES])
        cluster.configure(rng.choice(TOPICS), {key: rng.choice((None, *VALUES[key]))})
        key = rng.choice(("producer_byte_rate", "consumer_byte_rate"))
        cluster.set_quota(rng.choice(ENTITIES), key, rng.choice((None, 10.0, 20.0)))
    if rng.random() < 0.2:
        cluster.delete(topic := rng.choice(TOPICS))
        if rng.random() < 0.7:
            cluster.create(topic)


def random_selection(rng, resources):
    def some(items):
        return [item for item in items if rng.random() < 0.5]

    return Selection(
        everything=rng.random() < 0.25,
        resources=[resource_of(acl(f"ALLOW u ALL {name}")) for name in some(sorted({*resources, *TOPICS}))],
        principals=some(("User:u", "User:v", "User:*")) if rng.random() < 0.3 else (),
        entities=some(ENTITIES),
        kinds=KINDS if rng.random() < 0.8 else some(KINDS),
        removes_added_acls=rng.random() < 0.7,
        accepts_risks=rng.random() < 0.5,
    )


def expected_acls(earlier, before, selection):
    """Returns the ACLs after a restore that leaves nothing out."""

    def is_selected(one):
        by_name = selection.everything or resource_of(one) in selection.resources
        if selection.principals:
            return one.principal in selection.principals and (by_name or not selection.resources)
        return by_name

    then, now = set(earlier.acls.ids), set(before.acls.ids)
    if "acls" not in selection.kinds:
        return now
    removed = set(filter(is_selected, now - then)) if selection.removes_added_acls else set()
    return (now | set(filter(is_selected, then))) - removed


def check_topics(earlier, before, after, selection, left_out):
    for topic in TOPICS:
        then, now, result = (dict(image.configs.of(TOPIC, topic)) for image in (earlier, before, after))
        assert result.pop(THROTTLE, None) == now.pop(THROTTLE, None)
        then.pop(THROTTLE, None)
        is_named = resource_of(acl(f"ALLOW u ALL {topic}")) in selection.resources
        is_selected = (
            (is_named or selection.everything) and "configs" in selection.kinds and not selection.principals
        )
        ids = [image.topics.key_of(topic) for image in (earlier, before)]
        if not is_selected or None in ids or (ids[0] != ids[1] and not is_named):
            assert result == now
            continue
        old, new = (
            {"retention.ms": "3000", "min.insync.replicas": "2", "cleanup.policy": "delete"} | own
            for own in (now, then)
        )
        old_ms, new_ms = (int(values["retention.ms"]) % 2**63 for values in (old, new))
        is_risky = (
            old["cleanup.policy"] != new["cleanup.policy"]
            or (new_ms < old_ms and new["cleanup.policy"] == "delete")
            or new["min.insync.replicas"] < old["min.insync.replicas"]
        )
        stays = is_risky and not selection.accepts_risks
        assert (result, topic in left_out) == (now if stays else then, stays)


def check_no_new_access(earlier, before, batches):
    """An interruption can leave the state after any record."""
    permitted, image = access(earlier) | access(before), before
    for record in (record for batch in batches for record in batch.records()):
        delta = MetadataDelta(image)
        delta.replay_all([record])
        image, previous = delta.apply(image.provenance), image
        assert image.acls == previous.acls or not access(image) - permitted, "new access"


def restore_randomly(seed):
    rng = random.Random(seed)
    resources = rng.sample(RESOURCES, rng.randint(2, 4))
    pool = random_acls(rng, resources)
    cluster = SteppedCluster(*TOPICS)
    change(rng, cluster, pool)
    earlier = cluster.image
    change(rng, cluster, pool)
    before, first_batch = cluster.image, len(cluster.node.log)
    selection, brokers = random_selection(rng, resources), [defaults(BROKER)]
    plan = cluster.plan(earlier, selection, brokers)

    # The controller rejects one ACL and accepts the rest of its request, or the command is interrupted.
    victim = rng.choice([None, *(step.acl for step in plan.steps if isinstance(step, AclStep))])

    def spoilt(item):
        return attrs.evolve(item, operation=0) if convert_acl(item, Acl) == victim else item

    def rejecting(request):
        for field in ("creations", "filters"):
            if items := getattr(request, field, None):
                request = attrs.evolve(request, **{field: tuple(map(spoilt, items))})
        return cluster.node.call(request)

    cluster.run(plan.steps[: rng.choice((len(plan.steps), rng.randint(0, len(plan.steps))))], rejecting)
    repeated = cluster.plan(earlier, selection, brokers)
    assert all(item.error_code is ErrorCode.none for item in cluster.run(repeated.steps))
    after = cluster.image
    assert cluster.plan(earlier, selection, brokers).steps == []
    check_no_new_access(earlier, before, cluster.node.log[first_batch:])

    left_out = [
        step for step, _ in plan.left_out if isinstance(step, AclStep) or {*step.changes} != {THROTTLE}
    ]
    held_back = {step.acl for step in left_out if isinstance(step, AclStep)}
    assert set(after.acls.ids) ^ expected_acls(earlier, before, selection) == held_back
    same_topics = all(earlier.topics.key_of(topic) == before.topics.key_of(topic) for topic in TOPICS)
    if (
        selection.everything
        and not selection.principals
        and selection.removes_added_acls
        and selection.accepts_risks
    ):
        assert not left_out or not same_topics
    check_topics(
        earlier, before, after, selection, [step.name for step in left_out if isinstance(step, TopicStep)]
    )
    for entity in ENTITIES:
        is_selected = entity in selection.entities or (selection.everything and not selection.principals)
        source = earlier if is_selected and "quotas" in selection.kinds else before
        assert after.quotas.of(entity) == source.quotas.of(entity)
    assert attrs.evolve(after, acls=before.acls, configs=before.configs, quotas=before.quotas).same_metadata(
        before
    )


@pytest.mark.sampled(1)
@pytest.mark.parametrize("hundred", range(size(6, full=200)))
def test_a_restore_undoes_exactly_the_selection_and_never_grants_new_access(hundred):
    for seed in range(hundred * 100, hundred * 100 + 100):
        try:
            restore_randomly(seed)
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise
