"""The keys of guardrails, protected topics and limits."""

import attrs
import pytest

from quorate.controller.findings_values import InvalidValues
from quorate.controller.handlers.configs import alter_configs, config_record
from quorate.controller.handlers.feature_levels import update_features
from quorate.controller.handlers.guardrails import ConfigGuard
from quorate.controller.handlers.partitions import create_partitions
from quorate.controller.handlers.reassignments import alter_partition_reassignments
from quorate.controller.handlers.topics import create_topics, delete_topics
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.guardrails import INTERNAL_TOPICS, PREFIX, Guardrails, why_invalid
from quorate.metadata.protocol import configs, features, topics
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.cluster_state import ClusterState, config, rejection_code
from tests.controller.handlers.config_requests import (
    APPEND,
    BROKER,
    DELETE,
    SET,
    SUBTRACT,
    TOPIC,
    alter,
    resource,
)
from tests.controller.stepped_controller import create

OK, REFUSED = ErrorCode.none, ErrorCode.policy_violation
UNCLEAN, MIN_ISR = "unclean.leader.election.enable", "min.insync.replicas"
TIME = "message.timestamp.type"


def entries(text):
    """Parses `TOPIC:key=value BROKER_ID:key :key=value`. A key without a value is deleted."""
    for entry in text.split():
        name, _, setting = entry.partition(":")
        key, has_value, value = setting.partition("=")
        yield BROKER if name.isdigit() or not name else TOPIC, name, key, value if has_value else None


def guarded(guardrails, stored=""):
    cluster = ClusterState(config=config(num_partitions=4, remote_log_storage_system_enable=True))
    for id in (1, 2, 3):
        cluster.add_broker(id)
    cluster.add_topic("orders", [1, 2, 3])
    cluster.add_topic("plain", [1])
    keys = " ".join(f":{PREFIX}{text}" for text in guardrails.split())
    cluster.replay(config_record(*entry) for entry in entries(f"{keys} {stored}"))
    return cluster


def change(cluster, text, **options):
    resources = [
        resource(type_, name, (DELETE if value is None else SET, key, value))
        for type_, name, key, value in entries(text)
    ]
    return alter(cluster, *resources, **options)


def replace(cluster, type_, name, values):
    pairs = tuple(configs.AlterableConfig(name=key, value=value) for key, value in values.items())
    replaced = configs.AlterConfigsResource(resource_type=type_, resource_name=name, configs=pairs)
    return (
        cluster.run(alter_configs, configs.AlterConfigsRequest(resources=(replaced,))).responses[0].error_code
    )


def codes(results):
    return [result.error_code for result in results]


@pytest.mark.parametrize(
    "text",
    [
        *(
            f":{PREFIX}{text}"
            for text in (
                "protect.topics=orders", "protect.topic=true", "protect.prefix.=true", "protect.prefix.a*=true",
                "protect.topic.a=false", "leads.last.01=true", "no.replicas.x=true", "max.partitions=0",
                "max.partitions=1e3", "max.partitions.=5", "shutdown.delay.ms=120001",
            )
        ),
        f"1:{PREFIX}leads.last.1=true",
        f"orders:{PREFIX}protect.topic.orders=true",
    ],
)  # fmt: skip
def test_an_invalid_guardrail_is_rejected_and_a_stored_one_is_ignored_reported_and_removable(text):
    assert change(guarded(""), text) == [ErrorCode.invalid_config]
    cluster, values = guarded("", text), InvalidValues()
    assert not cluster.image.configs.guardrails
    list(values.scan(cluster.image.configs, cluster.image.quotas))
    assert ["guardrail is ignored" in finding.text for finding in values.findings] == [True]
    assert change(cluster, text.partition("=")[0]) == [OK]
    assert cluster.image.configs.guardrails == Guardrails()


def test_a_misspelt_prefix_is_rejected():
    assert change(guarded(""), ":quorate.guardrails.max.partitions=5") == [ErrorCode.invalid_config]


