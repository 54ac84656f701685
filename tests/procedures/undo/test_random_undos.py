"""Restores the brokers' defaults, or undoes one change, after random changes on the real controller.

Its three brokers differ in their static and their dynamic configs.
"""

import itertools
import math
import random

import pytest

from quorate.metadata import records as r
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.procedures.undo.acl_order import AclStep
from quorate.procedures.undo.selection import Selection
from tests.procedures.undo.random_access import RESOURCES, TOPICS, access, random_acls
from tests.procedures.undo.stepped_cluster import SteppedCluster, defaults, replayed
from tests.rigs.sizes import size

VALUES = {"retention.ms": ("1000", "5000", "-1"), "cleanup.policy": ("delete", "compact", "compact,delete")}
STATIC = {
    "1": {"log.retention.ms": "9000", "log.cleanup.policy": "delete"},
    "2": {"log.retention.ms": "500", "log.cleanup.policy": "delete"},
    "3": {"log.retention.ms": "3000", "log.cleanup.policy": "compact"},
}


def effective(image, topic, broker, key):
    layers = (image.configs.of(BROKER, name).get(f"log.{key}") for name in (broker, ""))
    return next(
        filter(None, (image.configs.of(TOPIC, topic).get(key), *layers, STATIC[broker][f"log.{key}"]))
    )


def kept(image, topic, broker):
    """Returns for how long a topic keeps its messages, and whether it keeps a key's earlier ones."""
    policy, limit = (effective(image, topic, broker, key) for key in ("cleanup.policy", "retention.ms"))
    return int(limit) if "delete" in policy and limit != "-1" else math.inf, "compact" not in policy


def items(image):
    configs = {
        (*owner, key): value for owner, values in image.configs.unordered() for key, value in values.items()
    }
    return configs | dict.fromkeys(image.acls.ids, "present")


def change(rng, cluster, pool):
    values = {key: rng.choice((None, *VALUES[key])) for key in rng.sample([*VALUES], rng.randint(1, 2))}
    match rng.randrange(5):
        case 0 | 1:
            cluster.toggle(rng.choice(pool))
        case 2:
            cluster.configure(rng.choice(TOPICS), values)
        case _:
            name = rng.choice(("", "", "", *STATIC))
            cluster.configure(name, {f"log.{key}": value for key, value in values.items()}, BROKER)


def interruptions(image, batches):
    """Yields each state that an interruption can leave. Only the configs of one resource change at once."""

    def resource(record):
        return (record.resource_type, record.resource_name) if isinstance(record, r.ConfigRecord) else record

    for batch in batches:
        for _, records in itertools.groupby(batch.records(), resource):
            yield (image := replayed(image, *records))


def undo_randomly(seed):
    rng = random.Random(seed)
    pool, cluster = random_acls(rng, rng.sample(RESOURCES, 3)), SteppedCluster(*TOPICS, brokers=len(STATIC))
    images = [cluster.image]
    while len(images) < 14:
        change(rng, cluster, pool)
        images += [cluster.image] * (items(cluster.image) != items(images[-1]))
    at, before, first_batch = rng.randrange(1, len(images)), cluster.image, len(cluster.node.log)
    earlier, accepts_risks = images[at - 1], rng.random() < 0.5
    inherited = [
        {f"log.{key}": effective(before, "none", broker, key) for key in VALUES} for broker in STATIC
    ]
    settings = {
        "brokers": [*map(defaults, inherited)],
        "static": {broker: defaults(static) for broker, static in STATIC.items()},
    }
    if rng.random() < 0.6:
        selection = Selection(everything=True, accepts_risks=accepts_risks)
        plan = cluster.plan_change(images[at].offset, selection, **settings)
        steps = [
            dict(items(a).items() ^ items(b).items()).keys() for a, b in itertools.pairwise(images[at - 1 :])
        ]
        selected = {*steps[0]}.difference(*steps[1:])
    else:
        name = rng.choice(("", "", *STATIC))
        plan = cluster.plan(earlier, Selection(brokers=[name], accepts_risks=accepts_risks), **settings)
        selected = {(BROKER, name, f"log.{key}") for key in VALUES}
    cluster.run(plan.steps)
    after = cluster.image

    permitted = (
        access(earlier) | access(before) if any(isinstance(step, AclStep) for step in plan.steps) else None
    )
    for image in interruptions(before, cluster.node.log[first_batch:]):
        assert permitted is None or not access(image) - permitted, "new access"
        for topic, broker in itertools.product(TOPICS, STATIC):
            ends = [kept(end, topic, broker) for end in ((before, after) if accepts_risks else (before,))]
            assert all(
                now >= min(limits) for now, *limits in zip(kept(image, topic, broker), *ends, strict=True)
            )

    then, now, result = items(earlier), items(before), items(after)
    for item in {*then, *now, *result}:
        assert result.get(item) in (now.get(item), then.get(item) if item in selected else now.get(item))
    if not plan.left_out:
        assert all(result.get(item) == then.get(item) for item in selected)
    return bool(plan.steps)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("hundred", range(size(5, full=200)))
def test_an_undo_changes_only_its_items_and_never_discards_or_grants_more(hundred):
    restored = 0
    for seed in range(hundred * 100, hundred * 100 + 100):
        try:
            restored += undo_randomly(seed)
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise
    assert restored > 10
