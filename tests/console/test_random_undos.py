"""The undo that the console prints brings back each key of a random change, or the page has named that key.

The changes and their undo run on the real controller, with three brokers whose configs differ.
"""

import collections
import random
import re
import shlex

import pytest

from quorate.console import history_views
from quorate.console.query import Query
from quorate.history.replay import History
from quorate.history.subjects import name_of
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.procedures.undo.plan import NodeSettings
from tests.console.printed_commands import report_of
from tests.procedures.undo.stepped_cluster import SteppedCluster, acl, defaults
from tests.rigs.sizes import size

TOPIC_VALUES = {
    "retention.ms": ("1000", "5000", "-1"),
    "min.insync.replicas": ("1", "2"),
    "segment.bytes": ("20000000", "30000000"),
    "flush.ms": ("1", "2"),
    "leader.replication.throttled.replicas": ("*", "0:1"),
}
BROKER_VALUES = {
    "log.retention.ms": ("1000", "5000", "-1"),
    "min.insync.replicas": ("1", "2"),
    "log.roll.ms": ("1000", "2000"),
    "num.io.threads": ("8", "9"),
    "max.connections": ("100", "200"),
    "log.cleaner.threads": ("1", "2"),
    "follower.replication.throttled.rate": ("1000", "2000"),
}
GUARDRAILS = {"quorate.guard.protect.topic.orders": ("true",), "quorate.guard.min.insync.replicas": ("2",)}
VALUES = {
    (TOPIC, "orders"): TOPIC_VALUES,
    (TOPIC, "audit"): TOPIC_VALUES,
    (BROKER, ""): BROKER_VALUES | GUARDRAILS,
    (BROKER, "1"): BROKER_VALUES,
    (BROKER, "3"): BROKER_VALUES,
    (int(ResourceType.GROUP), "billing"): {"consumer.session.timeout.ms": ("50000", "55000")},
}
USER = (("user", "app"),)
ACLS = [acl(text) for text in ("ALLOW app READ orders", "DENY app ALL ord*", "ALLOW app ALTER cluster")]
STATIC = {"1": {"log.retention.ms": "9000"}, "2": {"log.retention.ms": "3000"}, "3": {}}


def change(rng, cluster, favorite):
    resource = rng.choice([*VALUES, favorite, favorite, favorite])
    match rng.randrange(20):
        case 0 | 1:
            cluster.toggle(rng.choice(ACLS))
        case 2 | 3:
            key = rng.choice(("producer_byte_rate", "consumer_byte_rate"))
            cluster.set_quota(USER, key, rng.choice((None, 1.0, 2.0)))
        case 4:
            (cluster.delete if cluster.image.topics.key_of("audit") else cluster.create)("audit")
        case 5 | 6:
            key = rng.choice([*GUARDRAILS])
            cluster.configure("", {key: GUARDRAILS[key][0]}, BROKER)
        case _:
            choices = VALUES[resource]
            keys = rng.sample([*choices], rng.randint(1, min(4, len(choices))))
            values = {key: rng.choice((None, *choices[key])) for key in keys}
            cluster.configure(resource[1], values, ResourceType(resource[0]))


def values_by_item(image):
    """Returns the values of each item, by its kind and its name on the page. An ACL has the one key None."""
    return {
        **{("config", name_of("config", owner)): dict(image.configs.of(*owner)) for owner in VALUES},
        **{("acl", name_of("acl", one)): {None: one in image.acls.ids} for one in ACLS},
        ("quota", name_of("quota", USER)): dict(image.quotas.of(USER)),
    }


def settings_of(image):
    inherited = [
        defaults({**static, **image.configs.of(BROKER, ""), **image.configs.of(BROKER, id)})
        for id, static in STATIC.items()
    ]
    return NodeSettings(defaults=inherited, static={id: defaults(static) for id, static in STATIC.items()})


def names(key, texts):
    word = r"(ALLOW|DENY) \w+ on|ACL" if key is None else rf"(?<![\w.]){re.escape(key)}(?!\.?\w)"
    return any(re.search(word, text) for text in texts)


def shown_changes(rng, cluster, images):
    """Returns the states around some changes, and these changes as the history or a comparison shows them."""
    history = History(1 << 30)
    for batch in cluster.node.log:
        history.add(batch)
    window, settings, at = history.window(), settings_of(cluster.image), rng.randrange(1, len(images))
    before, after = images[rng.choice((at - 1, rng.randrange(at)))], images[at]
    if before is images[at - 1] and rng.random() < 0.8:
        page = history_views.history(Query(window, {"until": str(after.offset)}, settings))["steps"][0]
    else:
        moments = {"from": str(before.offset), "at": str(after.offset)}
        page = history_views.compare(Query(window, moments, settings))
    return before, after, [row for row in page["changes"] if row["kind"] in ("acl", "config", "quota")]


def undo_randomly(seed):
    """Returns what became of the undo."""
    rng, cluster = random.Random(seed), SteppedCluster("orders", "audit", brokers=3)
    images, favorite = [cluster.image], rng.choice([*VALUES])
    while len(images) < 8:
        change(rng, cluster, favorite)
        images += [cluster.image] * (values_by_item(cluster.image) != values_by_item(images[-1]))
    before, after, rows = shown_changes(rng, cluster, images)
    assert all(row["restore"] or row["restore_notes"] for row in rows), "neither a command nor a reason"
    if not (rows := [row for row in rows if row["restore"]]):
        return "no command"
    row, accepts_risks = rng.choice(rows), rng.random() < 0.6
    words, settings = shlex.split(row["restore"]), settings_of(cluster.image)
    report = report_of(words, cluster.node.log, settings, accepts_risks=accepts_risks)
    results = cluster.run(report.plan.steps)

    old, new, now = (
        values_by_item(image)[row["kind"], row["name"]] for image in (before, after, cluster.image)
    )
    missed = {key for key in {*old, *new} if old.get(key) not in (new.get(key), now.get(key))}
    notes = [note for note in row["restore_notes"] if not (accepts_risks and "--accept-risks" in note)]
    remaining = report.remaining(results)
    texts = {
        "page": notes,
        "plan": report.lines(),
        "result": report.summary(results, remaining),
        "JSON": map(str, report.document(results, remaining)["remaining"]),
    }
    for place, lines in texts.items():
        text = " ".join(lines).replace("'acl'", "ACL")
        assert all(names(key, [text]) for key in missed), f"the {place} does not name all of {missed}"
    assert not any("history" in part.repair.command for part in remaining), "the undo proposes itself"
    refusals = [result.error_message for result in results if result.error_code is not ErrorCode.none]
    assert refusals == [
        broken.message for step, broken in report.plan.violations if step in report.plan.steps
    ]
    assert all(any(message in note for note in notes) for message in refusals)
    return "refused" if refusals else "in part" if missed else "whole"


@pytest.mark.parametrize("hundred", range(size(1, full=12)))
def test_the_printed_undo_brings_back_each_key_or_the_page_has_named_it(hundred):
    outcomes = collections.Counter()
    for seed in range(hundred * 100, hundred * 100 + size(40, full=100)):
        try:
            outcomes[undo_randomly(seed)] += 1
        except AssertionError as error:
            error.add_note(f"seed {seed}")
            raise
    assert min(outcomes[outcome] for outcome in ("whole", "in part", "no command")) > 1, outcomes