@pytest.mark.parametrize("key", ["protect.topic.orders", "protect.prefix.o", "protect.prefix.orders"])
@pytest.mark.parametrize("by_id", [False, True])
def test_a_protected_topic_is_deleted_only_after_its_guardrail(key, by_id):
    cluster = guarded(f"{key}=true protect.topic.pla=true protect.prefix.plains=true")
    target = {"name": None, "topic_id": cluster.topic("orders").id} if by_id else {"name": "orders"}
    states = (topics.DeleteTopicState(**target), topics.DeleteTopicState(name="plain"))
    request = topics.DeleteTopicsRequest(topics=states, timeout_ms=1)
    results = cluster.run(delete_topics, request).responses
    assert codes(results) == [REFUSED, OK]
    assert f"`quorate guardrails remove {key}`" in results[0].error_message
    assert cluster.image.topics.names() == ["orders"]
    change(cluster, f":{PREFIX}{key}")
    assert codes(cluster.run(delete_topics, request).responses)[0] is OK


@pytest.mark.parametrize(
    ("stored", "text", "expected"),
    [
        ("orders:retention.ms=9", "orders:retention.ms=8 plain:retention.ms=1", [REFUSED, OK]),
        ("orders:retention.ms=9", "orders:retention.ms=10", [OK]),
        ("orders:retention.ms=9", "orders:retention.ms", [REFUSED]),
        ("orders:retention.ms=-1", "orders:retention.ms=99", [REFUSED]),
        ("", "orders:retention.ms=999999999999", [REFUSED]),
        ("", "orders:retention.ms=-1", [OK]),
        ("", "orders:retention.ms", [OK]),
        ("", "orders:retention.bytes=9", [REFUSED]),
        ("", "orders:segment.ms=9", [OK]),
        (":log.retention.ms=9", "orders:retention.ms=9", [OK]),
        (":log.retention.ms=9 2:log.retention.ms=20", "orders:retention.ms=10", [REFUSED]),
        (":log.retention.ms=9 2:log.retention.ms=1 orders:retention.ms=9", "orders:retention.ms", [REFUSED]),
        (
            ":log.retention.ms=9",
            ":log.retention.ms=8 1:log.retention.ms=8 2:log.retention.ms=9",
            [REFUSED, REFUSED, OK],
        ),
        (":log.retention.ms=9", ":log.retention.ms", [REFUSED]),
        (":log.retention.ms=9", ":log.retention.ms=${env:RETENTION}", [REFUSED]),
        (":log.retention.ms=9 1:log.retention.ms=20", "1:log.retention.ms", [REFUSED]),
        ("orders:retention.ms=9", ":log.retention.ms=1 1:log.retention.ms=1", [OK, OK]),
        ("", ":log.retention.hours=1", [ErrorCode.invalid_request]),
        (
            ":log.retention.ms=9 orders:retention.ms=9",
            "orders:retention.ms :log.retention.ms=1",
            [OK, REFUSED],
        ),
        (
            ":log.retention.ms=9 orders:retention.ms=9",
            "1:log.retention.ms=1 orders:retention.ms",
            [OK, REFUSED],
        ),
        ("", f":{PREFIX}protect.prefix.ord orders:retention.ms=1", [OK, REFUSED]),
        ("", "orders:cleanup.policy=delete :log.cleanup.policy=compact", [REFUSED, REFUSED]),
        ("orders:cleanup.policy=compact,delete", "orders:cleanup.policy=compact", [OK]),
        ("", "orders:delete.retention.ms=1 :log.cleaner.min.compaction.lag.ms=0", [REFUSED, REFUSED]),
        ("", "orders:min.compaction.lag.ms=1 1:log.cleaner.delete.retention.ms=0", [REFUSED, REFUSED]),
        ("", f"orders:{UNCLEAN}=TRUE :{UNCLEAN}=true 3000:{UNCLEAN}=true", [REFUSED] * 3),
        (f"orders:{UNCLEAN}=true", f"orders:{UNCLEAN}", [OK]),
        (f"orders:{UNCLEAN}=false 3000:{UNCLEAN}=true", f"orders:{UNCLEAN}", [REFUSED]),
        ("", "orders:remote.storage.enable=true", [OK]),
        ("", "orders:remote.storage.enable=false", [OK]),
        ("orders:cleanup.policy=delete", "orders:remote.storage.enable=true", [OK]),
        ("orders:cleanup.policy=", "orders:remote.storage.enable=true", [REFUSED]),
        ("2:log.cleanup.policy= orders:retention.ms=-1", "orders:remote.storage.enable=true", [REFUSED]),
        (
            "orders:cleanup.policy= orders:retention.ms=-1 :log.retention.bytes=-1",
            "orders:remote.storage.enable=true :log.retention.bytes=1",
            [OK, REFUSED],
        ),
        (
            "orders:cleanup.policy=compact",
            ":log.retention.ms=1 1:log.cleaner.delete.retention.ms=1",
            [OK, REFUSED],
        ),
        (
            "orders:cleanup.policy=delete",
            ":log.retention.ms=1 1:log.cleaner.delete.retention.ms=1",
            [REFUSED, OK],
        ),
        (
            ":log.retention.ms=20 orders:retention.ms=9",
            "1:log.retention.ms=10 orders:retention.ms 2:log.retention.ms=1",
            [OK, OK, REFUSED],
        ),
        (f"orders:{TIME}=LogAppendTime", f"orders:{TIME}=CreateTime", [REFUSED]),
        (f"orders:{TIME}=LogAppendTime", f"orders:{TIME} :log.{TIME}=CreateTime", [REFUSED, OK]),
        (f"orders:{TIME}=LogAppendTime :log.{TIME}=LogAppendTime", f"orders:{TIME}", [OK]),
        (f"orders:{TIME}=CreateTime", f"orders:{TIME}", [OK]),
        (f":log.{TIME}=LogAppendTime", f":log.{TIME} 1:log.{TIME}=CreateTime", [REFUSED] * 2),
        (
            f":log.{TIME}=CreateTime 2:log.{TIME}=LogAppendTime",
            f"orders:{TIME}=CreateTime 2:log.{TIME}",
            [REFUSED] * 2,
        ),
        ("", f":log.{TIME}=CreateTime orders:{TIME}=LogAppendTime", [REFUSED, OK]),
        (":log.retention.ms=9", ":log.retention.ms=-5", [OK]),
        ("", "orders:remote.log.delete.on.disable=true", [REFUSED]),
        (
            "orders:remote.storage.enable=true orders:remote.log.delete.on.disable=true",
            "orders:remote.storage.enable",
            [REFUSED],
        ),
    ],
)
def test_configs_that_could_discard_protected_messages_are_refused(stored, text, expected):
    cluster = guarded("protect.prefix.ord=true", stored)
    assert change(cluster, text, validate_only=True) == expected
    assert change(cluster, text) == expected
    for (type_, name, key, value), code in zip(entries(text), expected, strict=True):
        assert (cluster.image.configs.of(type_, name).get(key) == value) == (code is OK)


