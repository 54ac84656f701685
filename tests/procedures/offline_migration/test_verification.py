"""`verify`: each difference fails its own check."""

import attrs
import pytest

from quorate.disks.kafka_disks.effective import without_secrets
from quorate.disks.kafka_disks.inventory import Replica
from quorate.metadata.errors import ErrorCode
from quorate.network.addresses import Address
from quorate.procedures.offline_migration.config_checks import RunningConfigs
from quorate.procedures.offline_migration.formats import Acl, Quota
from quorate.procedures.offline_migration.observation import Controllers, Placement, Settings
from quorate.procedures.offline_migration.verification import (
    brokers_with_hold,
    findings,
    is_serving,
    risks_messages,
    suggests_early_start,
)
from tests.procedures.offline_migration.stopped import (
    ORDERS,
    ORDERS_ID,
    OTHER_ID,
    broker,
    converting,
    directory,
    tree,
)

HEX = "0123456789abcdef" * 2
LONG = "x" * 249
STANDARD = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
ACL = Acl(2, "orders", 3, "User:alice", "*", 3, 3)
ALICE = frozenset({("user", "alice")})
FIRST = directory(ORDERS, Replica("gone", 0), Replica(LONG, 0), strays=(f"old-0.{HEX}-stray",))
FILE = {"log.retention.hours": "-1", "delete.topic.enable": "false", "super.users": "User:a", "port": "9"}
MANIFEST = attrs.evolve(
    converting(
        tree(),
        broker(1, directories=(FIRST,), settings={"authorizer.class.name": STANDARD}, config=FILE),
        broker(2, config=FILE),
        source=(2, 8, 2),
    ).manifest,
    broker_configs={"1": {"log.cleaner.min.cleanable.ratio": ".50"}},
    acls=(ACL,),
    users={"alice": {"SCRAM-SHA-256": 4096}},
    quotas=(Quota(entity={"user": "alice"}, values={"producer_byte_rate": "1024.0"}),),
)
PLACEMENT = Placement(
    brokers={1: Address("b1.example", 9092), 2: Address("b2.example", 9092)},
    topic_ids={"orders": ORDERS_ID, "later": OTHER_ID},
    leaders={("orders", 0): 1},
    end_offsets={("orders", 0): 100},
    start_offsets={("orders", 0): 0},
)


def running(values):
    return RunningConfigs(values, frozenset(values))


IN_FORCE = {
    "log.retention.hours": "-1",
    "delete.topic.enable": "false",
    "listeners": "PLAINTEXT://:9",
    "log.message.timestamp.after.max.ms": str(2**63 - 1),
    "log.cleaner.backoff.ms": "3600000",
    "controller.listener.names": "CONTROLLER",
    "node.id": "1",
}
FIRST_IN_FORCE = IN_FORCE | {"log.cleaner.min.cleanable.ratio": "0.5", "authorizer.class.name": STANDARD}
OF_CONTROLLER = {"delete.topic.enable": "false", "super.users": "User:node;User:a", "num.partitions": "1"}
CONTROLLERS = Controllers(has_authorizer={100: True}, configs={100: running(OF_CONTROLLER)})
SETTINGS = Settings(
    topic_configs={"orders": {"retention.ms": "86400000"}},
    broker_configs={
        "": {},
        "1": {"log.cleaner.min.cleanable.ratio": "0.5"},
        "2": {},
    },
    brokers={1: running(FIRST_IN_FORCE), 2: running(IN_FORCE)},
    topics={"orders": (1, running({"retention.ms": "86400000", "min.cleanable.dirty.ratio": "0.5"}))},
    acls=frozenset({ACL}),
    users={"alice": {"SCRAM-SHA-256": 4096}},
    quotas={ALICE: {"producer_byte_rate": 1024.0}},
)
STRAYS = {
    (1, "/data"): [f"gone-0.{HEX}-stray", f"old-0.{HEX}-stray", f"{LONG[:214]}-0.{HEX}-stray"],
    (2, "/data"): [],
}


