"""CreateTopics: every check in Kafka's order, with its code; the records and the response."""

from itertools import product
from typing import Any

import pytest

from quorate.controller.handlers import assignments
from quorate.controller.handlers.topics import colliding_topic, create_topics
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.configs.codes import ConfigSource, ResourceType
from quorate.metadata.configs.effective import new_topic_configs
from quorate.metadata.configs.keys import TOPIC_KEYS
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import MIGRATING_DIRECTORY, UNASSIGNED_DIRECTORY
from quorate.metadata.image.guardrails import GuardrailKind
from quorate.metadata.protocol.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreatableTopicResult,
    CreateTopicsRequest,
)
from quorate.metadata.protocol.writing import write_message
from quorate.metadata.records import ConfigRecord, PartitionRecord, TopicRecord
from tests.controller.cluster_state import ClusterState, config, directory, permit_only, rejection_code


@pytest.fixture
def cluster() -> ClusterState:
    """Three brokers."""
    made = ClusterState()
    for broker_id in (1, 2, 3):
        made.add_broker(broker_id)
    return made


def topic(name: str = "t", **fields: Any) -> CreatableTopic:
    manual = fields.pop("manual", None)
    configs = fields.pop("configs", {})
    if manual is not None:
        fields["assignments"] = tuple(
            CreatableReplicaAssignment(partition_index=index, broker_ids=tuple(replicas))
            for index, replicas in manual
        )
    else:
        fields = {"num_partitions": 1, "replication_factor": 1, **fields}
    return CreatableTopic(
        name=name,
        configs=tuple(CreatableTopicConfig(name=key, value=value) for key, value in configs.items()),
        **fields,
    )


def create(cluster: ClusterState, *topics: CreatableTopic, validate_only: bool = False) -> Any:
    """The result of each topic; the records are replayed."""
    request = CreateTopicsRequest(topics=topics, validate_only=validate_only)
    return cluster.run(create_topics, request).topics


def code_of(cluster: ClusterState, wanted: CreatableTopic) -> ErrorCode:
    """The error code for one topic; a rejected topic leaves no records."""
    before = cluster.next_offset
    result: CreatableTopicResult = create(cluster, wanted)[0]
    if result.error_code is not ErrorCode.none:
        assert cluster.next_offset == before
        assert result.error_message
    return result.error_code


# --- names


def test_create_topics_rejects_a_duplicate_name_with_one_result(cluster: ClusterState) -> None:
    results = create(cluster, topic("a"), topic("b"), topic("a"))

    assert [(r.name, r.error_code) for r in results] == [
        ("a", ErrorCode.invalid_request),
        ("b", ErrorCode.none),
    ]
    assert cluster.image.topics.names() == ["b"]


def test_create_topics_rejects_the_name_of_the_metadata_log(cluster: ClusterState) -> None:
    assert code_of(cluster, topic("__cluster_metadata")) is ErrorCode.invalid_request


@pytest.mark.parametrize("name", ["", ".", "..", "a" * 250, "a b", "ä", "a/b", "a\n"])
def test_create_topics_rejects_illegal_names(cluster: ClusterState, name: str) -> None:
    assert code_of(cluster, topic(name)) is ErrorCode.invalid_topic_exception


@pytest.mark.parametrize("name", ["a" * 249, "A-z_0.9", "-", "_", "..."])
def test_create_topics_accepts_legal_names(cluster: ClusterState, name: str) -> None:
    assert code_of(cluster, topic(name)) is ErrorCode.none


def test_create_topics_rejects_an_existing_topic(cluster: ClusterState) -> None:
    cluster.add_topic("a_b", (1,))

    assert code_of(cluster, topic("a_b")) is ErrorCode.topic_already_exists


@pytest.mark.parametrize("others", [0, 40])
def test_names_that_differ_only_in_dots_and_underscores_collide(cluster: ClusterState, others: int) -> None:
    # The collision is found among few topics and among many.
    for number in range(others):
        cluster.add_topic(f"other-{number}", (1,))
    cluster.add_topic("a.b_c", (1,))

    for name in ("a_b_c", "a.b.c", "a_b.c"):
        assert code_of(cluster, topic(name)) is ErrorCode.invalid_topic_exception
    assert code_of(cluster, topic("a-b_c")) is ErrorCode.none


