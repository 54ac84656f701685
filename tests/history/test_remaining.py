"""What a restore says of each kind of difference that remains."""

import pytest

from quorate.history.remaining import Danger, Remaining
from quorate.history.single_change import ChangeSearch
from quorate.metadata import records as r
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records.features import ELR_VERSION
from tests.history.logs import MIN_ISR, Log, config
from tests.procedures.undo.stepped_cluster import SteppedCluster, acl

RESTORE = "history restore --at 7"


def user(name, salt=b"salt"):
    keys = {"salt": salt, "stored_key": b"k", "server_key": b"s"}
    return r.UserScramCredentialRecord(name=name, mechanism=1, iterations=4096, **keys)


def feature(level):
    return r.FeatureLevelRecord(name=ELR_VERSION, feature_level=level)


def shared(key, value):
    return config("", key, value, BROKER)


def remaining(change, *before):
    log = Log()
    log.create("orders")
    log.write(user("app"), *before)
    earlier = log._builder.image()
    made = change(log)
    if not isinstance(made, int):
        log.write(*made)
    return Remaining(earlier, log._builder.image(), ("--at", "7")).differences()


@pytest.mark.parametrize(
    ("change", "before", "command"),
    [
        (lambda log: [config("orders", "flush.ms", "1")], [], f"{RESTORE} --all --only configs"),
        (lambda log: [shared("log.retention.ms", "1")], [], f"{RESTORE} --broker-defaults"),
        (lambda log: [config("101", "log.roll.ms", "1", BROKER)], [], f"{RESTORE} --broker 101"),
        (lambda log: log.acl("orders", "User:a"), [], f"{RESTORE} --all --only acls --remove-added-acls"),
        (
            lambda log: log.delete("orders"),
            [],
            "topics create --topic orders --partitions 1 --replication-factor 3",
        ),
        (lambda log: [feature(0)], [feature(1)], f"features upgrade --feature {ELR_VERSION}=1"),
        (
            lambda log: [shared("metric.reporters", None), shared("num.io.threads", "2")],
            [shared("metric.reporters", "a.B,c.D")],
            "configs alter --broker-defaults --add-config metric.reporters=[a.B,c.D] --delete-config num.io.threads",
        ),
        (
            lambda log: [config("g", "consumer.session.timeout.ms", "50000", int(ResourceType.GROUP))],
            [],
            "configs alter --group=g --delete-config consumer.session.timeout.ms",
        ),
        (
            lambda log: [shared("quorate.guard.protect.topic.orders", None)],
            [shared("quorate.guard.protect.topic.orders", "true")],
            "guardrails set protect.topic.orders=true",
        ),
        (
            lambda log: [shared("quorate.guard.protect.topic.order", None)],
            [shared("quorate.guard.protect.topic.order", "true")],
            "guardrails set protect.topic.order=true --as-typed",
        ),
        (
            lambda log: [config("*", "consumer.session.timeout.ms", None, int(ResourceType.GROUP))],
            [config("*", "consumer.session.timeout.ms", "50000", int(ResourceType.GROUP))],
            "configs alter --group=* --add-config consumer.session.timeout.ms=50000 --as-typed",
        ),
        (
            lambda log: [log.change("orders", 0, replicas=(101, 102), isr=(101, 102))],
            [],
            "topics alter --topic orders --replication-factor 3 --throttle 50000000",
        ),
        (
            lambda log: [log.change("orders", 0, replicas=(102, 101, 103))],
            [],
            "history diff --at 7 --replicas-of orders --write-replicas orders-replicas.json",
        ),
    ],
)
def test_a_difference_has_the_command_that_repairs_it(change, before, command):
    assert [" ".join(part.repair.command) for part in remaining(change, *before)] == [command]


@pytest.mark.parametrize(
    ("change", "before", "reason"),
    [
        (lambda log: log.create("new"), [], "removes no topic"),
        (lambda log: [user("new")], [], "removes no user"),
        (lambda log: [user("app", b"other")], [], "no password"),
        (lambda log: [r.RemoveUserScramCredentialRecord(name="app", mechanism=1)], [], "no password"),
        (lambda log: [feature(1)], [], "lowers no feature level"),
        (lambda log: [shared(MIN_ISR, "2")], [feature(1)], "eligible leader replicas"),
        (
            lambda log: [config("orders", "leader.replication.throttled.replicas", "*")],
            [],
            "move of replicas",
        ),
        (
            lambda log: [shared("ssl.key.password", "new")],
            [shared("ssl.key.password", "s3cret")],
            "cannot be printed",
        ),
    ],
)
def test_a_difference_that_no_command_may_repair_has_the_reason(change, before, reason):
    (part,) = remaining(change, *before)
    assert (part.repair.command, reason in part.repair.text, "s3cret" in repr(part)) == ((), True, False)


def test_changes_that_can_discard_messages_come_first_and_defaults_before_topics():
    def change(log):
        log.acl("orders", "User:a")
        return [
            config("orders", "retention.ms", "5"),
            shared("log.retention.ms", "5"),
            config("101", MIN_ISR, "1", BROKER),
        ]

    assert [(part.entry.name, part.danger) for part in remaining(change)[:3]] == [
        ("all brokers", Danger.DISCARDS_MESSAGES),
        ("topic orders", Danger.DISCARDS_MESSAGES),
        ("broker 101", Danger.WEAKENS_REPLICATION),
    ]
    longer = remaining(lambda log: [shared("log.retention.ms", "9")], shared("log.retention.ms", "5"))
    assert [part.danger for part in longer] == [Danger.NONE]


def test_no_command_is_proposed_for_what_has_changed_again_since_a_single_change():
    log = Log()
    log.create("orders")
    log.write(config("orders", "flush.ms", "1"))
    entity = (r.QuotaEntity(entity_type="user", entity_name="app"),)
    quota = r.ClientQuotaRecord(entity=entity, key="producer_byte_rate", value=1.0, remove=False)
    offset = log.write(config("orders", "flush.ms", "2"), shared("num.io.threads", "2"), quota)
    log.write(config("orders", "flush.ms", "3"), shared("num.io.threads", "3"))
    log.quota("app", 2.0)
    search = ChangeSearch(offset)
    assert all(map(search.take, log.batches))
    parts = Remaining(search.earlier, search.current, ("--change", "7"), search.change).differences()
    assert [(part.repair.command, "changed again" in part.repair.text) for part in parts] == [((), True)] * 3


def test_an_acl_of_a_topic_with_another_id_gets_no_command_that_leaves_it_out():
    cluster, read = SteppedCluster("orders"), acl("ALLOW app READ orders")
    cluster.toggle(read)
    earlier = cluster.image
    cluster.toggle(read)
    cluster.delete("orders")
    cluster.create("orders")
    parts = Remaining(earlier, cluster.image, ("--at", "7")).differences()
    (repair,) = (part.repair for part in parts if part.entry.kind == "acl")
    assert (repair.command, "by name, with --topic" in repair.text) == ((), True)