def first_runs_with(changes):
    values = {key: value for key, value in (FIRST_IN_FORCE | changes).items() if value != "unset"}
    return attrs.evolve(SETTINGS, brokers={**SETTINGS.brokers, 1: running(values)})


def unpassed(
    placement=PLACEMENT,
    settings=SETTINGS,
    strays=STRAYS,
    controllers=CONTROLLERS,
    manifest=MANIFEST,
    accepted=(),
) -> dict[str, str]:
    found = findings(manifest, placement, settings, controllers, strays, accepted)
    return {one.about: one.outcome.value for one in found if one.outcome.value != "passed"}


def test_an_equal_cluster_passes_also_with_more_messages() -> None:
    assert unpassed() == unpassed(attrs.evolve(PLACEMENT, end_offsets={("orders", 0): 101})) == {}
    assert is_serving(MANIFEST, PLACEMENT)


@pytest.mark.parametrize(
    ("changes", "check", "serves"),
    [
        ({"brokers": {1: Address("b1.example", 9092)}}, "brokers", False),
        ({"topic_ids": {}}, "topics", True),
        ({"topic_ids": {"orders": OTHER_ID}}, "topics", True),
        ({"leaders": {}}, "leaders", True),
        ({"end_offsets": {("orders", 0): 99}}, "end offsets", True),
        ({"end_offsets": {("orders", 0): ErrorCode.unknown_topic_id}}, "end offsets", False),
        ({"end_offsets": {}}, "end offsets", False),
    ],
)
def test_a_difference_in_the_placement_fails(changes, check: str, serves: bool) -> None:
    seen = attrs.evolve(PLACEMENT, **changes)

    assert (unpassed(seen), is_serving(MANIFEST, seen)) == ({check: "failed"}, serves)


@pytest.mark.parametrize(
    ("changes", "check"),
    [
        ({"topic_configs": {"orders": {}}}, "topic configs"),
        ({"topic_configs": {"orders": {"retention.ms": "1"}}}, "topic configs"),
        ({"topic_configs": {"orders": ErrorCode.topic_authorization_failed}}, "topic configs"),
        ({"broker_configs": {"1": {}}}, "broker configs"),
        ({"topics": {"orders": (1, running({"cleanup.policy": "compact"}))}}, "topic configs"),
        ({"topics": {"orders": (1, RunningConfigs({"retention.bytes": "5"}))}}, "topic configs"),
        ({"broker_configs": {"": {"log.retention.ms": "1"}}}, "broker configs"),
        ({"acls": frozenset()}, "ACLs"),
        ({"acls": frozenset({ACL, ACL._replace(principal="User:*")})}, "ACLs"),
        ({"acls": None}, "ACLs"),
        ({"users": {"alice": {"SCRAM-SHA-512": 4096}}}, "users"),
        ({"quotas": {ALICE: {"producer_byte_rate": 1.0}}}, "quotas"),
    ],
)
def test_a_difference_in_the_settings_fails(changes, check: str) -> None:
    assert unpassed(settings=attrs.evolve(SETTINGS, **changes)) == {check: "failed"}


@pytest.mark.parametrize(
    ("key", "value", "check"),
    [
        ("log.cleaner.min.cleanable.ratio", "0.9", "broker configs"),  # stored, and rejected
        ("log.retention.hours", "unset", "broker configs"),
        ("log.retention.ms", "1000", "broker configs"),
        ("listeners", "PLAINTEXT://:9092", "listeners"),
        ("advertised.listeners", "PLAINTEXT://other:9", "listeners"),
    ],
)
def test_a_value_in_force_that_differs_fails_unless_it_was_chosen(key: str, value: str, check: str) -> None:
    assert unpassed(settings=first_runs_with({key: value})) == {check: "failed"}
    assert unpassed(settings=first_runs_with({key: value}), accepted=[key]) == {}
    assert unpassed(settings=first_runs_with({key: value, f"quorate.chosen.{key}": None})) == {}


