"""Rejects requests that set `cordoned.log.dirs` (KIP-1066) for another broker (pure).

Only a broker knows its own directories, so the controller assumes that the forwarding broker has validated this
config. Kafka brokers never forward another broker's configs; a lightweight broker forwards all but this one.
"""

from typing import Any, Final

from quorate.metadata.configs.codes import AlterOperation, ResourceType
from quorate.metadata.configs.validation import broker_id_of
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.configs import AlterConfigsRequest, IncrementalAlterConfigsRequest

_KEY: Final = "cordoned.log.dirs"
_REMOVAL_OPERATIONS: Final = (AlterOperation.DELETE, AlterOperation.SUBTRACT)


def check_cordoning(request: Any, own_id: NodeId) -> None:
    """Checks that this broker may forward a request.

    Raises:
        RequestRejected: INVALID_REQUEST; it cordons directories of another broker.
    """
    if not isinstance(request, AlterConfigsRequest | IncrementalAlterConfigsRequest):
        return
    for resource in request.resources:
        if resource.resource_type != ResourceType.BROKER or not any(map(_cordons, resource.configs)):
            continue
        target_id = broker_id_of(resource.resource_name)
        if target_id not in (own_id, None):
            raise RequestRejected(
                ErrorCode.invalid_request,
                f"Unexpected broker id, expected {own_id}, but received {target_id}: {_KEY} is set at the broker "
                "itself, which alone knows its directories.",
            )


def _cordons(config: Any) -> bool:
    is_removal = getattr(config, "config_operation", AlterOperation.SET) in _REMOVAL_OPERATIONS
    return config.name == _KEY and not is_removal and bool((config.value or "").strip())