def test_the_search_for_a_collision_agrees_with_comparing_all_names(cluster: ClusterState) -> None:
    names = ["".join(letters) for length in range(1, 5) for letters in product("aA._", repeat=length)]
    existing = cluster.rng.sample(names, 40)
    for name in existing:
        cluster.add_topic(name, (1,))

    for name in names:
        alike = {one for one in existing if one != name and one.replace(".", "_") == name.replace(".", "_")}
        assert colliding_topic(cluster.image.topics, name) in (alike or {None})


def test_names_collide_within_one_request(cluster: ClusterState) -> None:
    results = create(cluster, topic("x.y"), topic("x_y"))

    assert [r.error_code for r in results] == [ErrorCode.none, ErrorCode.invalid_topic_exception]


# --- authorization


def test_create_topics_requires_create_on_the_cluster_or_the_topic(cluster: ClusterState) -> None:
    cluster.permits = permit_only((Operation.CREATE, Resource.TOPIC, "mine"))

    results = create(cluster, topic("mine"), topic("yours"))

    assert [r.error_code for r in results] == [ErrorCode.none, ErrorCode.topic_authorization_failed]
    assert results[0].topic_config_error_code is ErrorCode.topic_authorization_failed
    assert results[0].configs is None
    assert results[0].num_partitions == -1


def test_authorization_is_checked_before_the_topic_name(cluster: ClusterState) -> None:
    cluster.permits = permit_only()
    cluster.add_topic("secret", (1,))

    assert code_of(cluster, topic("secret")) is ErrorCode.topic_authorization_failed
    assert code_of(cluster, topic("not legal")) is ErrorCode.topic_authorization_failed


def test_create_on_the_cluster_permits_any_topic(cluster: ClusterState) -> None:
    cluster.permits = permit_only((Operation.CREATE, Resource.CLUSTER, CLUSTER_NAME))

    assert code_of(cluster, topic("any")) is ErrorCode.none


# --- configs


@pytest.mark.parametrize(
    "configs",
    [
        {"retention.ms": None},
        {"retention.ms": "soon"},
        {"retention.m": "1"},
        {"min.insync.replicas": "0"},
        {"min.compaction.lag.ms": "2", "max.compaction.lag.ms": "1"},
    ],
)
def test_create_topics_rejects_invalid_configs(cluster: ClusterState, configs: dict[str, str | None]) -> None:
    assert code_of(cluster, topic(configs=configs)) is ErrorCode.invalid_config


def test_topic_configs_are_validated_together_with_inherited_values() -> None:
    cluster = ClusterState(config=config(static={"log.cleaner.max.compaction.lag.ms": "10"}))
    cluster.add_broker(1)

    assert code_of(cluster, topic(configs={"min.compaction.lag.ms": "11"})) is ErrorCode.invalid_config
    assert code_of(cluster, topic(configs={"min.compaction.lag.ms": "10"})) is ErrorCode.none


def test_existing_topic_is_reported_before_invalid_configs(cluster: ClusterState) -> None:
    cluster.add_topic("t", (1,))

    assert code_of(cluster, topic(configs={"nonsense": "1"})) is ErrorCode.topic_already_exists


def test_configs_are_written_between_topic_and_partitions(cluster: ClusterState) -> None:
    result = cluster.decide(
        create_topics,
        CreateTopicsRequest(
            topics=(topic(num_partitions=2, configs={"retention.ms": "5", "flush.ms": "7"}),)
        ),
    )

    assert [type(record) for record in result.records] == [
        TopicRecord,
        ConfigRecord,
        ConfigRecord,
        PartitionRecord,
        PartitionRecord,
    ]
    assert result.atomic
    cluster.replay(result.records)
    assert dict(cluster.image.configs.of(ResourceType.TOPIC, "t")) == {"retention.ms": "5", "flush.ms": "7"}


