"""Policies: what they receive, when they are called, and the effect of a violation."""

import importlib.metadata
from collections.abc import Callable
from typing import Any

import attrs
import pytest

from quorate.cli.terminal.node_files import load_controller
from quorate.controller.handlers.configs import alter_configs, incremental_alter_configs
from quorate.controller.handlers.policy_checks import Policies
from quorate.controller.handlers.topics import create_topics
from quorate.controller.policies import ConfigsToAlter, PolicyViolation, TopicToCreate
from quorate.controller.policy_loading import load_policies
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    AlterableConfig,
    AlterConfigsRequest,
    AlterConfigsResource,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from quorate.server.config.settings import InvalidSettings
from tests.controller.cluster_state import ClusterState, config
from tests.controller.stepped_controller import SteppedController, create

VIOLATION = ErrorCode.policy_violation
TOPIC, BROKER = int(ResourceType.TOPIC), int(ResourceType.BROKER)


@attrs.define
class RecordingPolicy:
    """A policy that records its requests, and rejects those that a predicate selects."""

    forbids: Callable[[Any], bool] = lambda request: False
    requests: list[Any] = attrs.Factory(list)

    def validate(self, request: Any) -> None:
        self.requests.append(request)
        if self.forbids(request):
            raise PolicyViolation("not here")


def guarded(
    create_topic: RecordingPolicy | None = None, alter_config: RecordingPolicy | None = None
) -> ClusterState:
    cluster = ClusterState(policies=Policies(create_topic, alter_config))
    cluster.add_broker(1)
    cluster.add_broker(2)
    return cluster


def topic(name: str, **fields: Any) -> CreatableTopic:
    return CreatableTopic(name=name, **{"num_partitions": 2, "replication_factor": 1, **fields})


def test_a_policy_violation_rejects_only_the_offending_topic() -> None:
    policy = RecordingPolicy(lambda request: request.name == "b")
    cluster = guarded(policy)

    response = cluster.run(create_topics, CreateTopicsRequest(topics=(topic("a"), topic("b"), topic("c"))))

    assert [(one.error_code, one.error_message) for one in response.topics] == [
        (ErrorCode.none, None),
        (VIOLATION, "not here"),
        (ErrorCode.none, None),
    ]
    assert cluster.image.topics.names() == ["a", "c"]


def test_a_policy_receives_the_details_of_a_topic() -> None:
    policy = RecordingPolicy()
    cluster = guarded(policy)
    retention = CreatableTopicConfig(name="retention.ms", value="5")
    chosen = topic(
        "chosen",
        num_partitions=-1,
        replication_factor=-1,
        assignments=(CreatableReplicaAssignment(partition_index=0, broker_ids=(2, 1)),),
    )
    default = topic("default", num_partitions=-1, replication_factor=-1, configs=(retention,))

    cluster.run(create_topics, CreateTopicsRequest(topics=(chosen, default), validate_only=True))

    assert policy.requests == [
        TopicToCreate(
            name="chosen",
            num_partitions=None,
            replication_factor=None,
            replicas_assignments={0: (2, 1)},
            configs={},
        ),
        TopicToCreate(
            name="default",
            num_partitions=cluster.config.num_partitions,
            replication_factor=cluster.config.default_replication_factor,
            replicas_assignments=None,
            configs={"retention.ms": "5"},
        ),
    ]


def test_a_policy_is_not_called_for_an_invalid_topic() -> None:
    policy = RecordingPolicy()
    cluster = guarded(policy)
    cluster.add_topic("there", (1,))

    refused = (topic("there"), topic("?"), topic("many", replication_factor=3))
    cluster.run(create_topics, CreateTopicsRequest(topics=refused))

    assert policy.requests == []


def test_the_configs_of_a_new_topic_pass_through_the_alter_config_policy() -> None:
    policy = RecordingPolicy(lambda request: request.configs.get("retention.ms") == "1")
    cluster = guarded(None, policy)
    short = topic("short", configs=(CreatableTopicConfig(name="retention.ms", value="1"),))

    response = cluster.run(create_topics, CreateTopicsRequest(topics=(short, topic("plain"))))

    assert [one.error_code for one in response.topics] == [VIOLATION, ErrorCode.none]
    assert policy.requests == [
        ConfigsToAlter(resource_type=TOPIC, resource_name="short", configs={"retention.ms": "1"})
    ]


def setting(kind: int, name: str, **values: str | None) -> IncrementalAlterConfigsResource:
    return IncrementalAlterConfigsResource(
        resource_type=kind,
        resource_name=name,
        configs=tuple(
            IncrementalAlterableConfig(
                name=key.replace("_", "."),
                config_operation=AlterOperation.DELETE if value is None else AlterOperation.SET,
                value=value,
            )
            for key, value in values.items()
        ),
    )


def alter(cluster: ClusterState, *resources: IncrementalAlterConfigsResource) -> list[ErrorCode]:
    request = IncrementalAlterConfigsRequest(resources=resources)
    return [one.error_code for one in cluster.run(incremental_alter_configs, request).responses]


