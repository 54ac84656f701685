"""Builds requests that alter configs, and runs them on a cluster's state."""

from typing import Any

from quorate.controller.handlers.configs import incremental_alter_configs
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from tests.controller.cluster_state import ClusterState

SET, DELETE, APPEND, SUBTRACT = AlterOperation
TOPIC = ResourceType.TOPIC
BROKER = ResourceType.BROKER
GROUP = ResourceType.GROUP
CLIENT_METRICS = ResourceType.CLIENT_METRICS


def resource(type_: int, name: str, *changes: tuple[int, str, str | None]) -> Any:
    return IncrementalAlterConfigsResource(
        resource_type=type_,
        resource_name=name,
        configs=tuple(
            IncrementalAlterableConfig(name=key, config_operation=operation, value=value)
            for operation, key, value in changes
        ),
    )


def alter(cluster: ClusterState, *resources: Any, validate_only: bool = False) -> list[ErrorCode]:
    request = IncrementalAlterConfigsRequest(resources=resources, validate_only=validate_only)
    results = cluster.run(incremental_alter_configs, request).responses
    assert [(r.resource_type, r.resource_name) for r in results] == [
        (r.resource_type, r.resource_name) for r in resources
    ]
    assert all((r.error_message is None) == (r.error_code is ErrorCode.none) for r in results)
    return [r.error_code for r in results]