def test_create_topics_response_lists_every_effective_config() -> None:
    cluster = ClusterState(config=config(static={"log.retention.hours": "2"}))
    cluster.add_broker(1)

    result = create(cluster, topic(configs={"flush.ms": "7"}))[0]
    shown = {entry.name: entry for entry in result.configs}

    assert set(shown) >= {name for name, key in TOPIC_KEYS.items() if not key.hidden}
    assert [e.name for e in result.configs] == sorted(shown)
    assert (shown["flush.ms"].value, shown["flush.ms"].config_source) == ("7", ConfigSource.TOPIC)
    assert shown["retention.ms"].value == "7200000"
    assert shown["retention.ms"].config_source == ConfigSource.STATIC_BROKER
    assert shown["cleanup.policy"].config_source == ConfigSource.DEFAULT
    assert not any(entry.read_only or entry.is_sensitive for entry in result.configs)


@pytest.mark.parametrize(
    "overrides", [{}, {"retention.ms": " 7", "flush.ms": "8"}, {"internal.segment.bytes": "4096"}]
)
def test_the_cached_configs_of_new_topics_equal_computed_ones(overrides: dict[str, str]) -> None:
    cluster = ClusterState(config=config(static={"log.retention.hours": "2"}))
    cluster.add_broker(1)
    changes = [
        ("", "log.segment.bytes", "2000000"),
        ("3000", "log.segment.bytes", "3000000"),
        ("", "log.retention.ms", "5"),
        ("", "log.retention.ms", None),
    ]
    for number, (node, key, value) in enumerate(changes):
        cluster.replay([ConfigRecord(resource_type=4, resource_name=node, name=key, value=value)])

        shown = create(cluster, topic(f"t{number}", configs=overrides))[0].configs

        computed = new_topic_configs(overrides, cluster.context().node_configs())
        assert [(entry.name, entry.value, entry.config_source) for entry in shown] == [
            (entry.name, entry.value, entry.source) for entry in computed
        ]


def test_create_topics_response_below_version_5_has_no_configs_or_counts(cluster: ClusterState) -> None:
    cluster.api_version = 4

    result = create(cluster, topic())[0]

    assert (result.configs, result.num_partitions, result.replication_factor) == (None, -1, -1)


# --- automatic assignment


def test_the_caches_of_brokers_do_not_change_a_placement(monkeypatch: pytest.MonkeyPatch) -> None:
    def records() -> list[Any]:
        cluster = ClusterState()
        for broker_id in range(7):
            cluster.add_broker(broker_id, rack=str(broker_id % 3))
        changes = [
            lambda: None,
            lambda: cluster.add_broker(7, directories=2),
            lambda: cluster.add_broker(1, fenced=True),
            lambda: cluster.mark(GuardrailKind.NO_REPLICAS, 2),
        ]
        for number, change in enumerate(changes):
            change()
            for name in "abc":
                result = create(cluster, topic(f"{name}{number}", num_partitions=2, replication_factor=6))[0]
                assert result.error_code is ErrorCode.none
        return cluster.records

    cached = records()
    for name in ("_active_brokers", "_default_directories", "_unused_placer"):
        monkeypatch.setattr(assignments, name, getattr(assignments, name).__wrapped__)

    assert cached == records()


@pytest.mark.parametrize("factor", [0, -2])
def test_create_topics_rejects_an_invalid_replication_factor(cluster: ClusterState, factor: int) -> None:
    wanted = topic(replication_factor=factor)

    assert code_of(cluster, wanted) is ErrorCode.invalid_replication_factor


@pytest.mark.parametrize("partitions", [0, -2])
def test_create_topics_rejects_an_invalid_partition_count(cluster: ClusterState, partitions: int) -> None:
    assert code_of(cluster, topic(num_partitions=partitions)) is ErrorCode.invalid_partitions


def test_replication_factor_is_checked_before_the_partition_count(cluster: ClusterState) -> None:
    wanted = topic(num_partitions=0, replication_factor=0)

    assert code_of(cluster, wanted) is ErrorCode.invalid_replication_factor


def test_create_topics_rejects_more_replicas_than_brokers(cluster: ClusterState) -> None:
    assert code_of(cluster, topic(replication_factor=4)) is ErrorCode.invalid_replication_factor