def test_tiered_storage_cannot_make_a_compacted_topic_expire():
    cluster = guarded("protect.topic.orders=true", "orders:cleanup.policy=compact")
    tiered = {"cleanup.policy": "", "remote.storage.enable": "true"}
    assert replace(cluster, TOPIC, "orders", tiered) is REFUSED
    assert replace(cluster, TOPIC, "orders", {**tiered, "retention.ms": "-1", "retention.bytes": "-1"}) is OK


def test_the_work_of_a_request_is_not_the_product_of_its_topics_and_brokers(monkeypatch):
    cluster, ids = guarded("protect.prefix.t=true", ":log.retention.ms=9"), range(10, 60)
    for id in ids:
        cluster.add_broker(id)
        cluster.add_topic(f"t{id}", [1])
    lookups, stored = [], ConfigGuard._stored
    monkeypatch.setattr(ConfigGuard, "_stored", lambda *args: lookups.append(args) or stored(*args))
    changes = [f"t{id}:retention.ms=9" for id in ids] + [f"{id}:log.retention.ms=1" for id in ids]
    assert change(cluster, " ".join([*changes, "plain:segment.ms=5"])) == [OK] * 101
    assert len(lookups) < 1000


def test_each_topic_is_checked_against_the_defaults_that_the_request_has_left():
    cluster = guarded("protect.topic.orders=true", ":log.retention.ms=9 orders:retention.ms=9")
    assert change(cluster, "plain:retention.ms=5 1:log.retention.ms=1 orders:retention.ms") == [
        OK,
        OK,
        REFUSED,
    ]