def test_a_rejected_dynamic_value_without_a_default_fails_unless_it_is_hidden() -> None:
    stored = {"log.roll.ms": "5", "log.cleaner.min.cleanable.ratio": "0.5"}
    manifest = attrs.evolve(MANIFEST, broker_configs={"1": stored})
    rejected = attrs.evolve(first_runs_with({"log.roll.ms": None}), broker_configs={"1": stored})
    hiding = {**rejected.brokers, 1: attrs.evolve(rejected.brokers[1], hidden=frozenset({"log.roll.ms"}))}

    assert unpassed(settings=rejected, manifest=manifest) == {"broker configs": "failed"}
    assert unpassed(settings=attrs.evolve(rejected, brokers=hiding), manifest=manifest) == {}


def test_a_dynamic_password_is_listed_as_not_checked_and_fails_if_it_is_missing() -> None:
    stored = {"ssl.key.password": None, "log.cleaner.min.cleanable.ratio": "0.5"}
    manifest = attrs.evolve(MANIFEST, broker_configs={"1": stored})
    there = attrs.evolve(first_runs_with(stored), broker_configs={"1": stored})

    assert unpassed(settings=there, manifest=manifest) == {"broker configs": "not checked"}
    assert unpassed(settings=attrs.evolve(there, brokers=SETTINGS.brokers), manifest=manifest) == {
        "broker configs": "failed"
    }


def test_deleted_messages_fail_unless_the_old_retention_applies() -> None:
    later = attrs.evolve(PLACEMENT, start_offsets={("orders", 0): 40})
    for_ever = attrs.evolve(MANIFEST, topics={"orders": attrs.evolve(MANIFEST.topics["orders"], configs={})})
    inheriting = attrs.evolve(SETTINGS, topic_configs={"orders": {}}, topics={})

    assert unpassed(later) == {"start offsets": "not checked"}
    assert unpassed(later, inheriting, manifest=for_ever) == {"start offsets": "failed"}
    assert unpassed(later, first_runs_with({"log.retention.bytes": "1"}))["start offsets"] == "failed"


def test_deleted_messages_that_are_served_again_are_listed() -> None:
    orders = attrs.evolve(MANIFEST.topics["orders"], start_offsets=(9,))

    found = findings(
        attrs.evolve(MANIFEST, topics={"orders": orders}), PLACEMENT, SETTINGS, CONTROLLERS, STRAYS
    )

    (starts,) = (one for one in found if one.about == "start offsets")
    assert starts.unchecked.endswith("orders-0 begins at offset 0 instead of 9")


def test_only_a_difference_in_retention_calls_for_undelete() -> None:
    def risks(placement=PLACEMENT, settings=SETTINGS) -> bool:
        found = findings(MANIFEST, placement, settings, CONTROLLERS, STRAYS)
        return risks_messages(one for one in found if one.differences)

    assert risks(settings=first_runs_with({"log.retention.ms": "1000"}))
    assert risks(settings=attrs.evolve(SETTINGS, topic_configs={"orders": {}}))
    assert not risks(settings=first_runs_with({"num.io.threads": "1"}))
    assert not risks(attrs.evolve(PLACEMENT, end_offsets={("orders", 0): 99}))


def test_brokers_that_still_hold_are_named() -> None:
    assert brokers_with_hold(MANIFEST, first_runs_with({"log.cleaner.backoff.ms": "unset"})) == [2]


@pytest.mark.parametrize(
    ("changes", "outcomes"),
    [
        ({"has_authorizer": {100: False}}, {"authorization": "failed"}),
        ({"has_authorizer": {}, "active_has_authorizer": False}, {"authorization": "failed"}),
        ({"has_authorizer": {}, "active_has_authorizer": True}, {"authorization": "not checked"}),
        ({"configs": {}}, {"controller configs": "not checked"}),
        *(
            ({"configs": {100: running(OF_CONTROLLER | {key: value})}}, {"controller configs": outcome})
            for key, value, outcome in (
                ("delete.topic.enable", "true", "failed"),
                ("unclean.leader.election.enable", "true", "failed"),
                ("allow.everyone.if.no.acl.found", "true", "failed"),
                ("super.users", "User:node", "failed"),
                ("super.users", None, "not checked"),
            )
        ),
    ],
)
def test_a_difference_at_the_controllers_is_reported(changes, outcomes) -> None:
    assert unpassed(controllers=attrs.evolve(CONTROLLERS, **changes)) == outcomes


