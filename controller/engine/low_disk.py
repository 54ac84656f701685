"""Decides which requests the active controller accepts while its disk is below the free-space floor.

The remaining space is reserved for what running brokers need. Fencing and voter changes do not pass through this
check, so they always continue.
"""

from typing import Final

from quorate.controller.engine.requests import OwnOperation
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol import brokers
from quorate.metadata.protocol.coordinators import InitProducerIdRequest

_ESSENTIAL: Final = (
    brokers.BrokerRegistrationRequest,
    brokers.BrokerHeartbeatRequest,
    brokers.AlterPartitionRequest,
    brokers.AllocateProducerIdsRequest,
    brokers.AssignReplicasToDirsRequest,
    InitProducerIdRequest,  # lightweight brokers forward it instead of allocating ids
    brokers.ControllerRegistrationRequest,
    brokers.UnregisterControllerRequest,  # the last step of removing a voter
    OwnOperation,
)


def low_disk_rejection(request: object, node_id: int) -> RequestRejected | None:
    """Returns the error for an administrative write, or None if the request is accepted."""
    if isinstance(request, _ESSENTIAL):
        return None
    return RequestRejected(
        ErrorCode.kafka_storage_error,
        f"the disk of controller {node_id} is almost full, so the request was rejected and nothing "
        "was changed. Free some space there, or try again: another controller takes over if one has space",
    )