def test_brokers_in_controlled_shutdown_get_no_new_replicas(cluster: ClusterState) -> None:
    cluster.set_broker(3, in_controlled_shutdown=True)

    assert code_of(cluster, topic("a", replication_factor=3)) is ErrorCode.invalid_replication_factor
    assert code_of(cluster, topic("b", replication_factor=2)) is ErrorCode.none


def test_create_topics_is_rejected_when_all_brokers_are_fenced(cluster: ClusterState) -> None:
    for broker_id in (1, 2, 3):
        cluster.set_broker(broker_id, fenced=True)

    assert code_of(cluster, topic()) is ErrorCode.invalid_replication_factor


def test_create_topics_is_rejected_without_brokers() -> None:
    assert code_of(ClusterState(), topic()) is ErrorCode.invalid_replication_factor


def test_fenced_broker_gets_replicas_but_is_not_in_the_isr(cluster: ClusterState) -> None:
    cluster.set_broker(2, fenced=True)

    create(cluster, topic(num_partitions=6, replication_factor=3))

    for _, partition in cluster.topic("t").partitions():
        assert sorted(partition.replicas) == [1, 2, 3]
        assert sorted(partition.isr) == [1, 3]
        assert partition.leader == partition.isr[0] == partition.replicas[0]


def test_lightweight_brokers_get_no_replicas_beside_brokers_with_data(cluster: ClusterState) -> None:
    for broker_id in (4, 5, 6):
        cluster.add_broker(broker_id, lightweight=True)

    assert code_of(cluster, topic("a", replication_factor=4)) is ErrorCode.invalid_replication_factor
    create(cluster, topic("b", num_partitions=12, replication_factor=3))
    assert {r for _, p in cluster.topic("b").partitions() for r in p.replicas} == {1, 2, 3}
    assert code_of(cluster, topic("c", manual=[(0, (1, 4))])) is ErrorCode.invalid_replica_assignment


def test_lightweight_brokers_get_replicas_in_a_cluster_without_other_brokers() -> None:
    cluster = ClusterState()
    for broker_id in (4, 5):
        cluster.add_broker(broker_id, lightweight=True)

    assert code_of(cluster, topic("a", replication_factor=2)) is ErrorCode.none
    assert code_of(cluster, topic("b", manual=[(0, (5, 4))])) is ErrorCode.none


def test_minus_one_selects_the_default_partition_count_and_replication_factor() -> None:
    cluster = ClusterState(config=config(num_partitions=4, default_replication_factor=2))
    for broker_id in (1, 2):
        cluster.add_broker(broker_id)

    result = create(cluster, topic(num_partitions=-1, replication_factor=-1))[0]

    assert (result.num_partitions, result.replication_factor) == (4, 2)
    assert cluster.topic("t").partition_count == 4


def test_new_partition_has_a_full_isr_and_zero_epochs(cluster: ClusterState) -> None:
    result = create(cluster, topic(replication_factor=3))[0]

    partition = cluster.partition("t")
    assert result.topic_id == cluster.topic("t").id
    assert partition.isr == partition.replicas
    assert (partition.leader_epoch, partition.partition_epoch, partition.leader_recovery_state) == (0, 0, 0)
    assert partition.directories == tuple(directory(r) for r in partition.replicas)


def test_directory_of_a_new_replica_depends_on_the_brokers_directory_count() -> None:
    cluster = ClusterState()
    for broker_id, directories in ((1, 1), (2, 2), (3, 0)):
        cluster.add_broker(broker_id, directories=directories)

    create(cluster, topic(manual=[(0, (1, 2, 3))]))

    assert cluster.partition("t").directories == (directory(1), UNASSIGNED_DIRECTORY, MIGRATING_DIRECTORY)


# --- manual assignment


@pytest.mark.parametrize("field", ["num_partitions", "replication_factor"])
def test_create_topics_rejects_counts_together_with_a_manual_assignment(
    cluster: ClusterState, field: str
) -> None:
    fields: dict[str, Any] = {"manual": [(0, (1,))], field: 1}
    wanted = topic(**fields)

    assert code_of(cluster, wanted) is ErrorCode.invalid_request


