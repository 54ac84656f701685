"""A broker that is only its requests, its disks and the state of its process."""

from typing import Final
from uuid import UUID

import attrs

from quorate.metadata.protocol import brokers
from quorate.metadata.records.features import DEFAULT_METADATA_VERSION, METADATA_VERSION
from quorate.network.ports import LOOPBACK
from tests.e2e.differential.controllers import CLUSTER_ID
from tests.e2e.differential.side import Side

_FEATURES: Final = (
    "metadata",
    "eligible.leader.replicas",
    "group",
    "share",
    "streams",
    "transaction",
    "kraft",
)


def supported_features(*, is_kafka_3: bool) -> tuple[brokers.Feature, ...]:
    highest = {f"{name}.version": 99 for name in _FEATURES}
    if is_kafka_3:
        highest = {METADATA_VERSION: DEFAULT_METADATA_VERSION, "kraft.version": 1}
    return tuple(
        brokers.Feature(name=name, min_supported_version=0, max_supported_version=level)
        for name, level in highest.items()
    )


def listeners_at(side: Side, name: str) -> tuple[brokers.Listener, ...]:
    """A stand-in serves nothing, so it names the controller's own address."""
    return (brokers.Listener(name=name, host=LOOPBACK, port=side.controller.port, security_protocol=0),)


@attrs.define(kw_only=True, eq=False)
class StandIn:
    id: int
    rack: str | None
    features: tuple[brokers.Feature, ...]
    disks: list[UUID]
    failed: list[UUID] = attrs.Factory(list)
    cordoned: tuple[UUID, ...] | None = None
    incarnation: UUID | None = None
    """None while no process runs."""
    has_stopped_cleanly: bool = False
    wants_fence: bool = False
    wants_shutdown: bool = False
    lags: bool = False
    """It has not yet read its own registration."""

    @property
    def is_running(self) -> bool:
        return self.incarnation is not None

    @property
    def online(self) -> list[UUID]:
        return [one for one in self.disks if one not in self.failed]

    def registration(self, side: Side) -> brokers.BrokerRegistrationRequest:
        return brokers.BrokerRegistrationRequest(
            broker_id=self.id,
            cluster_id=CLUSTER_ID,
            incarnation_id=self.incarnation,
            listeners=listeners_at(side, "CLIENT"),
            features=self.features,
            rack=self.rack,
            log_dirs=tuple(self.online),
            previous_broker_epoch=side.epoch_of(self.id) if self.has_stopped_cleanly else -1,
        )

    def is_registered(self, side: Side) -> bool:
        known = side.image.cluster.broker(self.id)
        return known is not None and known.incarnation_id == self.incarnation

    def heartbeat(self, side: Side) -> brokers.BrokerHeartbeatRequest:
        return brokers.BrokerHeartbeatRequest(
            broker_id=self.id,
            broker_epoch=side.epoch_of(self.id),
            current_metadata_offset=0 if self.lags else side.image.offset,
            want_fence=self.wants_fence,
            want_shut_down=self.wants_shutdown,
            offline_log_dirs=tuple(self.failed),
            cordoned_log_dirs=self.cordoned,
        )
