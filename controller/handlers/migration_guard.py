"""Tells which phase a migration from ZooKeeper is in, and which requests the quorum rejects while the cluster's
metadata is in ZooKeeper (pure; KIP-866).

    PRE_MIGRATION             accepts only registrations, unregistrations, heartbeats and the copy
    HAND_BACK, ROLLED_BACK    accepts only controller registrations: new metadata would not be in ZooKeeper

The error is NOT_CONTROLLER, as in Kafka: the cluster's controller is then a broker in ZooKeeper mode.
"""

from typing import Final

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
    ControllerRegistrationRequest,
    UnregisterBrokerRequest,
    UnregisterControllerRequest,
)
from quorate.metadata.records import MigrationOrder, MigrationState

_NODE_REQUESTS: Final = (
    BrokerRegistrationRequest,
    BrokerHeartbeatRequest,
    UnregisterBrokerRequest,
    ControllerRegistrationRequest,
    UnregisterControllerRequest,
)
_NODE_AND_ISR_REQUESTS: Final = (*_NODE_REQUESTS, AlterPartitionRequest, AssignReplicasToDirsRequest)


def is_controlled_by_broker(image: MetadataImage) -> bool:
    """Tells whether the log is not yet, or no longer, the cluster's metadata: before the copy, and after a rollback."""
    order = image.migration_order
    is_rolled_back = order is not None and order.order == MigrationOrder.ROLLED_BACK
    return is_rolled_back or image.migration is MigrationState.PRE_MIGRATION


def is_handed_back(image: MetadataImage) -> bool:
    """Whether the rollback has begun, after which the quorum must not write metadata."""
    order = image.migration_order
    return order is not None and order.order in (MigrationOrder.HAND_BACK, MigrationOrder.ROLLED_BACK)


def is_migrating(image: MetadataImage) -> bool:
    """Whether this cluster may have brokers in ZooKeeper mode."""
    return image.migration in (MigrationState.PRE_MIGRATION, MigrationState.MIGRATION)


def is_claiming(image: MetadataImage) -> bool:
    """Whether the quorum is the controller of the brokers in ZooKeeper mode, or may become it at any moment."""
    order = image.migration_order
    return image.migration is MigrationState.MIGRATION or (
        order is not None and order.order == MigrationOrder.RUN
    )


def is_dual_written(image: MetadataImage, request: object) -> bool:
    """Whether ZooKeeper must have room for what this request writes. Changes of leaders and ISRs always fit."""
    return image.migration is MigrationState.MIGRATION and not isinstance(request, _NODE_AND_ISR_REQUESTS)


def rejection_reason(image: MetadataImage, request: object) -> str | None:
    """Why this request is rejected at the moment; None if it is accepted."""
    if is_handed_back(image):
        if isinstance(request, ControllerRegistrationRequest):
            return None
        return (
            "The cluster was rolled back to ZooKeeper, and a broker is its controller. Nothing was changed."
        )
    if image.migration is MigrationState.PRE_MIGRATION and not isinstance(request, _NODE_REQUESTS):
        return (
            "The metadata is still in ZooKeeper: a broker in ZooKeeper mode is the controller until the migration has "
            "copied it to the quorum. Nothing was changed."
        )
    return None


INEFFECTIVE_FLAG_WARNING: Final = (
    "zookeeper.metadata.migration.enable has no effect: this cluster was first started without it, and already has "
    "its own metadata. To migrate from ZooKeeper, stop the controllers, format new directories for all of them and "
    "start them with the flag."
)

MISSING_FLAG_REASON: Final = (
    "the cluster is migrating from ZooKeeper, and this controller was started without "
    "zookeeper.metadata.migration.enable: its changes would not reach ZooKeeper, and a rollback would lose them. "
    "Start it with the flag, or end the migration (`quorate migrate finalize` or `rollback`) while another controller "
    "is active"
)