@pytest.mark.parametrize(("id", "name"), [(1, "orders-0"), (2, "gone-0"), (1, "gone-0")])
def test_a_stray_that_was_not_announced_fails(id: int, name: str) -> None:
    strays = STRAYS | {(id, "/data"): [*STRAYS[id, "/data"], f"{name}.{HEX[::-1]}-stray"]}

    assert unpassed(strays=strays) == {"strays": "failed"}


def test_strays_of_an_unseen_directory_are_not_called_passed() -> None:
    assert unpassed(strays={(2, "/data"): []}) == {"strays": "not checked"}


@pytest.mark.parametrize("key", ["create.topic.policy.class.name", "delegation.token.secret.key"])
def test_the_controllers_must_have_the_policies_and_the_secret_of_tokens(key: str) -> None:
    old = [attrs.evolve(one, config=FILE | without_secrets({key: "a.B"})) for one in MANIFEST.brokers]
    manifest = attrs.evolve(MANIFEST, brokers=tuple(old), tokens=1)
    with_it = attrs.evolve(CONTROLLERS, configs={100: running(OF_CONTROLLER | {key: None})})

    assert unpassed(manifest=manifest).get("controller configs") == "failed"
    assert "controller configs" not in unpassed(manifest=manifest, controllers=with_it)
    assert "controller configs" not in unpassed(manifest=manifest, accepted=[key])


def test_a_hidden_rule_of_the_controllers_authorizer_is_not_called_passed() -> None:
    key = "allow.everyone.if.no.acl.found"
    hiding = attrs.evolve(running(OF_CONTROLLER | {key: None}), hidden=frozenset({key}))

    outcomes = unpassed(controllers=attrs.evolve(CONTROLLERS, configs={100: hiding}))

    assert outcomes == {"controller configs": "not checked"}


@pytest.mark.parametrize(
    "key", ["leader.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second"]
)
def test_a_throttle_passes_if_it_has_moved_and_fails_if_it_is_lost(key: str) -> None:
    stored = {"1": {"log.cleaner.min.cleanable.ratio": "0.5", key: "1024"}}
    manifest = attrs.evolve(MANIFEST, broker_configs=stored)
    moved = attrs.evolve(first_runs_with({key: "1024"}), broker_configs=stored)

    assert unpassed(manifest=manifest, settings=moved) == {}
    assert unpassed(manifest=manifest) == {"broker configs": "failed"}


def test_an_emptied_log_suggests_an_early_start_and_not_a_new_deletion() -> None:
    orders = attrs.evolve(MANIFEST.topics["orders"], start_offsets=(10,))
    manifest = attrs.evolve(MANIFEST, topics={"orders": orders})
    emptied = attrs.evolve(PLACEMENT, end_offsets={("orders", 0): 0})

    assert unpassed(emptied, manifest=manifest) == {"end offsets": "failed"}
    assert suggests_early_start(manifest, emptied, STRAYS)
    assert not suggests_early_start(manifest, PLACEMENT, STRAYS)


@pytest.mark.parametrize(("up", "words"), [((), "start them"), ((100,), "rejected this client")])
def test_a_controller_that_rejects_the_client_is_told_from_a_stopped_one(up, words: str) -> None:
    controllers = Controllers(has_authorizer={}, configs={}, running=frozenset(up))

    found = {one.about: one for one in findings(MANIFEST, PLACEMENT, SETTINGS, controllers, STRAYS)}

    assert words in found["authorization"].unchecked
