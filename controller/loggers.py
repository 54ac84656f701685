"""Changes of a controller's log levels by Kafka's tools (KIP-412): `IncrementalAlterConfigs` for its BROKER_LOGGER.

They apply to this process only, without records or the active controller.
"""

from typing import Final

import structlog

from quorate.controller.handlers.result import reject
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Permits, Resource
from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.configs import (
    AlterConfigsResourceResponse,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
    IncrementalAlterConfigsResponse,
)
from quorate.server.log_levels import LEVELS, ROOT, LogLevels

MAX_CHANGES: Final = 200
"""Each change is logged, and a node has far fewer loggers."""

_log = structlog.get_logger("controller")


def is_log_level_request(request: object) -> bool:
    """Whether the request changes log levels only; Kafka's clients use a separate request for them."""
    return (
        isinstance(request, IncrementalAlterConfigsRequest)
        and len(request.resources) > 0
        and request.resources[0].resource_type == ResourceType.BROKER_LOGGER  # decides most, quickly
        and all(resource.resource_type == ResourceType.BROKER_LOGGER for resource in request.resources)
    )


def alter_log_levels(
    levels: LogLevels, node_id: NodeId, request: IncrementalAlterConfigsRequest, permits: Permits
) -> IncrementalAlterConfigsResponse:
    """Makes all changes of a resource, or none.

    Raises:
        RequestRejected: INVALID_REQUEST; too many changes.
    """
    if (
        len(request.resources) > MAX_CHANGES
        or sum(len(resource.configs) for resource in request.resources) > MAX_CHANGES
    ):
        reject(ErrorCode.invalid_request, f"One request may change {MAX_CHANGES} log levels; split it.")
    results = []
    for resource in request.resources:
        code, message = ErrorCode.none, None
        try:
            _check(levels, node_id, resource, permits)
        except RequestRejected as rejection:
            code, message = rejection.code, rejection.message
        else:
            if not request.validate_only:
                _apply(levels, resource)
        results.append(
            AlterConfigsResourceResponse(
                error_code=code,
                error_message=message,
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
            )
        )
    return IncrementalAlterConfigsResponse(responses=tuple(results))


def _check(
    levels: LogLevels, node_id: NodeId, resource: IncrementalAlterConfigsResource, permits: Permits
) -> None:
    if not permits(Operation.CLUSTER_ACTION, Resource.CLUSTER, CLUSTER_NAME):
        reject(
            ErrorCode.cluster_authorization_failed, "Changing log levels needs CLUSTER_ACTION on the cluster."
        )
    if resource.resource_name != str(node_id):
        reject(
            ErrorCode.invalid_request,
            f"Unexpected node id. Expected {node_id}, but received {resource.resource_name}",
        )
    loggers = levels.all()
    for config in resource.configs:
        _check_change(config, exists=config.name in loggers)


def _check_change(config: IncrementalAlterableConfig, *, exists: bool) -> None:
    operation = config.config_operation
    if operation not in (AlterOperation.SET, AlterOperation.DELETE):
        reject(
            ErrorCode.invalid_request,
            f"Operation {operation} is not allowed for the BROKER_LOGGER resource: 0 sets, 1 deletes.",
        )
    if not exists:
        reject(ErrorCode.invalid_config, f"Logger {config.name} does not exist!")
    if operation == AlterOperation.SET and config.value not in LEVELS:
        reject(
            ErrorCode.invalid_config,
            f"Cannot set the log level of {config.name} to {config.value} as it is not a supported log level. "
            f"Valid log levels are {', '.join(sorted(LEVELS))}",
        )
    if operation == AlterOperation.DELETE and config.name == ROOT:
        reject(ErrorCode.invalid_request, f"Removing the log level of the {ROOT} logger is not allowed")


def _apply(levels: LogLevels, resource: IncrementalAlterConfigsResource) -> None:
    for config in resource.configs:
        level = config.value if config.config_operation == AlterOperation.SET else None
        levels.set(config.name, level)
        _log.warning("log level changed", logger=config.name, new_level=level or f"that of {ROOT}")