@pytest.mark.parametrize("example", ["protect.topic.TOPIC", "protect.prefix.PREFIX", "leads.last.ID"])
def test_a_subject_that_is_given_as_the_value_gets_the_right_spelling(example):
    assert example in why_invalid(PREFIX + example.rpartition(".")[0], "1")


@pytest.mark.parametrize("operation", [APPEND, SUBTRACT])
def test_list_operations_cannot_add_the_default_policy(operation):
    cluster = guarded("protect.topic.orders=true", ":log.cleanup.policy=compact")
    assert alter(cluster, resource(TOPIC, "orders", (operation, "cleanup.policy", "compact"))) == [REFUSED]


def test_alter_configs_keeps_guardrails_and_cannot_drop_a_protected_override():
    cluster = guarded("protect.topic.orders=true", "orders:retention.ms=9 :log.retention.ms=1")
    assert replace(cluster, BROKER, "", {}) is OK
    assert [*cluster.image.configs.of(BROKER, "")] == [f"{PREFIX}protect.topic.orders"]
    assert replace(cluster, TOPIC, "orders", {"segment.ms": "5"}) is REFUSED
    assert replace(cluster, TOPIC, "orders", {"segment.ms": "5", "retention.ms": "9"}) is OK


@pytest.mark.parametrize("validate_only", [False, True])
def test_the_caps_count_the_accepted_topics_of_a_request(validate_only):
    counts = {"wide": 6, "default": -1, "five": 5, "four": 4, "one": 1}
    new = tuple(create(name, partitions=count).topics[0] for name, count in counts.items())
    request = attrs.evolve(create(), topics=new, validate_only=validate_only)
    cluster = guarded("max.partitions=10 max.topic.partitions=5")
    assert codes(cluster.run(create_topics, request).topics) == [REFUSED, OK, REFUSED, OK, REFUSED]


@pytest.mark.parametrize(
    ("counts", "expected"), [((5, 3), [OK, OK]), ((5, 4), [OK, REFUSED]), ((6, 5), [REFUSED, OK])]
)
def test_the_caps_hold_for_added_partitions(counts, expected):
    grown = tuple(
        topics.CreatePartitionsTopic(name=name, count=count, assignments=None)
        for name, count in zip(("orders", "plain"), counts, strict=True)
    )
    cluster = guarded("max.partitions=8 max.topic.partitions=5 min.replication.factor=3")
    assert (
        codes(
            cluster.run(create_partitions, topics.CreatePartitionsRequest(topics=grown, timeout_ms=1)).results
        )
        == expected
    )


def test_the_floors_hold_for_defaults_and_manual_assignments():
    cluster = guarded(f"min.replication.factor=2 {MIN_ISR}=2", f":{MIN_ISR}=1")
    strict = (topics.CreatableTopicConfig(name=MIN_ISR, value="2"),)
    manual = (topics.CreatableReplicaAssignment(partition_index=0, broker_ids=(1,)),)
    new = (
        topics.CreatableTopic(name="default", configs=strict),
        topics.CreatableTopic(name="manual", configs=strict, assignments=manual),
        topics.CreatableTopic(name="inherits", replication_factor=2),
        topics.CreatableTopic(name="good", replication_factor=2, configs=strict),
    )
    assert codes(cluster.run(create_topics, attrs.evolve(create(), topics=new)).topics) == [REFUSED] * 3 + [
        OK
    ]
    assert change(cluster, f"good:{MIN_ISR}") == [REFUSED]
    assert change(cluster, f"plain:segment.ms=5 :{MIN_ISR}=2 good:{MIN_ISR}") == [OK] * 3
    assert change(cluster, f":{MIN_ISR}") == [REFUSED]