def test_a_policy_violation_rejects_only_the_offending_resource() -> None:
    policy = RecordingPolicy(lambda request: request.resource_name == "b")
    cluster = guarded(None, policy)
    for name in ("a", "b"):
        cluster.add_topic(name, (1,))

    assert alter(cluster, setting(TOPIC, "b", retention_ms="1"), setting(TOPIC, "a", retention_ms="2")) == [
        VIOLATION,
        ErrorCode.none,
    ]
    assert dict(cluster.image.configs.of(TOPIC, "b")) == {}
    assert dict(cluster.image.configs.of(TOPIC, "a")) == {"retention.ms": "2"}


def test_a_policy_receives_the_details_of_a_change() -> None:
    policy = RecordingPolicy()
    cluster = guarded(None, policy)
    cluster.add_topic("t", (1,))
    alter(cluster, setting(TOPIC, "t", retention_ms="1", retention_bytes="1"))
    alter(cluster, setting(BROKER, "", log_retention_ms="1"))
    policy.requests.clear()

    alter(cluster, setting(TOPIC, "t", retention_ms="1", retention_bytes=None, segment_ms="7"))
    alter(cluster, setting(BROKER, "", log_retention_ms="1"))

    assert policy.requests == [
        ConfigsToAlter(
            resource_type=TOPIC,
            resource_name="t",
            configs={"retention.bytes": None, "segment.ms": "7"},
        ),
        ConfigsToAlter(resource_type=BROKER, resource_name="", configs={"log.retention.ms": "1"}),
    ]


def test_a_policy_does_not_see_the_implicit_deletions_of_alter_configs() -> None:
    policy = RecordingPolicy()
    cluster = guarded(None, policy)
    cluster.add_topic("t", (1,))
    alter(cluster, setting(TOPIC, "t", retention_ms="1"))
    policy.requests.clear()
    named = AlterableConfig(name="segment.ms", value="7")
    resource = AlterConfigsResource(resource_type=TOPIC, resource_name="t", configs=(named,))

    cluster.run(alter_configs, AlterConfigsRequest(resources=(resource,)))

    assert [request.configs for request in policy.requests] == [{"segment.ms": "7"}]
    assert dict(cluster.image.configs.of(TOPIC, "t")) == {"segment.ms": "7"}


def test_a_bug_in_a_policy_fails_only_that_request() -> None:
    class Broken:
        def validate(self, request: Any) -> None:
            raise KeyError(request.name)

    node = SteppedController(
        config=config(broker_session_timeout_ms=10**9), policies=Policies(Broken())
    ).lead()
    node.broker(1)

    response = node.call(create("t"))

    assert [one.error_code for one in response.topics] == [ErrorCode.unknown_server_error]
    assert node.call(node.heartbeat(1)).error_code is ErrorCode.none


# --- finding them


class Configured:
    """As an operator would write it."""

    def __init__(self) -> None:
        self.told: dict[str, str] = {}

    def configure(self, configs: dict[str, str]) -> None:
        self.told = configs

    def validate(self, request: Any) -> None: ...


class Asynchronous:
    async def validate(self, request: Any) -> None: ...


class NoPolicy:
    """It has no validate."""


class NeedsArguments:
    def __init__(self, what: str) -> None: ...

    def validate(self, request: Any) -> None: ...


HERE = __name__


@pytest.mark.parametrize("separator", [".", ":"])
@pytest.mark.parametrize("key", ["create.topic.policy.class.name", "alter.config.policy.class.name"])
def test_a_controllers_file_may_name_a_policy_in_either_form(tmp_path, key: str, separator: str) -> None:
    path = tmp_path / "controller.properties"
    path.write_text(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n"
        "controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers=127.0.0.1:9093\n"
        f"metadata.log.dir={tmp_path / 'data'}\n{key}={HERE}{separator}Configured\n"
    )
    found = load_policies(load_controller(path))

    assert (found.create_topic is None, found.alter_config is None) == ("alter" in key, "create" in key)


@pytest.mark.parametrize("separator", [".", ":"])
def test_a_class_is_found_by_its_path_and_receives_the_configuration(separator: str) -> None:
    found = load_policies(
        config(alter_config_policy=f"{HERE}{separator}Configured", static={"default.replication.factor": "3"})
    )

    assert found.create_topic is None
    assert isinstance(found.alter_config, Configured)
    assert found.alter_config.told == {"default.replication.factor": "3"}


def test_a_policy_name_is_looked_up_as_an_entry_point_first(monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []
    point = importlib.metadata.EntryPoint("ours", f"{HERE}:Configured", "quorate.create_topic_policy")

    def entry_points(**wanted: str) -> list[importlib.metadata.EntryPoint]:
        asked.append(wanted)
        return [point]

    monkeypatch.setattr(importlib.metadata, "entry_points", entry_points)

    assert isinstance(load_policies(config(create_topic_policy="ours")).create_topic, Configured)
    assert asked == [{"group": "quorate.create_topic_policy", "name": "ours"}]


@pytest.mark.parametrize(
    "name",
    [
        "ours",
        "no.such.module.Policy",
        "sys.exit",
        *(f"{HERE}.{one}" for one in ("Missing", "NoPolicy", "NeedsArguments", "Asynchronous")),
    ],
)
def test_an_unusable_policy_class_keeps_the_controller_from_starting(name: str) -> None:
    with pytest.raises(InvalidSettings) as refused:
        load_policies(config(create_topic_policy=name, alter_config_policy=name))

    assert [problem.key for problem in refused.value.problems] == [
        "create.topic.policy.class.name",
        "alter.config.policy.class.name",
    ]
