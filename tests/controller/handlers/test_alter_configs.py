"""IncrementalAlterConfigs and AlterConfigs: valid changes, their records, and rejections."""

from typing import Any

import pytest

from quorate.controller.handlers.configs import alter_configs, incremental_alter_configs
from quorate.controller.handlers.registration import register_controller
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest, Feature
from quorate.metadata.protocol.configs import (
    AlterableConfig,
    AlterConfigsRequest,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from quorate.metadata.records import ConfigRecord, FeatureLevelRecord
from quorate.metadata.records.features import SNAPSHOT_FORMAT
from tests.controller.cluster_state import ClusterState, config, incarnation, permit_only, rejection_code
from tests.controller.handlers.config_requests import (
    APPEND,
    BROKER,
    CLIENT_METRICS,
    DELETE,
    GROUP,
    SET,
    SUBTRACT,
    TOPIC,
    alter,
    resource,
)


@pytest.fixture
def cluster() -> ClusterState:
    made = ClusterState()
    made.add_broker(1)
    made.add_topic("t", (1,))
    made.add_topic("u", (1,))
    return made


def replace(cluster: ClusterState, type_: int, name: str, configs: dict[str, str | None]) -> ErrorCode:
    entries = tuple(AlterableConfig(name=key, value=value) for key, value in configs.items())
    request = AlterConfigsRequest(
        resources=(AlterConfigsResource(resource_type=type_, resource_name=name, configs=entries),)
    )
    code: ErrorCode = cluster.run(alter_configs, request).responses[0].error_code
    return code


def configs_of(cluster: ClusterState, type_: int, name: str) -> dict[str, str]:
    return dict(cluster.image.configs.of(type_, name))


# --- records


def test_set_stores_a_config_and_delete_removes_it(cluster: ClusterState) -> None:
    assert alter(cluster, resource(TOPIC, "t", (SET, "retention.ms", "5"), (SET, "flush.ms", "6"))) == [
        ErrorCode.none
    ]
    assert configs_of(cluster, TOPIC, "t") == {"retention.ms": "5", "flush.ms": "6"}

    assert alter(cluster, resource(TOPIC, "t", (DELETE, "retention.ms", None))) == [ErrorCode.none]
    assert configs_of(cluster, TOPIC, "t") == {"flush.ms": "6"}


def test_append_starts_from_the_default_and_adds_nothing_twice(cluster: ClusterState) -> None:
    alter(cluster, resource(TOPIC, "t", (APPEND, "cleanup.policy", "compact,delete")))
    assert configs_of(cluster, TOPIC, "t") == {"cleanup.policy": "delete,compact"}

    alter(cluster, resource(TOPIC, "t", (SUBTRACT, "cleanup.policy", "delete")))
    assert configs_of(cluster, TOPIC, "t") == {"cleanup.policy": "compact"}


def test_unchanged_topic_config_writes_no_record(cluster: ClusterState) -> None:
    alter(cluster, resource(TOPIC, "t", (SET, "retention.ms", "5")))
    before = cluster.next_offset

    assert alter(cluster, resource(TOPIC, "t", (SET, "retention.ms", "5"), (DELETE, "flush.ms", None))) == [
        ErrorCode.none
    ]
    assert cluster.next_offset == before


@pytest.mark.parametrize("name", ["1", ""])
def test_unchanged_broker_config_writes_a_record(cluster: ClusterState, name: str) -> None:
    for _ in range(2):
        before = cluster.next_offset
        alter(cluster, resource(BROKER, name, (SET, "log.cleaner.threads", "2")))
        assert cluster.next_offset == before + 1


def test_rejected_resource_does_not_block_the_others(cluster: ClusterState) -> None:
    codes = alter(
        cluster,
        resource(TOPIC, "t", (SET, "retention.ms", "5")),
        resource(TOPIC, "t2", (SET, "retention.ms", "5")),
        resource(TOPIC, "u", (SET, "retention.ms", "6")),
    )

    assert codes == [ErrorCode.none, ErrorCode.unknown_topic_or_partition, ErrorCode.none]
    assert configs_of(cluster, TOPIC, "t") == {"retention.ms": "5"}
    assert configs_of(cluster, TOPIC, "u") == {"retention.ms": "6"}


def test_one_invalid_key_leaves_the_whole_resource_unchanged(cluster: ClusterState) -> None:
    codes = alter(cluster, resource(TOPIC, "t", (SET, "retention.ms", "5"), (SET, "flush.ms", "never")))

    assert codes == [ErrorCode.invalid_config]
    assert configs_of(cluster, TOPIC, "t") == {}


def test_alter_configs_with_validate_only_returns_errors_and_writes_nothing(cluster: ClusterState) -> None:
    before = cluster.next_offset

    codes = alter(
        cluster,
        resource(TOPIC, "t", (SET, "retention.ms", "5")),
        resource(TOPIC, "u", (SET, "retention.ms", "x")),
        validate_only=True,
    )

    assert codes == [ErrorCode.none, ErrorCode.invalid_config]
    assert cluster.next_offset == before


def test_change_is_validated_together_with_the_stored_configs(cluster: ClusterState) -> None:
    alter(cluster, resource(TOPIC, "t", (SET, "max.compaction.lag.ms", "10")))

    assert alter(cluster, resource(TOPIC, "t", (SET, "min.compaction.lag.ms", "11"))) == [
        ErrorCode.invalid_config
    ]
    assert alter(
        cluster,
        resource(TOPIC, "t", (SET, "min.compaction.lag.ms", "11"), (DELETE, "max.compaction.lag.ms", None)),
    ) == [ErrorCode.none]


@pytest.mark.parametrize(
    ("type_", "name", "old", "new", "value"),
    [
        (TOPIC, "t", "message.downconversion.enable", "retention.ms", "5"),
        (GROUP, "g", "former.key", "consumer.session.timeout.ms", "50000"),
        (CLIENT_METRICS, "m", "former.key", "interval.ms", "1000"),
    ],
)
def test_stored_key_that_kafka_removed_does_not_block_other_changes(
    cluster: ClusterState, type_: int, name: str, old: str, new: str, value: str
) -> None:
    # KAFKA-19851. Kafka 3.9's brokers still use the key: it stays until it is deleted, and cannot be set again.
    cluster.replay([ConfigRecord(resource_type=type_, resource_name=name, name=old, value="false")])

    assert alter(cluster, resource(type_, name, (SET, new, value))) == [ErrorCode.none]
    assert configs_of(cluster, type_, name) == {old: "false", new: value}
    assert alter(cluster, resource(type_, name, (SET, old, "true"))) != [ErrorCode.none]
    assert alter(cluster, resource(type_, name, (DELETE, old, None))) == [ErrorCode.none]
    assert configs_of(cluster, type_, name) == {new: value}


@pytest.mark.parametrize(
    ("type_", "name", "stored", "other", "invalid"),
    [
        (
            GROUP,
            "g",
            {"streams.rack.aware.assignment.tags": "zone,zone"},
            ("streams.num.standby.replicas", "1"),
            ("streams.rack.aware.assignment.tags", "zone,zone"),
        ),
        (
            GROUP,
            "g",
            {"share.heartbeat.interval.ms": "1", "errors.deadletterqueue.topic.name": "__dlq"},
            ("share.isolation.level", "read_committed"),
            ("errors.deadletterqueue.topic.name", "__other"),
        ),
        (
            GROUP,
            "g",
            {"streams.assignor.name": "former", "consumer.session.timeout.ms": "1"},
            ("share.isolation.level", "read_committed"),
            ("consumer.heartbeat.interval.ms", "5000"),
        ),
        (
            TOPIC,
            "t",
            {"min.compaction.lag.ms": "11", "max.compaction.lag.ms": "10"},
            ("retention.ms", "5"),
            ("min.compaction.lag.ms", "12"),
        ),
        (
            TOPIC,
            "t",
            {"remote.storage.enable": "true", "cleanup.policy": "compact", "flush.ms": "never"},
            ("retention.ms", "-1"),
            ("cleanup.policy", "compact,delete"),
        ),
        (
            CLIENT_METRICS,
            "m",
            {"interval.ms": "1", "match": "colour=red"},
            ("metrics", "org.apache"),
            ("interval.ms", "2"),
        ),
    ],
)
def test_stored_invalid_value_does_not_block_changes_of_other_keys(
    cluster: ClusterState,
    type_: int,
    name: str,
    stored: dict[str, str],
    other: tuple[str, str],
    invalid: tuple[str, str],
) -> None:
    """`invalid`: a change that is still rejected, because it involves one of the stored keys."""
    cluster.replay(
        [
            ConfigRecord(resource_type=type_, resource_name=name, name=key, value=value)
            for key, value in stored.items()
        ]
    )

    assert alter(cluster, resource(type_, name, (SET, *other))) == [ErrorCode.none]
    assert configs_of(cluster, type_, name) == {**stored, other[0]: other[1]}
    assert alter(cluster, resource(type_, name, (SET, *invalid))) != [ErrorCode.none]


# --- rejections


@pytest.mark.parametrize(("level", "code"), [(29, ErrorCode.invalid_config), (30, ErrorCode.none)])
def test_cordoning_directories_requires_metadata_version_30(
    cluster: ClusterState, level: int, code: ErrorCode
) -> None:
    cluster.replay([FeatureLevelRecord(name="metadata.version", feature_level=level)])

    assert alter(cluster, resource(BROKER, "1", (SET, "cordoned.log.dirs", "/disk-2"))) == [code]
    assert replace(cluster, BROKER, "1", {"cordoned.log.dirs": ""}) is code
    assert alter(cluster, resource(BROKER, "1", (DELETE, "cordoned.log.dirs", None))) == [ErrorCode.none]


def test_direct_request_may_uncordon_directories_but_not_cordon_them(cluster: ClusterState) -> None:
    """KIP-1066: only the broker knows its directories."""
    cluster.replay([FeatureLevelRecord(name="metadata.version", feature_level=30)])

    def cordon(value: str, operation: int = SET) -> ErrorCode:
        return alter(cluster, resource(BROKER, "1", (operation, "cordoned.log.dirs", value)))[0]

    cluster.direct = True
    assert cordon("/a") is ErrorCode.invalid_config
    assert cordon("") is ErrorCode.none
    cluster.direct = False
    assert cordon("/a,/b,/c") is ErrorCode.none

    cluster.direct = True
    assert cordon("/d", APPEND) is ErrorCode.invalid_config
    assert cordon("*") is ErrorCode.invalid_config
    assert replace(cluster, BROKER, "1", {"cordoned.log.dirs": "/a,/d"}) is ErrorCode.invalid_config
    assert cordon("/c , /a") is ErrorCode.none
    assert cordon("/a", SUBTRACT) is ErrorCode.none
    assert configs_of(cluster, BROKER, "1") == {"cordoned.log.dirs": "/c"}
    assert alter(cluster, resource(BROKER, "1", (DELETE, "cordoned.log.dirs", None))) == [ErrorCode.none]


def test_direct_request_deletes_a_config_that_is_set_to_null(cluster: ClusterState) -> None:
    """A broker rejects the null value, as Kafka's brokers do."""
    cluster.direct = True
    alter(cluster, resource(TOPIC, "t", (SET, "retention.ms", "5"), (SET, "flush.ms", "6")))

    assert alter(cluster, resource(TOPIC, "t", (SET, "retention.ms", None))) == [ErrorCode.none]
    assert configs_of(cluster, TOPIC, "t") == {"flush.ms": "6"}
    assert replace(cluster, TOPIC, "t", {"flush.ms": None}) is ErrorCode.none
    assert configs_of(cluster, TOPIC, "t") == {}
    assert alter(cluster, resource(TOPIC, "t", (APPEND, "cleanup.policy", None))) == [
        ErrorCode.invalid_request
    ]


@pytest.mark.parametrize(
    ("direct", "code"), [(True, ErrorCode.unsupported_version), (False, ErrorCode.invalid_request)]
)
def test_alter_configs_rejects_an_unknown_resource_type(
    cluster: ClusterState, direct: bool, code: ErrorCode
) -> None:
    cluster.direct = direct

    assert alter(cluster, resource(3, "t", (SET, "x", "1")), resource(0, "t"), resource(0, "t")) == [code] * 3
    assert replace(cluster, 64, "t", {}) is code


@pytest.mark.parametrize("level", [0, 1, 2])
def test_dead_letter_config_is_accepted_with_a_warning_below_share_version_2(
    cluster: ClusterState, level: int
) -> None:
    """Kafka's controllers take the configs; only its brokers ask for share.version 2 (`supportsShareGroupDLQ`)."""
    cluster.replay([FeatureLevelRecord(name="share.version", feature_level=level)])
    name = "errors.deadletterqueue.topic.name"
    request = IncrementalAlterConfigsRequest(resources=(resource(GROUP, "g", (SET, name, "dlq.g")),))

    result = cluster.decide(incremental_alter_configs, request)

    assert [record.value for record in result.records] == ["dlq.g"]
    assert (result.warning is None) == (level == 2)
    assert level == 2 or f"{name} of group 'g' has no effect at share.version {level}" in result.warning
    assert alter(cluster, resource(TOPIC, "t", (SET, "errors.deadletterqueue.group.enable", "true"))) == [
        ErrorCode.none
    ]


@pytest.mark.parametrize(
    ("wanted", "code"),
    [
        (resource(TOPIC, "t", (SET, "retention.ms", None)), ErrorCode.invalid_request),
        (resource(TOPIC, "t", (APPEND, "cleanup.policy", None)), ErrorCode.invalid_request),
        (resource(TOPIC, "t", (SUBTRACT, "cleanup.policy", None)), ErrorCode.invalid_request),
        (resource(TOPIC, "t", (APPEND, "retention.ms", "5")), ErrorCode.invalid_config),
        (resource(TOPIC, "t", (SET, "retention.m", "5")), ErrorCode.invalid_config),
        (resource(TOPIC, "t", (9, "retention.ms", "5")), ErrorCode.invalid_request),
        (resource(TOPIC, "t", (SET, "flush.ms", "1"), (SET, "flush.ms", "2")), ErrorCode.invalid_request),
        (resource(TOPIC, "", (SET, "retention.ms", "5")), ErrorCode.invalid_request),
        (resource(TOPIC, "t2", (SET, "retention.ms", "5")), ErrorCode.unknown_topic_or_partition),
        (resource(BROKER, "one", (SET, "log.cleaner.threads", "2")), ErrorCode.invalid_request),
        (resource(BROKER, "-1", (SET, "log.cleaner.threads", "2")), ErrorCode.invalid_request),
        (resource(BROKER, "9", (SET, "log.cleaner.threads", "2")), ErrorCode.broker_id_not_registered),
        (resource(BROKER, "1", (SET, "log.cleaner.threads", "two")), ErrorCode.invalid_request),
        (resource(BROKER, "1", (SET, "node.id", "2")), ErrorCode.invalid_request),
        (resource(BROKER, "", (SET, "advertised.listeners", "A://b:1")), ErrorCode.invalid_request),
        (resource(ResourceType.BROKER_LOGGER, "1", (SET, "x", "INFO")), ErrorCode.invalid_request),
        (resource(0, "1", (SET, "x", "INFO")), ErrorCode.invalid_request),
        (resource(GROUP, "", (SET, "consumer.session.timeout.ms", "1")), ErrorCode.invalid_request),
        (resource(GROUP, "g", (SET, "consumer.session.timeout.ms", "1")), ErrorCode.invalid_config),
        (resource(CLIENT_METRICS, "", (SET, "interval.ms", "100")), ErrorCode.invalid_request),
        (resource(CLIENT_METRICS, "m", (SET, "interval.ms", "1")), ErrorCode.invalid_request),
    ],
)
def test_incremental_alter_configs_rejects_invalid_changes_without_a_record(
    cluster: ClusterState, wanted: Any, code: ErrorCode
) -> None:
    before = cluster.next_offset

    assert alter(cluster, wanted) == [code]
    assert cluster.next_offset == before


def test_alter_configs_rejects_a_duplicate_resource(cluster: ClusterState) -> None:
    twice = resource(TOPIC, "t", (SET, "retention.ms", "5"))

    codes = alter(cluster, twice, resource(TOPIC, "u", (SET, "retention.ms", "5")), twice)

    assert codes == [ErrorCode.invalid_request, ErrorCode.none, ErrorCode.invalid_request]
    assert configs_of(cluster, TOPIC, "t") == {}


def test_unknown_topic_is_reported_before_invalid_values(cluster: ClusterState) -> None:
    assert alter(cluster, resource(TOPIC, "t2", (APPEND, "retention.ms", "5"))) == [
        ErrorCode.unknown_topic_or_partition
    ]


@pytest.mark.parametrize("name", ["3000", "3001"])
def test_alter_configs_accepts_the_id_of_a_controller(cluster: ClusterState, name: str) -> None:
    cluster.run(
        register_controller,
        ControllerRegistrationRequest(controller_id=3001, incarnation_id=incarnation(3001)),
    )

    assert alter(cluster, resource(BROKER, name, (SET, "max.connections", "5"))) == [ErrorCode.none]


TRUSTSTORE = "listener.name.ctrl.ssl.truststore.location"
SECURITY = {
    TRUSTSTORE: "/ca.pem",
    "listener.name.ctrl.plain.sasl.jaas.config": "x",
    "listener.name.ctrl.ssl.client.auth": "required",
    "listener.name.ctrl.plain.connections.max.reauth.ms": "5",
    "ssl.enabled.protocols": "TLSv1.3",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.security.protocol.map": "CTRL:SSL",
    "max.connections.per.ip.overrides": "10.0.0.1:0",
    "super.users": "User:a",
    "quorate.audit.log.file": "/audit.log",
}


@pytest.mark.parametrize("key", SECURITY)
def test_a_security_config_is_rejected_for_quorate_nodes_only(cluster: ClusterState, key: str) -> None:
    cluster.add_broker(2, lightweight=True)
    own = Feature(name=SNAPSHOT_FORMAT, min_supported_version=1, max_supported_version=2)
    for node_id, features in ((3001, (own,)), (3002, ())):
        request = ControllerRegistrationRequest(
            controller_id=node_id, incarnation_id=incarnation(node_id), features=features
        )
        cluster.run(register_controller, request)

    for name in ("3000", "3001", "2"):
        assert alter(cluster, resource(BROKER, name, (SET, key, SECURITY[key]))) == [ErrorCode.invalid_config]
        assert replace(cluster, BROKER, name, {key: SECURITY[key]}) is ErrorCode.invalid_config
        assert configs_of(cluster, BROKER, name) == {}
    for name in ("3002", "1"):
        assert alter(cluster, resource(BROKER, name, (SET, key, SECURITY[key]))) == [ErrorCode.none]


def test_cluster_wide_super_users_are_rejected_but_not_limits(cluster: ClusterState) -> None:
    assert replace(cluster, BROKER, "", {"super.users": "User:a"}) is ErrorCode.invalid_config
    assert replace(cluster, BROKER, "", {"max.connections.per.ip": "5"}) is ErrorCode.none


def test_a_stored_security_config_blocks_no_other_and_can_be_deleted(cluster: ClusterState) -> None:
    cluster.replay([ConfigRecord(BROKER, "3000", TRUSTSTORE, "/ca.pem")])

    assert (
        replace(cluster, BROKER, "3000", {TRUSTSTORE: "/ca.pem", "log.retention.ms": "5"}) is ErrorCode.none
    )
    assert alter(cluster, resource(BROKER, "3000", (DELETE, TRUSTSTORE, None))) == [ErrorCode.none]
    assert configs_of(cluster, BROKER, "3000") == {"log.retention.ms": "5"}


@pytest.mark.parametrize(
    ("wanted", "right", "code"),
    [
        (
            resource(TOPIC, "t", (SET, "retention.ms", "5")),
            (Operation.ALTER_CONFIGS, Resource.TOPIC, "t"),
            ErrorCode.topic_authorization_failed,
        ),
        (
            resource(BROKER, "", (SET, "log.cleaner.threads", "2")),
            (Operation.ALTER_CONFIGS, Resource.CLUSTER, CLUSTER_NAME),
            ErrorCode.cluster_authorization_failed,
        ),
        (
            resource(CLIENT_METRICS, "m", (SET, "interval.ms", "100")),
            (Operation.ALTER_CONFIGS, Resource.CLUSTER, CLUSTER_NAME),
            ErrorCode.cluster_authorization_failed,
        ),
        (
            resource(GROUP, "g", (SET, "consumer.session.timeout.ms", "50000")),
            (Operation.ALTER_CONFIGS, Resource.GROUP, "g"),
            ErrorCode.group_authorization_failed,
        ),
    ],
)
def test_alter_configs_requires_permission_on_the_resource(
    cluster: ClusterState, wanted: Any, right: tuple[Operation, Resource, str], code: ErrorCode
) -> None:
    cluster.permits = permit_only()
    assert alter(cluster, wanted) == [code]

    cluster.permits = permit_only(right)
    assert alter(cluster, wanted) == [ErrorCode.none]


def test_alter_configs_over_the_record_limit_is_rejected_as_a_whole() -> None:
    cluster = ClusterState(config=config(max_records_per_operation=2))
    cluster.add_topic("t", (1,))
    request = IncrementalAlterConfigsRequest(
        resources=(
            resource(
                TOPIC, "t", (SET, "retention.ms", "5"), (SET, "flush.ms", "5"), (SET, "segment.ms", "5")
            ),
        )
    )

    assert rejection_code(cluster, incremental_alter_configs, request) is ErrorCode.policy_violation


# --- legacy AlterConfigs


def test_legacy_alter_configs_deletes_keys_missing_from_the_request(cluster: ClusterState) -> None:
    alter(cluster, resource(TOPIC, "t", (SET, "retention.ms", "5"), (SET, "flush.ms", "6")))

    assert replace(cluster, TOPIC, "t", {"flush.ms": "6", "segment.ms": "7"}) is ErrorCode.none

    assert configs_of(cluster, TOPIC, "t") == {"flush.ms": "6", "segment.ms": "7"}
    assert {(r.name, r.value) for r in cluster.records[-2:] if isinstance(r, ConfigRecord)} == {
        ("retention.ms", None),
        ("segment.ms", "7"),
    }


@pytest.mark.parametrize(
    ("type_", "name", "configs", "code"),
    [
        (TOPIC, "t", {"flush.ms": None}, ErrorCode.invalid_request),
        (TOPIC, "t", {"flush.ms": "x"}, ErrorCode.invalid_config),
        (TOPIC, "t2", {}, ErrorCode.unknown_topic_or_partition),
        (BROKER, "9", {}, ErrorCode.broker_id_not_registered),
        (ResourceType.BROKER_LOGGER, "1", {}, ErrorCode.invalid_request),
    ],
)
def test_legacy_alter_configs_rejects_invalid_changes(
    cluster: ClusterState, type_: int, name: str, configs: dict[str, str | None], code: ErrorCode
) -> None:
    assert replace(cluster, type_, name, configs) is code