@pytest.mark.parametrize("holder", ["orders", "1", ""])
@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("=1", "=2", OK), ("=2", "=+2", OK), ("=4", "=3", OK), ("", "=2", OK), ("=1", "", OK), ("=2", "=1", REFUSED),
        ("=3", "=2", REFUSED), ("=2", "", REFUSED), ("", "=1", REFUSED), ("=${env:N}", "=2", REFUSED),
    ],
)  # fmt: skip
def test_a_min_isr_below_the_floor_may_rise_but_not_fall(holder, before, after, expected):
    cluster = guarded(f"{MIN_ISR}=3", f"{holder}:{MIN_ISR}{before}")
    assert change(cluster, f"{holder}:{MIN_ISR}{after}") == [expected]


def test_a_min_isr_below_the_floor_is_compared_with_every_inherited_one():
    assert change(guarded(f"{MIN_ISR}=3", f":{MIN_ISR}=2"), f"orders:{MIN_ISR}=2 1:{MIN_ISR}=1") == [
        OK,
        REFUSED,
    ]
    assert change(guarded(f"{MIN_ISR}=3", f":{MIN_ISR}=1 2:{MIN_ISR}=3"), f"orders:{MIN_ISR}=2") == [REFUSED]


@pytest.mark.parametrize("blank", [" ", "\x1f", "\u00a0"])
def test_the_blanks_that_0_7_0_accepted_around_a_value_are_ignored(blank):
    values = {"shutdown.delay.ms": f"5000{blank}", "protect.topic.orders": f"{blank}TRUE"}
    guardrails = Guardrails.of({PREFIX + name: value for name, value in values.items()})
    assert guardrails.shutdown_delay_ms == 5000
    assert guardrails.protection("orders")


def test_enabling_eligible_leaders_cannot_store_a_default_below_the_floor():
    cluster = ClusterState()
    cluster.replay([FeatureLevelRecord(name=METADATA_VERSION, feature_level=25)])
    change(cluster, f":{PREFIX}{MIN_ISR}=2")
    update = features.FeatureUpdateKey(feature=ELR_VERSION, max_version_level=1)
    request = features.UpdateFeaturesRequest(feature_updates=(update,))
    assert rejection_code(cluster, update_features, request) is REFUSED
    change(cluster, f":{MIN_ISR}=2")
    assert cluster.run(update_features, request).error_code is OK


def test_no_limit_blocks_an_internal_topic():
    cluster = guarded(
        f"max.partitions=1 max.topic.partitions=1 min.replication.factor=3 {MIN_ISR}=2", f":{MIN_ISR}=1"
    )
    request = create(*INTERNAL_TOPICS, "__mine", partitions=5)
    assert codes(cluster.run(create_topics, request).topics) == [OK] * 4 + [REFUSED]


def test_a_reassignment_may_move_or_grow_but_not_shrink_below_the_floor():
    cluster = guarded("min.replication.factor=3")

    def reassign(name, *replicas):
        partition = topics.ReassignablePartition(partition_index=0, replicas=replicas)
        request = topics.AlterPartitionReassignmentsRequest(
            topics=(topics.ReassignableTopic(name=name, partitions=(partition,)),)
        )
        return cluster.run(alter_partition_reassignments, request).responses[0].partitions[0].error_code

    assert reassign("orders", 1, 2) is REFUSED
    assert [reassign("plain", 2), reassign("plain", 3), reassign("plain", 2), reassign("plain", 1, 2)] == [
        OK
    ] * 4