@pytest.mark.parametrize(
    "manual",
    [
        [(0, (1,)), (0, (2,))],
        [(0, (1,)), (2, (2,))],
        [(1, (1,))],
        [(0, ())],
        [(0, (1, 1))],
        [(0, (1, 9))],
        [(0, (-1,))],
        [(0, (1, 2)), (1, (1,))],
    ],
)
def test_create_topics_rejects_invalid_manual_assignments(
    cluster: ClusterState, manual: list[tuple[int, tuple[int, ...]]]
) -> None:
    assert code_of(cluster, topic(manual=manual)) is ErrorCode.invalid_replica_assignment


def test_one_active_broker_is_enough_for_a_manual_assignment(cluster: ClusterState) -> None:
    cluster.set_broker(1, fenced=True)

    assert code_of(cluster, topic("a", manual=[(0, (1,))])) is ErrorCode.invalid_replica_assignment
    assert code_of(cluster, topic("b", manual=[(0, (1, 2))])) is ErrorCode.none
    assert cluster.partition("b").isr == (2,)
    assert cluster.partition("b").leader == 2


def test_manual_assignment_may_list_partitions_in_any_order(cluster: ClusterState) -> None:
    result = create(cluster, topic(manual=[(1, (2, 3)), (0, (1, 2))]))[0]

    assert (result.num_partitions, result.replication_factor) == (2, 2)
    assert cluster.partition("t", 0).replicas == (1, 2)
    assert cluster.partition("t", 1).replicas == (2, 3)


# --- the request as a whole


def test_create_topics_with_validate_only_returns_results_and_writes_nothing(cluster: ClusterState) -> None:
    before = cluster.next_offset

    results = create(cluster, topic("a", num_partitions=3), topic("a b"), validate_only=True)

    assert cluster.next_offset == before
    assert [r.error_code for r in results] == [ErrorCode.none, ErrorCode.invalid_topic_exception]
    assert results[0].num_partitions == 3


def test_rejected_topic_does_not_block_the_others(cluster: ClusterState) -> None:
    results = create(cluster, topic("a"), topic("no good"), topic("c", replication_factor=9), topic("d"))

    assert [r.name for r in results if r.error_code is ErrorCode.none] == ["a", "d"]
    assert cluster.image.topics.names() == ["a", "d"]


@pytest.mark.parametrize(
    "topics",
    [
        (topic("a", num_partitions=10_000),),
        (topic("a", num_partitions=5_000), topic("b", num_partitions=4_999)),
        (topic("a", num_partitions=2**31 - 1),),
    ],
)
def test_create_topics_over_the_record_limit_is_rejected_as_a_whole(
    cluster: ClusterState, topics: tuple[CreatableTopic, ...]
) -> None:
    code = rejection_code(cluster, create_topics, CreateTopicsRequest(topics=topics))

    assert code is ErrorCode.policy_violation


def test_create_topics_at_the_record_limit_is_accepted(cluster: ClusterState) -> None:
    assert create(cluster, topic("a", num_partitions=9_999))[0].error_code is ErrorCode.none


def test_topic_ids_are_reproducible_from_the_seed() -> None:
    clusters = [ClusterState(), ClusterState()]
    for cluster in clusters:
        cluster.add_broker(1)

    first, second = (create(cluster, topic("a"), topic("b")) for cluster in clusters)

    assert first == second
    assert first[0].topic_id != first[1].topic_id


@pytest.mark.parametrize("version", [5, 7])
def test_topics_that_share_a_list_of_configs_get_the_bytes_of_plain_lists(
    cluster: ClusterState, version: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    wanted = [topic(f"t{number}", configs={"retention.ms": str(number % 2 + 1)}) for number in range(4)]
    request = CreateTopicsRequest(topics=tuple(wanted), validate_only=True)

    def written() -> bytearray:
        out = bytearray()
        cluster.rng.seed(1)
        write_message(out, version, cluster.decide(create_topics, request).response, is_request=False)
        return out

    shared = written()
    monkeypatch.setattr("quorate.controller.handlers.topics.Repeated", tuple)

    assert shared == written()
    assert shared.count(b"\x0dretention.ms\x022") == 2
